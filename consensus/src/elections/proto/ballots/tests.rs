use super::*;

const GROUP: GroupId = GroupId::from_hash(Hash::from_bytes([7; 32]));

fn key(seed: u8) -> SecretKey {
    SecretKey::from_bytes([seed; 32])
}

fn validator(seed: u8) -> Validator {
    Validator { key: key(seed).public(), stake: 1 }
}

fn set(seeds: impl IntoIterator<Item = u8>) -> Validators {
    Validators::new(seeds.into_iter().map(validator)).unwrap()
}

fn elect(seed: u8) -> Motion {
    Motion { leaves: None, comes: Some(validator(seed)) }
}

fn expel(seed: u8) -> Motion {
    Motion { leaves: Some(key(seed).public()), comes: None }
}

/// A group's epoch, with its validators and their ballots.
struct Epoch {
    epoch: u64,
    validators: Validators,
    election: Election,
}

impl Epoch {
    fn new(seeds: impl IntoIterator<Item = u8>) -> Self {
        Self { epoch: 0, validators: set(seeds), election: Election::default() }
    }

    fn ballot(&self, seed: u8, motion: Motion) -> Ballot {
        let number = self.election.number(&key(seed).public());
        Ballot::new(&GROUP, (self.epoch, number), motion, &key(seed))
    }

    fn cast(&mut self, ballot: Ballot) -> Result<Option<Validators>, BallotError> {
        let cast = self.election.cast(&GROUP, (self.epoch, &self.validators), ballot);
        assert_eq!(Election::decode(&self.election.encode()).as_ref(), Ok(&self.election));
        cast
    }

    fn vote(&mut self, seed: u8, motion: Motion) -> Result<Option<Validators>, BallotError> {
        self.cast(self.ballot(seed, motion))
    }

    /// Casts a ballot for each seed. The last one decides the election.
    fn decide(&mut self, seeds: &[u8], motion: Motion) {
        let (last, first) = seeds.split_last().unwrap();
        for seed in first {
            assert_eq!(self.vote(*seed, motion), Ok(None), "{seed}");
        }
        self.validators = self.vote(*last, motion).unwrap().expect("it is decided");
        self.epoch += 1;
    }
}

#[test]
fn one_validator_becomes_four_and_a_lost_one_is_replaced_in_one_go() {
    let mut all = Epoch::new([1]);
    all.decide(&[1, 2], elect(2));
    all.decide(&[1, 2, 3], elect(3));
    // With three validators, all must vote.
    all.decide(&[1, 2, 4, 3], elect(4));
    assert_eq!(all.validators, set(1..=4));
    let replace = Motion { leaves: Some(key(1).public()), comes: Some(validator(5)) };
    all.decide(&[2, 5, 3, 4], replace);
    assert_eq!(all.validators, set(2..=5));
    let since = [1, 2, 5].map(|seed| all.election.since(&key(seed).public()));
    assert_eq!(since, [0, 1, 4]);
}

#[test]
fn nobody_comes_without_having_agreed() {
    let mut all = Epoch::new(1..=4);
    let absent = key(5).public();
    assert_eq!(all.vote(5, elect(5)), Err(BallotError::Voter), "nobody has asked it");
    for seed in 1..=4 {
        assert_eq!(all.vote(seed, elect(5)), Ok(None));
    }
    assert!(!all.election.has_agreed(&elect(5), &all.validators));
    assert_eq!(all.election.asks(&absent, &all.validators), Some(elect(5)));
    assert_eq!(all.vote(5, elect(6)), Err(BallotError::Voter), "it has no say in others");
    assert_eq!(all.vote(5, elect(5)), Ok(Some(set(1..=5))));
}

#[test]
fn who_agrees_to_come_does_by_whatever_the_validators_decide() {
    let mut all = Epoch::new(1..=4);
    let replace = Motion { leaves: Some(key(4).public()), comes: Some(validator(5)) };
    assert_eq!(all.vote(4, elect(5)), Ok(None));
    assert_eq!(all.vote(5, elect(5)), Ok(None));
    assert_eq!(all.election.asks(&key(5).public(), &all.validators), None);
    all.decide(&[1, 2, 3], replace);
    assert_eq!(all.validators, set([1, 2, 3, 5]));
}

#[test]
fn a_liar_is_expelled_without_its_vote_and_has_none_any_more() {
    let mut all = Epoch::new(1..=4);
    assert_eq!(all.vote(4, expel(1)), Ok(None));
    all.decide(&[1, 2, 3], expel(4));
    assert_eq!(all.vote(4, expel(1)), Err(BallotError::Voter));
    assert_eq!(all.vote(1, expel(4)), Err(BallotError::Leaver));
}

#[test]
fn what_a_validator_says_last_counts_and_can_not_be_said_for_it_again() {
    let mut all = Epoch::new(1..=4);
    let first = all.ballot(1, expel(4));
    assert_eq!(all.cast(first), Ok(None));
    assert_eq!(all.vote(1, expel(4)), Err(BallotError::Again));
    assert_eq!(all.vote(1, expel(3)), Ok(None));
    assert_eq!(all.cast(first), Err(BallotError::Older));
    assert_eq!(all.election.motions(), [expel(3)]);
    // A ballot cast after the decision is rejected, both before and after the next epoch starts.
    assert_eq!(all.vote(2, expel(3)), Ok(None));
    let late = all.ballot(3, expel(1));
    assert_eq!(all.vote(4, expel(3)), Ok(Some(set([1, 2, 4]))));
    assert_eq!(all.cast(late), Err(BallotError::Decided));
    all.epoch += 1;
    assert_eq!(all.cast(late), Err(BallotError::Epoch { epoch: 0, now: 1 }));
    assert!(all.election.motions().is_empty());
}

#[test]
fn a_validator_that_wants_one_after_the_other_fills_no_list() {
    let mut all = Epoch::new(1..=4);
    for stranger in 10..20 {
        assert_eq!(all.vote(1, elect(stranger)), Ok(None));
        assert_eq!(all.vote(stranger, elect(stranger)), Ok(None));
    }
    assert_eq!(all.election.ballots.len(), 2);
}

#[test]
fn what_makes_no_sense_or_was_not_signed_is_refused() {
    let mut alone = Epoch::new([1]);
    let none = ValidatorsError::Count { count: 0 };
    assert_eq!(alone.vote(1, expel(1)), Err(none.into()));
    assert_eq!(alone.vote(1, elect(1)), Err(BallotError::Same));
    assert_eq!(alone.vote(1, Motion { leaves: None, comes: None }), Err(BallotError::Same));
    let weak = Validator { key: PublicKey::from_bytes([0; 32]), stake: 1 };
    let error = alone.vote(1, Motion { leaves: None, comes: Some(weak) });
    assert_eq!(error, Err(ValidatorsError::Key { key: weak.key }.into()));
    let ballot = alone.ballot(1, elect(2));
    let other = GroupId::from_hash(Hash::from_bytes([8; 32]));
    assert_eq!(ballot.verify(&other), Err(BallotError::Signature), "it is of another group");
    let forged = Ballot { motion: elect(3), ..ballot };
    assert_eq!(alone.cast(forged), Err(BallotError::Signature));
    // Changing an existing validator's stake needs no separate consent.
    let heavy = Motion { leaves: None, comes: Some(Validator { stake: 5, ..validator(1) }) };
    assert_eq!(alone.vote(1, heavy).unwrap().unwrap().total(), 5);
}

#[test]
fn ballots_read_back() {
    let replace = Motion { leaves: Some(key(1).public()), comes: Some(validator(5)) };
    for motion in [elect(2), expel(3), replace] {
        let ballot = Ballot::new(&GROUP, (3, 4), motion, &key(1));
        let bytes = ballot.encode();
        assert_eq!(Ballot::decode(&bytes), Ok(ballot));
        assert!((0..bytes.len()).all(|len| Ballot::decode(&bytes[..len]).is_err()));
    }
}

#[test]
fn ballots_expire_when_a_recovery_ends_their_epoch() {
    let mut group = Epoch::new(1..=4);
    assert_eq!(group.vote(1, expel(2)), Ok(None));
    group.epoch += 1;
    group.validators = set(1..=2);
    assert_eq!(group.vote(2, expel(2)), Ok(None));
    group.decide(&[1], expel(2));
}
