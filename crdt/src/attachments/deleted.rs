//! Which deleted files can get their names back.
//!
//! A removal may revoke a deletion. The name then returns, unless a compaction has discarded the
//! entry that gave it.

use std::collections::BTreeMap;

use aether_core::BlobId;

use super::record::{self, List};
use crate::log::proto::{
    id::{EntryId, Position},
    rows::Rows,
    store::{EntryStore, opened_late},
};

/// The entries that have named each file, up to a position.
#[derive(Debug, Default)]
pub(super) struct Namings {
    entries: BTreeMap<BlobId, Vec<EntryId>>,
    read: Option<Position>,
    /// When entries were last opened late, and which lists were read.
    view: (Position, &'static [List]),
}

impl Namings {
    /// Reads the new entries, and forgets the discarded ones.
    pub(super) fn update<R: Rows>(&mut self, store: &EntryStore<R>) -> Result<(), R::Error> {
        let lists = List::to_hold(store.rows())?;
        let view = (opened_late(store.rows())?, lists);
        if self.view != view {
            *self = Self { view, ..Self::default() };
        }
        for found in store.order(self.read.unwrap_or(Position::ZERO)) {
            let (at, local, tip) = found?;
            if let Some(entry) = store.entry(local, tip)? {
                for id in lists.iter().flat_map(|list| record::named_in(*list, &entry)) {
                    self.entries.entry(id).or_default().push(entry.header().id());
                }
            }
            self.read = Some(at);
        }
        self.entries.retain(|_, entries| {
            entries.retain(|entry| !store.is_discarded(&entry.feed, entry.number));
            !entries.is_empty()
        });
        Ok(())
    }

    /// Whether the replica still has an entry that named a file.
    pub(super) fn may_return<R: Rows>(
        &self,
        store: &EntryStore<R>,
        id: BlobId,
    ) -> Result<bool, R::Error> {
        for entry in self.entries.get(&id).into_iter().flatten() {
            if store.position(entry)?.is_some() {
                return Ok(true);
            }
        }
        Ok(false)
    }
}
