//! Keeping a private space's list for keepers equal to its names.
//!
//! A put or a removal changes both at once. They come apart through concurrent writes and through
//! removals of members, and any writer then mends the list. A keeper may hold the only copy, so a
//! row goes only if this node has seen the file's name, and can read all that came after it.

use std::collections::BTreeMap;

use aether_core::BlobId;

use super::{
    disk::lock,
    error::Result,
    files::Files,
    record::{self, List},
};
use crate::log::proto::{map::Edit, rows::Overlay, store::EntryStore};

impl Files {
    /// Returns the edits that the list for keepers needs. Blocks.
    pub(super) fn mirror_edits(&self) -> Result<Vec<Edit>> {
        let rows = self.space().storage.snapshot(self.node.store().snapshot())?;
        let read = |list| -> Result<BTreeMap<BlobId, _>> {
            let mut all = BTreeMap::new();
            for files in record::scan(list, &rows, &self.space().feeds, "") {
                all.extend(files?.into_iter().map(|file| (file.id, file)));
            }
            Ok(all)
        };
        let mut unnamed = read(List::ForKeepers)?;
        let mut unlisted = read(List::Names)?;
        unlisted.retain(|id, file| unnamed.remove(id).is_none() && file.key.is_some());
        if unlisted.is_empty() && unnamed.is_empty() {
            return Ok(Vec::new());
        }
        let is_whole = record::is_whole(&rows, &self.space().feeds)?;
        let store = EntryStore::open(Overlay::new(rows))?;
        if !is_whole || store.locked() > 0 || !store.stale().is_empty() {
            return Ok(Vec::new());
        }
        let mut namings = lock(&self.followed.namings);
        namings.update(&store)?;
        let added = unlisted.values().map(|file| file.for_keepers().put());
        let mut edits = added.collect::<Result<Vec<_>>>()?;
        for (id, file) in unnamed {
            if namings.may_return(&store, id)? {
                edits.push(file.remove()?);
            }
        }
        Ok(edits)
    }
}
