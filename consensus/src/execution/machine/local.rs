//! Rows that each member keeps as it likes.

use std::{collections::BTreeMap, ops::Range};

use super::State;
use crate::storage::source::{RowIter, Span};

/// A member's own rows, such as indexes and past values. They are stored atomically with the block,
/// but are in no state root and no snapshot. **No agreed row may depend on what is read here.**
///
/// Reads return the agreed row with a key, or else the local one. So does a
/// [`Reader`](crate::Reader), if the state machine has a
/// [`local_history`](crate::StateMachine::local_history). Queries see only agreed rows,
/// except that of [`Group::with_local_rows`](crate::Group::with_local_rows).
///
/// Local rows stay as they are when a snapshot takes the state forward, or back after a divergence.
/// Note in one of them how far they reach. A [resync](crate::resync) removes all, and so does a
/// repair that has lost any. A Raft group stores none.
#[derive(Debug)]
pub struct LocalRows<'s, 'a>(&'s mut State<'a>);

impl<'a> State<'a> {
    /// Returns this member's own rows.
    pub const fn local(&mut self) -> LocalRows<'_, 'a> {
        LocalRows(self)
    }
}

impl LocalRows<'_, '_> {
    /// Returns the value of a row.
    pub fn get(&self, key: &[u8]) -> Option<Vec<u8>> {
        self.0.get(key).or_else(|| match self.0.local_changes.get(key) {
            Some(value) => value.clone(),
            None => self.0.view.ok_or_record(self.0.local_rows?.get(key))?,
        })
    }

    /// Collects all rows with this key prefix into memory, in ascending order.
    pub fn scan(&self, prefix: &[u8]) -> BTreeMap<Vec<u8>, Vec<u8>> {
        self.0.view.until_error(self.iter(Span::prefix(prefix, &mut Vec::new()))).collect()
    }

    /// Iterates over the rows of a range in ascending order, reading them as needed.
    pub fn range(&self, range: Range<&[u8]>) -> impl Iterator<Item = (Vec<u8>, Vec<u8>)> + use<'_> {
        self.0.view.until_error(self.iter(Span::new(range)))
    }

    /// Returns the last `most` rows of a range, in descending order.
    pub fn last(&self, range: Range<&[u8]>, most: usize) -> Vec<(Vec<u8>, Vec<u8>)> {
        self.0.view.until_error(self.iter(Span::new(range).reversed())).take(most).collect()
    }

    fn iter(&self, span: Span<'_>) -> RowIter<'_> {
        let stored = match self.0.local_rows {
            Some(rows) => rows.iter(span),
            None => Box::new(std::iter::empty()),
        };
        let local = span.overlay(stored, self.0.local_changes.range::<[u8], _>(span.bounds()));
        span.merge(self.0.iter(span), local)
    }

    /// Sets a local row.
    ///
    /// # Panics
    /// As [`State::put`] does.
    pub fn put(&mut self, key: &[u8], value: Vec<u8>) {
        self.0.check_size(key, &value);
        self.0.local_changes.insert(key.to_vec(), Some(value));
    }

    /// Removes a local row.
    pub fn remove(&mut self, key: &[u8]) {
        self.0.local_changes.insert(key.to_vec(), None);
    }
}
