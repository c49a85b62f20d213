use aether_core::{
    MeshId, SecretKey, Signature, merkle,
    wire::{Reader, Writer},
};

use super::*;
use crate::{
    Applied, Evidence, EvidenceError, Finality, Inclusion, SignedVote, StateRoot, Validator, Vote,
    sparse::SparseProof,
};

const HOUR: Duration = Duration::from_secs(3600);

/// Returns keys in validator order, and their validator set.
fn keys(first: u8) -> (Vec<SecretKey>, Validators) {
    let mut keys: Vec<_> =
        (first..first + 4).map(|seed| SecretKey::from_bytes([seed; 32])).collect();
    keys.sort_by_key(SecretKey::public);
    let of = |key: &SecretKey| Validator { key: key.public(), stake: 1 };
    let set = Validators::new(keys.iter().map(of)).unwrap();
    (keys, set)
}

fn genesis(validators: Validators) -> Genesis {
    let mesh = MeshId::from_hash(Hash::from_bytes([9; 32]));
    Genesis { mesh, name: "g".into(), time: 1000, validators, application: vec![] }
}

fn header(height: u64, epoch: u64, next: Option<Hash>) -> Header {
    let leaves: Vec<Hash> = [b"a", b"b", b"c"].map(|item| merkle::leaf_hash(item)).into();
    Header {
        height,
        epoch,
        view: height + 2,
        parent_view: height + 1,
        parent: Hash::from_bytes([3; 32]),
        proposer: 1,
        time: 2000,
        items: 3,
        payload: merkle::root(&leaves),
        applied: Applied {
            height: height - 1,
            root: Hash::from_bytes([4; 32]),
            snapshot: Hash::from_bytes([5; 32]),
        },
        next,
    }
}

fn sign(key: &SecretKey, signer: u16, vote: Vote, group: &GroupId) -> SignedVote {
    SignedVote { vote, signer, signature: key.sign(&vote.digest(group)) }
}

fn certify(keys: &[SecretKey], signers: &[u16], vote: Vote, group: &GroupId) -> Certificate {
    let signed = signers.iter().map(|at| sign(&keys[usize::from(*at)], *at, vote, group));
    Certificate::new(vote, signed.map(|signed| (signed.signer, signed.signature)))
}

fn finalize(header: &Header, group: &GroupId) -> Vote {
    let choice = Choice::Finalize(header.hash(group));
    Vote { epoch: header.epoch, view: header.view, choice }
}

/// The signed bytes are stable: any change needs a new version.
#[test]
fn names_are_as_ever() {
    let (keys, set) = keys(1);
    let genesis = genesis(set.clone());
    let group = genesis.id().unwrap();
    let header = header(5, 0, Some(set.hash()));
    let vote = finalize(&header, &group);
    let signature = keys[0].sign(&vote.digest(&group));
    let names = [
        set.hash().to_string(),
        group.to_string(),
        header.hash(&group).to_string(),
        vote.digest(&group).to_string(),
        format!("{signature:?}"),
    ];
    let golden = [
        "f4ea5c76426f0cf684b763637a5736f03739e8f7183e8bffe4af8c85c126af1a",
        "50d47bf3553298bc6fca24ab1eb9d87cdb1e51b47e5e02fe8c811e5475043f52",
        "c3b79b34cf867b86009b54bb7f8df79db6045017bb85cb01cbbeb62f09c2a060",
        "f8825d1c9da9845d950a51ffc9ff7b2dc694b9a0788b95eaf3183c84182c0cf2",
        "69cdf62a2a50866d",
    ];
    assert_eq!(names, golden);
}

#[test]
fn a_client_follows_epochs_and_takes_only_what_a_quorum_finalized() {
    let ((keys, set), (next_keys, next_set)) = (keys(1), keys(20));
    let genesis = genesis(set);
    let group = genesis.id().unwrap();
    let mut client = LightClient::new(&genesis, HOUR).unwrap();
    let (five, last) = (header(5, 0, None), header(9, 0, Some(next_set.hash())));
    let later = header(12, 1, None);
    let proof = |keys: &[SecretKey], header: &Header, signers: &[u16]| {
        certify(keys, signers, finalize(header, &group), &group)
    };
    client.advance(2000, &five, &proof(&keys, &five, &[0, 1, 3]), None).unwrap();
    assert_eq!(client.newest(), (5, &five.hash(&group)));
    let again = client.advance(2000, &five, &proof(&keys, &five, &[0, 1, 3]), None);
    assert_eq!(again, Err(LightError::Older { height: 5, newest: 5 }));
    let good = proof(&keys, &last, &[1, 2, 3]);
    let two = client.advance(2000, &last, &proof(&keys, &last, &[1, 2]), Some(&next_set));
    let quorum = CertificateError::Quorum { stake: 2, quorum: 3 };
    assert_eq!(two, Err(LightError::Certificate(quorum)));
    let skipped = client.advance(2000, &later, &proof(&next_keys, &later, &[0, 1, 2]), None);
    assert_eq!(skipped, Err(LightError::Epoch { epoch: 1, expected: 0 }));
    assert_eq!(client.advance(2000, &last, &good, None), Err(LightError::Next));
    let wrong = client.advance(2000, &last, &good, Some(&genesis.validators));
    assert_eq!(wrong, Err(LightError::Next));
    let mut altered = last;
    altered.time += 1;
    assert_eq!(client.advance(2000, &altered, &good, Some(&next_set)), Err(LightError::Other));
    let expired = client.advance(2001 + 3_600_000, &last, &good, Some(&next_set));
    assert_eq!(expired, Err(LightError::Expired { height: 5 }));
    client.advance(2000, &last, &good, Some(&next_set)).unwrap();
    let old = client.advance(2000, &later, &proof(&keys, &later, &[0, 1, 2]), None);
    assert!(matches!(old, Err(LightError::Certificate(_))), "{old:?}");
    client.advance(2000, &later, &proof(&next_keys, &later, &[0, 1, 2]), None).unwrap();
    assert_eq!((client.newest().0, client.epoch()), (12, 1));
    let mut restarted = LightClient::at(group, &last, genesis.validators, HOUR);
    assert!(restarted.advance(2000, &later, &proof(&next_keys, &later, &[0, 1, 2]), None).is_err());
}

#[test]
fn a_handover_takes_a_client_to_the_next_epoch_and_altered_nowhere() {
    let ((keys, set), (_, next)) = (keys(1), keys(20));
    let genesis = genesis(set.clone());
    let group = genesis.id().unwrap();
    let header = header(9, 0, Some(next.hash()));
    let finalization = certify(&keys, &[0, 2, 3], finalize(&header, &group), &group);
    let handover = Handover { header, finalization, next };
    assert_eq!(handover.verify(&group, (0, &set), &Strict), Ok(()));
    assert_eq!(handover.verify(&group, (1, &set), &Strict), Err(ProofError::Next));
    let mut client = LightClient::new(&genesis, HOUR).unwrap();
    client.follow(2000, &handover).unwrap();
    assert_eq!((client.newest().0, client.epoch()), (9, 1));
    let mut writer = Writer::default();
    handover.write(&mut writer);
    let bytes = writer.finish();
    let read = |bytes: &[u8]| {
        let mut reader = Reader::new(bytes);
        let read = Handover::read(&mut reader).ok()?;
        reader.end().is_ok().then_some(read)
    };
    assert_eq!(read(&bytes), Some(handover));
    for at in 0..bytes.len() {
        let mut altered = bytes.clone();
        altered[at] ^= 1;
        let holds = |it: Handover| it.verify(&group, (0, &set), &Strict).is_ok();
        assert!(!read(&altered).is_some_and(holds), "byte {at}");
    }
}

#[test]
fn a_certificate_binds_group_epoch_view_and_kind_and_counts_nobody_twice() {
    let (keys, set) = keys(1);
    let group = genesis(set.clone()).id().unwrap();
    let block = Hash::from_bytes([7; 32]);
    let vote = Vote { epoch: 3, view: 8, choice: Choice::Notarize(block) };
    let good = certify(&keys, &[0, 1, 2], vote, &group);
    assert_eq!(good.verify(&group, &set, &Strict), Ok(()));
    assert_eq!(Certificate::decode(&good.encode()), Ok(good.clone()));
    let others = [
        Vote { epoch: 4, ..vote },
        Vote { view: 9, ..vote },
        Vote { choice: Choice::Finalize(block), ..vote },
        Vote { choice: Choice::Nullify, ..vote },
        Vote { choice: Choice::Notarize(Hash::from_bytes([8; 32])), ..vote },
    ];
    for other in others {
        let signatures: Vec<_> = good.votes().map(|v| (v.signer, v.signature)).collect();
        let moved = Certificate::new(other, signatures);
        let error = moved.verify(&group, &set, &Strict);
        assert_eq!(error, Err(CertificateError::Signature { signer: 0 }), "{other:?}");
    }
    let elsewhere = GroupId::from_hash(Hash::from_bytes([1; 32]));
    assert!(good.verify(&elsewhere, &set, &Strict).is_err());
    let twice = certify(&keys, &[0, 1, 1], vote, &group);
    assert_eq!(twice.verify(&group, &set, &Strict), Err(CertificateError::Order));
    let stranger = Certificate::new(
        vote,
        good.votes().map(|v| (v.signer, v.signature)).chain([(4, Signature::from_bytes([0; 64]))]),
    );
    let error = stranger.verify(&group, &set, &Strict);
    assert_eq!(error, Err(CertificateError::Signer { signer: 4 }));
}

#[test]
fn altering_any_byte_of_a_proof_fails() {
    let (keys, set) = keys(1);
    let genesis = genesis(set);
    let group = genesis.id().unwrap();
    let header = header(5, 0, None);
    let proof = certify(&keys, &[0, 1, 2], finalize(&header, &group), &group);
    let holds = |header: &[u8], proof: &[u8]| {
        let (Ok(header), Ok(proof)) = (Header::decode(header), Certificate::decode(proof)) else {
            return false;
        };
        let mut client = LightClient::new(&genesis, HOUR).unwrap();
        client.advance(2000, &header, &proof, None).is_ok()
    };
    let (header, proof) = (header.encode(), proof.encode());
    assert!(holds(&header, &proof));
    for at in 0..header.len() {
        let mut altered = header.clone();
        altered[at] ^= 1;
        assert!(!holds(&altered, &proof), "byte {at} of the header");
    }
    for at in 0..proof.len() {
        let mut altered = proof.clone();
        altered[at] ^= 1;
        assert!(!holds(&header, &altered), "byte {at} of the certificate");
    }
}

#[test]
fn an_item_is_final_with_what_builds_on_its_block_and_no_altered_byte_is_taken() {
    let (keys, set) = keys(1);
    let genesis = genesis(set);
    let group = genesis.id().unwrap();
    let client = LightClient::new(&genesis, HOUR).unwrap();
    let first = header(5, 0, None);
    let second = Header { parent: first.hash(&group), ..header(6, 0, None) };
    let leaves: Vec<Hash> = [b"a", b"b", b"c"].map(|item| merkle::leaf_hash(item)).into();
    let finality = Finality {
        headers: vec![first, second],
        finalization: certify(&keys, &[0, 1, 2], finalize(&second, &group), &group),
    };
    let proof = Proof {
        finality: finality.clone(),
        inclusion: Inclusion { index: 1, proof: merkle::Proof::new(&leaves, 1).unwrap() },
        item: b"b".to_vec(),
    };
    let bytes = proof.encode();
    assert_eq!(Proof::decode(&bytes), Ok(proof.clone()));
    assert_eq!(client.check(2000, &proof), Ok(&first));
    let expired = client.check(1001 + 3_600_000, &proof);
    assert_eq!(expired, Err(LightError::Expired { height: 0 }));
    for at in 0..bytes.len() {
        let mut altered = bytes.clone();
        altered[at] ^= 1;
        let holds = Proof::decode(&altered).is_ok_and(|proof| client.check(2000, &proof).is_ok());
        assert!(!holds, "byte {at}");
        assert!(Proof::decode(&bytes[..at]).is_err() || at + 1 == bytes.len(), "{at} bytes");
    }
    let of =
        |headers| Proof { finality: Finality { headers, ..finality.clone() }, ..proof.clone() };
    let gap = of(vec![first, header(6, 0, None)]);
    assert_eq!(client.check(2000, &gap), Err(LightError::Proof(ProofError::Headers)));
    let none = of(Vec::new());
    assert_eq!(client.check(2000, &none), Err(LightError::Proof(ProofError::Headers)));
}

#[test]
fn an_item_is_proved_at_its_place_alone() {
    let header = header(5, 0, None);
    let leaves: Vec<Hash> = [b"a", b"b", b"c"].map(|item| merkle::leaf_hash(item)).into();
    let inclusion = Inclusion { index: 1, proof: merkle::Proof::new(&leaves, 1).unwrap() };
    assert!(inclusion.verify(&header, b"b"));
    assert!(!inclusion.verify(&header, b"a"));
    assert!(!Inclusion { index: 0, ..inclusion.clone() }.verify(&header, b"b"));
    let fewer = Header { items: 2, ..header };
    assert!(!inclusion.verify(&fewer, b"b"));
}

#[test]
fn evidence_names_who_contradicted_itself_and_nobody_else() {
    let (keys, set) = keys(1);
    let group = genesis(set.clone()).id().unwrap();
    let (a, b) = (Hash::from_bytes([1; 32]), Hash::from_bytes([2; 32]));
    let vote = |choice| Vote { epoch: 0, view: 4, choice };
    let signed = |choice| sign(&keys[2], 2, vote(choice), &group);
    let (notarize, finalize) = (Choice::Notarize, Choice::Finalize);
    let lies =
        [(notarize(a), notarize(b)), (finalize(a), finalize(b)), (Choice::Nullify, finalize(a))];
    for (one, other) in lies {
        let evidence = Evidence::new(signed(one), signed(other)).unwrap();
        assert_eq!(Evidence::new(signed(other), signed(one)), Ok(evidence));
        assert_eq!((evidence.offender(), evidence.epoch(), evidence.view()), (2, 0, 4));
        assert!(evidence.verify(&group, &set, &Strict));
        assert_eq!(Evidence::decode(&evidence.encode()), Ok(evidence));
        let elsewhere = GroupId::from_hash(a);
        assert!(
            !evidence.verify(&elsewhere, &set, &Strict),
            "nobody is framed with another group's"
        );
    }
    let honest = [
        (notarize(a), Choice::Nullify),
        (notarize(a), finalize(a)),
        (notarize(a), finalize(b)),
        (notarize(a), notarize(a)),
    ];
    for (one, other) in honest {
        assert_eq!(Evidence::new(signed(one), signed(other)), Err(EvidenceError::Harmless));
    }
    let mut later = signed(notarize(b));
    later.vote.view = 5;
    assert_eq!(Evidence::new(signed(notarize(a)), later), Err(EvidenceError::Apart));
    let other = sign(&keys[1], 1, vote(notarize(b)), &group);
    assert_eq!(Evidence::new(signed(notarize(a)), other), Err(EvidenceError::Apart));
    let forged = SignedVote { signature: signed(notarize(a)).signature, ..signed(notarize(b)) };
    let forged = Evidence::new(signed(notarize(a)), forged).unwrap();
    assert!(!forged.verify(&group, &set, &Strict));
    let mut swapped = Evidence::new(signed(notarize(a)), signed(notarize(b))).unwrap().encode();
    let half = swapped.len() / 2;
    swapped.rotate_left(half);
    assert_eq!(Evidence::decode(&swapped), Err(EvidenceError::Order));
}

/// Checks a proof of an item and one of a row, for `chain[0]`, which must get the same verdict.
fn check_both(client: &LightClient, keys: &[SecretKey], chain: &[Header]) -> Option<LightError> {
    let vote = finalize(chain.last().unwrap(), &client.group);
    let finalization = certify(keys, &[0, 1, 2], vote, &client.group);
    let finality = Finality { headers: chain.to_vec(), finalization };
    let leaves = [b"a", b"b", b"c"].map(|item| merkle::leaf_hash(item));
    let inclusion = Inclusion { index: 0, proof: merkle::Proof::new(&leaves, 0).unwrap() };
    let item = Proof { finality: finality.clone(), inclusion, item: b"a".into() };
    let history = StateRoot::first(&client.group).history;
    let presence = SparseProof { siblings: Vec::new(), entry: None };
    let row = RowProof { finality, history, presence, value: None };
    assert_eq!(client.check(0, &item), client.check_row(0, b"key", &row));
    client.check(0, &item).err()
}

#[test]
fn former_validators_prove_only_what_leads_to_the_checkpoint() {
    let (keys, set) = keys(1);
    let unpinned = LightClient::new(&genesis(set.clone()), HOUR).unwrap();
    let group = unpinned.group;
    let history = |proposer: u16| {
        let mut parent = *group.as_hash();
        [1, 2, 3, 4].map(|height| {
            let next = (height == 4).then(|| set.hash());
            let mut block = Header { parent, proposer, ..header(height, 0, next) };
            block.applied.root = StateRoot::first(&group).hash();
            parent = block.hash(&group);
            block
        })
    };
    let real = history(0);
    let forged = history(1);
    let recovery = Handover::unsigned(&group, real[3], set.clone());
    let finalization = certify(&keys, &[0, 1, 2], finalize(&real[3], &group), &group);
    let election = Handover { finalization, ..recovery.clone() };
    let later = Handover { header: header(7, 1, Some(set.hash())), ..election.clone() };
    for (end, first_named) in [(election, 3), (recovery, 2)] {
        let checkpoint = Checkpoint::new(&group, &[end, later.clone()], &header(9, 2, None));
        let mut client = unpinned.clone().with_checkpoint(checkpoint);
        for (from, to) in (0..4).flat_map(|to| (0..=to).map(move |from| (from, to))) {
            let unlinked = LightError::Unlinked { height: real[from].height };
            let expected = (to < first_named).then_some(unlinked);
            assert_eq!(check_both(&client, &keys, &real[from..=to]), expected);
            assert!(check_both(&client, &keys, &forged[from..=to]).is_some());
            assert_eq!(check_both(&unpinned, &keys, &real[from..=to]), None);
        }
        let signed = certify(&keys, &[0, 1, 2], finalize(&forged[0], &group), &group);
        let advanced = client.advance(0, &forged[0], &signed, None);
        assert_eq!(advanced, Err(LightError::Unlinked { height: 1 }));
    }
}
