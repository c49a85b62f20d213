//! The block item that states which rules a quorum has.
//!
//! Which programs the validators run is no part of the state, so a state machine can't ask for it.
//! Instead a leader states it in a block, from what the validators have reported. A validator votes
//! for that block only if it has these rules itself. The statement of a final block thus has a
//! quorum behind it, whatever was reported, and every member reads the same one at the same height.
//! A lying leader can state too little, which the next honest leader corrects.

use aether_light::Validators;

/// The first byte, which follows those of the other [items](crate::proto::item::Item).
const KIND: u8 = 4;

/// An item of block 1 that lets a state machine tell a new group from a stored one with the same
/// genesis, whose first block lacks it.
pub const FIRST_BLOCK_MARK: &[u8] = &[KIND];

/// The statement that a quorum can execute the rules up to a version. It is encoded as the byte 4
/// and the version, in 8 bytes, big endian. It counts only as the first item of a block.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct QuorumRules {
    version: u64,
}

impl QuorumRules {
    /// Returns the newest rules that a quorum has, given the version that the validator at each
    /// index has reported. Returns `None` unless a quorum has reported.
    pub fn of(validators: &Validators, reported: impl Fn(u16) -> Option<u64>) -> Option<Self> {
        let mut reports: Vec<(u64, u64)> = (0..)
            .zip(validators.iter())
            .filter_map(|(index, validator)| Some((reported(index)?, validator.stake)))
            .collect();
        reports.sort_unstable();
        let mut sum = 0;
        let (version, _) = reports.into_iter().rev().find(|(_, stake)| {
            sum += stake;
            sum >= validators.quorum()
        })?;
        Some(Self { version })
    }

    /// Lowers the statement to what a validator with the rules `own` may vote for.
    #[must_use]
    pub fn at_most(self, own: u64) -> Self {
        Self { version: self.version.min(own) }
    }

    /// Returns the version.
    pub const fn version(self) -> u64 {
        self.version
    }

    /// Whether a validator with the rules `own` may vote for this statement.
    pub const fn is_met_by(self, own: u64) -> bool {
        self.version <= own
    }

    /// Returns the item.
    pub fn encode(self) -> Vec<u8> {
        [&[KIND], &self.version.to_be_bytes()[..]].concat()
    }

    /// Decodes an item, or returns `None` if it is anything else.
    pub fn decode(item: &[u8]) -> Option<Self> {
        let [KIND, version @ ..] = item else { return None };
        Some(Self { version: u64::from_be_bytes(version.try_into().ok()?) })
    }
}

#[cfg(test)]
mod tests {
    use aether_core::SecretKey;
    use aether_light::Validator;

    use super::*;

    #[test]
    fn a_leader_states_the_newest_version_that_a_quorum_would_vote_for() {
        let validator = |seed: u8| Validator {
            key: SecretKey::from_bytes([seed; 32]).public(),
            stake: seed.into(),
        };
        let validators = Validators::new((1..=4).map(validator)).unwrap();
        // Two bits for each validator: it is silent, or has version 1, 2 or 3.
        for case in 0..256_u64 {
            let reported = |index: u16| Some((case >> (2 * index)) & 3).filter(|own| *own > 0);
            let passes = |stated: &QuorumRules| {
                let votes = |index: &u16| reported(*index).is_some_and(|own| stated.is_met_by(own));
                let stake: u64 = (0..4).filter(votes).map(|index| validators.stake(index)).sum();
                stake >= validators.quorum()
            };
            let newest = (1..=4).rev().map(|version| QuorumRules { version }).find(passes);
            assert_eq!(QuorumRules::of(&validators, reported), newest, "{case}");
        }
    }

    #[test]
    fn the_item_has_one_encoding() {
        let bytes = [4, 0, 0, 0, 0, 0, 0, 1, 2];
        let stated = QuorumRules { version: 258 };
        assert_eq!(stated.encode(), bytes);
        assert_eq!(QuorumRules::decode(&bytes), Some(stated));
        for other in [&bytes[..8], &[4; 10], &[3; 9], &[], FIRST_BLOCK_MARK] {
            assert_eq!(QuorumRules::decode(other), None);
        }
    }
}
