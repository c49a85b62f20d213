//! Converting a blob store of a release before 0.2.0, once, at opening.

use std::{collections::BTreeSet, fs::File};

use aether_core::BlobId;
use aether_store::files::sync_dir;

use super::{
    BlobStatus, BlobStore, PinScope, error::FileError, index::MAX_QUOTA, keeping::ADDED_PIN, pins,
};

/// The file that exists once the blobs of releases without that pin have been given it.
const MARKER: &str = "ADDED";

/// How the pins of groups' snapshots begin. A snapshot's content begins with its group's id.
const SNAPSHOT_PINS: &str = "group-";

impl BlobStore {
    /// Pins, once, the blobs that an earlier release has left unpinned, because nobody knows which
    /// of them were added here. A store with a quota was told to evict, and is left as it is. If
    /// the pins can't be written, they hold until the store closes.
    pub(crate) fn migrate(&self) -> Result<(), FileError> {
        let folder = &self.inner.folder;
        let marker = folder.path().join(MARKER);
        if marker.exists() {
            return Ok(());
        }
        let ids = if self.quota() < MAX_QUOTA { Vec::new() } else { self.of_unknown_origin() };
        for id in &ids {
            self.inner.index().pin(*id, ADDED_PIN.to_owned(), PinScope::Blob);
        }
        for id in &ids {
            let path = pins::path(folder, id, ADDED_PIN, PinScope::Blob);
            File::create(&path).map_err(FileError::at(path))?;
        }
        if !ids.is_empty() {
            sync_dir(&folder.pins()).map_err(FileError::at(folder.pins()))?;
        }
        File::create(&marker).map(drop).map_err(FileError::at(marker))
    }

    /// Returns the complete blobs without a pin, except for groups' outdated snapshots, which may
    /// fill the whole disk.
    fn of_unknown_origin(&self) -> Vec<BlobId> {
        let start = |id: &BlobId| {
            let mut start = [0; 32];
            (self.read_at(id, 0, &mut start).ok()? == start.len()).then_some(start)
        };
        let snapshots = self.pins().into_iter().filter(|pin| pin.name.starts_with(SNAPSHOT_PINS));
        let groups: BTreeSet<_> = snapshots.filter_map(|pin| start(&pin.id)).collect();
        let is_snapshot = |id: &BlobId| {
            !groups.is_empty() && start(id).is_some_and(|start| groups.contains(&start))
        };
        let mut blobs = self.list();
        blobs.retain(|blob| !blob.pinned && matches!(blob.status, BlobStatus::Complete { .. }));
        blobs.into_iter().map(|blob| blob.id).filter(|id| !is_snapshot(id)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::blobs::Options;

    fn pinned(store: &BlobStore) -> Vec<BlobId> {
        store.pins().into_iter().filter(|pin| pin.name == ADDED_PIN).map(|pin| pin.id).collect()
    }

    #[test]
    fn blobs_of_earlier_releases_are_kept_unless_there_is_a_quota() {
        for quota in [MAX_QUOTA, 1 << 20] {
            let folder = tempfile::tempdir().unwrap();
            let options = Options { quota, reserve: 0, ..Options::default() };
            let store = BlobStore::open(folder.path(), options).unwrap();
            let own = store.add_bytes(&[1; 40]).unwrap().id();
            store.add_bytes(&[2; 40]).unwrap();
            let snapshot = store.add_bytes(&[2; 41]).unwrap().id();
            store.pin(snapshot, "group-0202", PinScope::Blob).unwrap();
            store.migrate().unwrap();
            store.add_bytes(b"fetched later").unwrap();
            drop(store);
            let store = BlobStore::open(folder.path(), options).unwrap();
            store.migrate().unwrap();
            assert_eq!(pinned(&store), Vec::from_iter((quota == MAX_QUOTA).then_some(own)));
        }
    }
}
