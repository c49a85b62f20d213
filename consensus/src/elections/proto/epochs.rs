//! Tracking of the current and upcoming validator sets.
//!
//! The application may request a new validator set in any block. The epoch ends with the first
//! block whose proposer had applied that request. That block's header commits to the new set, and
//! validators reject a header with a different set or none. All members thus know an epoch's
//! validators before it starts, although each applies blocks at its own pace. If another set was
//! requested in the meantime, the next epoch is short.

use std::collections::BTreeMap;

use aether_core::{
    Hash,
    wire::{Reader, WireError, Writer},
};
use aether_light::{Header, Validators, ValidatorsError};

/// The maximum encoded length of a validator set, in bytes.
const MAX_SET: usize = 2 + 40 * Validators::MAX;

/// The validator set of the next block's epoch, and the sets that the application requested.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Elections {
    epoch: u64,
    validators: Validators,
    /// The previous epoch's validators. Evidence against them is still accepted.
    previous: Option<Validators>,
    /// The last validator set requested in each block, by height. The lowest entry is the most
    /// recent request that has already taken effect.
    requested: BTreeMap<u64, Validators>,
}

impl Elections {
    /// Creates the state before the first block of an epoch.
    pub const fn new(epoch: u64, validators: Validators) -> Self {
        Self { epoch, validators, previous: None, requested: BTreeMap::new() }
    }

    /// Returns the epoch of the next block.
    pub const fn epoch(&self) -> u64 {
        self.epoch
    }

    /// Returns the current epoch's validator set.
    pub const fn validators(&self) -> &Validators {
        &self.validators
    }

    /// Returns the validator set of `epoch`, if that is the current or the previous epoch.
    pub fn of(&self, epoch: u64) -> Option<&Validators> {
        match self.epoch.checked_sub(epoch)? {
            0 => Some(&self.validators),
            1 => self.previous.as_ref(),
            _ => None,
        }
    }

    /// Returns the most recently requested validator set, or else the current one.
    pub fn wanted(&self) -> &Validators {
        self.requested.values().next_back().unwrap_or(&self.validators)
    }

    /// Records that the application requested these validators in block `height`.
    pub fn ask(&mut self, height: u64, validators: Validators) {
        if *self.wanted() != validators {
            self.requested.insert(height, validators);
        }
    }

    /// Replaces all requests by the validators that a recovery names. Call this before the
    /// recovery's block is applied.
    pub fn overrule(&mut self, validators: Validators) {
        self.requested = BTreeMap::from([(0, validators)]);
    }

    fn wanted_after(&self, height: u64) -> &Validators {
        let requested = self.requested.range(..=height).next_back();
        requested.map_or(&self.validators, |(_, validators)| validators)
    }

    /// Returns the hash of the next validator set that a header must carry if its proposer had
    /// applied all blocks up to `applied`.
    pub fn next(&self, applied: u64) -> Option<Hash> {
        let wanted = self.wanted_after(applied);
        (*wanted != self.validators).then(|| wanted.hash())
    }

    /// Processes a finalized block whose request, if any, is already recorded. Returns whether the
    /// block ends the epoch.
    pub fn advance(&mut self, header: &Header) -> bool {
        let applied = header.applied.height;
        let ends = header.next.is_some();
        if ends {
            let next = self.wanted_after(applied).clone();
            self.previous = Some(std::mem::replace(&mut self.validators, next));
            self.epoch += 1;
            let newest =
                self.requested.range(..=applied).next_back().map_or(0, |(height, _)| *height);
            self.requested.retain(|height, _| *height >= newest);
        }
        ends
    }

    /// Encodes the epoch (8); its validators, prefixed with their length (4); 0, or 1 and the
    /// previous validators likewise; the number of requests (4); and each request's height (8) and
    /// validators.
    pub fn encode(&self) -> Vec<u8> {
        fn put(writer: &mut Writer, set: &Validators) {
            let bytes = set.encode();
            writer
                .u32(u32::try_from(bytes.len()).expect("a validator set is under 4 GiB"))
                .slice(&bytes);
        }
        let mut writer = Writer::default();
        put(writer.u64(self.epoch), &self.validators);
        match &self.previous {
            None => drop(writer.u8(0)),
            Some(previous) => put(writer.u8(1), previous),
        }
        writer.u32(
            u32::try_from(self.requested.len())
                .expect("at most one request per block at the end of an epoch"),
        );
        for (height, requested) in &self.requested {
            put(writer.u64(*height), requested);
        }
        writer.finish()
    }

    /// Decodes the output of [`encode`](Self::encode), rejecting anything else.
    ///
    /// # Errors
    /// The input is malformed, or a validator set is invalid.
    pub fn decode(bytes: &[u8]) -> Result<Self, ValidatorsError> {
        fn get(reader: &mut Reader<'_>) -> Result<Validators, ValidatorsError> {
            let len = usize::try_from(reader.u32()?).unwrap_or(usize::MAX);
            if len > MAX_SET {
                return Err(WireError::TooShort.into());
            }
            Validators::decode(reader.slice(len)?)
        }
        let mut reader = Reader::new(bytes);
        let (epoch, validators) = (reader.u64()?, get(&mut reader)?);
        let previous = if reader.u8()? == 0 { None } else { Some(get(&mut reader)?) };
        let mut requested = BTreeMap::new();
        for _ in 0..reader.u32()? {
            requested.insert(reader.u64()?, get(&mut reader)?);
        }
        reader.end()?;
        Ok(Self { epoch, validators, previous, requested })
    }
}

#[cfg(test)]
mod tests {
    use aether_core::{PublicKey, merkle};
    use aether_light::{Applied, Validator};

    use super::*;

    fn set(count: u8) -> Validators {
        let keys = (1..=count).map(|byte| PublicKey::from_bytes([byte; 32]));
        Validators::unchecked(keys.map(|key| Validator { key, stake: 1 }).collect()).unwrap()
    }

    fn header(height: u64, applied: u64, next: Option<Hash>) -> Header {
        let zero = Hash::from_bytes([0; 32]);
        Header {
            height,
            epoch: 0,
            view: height,
            parent_view: height - 1,
            parent: zero,
            proposer: 0,
            time: 0,
            items: 0,
            payload: merkle::root(&[]),
            applied: Applied { height: applied, root: zero, snapshot: zero },
            next,
        }
    }

    #[test]
    fn an_epoch_ends_with_the_first_block_that_knows_what_was_asked_for() {
        let mut all = Elections::new(3, set(4));
        assert!(!all.advance(&header(1, 0, None)));
        all.ask(2, set(5));
        all.ask(3, set(6));
        assert_eq!((all.next(1), all.next(2)), (None, Some(set(5).hash())));
        assert_eq!((all.epoch(), all.validators(), all.wanted()), (3, &set(4), &set(6)));
        assert!(all.advance(&header(4, 2, all.next(2))));
        assert_eq!((all.epoch(), all.validators()), (4, &set(5)));
        assert_eq!(
            (all.of(3), all.of(4), all.of(2), all.of(5)),
            (Some(&set(4)), Some(&set(5)), None, None)
        );
        // The next block's applied height may be the same as that of the epoch's last block, or
        // higher.
        assert_eq!((all.next(2), all.next(3)), (None, Some(set(6).hash())));
        assert_eq!(Elections::decode(&all.encode()), Ok(all.clone()));
        assert!(all.advance(&header(6, 5, all.next(5))));
        assert_eq!((all.epoch(), all.validators(), all.next(9)), (5, &set(6), None));
    }

    #[test]
    fn who_asks_for_what_is_there_changes_nothing() {
        let mut all = Elections::new(0, set(4));
        all.ask(1, set(4));
        assert_eq!(all, Elections::new(0, set(4)));
        all.ask(2, set(5));
        all.ask(3, set(4));
        assert_eq!((all.next(2), all.next(3)), (Some(set(5).hash()), None), "it changed its mind");
        let bytes = all.encode();
        assert_eq!(Elections::decode(&bytes), Ok(all));
        for len in 0..bytes.len() {
            assert!(Elections::decode(&bytes[..len]).is_err());
        }
    }
}
