//! Comparing the copies of a group, and deciding whether one should be recovered.

pub(crate) mod lookout;

use std::collections::BTreeMap;

use aether_core::{
    Hash, PublicKey,
    wire::{Reader, WireError, Writer},
};
use aether_light::{Validator, Validators, ValidatorsError};

/// A member's account of its copy of a group. Nothing proves it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Survivor {
    /// The member's key.
    pub key: PublicKey,
    /// The epoch of its next block.
    pub epoch: u64,
    /// The height of its latest final block.
    pub height: u64,
    /// That block's hash.
    pub block: Hash,
    /// The state root after that block.
    pub root: Hash,
    /// Whether it votes, and hasn't been waiting in vain for the others' votes.
    pub is_voting: bool,
    /// Whether it has halted.
    pub has_halted: bool,
    /// The number of blocks with commands that it has seen notarized, but not final.
    pub undecided: u64,
    /// The number of recoveries that it has accepted.
    pub recoveries: u64,
    /// The hash of the last of them, or else the group's id.
    pub lineage: Hash,
}

impl Survivor {
    /// Encodes the fields after the key, in order. Integers are big endian.
    pub fn encode(&self) -> Vec<u8> {
        let mut writer = Writer::default();
        writer.u64(self.epoch).u64(self.height);
        writer.array(self.block.as_bytes()).array(self.root.as_bytes());
        writer.u8(self.is_voting.into()).u8(self.has_halted.into());
        writer.u64(self.undecided).u64(self.recoveries).array(self.lineage.as_bytes());
        writer.finish()
    }

    /// Decodes the answer of the member with this key. A later release may append fields.
    ///
    /// # Errors
    /// The input is truncated.
    pub fn decode(key: PublicKey, bytes: &[u8]) -> Result<Self, WireError> {
        let mut reader = Reader::new(bytes);
        Ok(Self {
            key,
            epoch: reader.u64()?,
            height: reader.u64()?,
            block: Hash::from_bytes(reader.array()?),
            root: Hash::from_bytes(reader.array()?),
            is_voting: reader.u8()? != 0,
            has_halted: reader.u8()? != 0,
            undecided: reader.u64()?,
            recoveries: reader.u64()?,
            lineage: Hash::from_bytes(reader.array()?),
        })
    }

    /// Whether this member has accepted a recovery that `other` should know of.
    pub(crate) fn has_left(&self, other: &Self) -> bool {
        self.lineage != other.lineage && self.recoveries >= other.recoveries
    }
}

/// A reason not to recover a group from this member's copy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Objection {
    /// That member has accepted another recovery.
    Recovered(PublicKey),
    /// That validator has yet to accept this member's last recovery, which may be all it takes.
    NotJoined(PublicKey),
    /// A quorum of the validators still votes.
    HasQuorum,
    /// This member has halted, so its copy may be the wrong one.
    Halted,
    /// That member has the most blocks.
    Ahead(PublicKey),
    /// That member has another block than this one has at that height, or another state.
    Differs(PublicKey),
    /// That node would be a validator, but hasn't answered.
    Silent(PublicKey),
    /// This member knows that the block at that height is final, but no copy that answered has it.
    Behind(u64),
}

/// What [recovering](crate::Group::recover) a group from this member's copy would do.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct RecoveryPlan {
    /// This member's copy. Every block above its height is lost.
    pub own: Survivor,
    /// The copies of the other members that answered, the highest first.
    pub others: Vec<Survivor>,
    /// The current validators that didn't answer. They may have later blocks.
    pub missing: Vec<PublicKey>,
    /// The validators of the new epoch.
    pub validators: Validators,
    /// The reasons not to recover here. Clear them to recover anyway.
    pub objections: Vec<Objection>,
}

impl RecoveryPlan {
    /// Plans a recovery with the `named` validators, or else with this member and those of
    /// `current` that answered. `linked` are indexes into `current`.
    pub(crate) fn new(
        own: Survivor,
        mut others: Vec<Survivor>,
        (current, linked): (&Validators, &[u16]),
        named: &[PublicKey],
    ) -> Result<Self, ValidatorsError> {
        others.sort_by_key(|other| (std::cmp::Reverse(other.height), other.key));
        let answer = |key: &PublicKey| others.iter().chain([&own]).find(|copy| copy.key == *key);
        let (mut keys, missing): (Vec<_>, Vec<_>) =
            current.iter().map(|validator| validator.key).partition(|key| answer(key).is_some());
        keys.push(own.key);
        let validators = seat(if named.is_empty() { keys } else { named.to_vec() }, current)?;
        // A validator that is linked may be voting, although its answer didn't arrive.
        let voters = (0..).zip(current.iter()).filter(|(index, validator)| {
            let votes = |copy: &Survivor| copy.is_voting && copy.lineage == own.lineage;
            answer(&validator.key).map_or(linked.contains(index), votes)
        });
        let voting: u64 = voters.map(|(_, validator)| validator.stake).sum();
        let peers = || others.iter().filter(|other| other.lineage == own.lineage);
        let recovered = others.iter().find(|other| other.has_left(&own));
        let not_joined = others.iter().find(|other| {
            other.recoveries < own.recoveries && validators.index(&other.key).is_some()
        });
        let ahead = peers().find(|other| other.height > own.height);
        let differs = peers().find(|other| {
            let is_same = other.block == own.block && other.root == own.root;
            other.height == own.height && !is_same && !other.has_halted
        });
        let silent = validators.iter().filter(|validator| answer(&validator.key).is_none());
        let objections = [
            recovered.map(|other| Objection::Recovered(other.key)),
            not_joined.map(|other| Objection::NotJoined(other.key)),
            (voting >= current.quorum()).then_some(Objection::HasQuorum),
            own.has_halted.then_some(Objection::Halted),
            ahead.map(|other| Objection::Ahead(other.key)),
            differs.map(|other| Objection::Differs(other.key)),
        ];
        let silent = silent.map(|validator| Objection::Silent(validator.key));
        let objections = objections.into_iter().flatten().chain(silent).collect();
        Ok(Self { own, others, missing, validators, objections })
    }

    /// Adds the objections that follow from more than this member's latest block: the height that
    /// it was told to reach, and the hashes of its earlier blocks, by height.
    pub(crate) fn check_history(&mut self, anchor: u64, earlier: &BTreeMap<u64, Hash>) {
        let forked = self.others.iter().find(|other| {
            let differs = earlier.get(&other.height).is_some_and(|block| *block != other.block);
            differs && other.lineage == self.own.lineage && !other.has_halted
        });
        self.objections.extend(forked.map(|other| Objection::Differs(other.key)));
        if self.own.height + self.lost_blocks() < anchor {
            self.objections.push(Objection::Behind(anchor));
        }
    }

    /// Returns how many final blocks another survivor has beyond this member's.
    pub fn lost_blocks(&self) -> u64 {
        let counts =
            |other: &&Survivor| other.lineage == self.own.lineage || other.has_left(&self.own);
        let highest = self.others.iter().find(counts);
        highest.map_or(0, |other| other.height.saturating_sub(self.own.height))
    }
}

/// Gives each key its current stake, and a new one the least of those.
fn seat(mut keys: Vec<PublicKey>, current: &Validators) -> Result<Validators, ValidatorsError> {
    keys.sort_unstable();
    keys.dedup();
    let stake = |key: &PublicKey| current.index(key).map(|index| current.stake(index));
    let least = keys.iter().filter_map(stake).min();
    let least = least.or(current.iter().map(|validator| validator.stake).min()).unwrap_or(1);
    Validators::new(
        keys.iter().map(|key| Validator { key: *key, stake: stake(key).unwrap_or(least) }),
    )
}

/// Picks the copy that a member of `lineage` has to reach after it has discarded its own.
pub(crate) fn source<'a>(others: &'a [Survivor], lineage: &Hash) -> Option<&'a Survivor> {
    let is_whole = |other: &&Survivor| !other.has_halted && other.height > 0;
    let whole = others.iter().filter(|other| other.lineage == *lineage).filter(is_whole);
    whole.max_by_key(|other| (other.is_voting, other.epoch, other.height))
}

#[cfg(test)]
mod tests {
    use aether_core::SecretKey;

    use super::{Objection::*, *};

    const OTHER: Hash = Hash::from_bytes([1; 32]);

    fn key(seed: u8) -> PublicKey {
        SecretKey::from_bytes([seed; 32]).public()
    }

    fn copy(seed: u8) -> Survivor {
        Survivor { height: 9, is_voting: true, ..Survivor::decode(key(seed), &[0; 130]).unwrap() }
    }

    fn plan(own: Survivor, others: &[Survivor], named: &[PublicKey]) -> RecoveryPlan {
        let four = (1..=4).map(|seed| Validator { key: key(seed), stake: 5 });
        let four = Validators::new(four).unwrap();
        RecoveryPlan::new(own, others.to_vec(), (&four, &[]), named).unwrap()
    }

    #[test]
    fn each_risk_is_an_objection() {
        for (third, objection, lost) in [
            (copy(3), Some(HasQuorum), 0),
            (Survivor { is_voting: false, ..copy(3) }, None, 0),
            (Survivor { height: 8, ..copy(7) }, None, 0),
            (Survivor { height: 12, ..copy(7) }, Some(Ahead(key(7))), 3),
            (Survivor { block: OTHER, ..copy(7) }, Some(Differs(key(7))), 0),
            (Survivor { root: OTHER, ..copy(7) }, Some(Differs(key(7))), 0),
            (Survivor { root: OTHER, has_halted: true, ..copy(7) }, None, 0),
            (Survivor { recoveries: 1, lineage: OTHER, ..copy(3) }, Some(Recovered(key(3))), 0),
        ] {
            assert_eq!(Survivor::decode(third.key, &third.encode()), Ok(third));
            let plan = plan(copy(1), &[copy(2), third], &[]);
            assert_eq!(plan.objections, Vec::from_iter(objection), "{third:?}");
            assert_eq!(plan.lost_blocks(), lost);
        }
        assert_eq!(plan(Survivor { has_halted: true, ..copy(1) }, &[], &[]).objections, [Halted]);
        assert_eq!(plan(copy(1), &[], &[key(1), key(9)]).objections, [Silent(key(9))]);
        let recovered = Survivor { recoveries: 1, lineage: OTHER, ..copy(1) };
        assert_eq!(plan(recovered, &[copy(2)], &[]).objections, [NotJoined(key(2))]);
        assert_eq!(plan(recovered, &[copy(2)], &[key(1)]).objections, []);
    }

    #[test]
    fn a_shorter_fork_and_a_block_that_nobody_has_are_objections() {
        for (height, block, anchor, objection) in [
            (5, copy(2).block, 9, None),
            (5, OTHER, 9, Some(Differs(key(2)))),
            (5, copy(2).block, 10, Some(Behind(10))),
            (10, OTHER, 10, Some(Ahead(key(2)))),
        ] {
            let mut plan = plan(copy(1), &[Survivor { height, block, ..copy(2) }], &[]);
            plan.check_history(anchor, &[(5, copy(1).block)].into());
            assert_eq!(plan.objections, Vec::from_iter(objection));
        }
    }

    #[test]
    fn answering_makes_no_stranger_a_validator() {
        let plan = plan(copy(8), &[copy(2), copy(7)], &[]);
        let expected = [2, 8].map(|seed| Validator { key: key(seed), stake: 5 });
        assert_eq!(plan.validators, Validators::new(expected).unwrap());
        assert_eq!(plan.missing.len(), 3);
    }

    #[test]
    fn only_a_whole_copy_of_the_same_lineage_is_a_source() {
        let others = [
            Survivor { has_halted: true, ..copy(1) },
            Survivor { height: 0, ..copy(2) },
            Survivor { lineage: OTHER, ..copy(3) },
            copy(4),
        ];
        assert_eq!(source(&others[..3], &copy(4).lineage), None);
        assert_eq!(source(&others, &copy(4).lineage), Some(&copy(4)));
    }
}
