use aether_core::SecretKey;

use super::*;

/// Members of one founding, the founder first.
struct Members {
    keys: Vec<SecretKey>,
    all: Vec<Founding>,
}

const NOW: u64 = 1_800_000_000_000;

fn key(seed: u8) -> SecretKey {
    SecretKey::from_bytes([seed; 32])
}

fn draft(validators: u16) -> Draft {
    Draft {
        mesh: MeshId::from_hash(Hash::from_bytes([9; 32])),
        name: "ledger".into(),
        validators,
        founder: key(1).public(),
        allowed: BTreeSet::new(),
        nonce: [5; 16],
        application: vec![1, 2],
    }
}

impl Members {
    fn new(validators: u16, members: u8) -> Self {
        Self::of(&draft(validators), members)
    }

    fn of(draft: &Draft, members: u8) -> Self {
        let keys: Vec<_> = (1..=members).map(key).collect();
        let all = keys.iter().map(|key| Founding::new(draft.clone(), key.public(), true));
        Self { all: all.collect(), keys }
    }

    fn speak(&mut self, at: usize) -> bool {
        let Self { keys, all } = self;
        all[at].advance(NOW, |hash| keys[at].sign(hash))
    }

    /// Sends one member's encoded transcript to another.
    fn send(&mut self, from: usize, to: usize) -> Result<bool, Fault> {
        let known = Transcript::decode(&self.all[from].transcript().encode()).unwrap();
        let heard = self.all[to].merge(&self.keys[from].public(), known);
        self.speak(to);
        heard
    }

    /// Runs `rounds` rounds in which each member in turn syncs with the founder.
    fn rounds(&mut self, rounds: usize) {
        for _ in 0..rounds {
            for at in 0..self.all.len() {
                self.speak(at);
                if at > 0 {
                    self.send(at, 0).unwrap();
                    self.send(0, at).unwrap();
                }
            }
        }
    }
}

#[test]
fn all_begin_with_one_genesis_that_each_has_signed() {
    let mut members = Members::new(4, 4);
    members.rounds(1);
    assert!(matches!(members.all[0].stage(), Stage::Signing { .. }));
    members.rounds(3);
    let genesis = members.all[0].sealed().unwrap().clone();
    assert!(members.all.iter().all(|one| one.sealed() == Some(&genesis)));
    assert_eq!((genesis.validators.len(), genesis.time), (4, NOW));
    assert!(members.keys.iter().all(|key| genesis.validators.index(&key.public()).is_some()));
}

#[test]
fn one_validator_founds_alone() {
    let mut members = Members::new(1, 1);
    members.speak(0);
    assert_eq!(members.all[0].stage(), Stage::Sealed);
}

#[test]
fn it_is_known_who_is_missing() {
    let mut members = Members::new(4, 4);
    members.speak(0);
    assert_eq!(members.all[0].stage(), Stage::Gathering { missing: 3 });
    for at in 1..4 {
        members.speak(at);
        members.send(at, 0).unwrap();
    }
    members.send(0, 1).unwrap();
    members.send(1, 0).unwrap();
    let missing = members.all[0].stage();
    let Stage::Signing { missing } = missing else { panic!("{missing:?}") };
    assert_eq!(missing.len(), 3, "two others, and the founder, who is last: {missing:?}");
    assert!(!missing.contains(&members.keys[1].public()));
}

#[test]
fn who_comes_too_late_to_vote_follows() {
    let mut members = Members::new(2, 4);
    members.rounds(3);
    let genesis = members.all[0].sealed().unwrap().clone();
    assert_eq!(genesis.validators.len(), 2);
    assert!(members.all.iter().all(|one| one.sealed() == Some(&genesis)));
    // A follower signs nothing, and can learn the whole transcript from any member.
    let mut follower = Founding::new(draft(2), key(9).public(), false);
    assert!(!follower.advance(NOW, |hash| key(9).sign(hash)));
    let known = members.all[3].transcript().clone();
    assert_eq!(follower.merge(&members.keys[3].public(), known), Ok(true));
    assert_eq!(follower.sealed(), Some(&genesis));
}

#[test]
fn only_those_whom_the_founder_allows_take_a_place() {
    let draft = Draft { allowed: [key(3).public()].into(), ..draft(2) };
    assert_eq!((draft.eligible(), Draft::decode(&draft.encode())), (2, Ok(draft.clone())));
    let mut members = Members::of(&draft, 4);
    // A node that joins although it is not allowed to is ignored.
    let mut rude = Founding { draft: self::draft(2), ..members.all[1].clone() };
    rude.advance(NOW, |hash| key(2).sign(hash));
    assert_eq!(rude.transcript().len(), 1);
    assert_eq!(members.all[0].merge(&key(2).public(), rude.transcript().clone()), Ok(false));
    members.rounds(3);
    let genesis = members.all[0].sealed().unwrap();
    assert!([1, 3].iter().all(|seed| genesis.validators.index(&key(*seed).public()).is_some()));
    assert!(members.all.iter().all(|one| one.sealed() == Some(genesis)));
}

#[test]
fn nothing_begins_once_the_founder_or_who_has_to_sign_gave_up() {
    for leaver in [0, 2] {
        let mut members = Members::new(3, 3);
        members.speak(0);
        for at in 1..3 {
            members.speak(at);
            members.send(at, 0).unwrap();
        }
        members.send(0, 1).unwrap();
        let key = members.keys[leaver].clone();
        members.all[leaver].leave(|hash| key.sign(hash)).unwrap();
        members.rounds(3);
        for one in &members.all {
            assert_eq!(one.stage(), Stage::Aborted { left: key.public() });
        }
    }
    // Until the list is proposed, another node can take the slot.
    let mut members = Members::new(3, 4);
    members.speak(0);
    members.speak(1);
    members.send(1, 0).unwrap();
    let key = members.keys[1].clone();
    members.all[1].leave(|hash| key.sign(hash)).unwrap();
    members.rounds(4);
    let genesis = members.all[0].sealed().unwrap();
    assert_eq!(genesis.validators.index(&key.public()), None);
}

#[test]
fn who_has_signed_can_not_take_it_back() {
    let mut members = Members::new(2, 2);
    members.rounds(2);
    let key = members.keys[1].clone();
    assert_eq!(members.all[1].leave(|hash| key.sign(hash)), Err(AlreadySigned));
}

#[test]
fn nobody_is_listed_without_having_asked() {
    let mut members = Members::new(2, 2);
    members.speak(0);
    // The founder lists a node that never joined.
    let validators = [1, 7].map(|seed| Validator { key: key(seed).public(), stake: 1 });
    let Draft { mesh, name, application, .. } = draft(2);
    let validators = Validators::new(validators).unwrap();
    let genesis = Genesis { mesh, name, time: NOW, validators, application };
    let digest = digest(PROPOSAL, members.all[0].id(), &genesis).unwrap();
    let signature = members.keys[0].sign(&digest);
    members.all[0].transcript.proposal = Some((genesis, signature));
    assert_eq!(members.send(0, 1), Err(Fault::NotJoined));
}

#[test]
fn a_founder_with_two_lists_is_found_out_and_only_one_can_begin() {
    let mut members = Members::new(2, 3);
    for at in 0..3 {
        members.speak(at);
    }
    let mut other = members.all[0].clone();
    members.send(1, 0).unwrap();
    members.send(0, 1).unwrap();
    // The same founder proposes a second list, with a different validator.
    let third = members.all[2].transcript().clone();
    other.merge(&members.keys[2].public(), third).unwrap();
    other.advance(NOW + 1, |hash| members.keys[0].sign(hash));
    assert_eq!(members.all[1].merge(&members.keys[0].public(), other.transcript().clone()), {
        Err(Fault::Equivocation)
    });
}

#[test]
fn what_is_not_announced_or_not_signed_is_refused() {
    let mut members = Members::new(2, 2);
    members.rounds(1);
    let sealed = members.all[0].transcript().clone();
    let fresh = || Founding::new(draft(2), key(9).public(), false);
    let from = key(1).public();
    let (genesis, signature) = sealed.proposal.clone().unwrap();
    let other = Genesis { name: "other".into(), ..genesis.clone() };
    let changed = Transcript { proposal: Some((other, signature)), ..sealed.clone() };
    assert_eq!(fresh().merge(&from, changed), Err(Fault::Proposal));
    let later = Genesis { time: NOW + 1, ..genesis };
    let changed = Transcript { proposal: Some((later, signature)), ..sealed.clone() };
    assert_eq!(fresh().merge(&from, changed), Err(Fault::Signature));
    let mut changed = sealed.clone();
    changed.statements[0].intent = Intent::Left;
    assert_eq!(fresh().merge(&from, changed), Err(Fault::Signature));
    let mut changed = sealed.clone();
    changed.consents.insert(key(7).public(), signature);
    assert_eq!(fresh().merge(&from, changed), Err(Fault::Signature));
    assert_eq!(fresh().merge(&from, sealed), Ok(true));
}

#[test]
fn what_is_known_and_drafts_read_back() {
    let mut members = Members::new(2, 2);
    let empty = members.all[0].transcript().encode();
    assert_eq!(Transcript::decode(&empty), Ok(Transcript::default()));
    members.rounds(2);
    let bytes = members.all[1].transcript().encode();
    assert_eq!(Transcript::decode(&bytes).as_ref(), Ok(members.all[1].transcript()));
    assert!((0..bytes.len()).all(|len| Transcript::decode(&bytes[..len]).is_err()));
    let bytes = draft(3).encode();
    assert_eq!(Draft::decode(&bytes), Ok(draft(3)));
    assert!((0..bytes.len()).all(|len| Draft::decode(&bytes[..len]).is_err()));
    let nobody = Draft { validators: 0, ..draft(3) };
    assert_eq!(Draft::decode(&nobody.encode()), Err(TranscriptError::Draft));
}
