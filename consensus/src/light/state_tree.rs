//! The Merkle tree over the provable rows, with an undo history of the latest blocks.
//!
//! A proof refers to the state that the latest finalized block commits to, and later blocks have
//! changed that state since. The old values are therefore retained in memory until a block commits
//! to a later state.

use std::collections::{BTreeMap, VecDeque};

use aether_core::Hash;
use aether_light::sparse::{Entry, SparseProof, place};
use aether_store::ReadError;

use super::proto::{self, TreeError, TreeUpdate};
use crate::storage::{
    rows::Rows,
    source::{Changes, RowSource as _},
};

/// The values that a block overwrote: the old value of each row that existed, and the old contents
/// or absence of each page.
struct Undo {
    height: u64,
    rows: Changes,
    pages: Changes,
}

/// See the [module](self).
pub(crate) struct StateTree {
    pages: Rows,
    undo: VecDeque<Undo>,
}

impl StateTree {
    pub(crate) const fn new(pages: Rows) -> Self {
        Self { pages, undo: VecDeque::new() }
    }

    pub(crate) const fn pages(&self) -> &Rows {
        &self.pages
    }

    pub(crate) fn pages_mut(&mut self) -> &mut Rows {
        &mut self.pages
    }

    /// Applies a block's changes to the provable rows. Returns the new root and the changed pages.
    pub(crate) fn update<'a>(
        &mut self,
        height: u64,
        changes: impl Iterator<Item = (&'a Vec<u8>, &'a Option<Vec<u8>>)>,
        rows: &Rows,
    ) -> Result<(Hash, Changes), TreeError<ReadError>> {
        let (mut places, mut keys) = (BTreeMap::new(), BTreeMap::new());
        for (key, value) in changes {
            let entry = value.as_ref().map(|value| Entry::new(key, value).value);
            let place = place(key);
            places.insert(place, entry);
            keys.insert(place, key);
        }
        let mut before = Changes::new();
        let read = |key: &[u8]| {
            let page = self.pages.get(key)?;
            before.insert(key.to_vec(), page.clone());
            Ok(page)
        };
        let TreeUpdate { root, pages, known } = proto::change(read, &places)?;
        for key in pages.keys() {
            before.entry(key.clone()).or_default();
        }
        // A key that was not in the tree had no row, so it needs no lookup.
        let undo = known.iter().filter_map(|place| keys.get(place));
        let undo = undo.map(|key| Ok(((*key).clone(), rows.get(key)?)));
        let undo = undo.collect::<Result<_, ReadError>>()?;
        self.undo.push_back(Undo { height, rows: undo, pages: before });
        Ok((root, pages))
    }

    /// Drops the history needed only for states before `height`.
    pub(crate) fn prune(&mut self, height: u64) {
        while self.undo.front().is_some_and(|undo| undo.height <= height) {
            self.undo.pop_front();
        }
    }

    /// Returns a row's proof and value as of `height`.
    pub(crate) fn prove(
        &self,
        height: u64,
        key: &[u8],
        rows: &Rows,
    ) -> Result<(SparseProof, Option<Vec<u8>>), TreeError<ReadError>> {
        let later = || self.undo.iter().skip_while(|undo| undo.height <= height);
        let page = |key: &[u8]| match later().find_map(|undo| undo.pages.get(key)) {
            Some(page) => Ok(page.clone()),
            None => self.pages.get(key),
        };
        let presence = proto::presence(page, &place(key))?;
        if presence.entry.is_none_or(|entry| entry.place != place(key)) {
            return Ok((presence, None));
        }
        let value = match later().find_map(|undo| undo.rows.get(key)) {
            Some(value) => value.clone(),
            None => rows.get(key)?,
        };
        Ok((presence, value))
    }
}
