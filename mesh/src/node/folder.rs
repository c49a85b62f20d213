//! The folders of a node while it starts: those of its data, or temporary ones.

use std::{
    fs::{self, DirEntry},
    path::Path,
    thread,
    time::Duration,
};

use aether_core::wire::Reader;
use aether_store::{Batch, Durability, Options, Store, files};

use super::SpawnError;
use crate::{blobs, blobs::BlobStore, clock::wall_millis, config::Config, topic};

/// How often, and after how long, a folder that is locked is tried again: 5 seconds in all. A node
/// that has stopped may have to let go of it yet.
const TRIES: u32 = 250;
const AGAIN: Duration = Duration::from_millis(20);

/// What the names of temporary folders begin with.
const TEMPORARY: &str = "aether-";
/// The file by which such a folder is known for one that nobody misses.
const MARK: &str = "delete-if-unlocked";

/// What a node keeps on disk.
pub(super) struct Opened {
    pub(super) store: Store,
    pub(super) life: u64,
    pub(super) blobs: BlobStore,
}

impl Opened {
    /// Blocks on the disk.
    pub(super) fn open(config: &Config) -> Result<Self, SpawnError> {
        if config.data.is_none() {
            forget_abandoned(&std::env::temp_dir());
        }
        let (store, life) = open_store(config)?;
        let opened = match &config.data {
            Some(data) => {
                let open = || BlobStore::open(&data.join("blobs"), config.blobs.store);
                patiently(open, |error| matches!(error, blobs::OpenError::Locked { .. }))
            }
            None => BlobStore::temporary(config.blobs.store),
        };
        let blobs = opened.map_err(|error| SpawnError::Store {
            path: config.data.clone().unwrap_or_else(std::env::temp_dir).join("blobs"),
            source: error.into(),
        })?;
        if config.data.is_none() {
            mark(store.path());
            mark(blobs.path());
        }
        topic::forget_left(&blobs);
        Ok(Self { store, life, blobs })
    }
}

/// Opens the node's store and counts up its life: later than every one before, and than the clock
/// if that is behind.
fn open_store(config: &Config) -> Result<(Store, u64), SpawnError> {
    let path = config.data.as_ref().map(|data| data.join("store"));
    let failed = |source: Box<dyn std::error::Error + Send + Sync>| SpawnError::Store {
        path: config.data.clone().unwrap_or_default(),
        source,
    };
    let store = match &path {
        Some(path) => {
            let open = || Store::open(path, Options::default());
            patiently(open, |error| matches!(error, aether_store::OpenError::Locked { .. }))
        }
        None => Store::temporary(Options::default()),
    };
    let store = store.map_err(|error| failed(error.into()))?;
    let opened = store.log("lives").map_err(|error| failed(error.into()))?;
    let last = opened.records.last().and_then(|record| Reader::new(record).u64().ok());
    let life = wall_millis().max(last.map_or(0, |last| last.saturating_add(1)));
    let mut batch = Batch::new();
    batch.rewrite(&opened.log, vec![life.to_be_bytes().to_vec()]).use_reserve();
    store.commit(batch, Durability::Synced).wait().map_err(|error| failed(error.into()))?;
    Ok((store, life))
}

fn patiently<T, E>(
    open: impl Fn() -> Result<T, E>,
    is_locked: impl Fn(&E) -> bool,
) -> Result<T, E> {
    for _ in 0..TRIES {
        match open() {
            Err(error) if is_locked(&error) => thread::sleep(AGAIN),
            opened => return opened,
        }
    }
    open()
}

/// Says of a folder, which is locked, that it is of no use once it isn't.
fn mark(folder: &Path) {
    if let Err(error) = fs::write(folder.join(MARK), "") {
        tracing::debug!(%error, "a temporary folder would stay if the program were killed");
    }
}

/// Removes what nodes have left that were killed, or whose program didn't wait for their end.
fn forget_abandoned(among: &Path) {
    let Ok(entries) = fs::read_dir(among) else { return };
    let is_ours = |entry: &DirEntry| {
        entry.file_name().to_string_lossy().starts_with(TEMPORARY)
            && entry.file_type().is_ok_and(|kind| kind.is_dir())
            && entry.path().join(MARK).is_file()
    };
    for entry in entries.flatten().filter(is_ours) {
        if !files::is_held(&entry.path())
            && let Err(error) = fs::remove_dir_all(entry.path())
        {
            tracing::debug!(%error, "an abandoned folder stays");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_is_marked_and_unlocked_is_removed() {
        let among = tempfile::tempdir().unwrap();
        let folder = |name: &str| {
            let path = among.path().join(name);
            fs::create_dir(&path).unwrap();
            fs::write(path.join("some"), "text").unwrap();
            path
        };
        let [left, used, own] = ["aether-left", "aether-used", "aether-own"].map(folder);
        let other = folder("other");
        for marked in [&left, &used, &other] {
            mark(marked);
        }
        let lock = files::hold_dir(&used).unwrap();
        forget_abandoned(among.path());
        assert!(!left.exists() && used.exists() && own.exists() && other.exists());
        drop(lock);
        forget_abandoned(among.path());
        assert!(!used.exists());
    }
}
