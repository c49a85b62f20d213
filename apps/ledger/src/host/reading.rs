//! Reading the application's rows, so that one that doesn't decode never passes for a missing one.

use std::collections::BTreeMap;

use aether_consensus::{RowError, decode_row};
use serde::de::DeserializeOwned;

use super::{Host, row_key};

/// What has become of the reads of a row.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Reading {
    Understood,
    /// A read has returned `None`. The call may still read the row in another way.
    Failed,
    /// The call has written the row after such a read.
    Replaced,
}

impl Host<'_> {
    /// Returns the value of an application row.
    pub fn get(&self, key: &[u8]) -> Option<Vec<u8>> {
        self.row(&row_key(key)).inspect(|_| self.note_read(key, Reading::Understood))
    }

    /// Decodes a row stored by [`write`](Self::write), or returns `None` if it is missing.
    ///
    /// A row that is not a `T` [refuses](crate::Refused::Misread) the call, whatever the call makes
    /// of the `None`, unless it goes on to read the row as another type or by [`get`](Self::get).
    /// On a ledger that isn't [strict](crate::Ledger::is_strict), only wallets and mempools refuse
    /// it, and only if it replaces the row.
    pub fn read<T: DeserializeOwned>(&self, key: &[u8]) -> Option<T> {
        self.try_read(key).inspect_err(|_| self.note_read(key, Reading::Failed)).ok()?
    }

    /// Like [`read`](Self::read), but leaves the error to the application.
    ///
    /// # Errors
    /// The row is not a `T`.
    pub fn try_read<T: DeserializeOwned>(&self, key: &[u8]) -> Result<Option<T>, RowError> {
        let Some(value) = self.row(&row_key(key)) else { return Ok(None) };
        let value = decode_row(key, &value)?;
        self.note_read(key, Reading::Understood);
        Ok(Some(value))
    }

    /// [Reads](Self::read) all rows with this key prefix into memory, in ascending order.
    pub fn read_all<T: DeserializeOwned>(&self, prefix: &[u8]) -> BTreeMap<Vec<u8>, T> {
        let keys = self.scan(prefix).into_keys();
        keys.filter_map(|key| self.read(&key).map(|value| (key, value))).collect()
    }

    fn note_read(&self, key: &[u8], now: Reading) {
        if !self.params.is_strict && !self.params.is_dry_run {
            return;
        }
        let mut reads = self.reads.borrow_mut();
        let known = reads.entry(key.to_vec()).or_insert(now);
        // A lenient ledger is content with any read that has understood the row.
        if *known == Reading::Failed || (*known == Reading::Understood && self.params.is_strict) {
            *known = now;
        }
    }

    pub(super) fn note_write(&mut self, key: &[u8]) {
        if let Some(known @ Reading::Failed) = self.reads.get_mut().get_mut(key) {
            *known = Reading::Replaced;
        }
    }

    /// Returns the key of a row that the call has taken for a missing one.
    pub(crate) fn take_misread(&self) -> Option<Vec<u8>> {
        let is_misread = |reading| match reading {
            Reading::Understood => false,
            Reading::Failed => self.params.is_strict,
            Reading::Replaced => true,
        };
        self.reads.take().into_iter().find_map(|(key, reading)| is_misread(reading).then_some(key))
    }
}
