//! Which deleted files can get their names back.
//!
//! A user may restore a file from the trash, and a removal may revoke its deletion. The name then
//! returns, unless a compaction has discarded the entry that gave it.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs, io,
    path::Path,
};

use aether_core::BlobId;
use aether_store::files::{self, Readers};

use super::record::{self, List};
use crate::log::proto::{
    id::{EntryId, Position},
    rows::Rows,
    store::{EntryStore, RETENTION, opened_late},
    time::Wall,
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
            entries.retain(|entry| !store.is_gone(&entry.feed, entry.number));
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

/// When this node saw each deleted file of a private space lose its name.
///
/// They are stored in one file: the id (32) and the time in milliseconds (8) of each. Without that
/// file, the retention begins again.
#[derive(Debug, Default)]
pub(super) struct Deletions(Option<BTreeMap<BlobId, Wall>>);

impl Deletions {
    const RECORD_LEN: usize = 32 + 8;

    fn read(path: &Path) -> BTreeMap<BlobId, Wall> {
        let read = |record: &[u8]| {
            let millis = u64::from_be_bytes(*record.last_chunk()?);
            Some((BlobId::from_bytes(*record.first_chunk()?), Wall::from_millis(millis)))
        };
        fs::read(path).unwrap_or_default().chunks_exact(Self::RECORD_LEN).filter_map(read).collect()
    }

    /// Notes that these files are deleted now, and no others. Returns those that have to stay,
    /// which none does that was deleted by the time `emptied`.
    pub(super) fn update(
        &mut self,
        path: &Path,
        deleted: &BTreeSet<BlobId>,
        now: Wall,
        emptied: Wall,
    ) -> BTreeSet<BlobId> {
        let known = self.0.get_or_insert_with(|| Self::read(path));
        // A clock that was ahead mustn't make a file stay for as long.
        let since = |id| known.get(id).map_or(now, |since: &Wall| now.min(*since));
        let since = |id| Some(since(id)).filter(|since| *since > emptied).unwrap_or_default();
        let current: BTreeMap<_, _> = deleted.iter().map(|id| (*id, since(id))).collect();
        if current != *known {
            if let Err(error) = Self::write(path, &current) {
                // A full disk must not keep the expired files from being freed.
                tracing::warn!(file = %path.display(), %error, "failed to note deleted files");
            }
            *known = current;
        }
        known.iter().filter(|(_, at)| now.since(**at) < RETENTION).map(|(id, _)| *id).collect()
    }

    fn write(path: &Path, all: &BTreeMap<BlobId, Wall>) -> io::Result<()> {
        let mut bytes = Vec::with_capacity(all.len() * Self::RECORD_LEN);
        for (id, since) in all {
            bytes.extend(id.as_bytes().iter().chain(&since.as_millis().to_be_bytes()));
        }
        // An outdated file could end a later deletion's retention early.
        files::replace(path, &bytes, Readers::Default).inspect_err(|_| drop(fs::remove_file(path)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_stays_for_thirty_days_from_its_last_deletion_also_across_restarts() {
        let folder = tempfile::tempdir().unwrap();
        let file = BTreeSet::from([BlobId::from_bytes([1; 32])]);
        let stays = |deleted: &BTreeSet<BlobId>, day: u64| {
            let now = Wall::from_millis((20_000 + day) * 86_400_000);
            !Deletions::default()
                .update(&folder.path().join("t"), deleted, now, Wall::default())
                .is_empty()
        };
        assert!(stays(&file, 0) && stays(&file, 29));
        assert!(!stays(&BTreeSet::new(), 29));
        assert!(stays(&file, 31) && stays(&file, 60));
        assert!(!stays(&file, 61));
    }
}
