//! Validator sets.

use aether_core::{
    Domain, Hash, PublicKey,
    wire::{Reader, WireError, Writer},
};

const SET: Domain = Domain::new("aether 2026-11 consensus validators v1");

/// A member that votes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Validator {
    /// The key that signs the validator's votes and identifies its node.
    pub key: PublicKey,
    /// The voting weight, from 1 to 2^48.
    pub stake: u64,
}

/// The validators of an epoch, sorted by key. Votes refer to them by index, starting at 0.
///
/// | bytes | field | rule |
/// |---|---|---|
/// | 2 | number of validators | 1 to 256 |
/// | 40 each | key (32), stake (8) | keys strictly ascending; stakes from 1 to 2^48 |
///
/// Integers are big endian.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Validators {
    list: Vec<Validator>,
    total: u64,
}

impl Validators {
    /// The maximum number of validators per epoch. A certificate then takes 11 KiB.
    pub const MAX: usize = 256;
    /// The maximum stake of one validator.
    pub const MAX_STAKE: u64 = 1 << 48;

    /// Creates a set from validators given in any order.
    ///
    /// # Errors
    /// The set is empty or too large, a key is repeated or invalid, or a stake is out of range.
    pub fn new(validators: impl IntoIterator<Item = Validator>) -> Result<Self, ValidatorsError> {
        let mut list = Vec::from_iter(validators);
        list.sort_unstable_by_key(|validator| validator.key);
        for validator in &list {
            validator.key.check().map_err(|_| ValidatorsError::Key { key: validator.key })?;
        }
        Self::from_sorted(list)
    }

    /// Creates a set without checking that keys are curve points, for mock signature schemes.
    ///
    /// # Errors
    /// As for [`new`](Self::new), except that invalid keys are accepted.
    pub fn unchecked(mut list: Vec<Validator>) -> Result<Self, ValidatorsError> {
        list.sort_unstable_by_key(|validator| validator.key);
        Self::from_sorted(list)
    }

    fn from_sorted(list: Vec<Validator>) -> Result<Self, ValidatorsError> {
        if list.is_empty() || list.len() > Self::MAX {
            return Err(ValidatorsError::Count { count: list.len() });
        }
        if !list.is_sorted_by(|one, next| one.key < next.key) {
            return Err(ValidatorsError::Order);
        }
        if let Some(odd) = list.iter().find(|v| v.stake == 0 || v.stake > Self::MAX_STAKE) {
            return Err(ValidatorsError::Stake { stake: odd.stake });
        }
        let total = list.iter().map(|validator| validator.stake).sum();
        Ok(Self { list, total })
    }

    /// Returns the number of validators.
    pub fn len(&self) -> usize {
        self.list.len()
    }

    /// Always returns `false`: a set has at least one validator.
    pub fn is_empty(&self) -> bool {
        self.list.is_empty()
    }

    /// Iterates over the validators in key order.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = &Validator> {
        self.list.iter()
    }

    /// Returns the validator at `index`.
    pub fn get(&self, index: u16) -> Option<&Validator> {
        self.list.get(usize::from(index))
    }

    /// Returns the index of a key.
    pub fn index(&self, key: &PublicKey) -> Option<u16> {
        let at = self.list.binary_search_by_key(key, |validator| validator.key).ok()?;
        u16::try_from(at).ok()
    }

    /// Returns the stake at `index`, or 0 if there is no such validator.
    pub fn stake(&self, index: u16) -> u64 {
        self.get(index).map_or(0, |validator| validator.stake)
    }

    /// Returns the total stake.
    pub const fn total(&self) -> u64 {
        self.total
    }

    /// Returns the minimum stake of a quorum: more than two thirds of the total. Any two quorums
    /// overlap in more than a third.
    pub const fn quorum(&self) -> u64 {
        self.total / 3 * 2 + (self.total % 3) * 2 / 3 + 1
    }

    /// Returns the maximum stake that may be Byzantine or crashed while a quorum remains.
    pub const fn faulty(&self) -> u64 {
        self.total - self.quorum()
    }

    /// Returns the encoding described in the table above.
    pub fn encode(&self) -> Vec<u8> {
        let mut writer = Writer::with_capacity(2 + self.list.len() * 40);
        self.write(&mut writer);
        writer.finish()
    }

    pub(crate) fn write(&self, writer: &mut Writer) {
        writer.u16(u16::try_from(self.list.len()).expect("a set has at most 256 validators"));
        for validator in &self.list {
            writer.array(validator.key.as_bytes()).u64(validator.stake);
        }
    }

    /// Decodes the output of [`encode`](Self::encode), rejecting anything else.
    ///
    /// # Errors
    /// The input is malformed, or violates a rule in the table.
    pub fn decode(bytes: &[u8]) -> Result<Self, ValidatorsError> {
        let mut reader = Reader::new(bytes);
        let set = Self::read(&mut reader)?;
        reader.end()?;
        Ok(set)
    }

    pub(crate) fn read(reader: &mut Reader<'_>) -> Result<Self, ValidatorsError> {
        let count = usize::from(reader.u16()?);
        if count > Self::MAX {
            return Err(ValidatorsError::Count { count });
        }
        let mut list = Vec::with_capacity(count);
        for _ in 0..count {
            let key = PublicKey::from_bytes(reader.array()?);
            list.push(Validator { key, stake: reader.u64()? });
        }
        Self::from_sorted(list)
    }

    /// Returns the hash that identifies the set in headers.
    pub fn hash(&self) -> Hash {
        SET.hash(&self.encode())
    }
}

/// An error creating or decoding a validator set.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ValidatorsError {
    /// The set is empty or too large.
    #[error("invalid number of validators: {count}, expected 1 to 256")]
    Count {
        /// The number of validators.
        count: usize,
    },
    /// A key is repeated, or out of order in an encoding.
    #[error("validator keys are repeated or out of order")]
    Order,
    /// A stake is out of range.
    #[error("invalid validator stake {stake}: expected 1 to 2^48")]
    Stake {
        /// The stake.
        stake: u64,
    },
    /// A key is invalid, so none of its signatures could be verified.
    #[error("invalid validator key {key}: not a usable Ed25519 public key")]
    Key {
        /// The key.
        key: PublicKey,
    },
    /// The input is truncated or has trailing bytes.
    #[error("malformed validator set")]
    Torn(#[from] WireError),
}

#[cfg(test)]
mod tests {
    use aether_core::SecretKey;

    use super::*;

    fn set(stakes: &[u64]) -> Result<Validators, ValidatorsError> {
        let seeds = (1..).map(|seed| SecretKey::from_bytes([seed; 32]).public());
        Validators::new(
            stakes.iter().zip(seeds).map(|(stake, key)| Validator { key, stake: *stake }),
        )
    }

    #[test]
    fn a_quorum_is_more_than_two_thirds_and_two_share_more_than_a_third() {
        for stakes in [&[1][..], &[1, 1], &[1, 1, 1], &[1; 4], &[1; 7], &[1; 10], &[5, 1, 1, 9]] {
            let set = set(stakes).unwrap();
            let (total, quorum) = (u128::from(set.total()), u128::from(set.quorum()));
            assert!(quorum * 3 > total * 2, "{stakes:?}");
            assert!((quorum - 1) * 3 <= total * 2, "{stakes:?}: it is the least");
            assert!((2 * quorum - total) * 3 > total, "{stakes:?}");
        }
        assert_eq!(set(&[1; 4]).unwrap().faulty(), 1);
        let most = set(&[Validators::MAX_STAKE; 200]).unwrap();
        assert_eq!(most.faulty() + most.quorum(), most.total());
    }

    #[test]
    fn what_is_no_set_is_refused() {
        assert_eq!(set(&[]), Err(ValidatorsError::Count { count: 0 }));
        assert_eq!(set(&[0]), Err(ValidatorsError::Stake { stake: 0 }));
        let much = Validators::MAX_STAKE + 1;
        assert_eq!(set(&[1, much]), Err(ValidatorsError::Stake { stake: much }));
        let key = SecretKey::from_bytes([1; 32]).public();
        let twice = [Validator { key, stake: 1 }; 2];
        assert_eq!(Validators::new(twice), Err(ValidatorsError::Order));
        let weak = PublicKey::from_bytes([0; 32]);
        let error = Validators::new([Validator { key: weak, stake: 1 }]);
        assert_eq!(error, Err(ValidatorsError::Key { key: weak }));
    }

    #[test]
    fn an_encoding_reads_back_and_has_one_form() {
        let set = set(&[3, 1, 2]).unwrap();
        let bytes = set.encode();
        assert_eq!(Validators::decode(&bytes), Ok(set.clone()));
        let mut swapped = bytes.clone();
        swapped[2..82].rotate_left(40);
        assert_eq!(Validators::decode(&swapped), Err(ValidatorsError::Order));
        assert!(Validators::decode(&bytes[..bytes.len() - 1]).is_err());
        assert!(Validators::decode(&[&bytes[..], &[0]].concat()).is_err());
        for (index, validator) in set.iter().enumerate() {
            assert_eq!(set.index(&validator.key).map(usize::from), Some(index));
        }
    }
}
