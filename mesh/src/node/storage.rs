//! Opening a node's data folder, or temporary folders, at startup.

use std::{
    fs::{self, DirEntry},
    path::Path,
    thread,
    time::Duration,
};

use aether_core::{Genesis, wire::Reader};
use aether_store::{Batch, Durability, Options, Store, files};
use libp2p::PeerId;

use super::SpawnError;
use crate::{
    blobs::{self, BlobStore},
    common::clock::Clock,
    config::Config,
    discovery::address_book::AddressBook,
    memory,
    private_mesh::{Choice, Chosen},
    pubsub,
};

/// Retry count and delay for opening a locked folder, 5 seconds in total. A node that has just
/// stopped may still hold the lock.
const LOCK_RETRIES: u32 = 250;
const RETRY_DELAY: Duration = Duration::from_millis(20);

/// Name prefix of temporary folders.
const TEMP_PREFIX: &str = "aether-";
/// The file that marks a temporary folder as safe to delete.
const MARKER_FILE: &str = "delete-if-unlocked";

/// A node's on-disk state.
pub(super) struct Storage {
    pub(super) store: Store,
    pub(super) incarnation: u64,
    pub(super) blobs: BlobStore,
    /// `None` in a closed mesh.
    pub(super) mesh: Option<(Choice, Chosen)>,
}

impl Storage {
    /// Opens the stores, and sets the mesh unless it is closed. Blocks on disk I/O.
    pub(super) fn open(config: &mut Config, is_closed: bool) -> Result<Self, SpawnError> {
        if config.data.is_none() {
            remove_abandoned(&std::env::temp_dir());
        }
        let (store, incarnation) = open_store(config)?;
        let opened = match &config.data {
            Some(data) => {
                let open = || BlobStore::open(&data.join("blobs"), config.blobs.store);
                retry_while_locked(open, |error| matches!(error, blobs::OpenError::Locked { .. }))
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
        pubsub::remove_leftovers(&blobs);
        if let Err(error) = blobs.migrate() {
            tracing::warn!(%error, "failed to save the pins of earlier blobs: a restart retries");
        }
        let mesh = (!is_closed).then(|| choose_mesh(config, &store)).transpose()?;
        Ok(Self { store, incarnation, blobs, mesh })
    }
}

fn choose_mesh(config: &mut Config, store: &Store) -> Result<(Choice, Chosen), SpawnError> {
    let mut choice = Choice::new(config);
    let chosen = choice.start(|| remembered_peers(config, store))?;
    config.genesis = Genesis::open(&chosen.name)?;
    Ok((choice, chosen))
}

/// Returns the peers that a folder has met. If there are any, it was part of its cluster.
fn remembered_peers(config: &Config, store: &Store) -> Vec<PeerId> {
    let book = AddressBook::open(store.clone(), Duration::MAX);
    let mut peers = book.map(|book| book.seen_within(Duration::MAX)).unwrap_or_default();
    if !peers.is_empty() {
        peers.extend(&config.founders);
    }
    peers
}

/// Returns the store's options for a process with this much memory. While compaction lags, a
/// keyspace can hold sixteen write buffers, which together use at most an eighth of the memory.
fn store_options(memory: usize) -> Options {
    let defaults = Options::default();
    let memory = memory as u64;
    Options {
        cache: defaults.cache.min(memory / 32),
        write_buffer: defaults.write_buffer.min(memory / 128),
        ..defaults
    }
}

/// Opens the node's store and persists a new incarnation: the current time, or the previous
/// incarnation plus one if the clock is behind.
fn open_store(config: &Config) -> Result<(Store, u64), SpawnError> {
    let path = config.data.as_ref().map(|data| data.join("store"));
    let failed = |source: Box<dyn std::error::Error + Send + Sync>| SpawnError::Store {
        path: config.data.clone().unwrap_or_default(),
        source,
    };
    let store = match &path {
        Some(path) => {
            let open = || Store::open(path, store_options(memory::limit()));
            retry_while_locked(open, |error| {
                matches!(error, aether_store::OpenError::Locked { .. })
            })
        }
        None => Store::temporary(store_options(memory::limit())),
    };
    let store = store.map_err(|error| failed(error.into()))?;
    let opened = store.log("lives").map_err(|error| failed(error.into()))?;
    let last = opened.records.last().and_then(|record| Reader::new(record).u64().ok());
    let incarnation = Clock::wall_millis().max(last.map_or(0, |last| last.saturating_add(1)));
    let mut batch = Batch::new();
    batch.rewrite(&opened.log, vec![incarnation.to_be_bytes().to_vec()]).use_reserve();
    store.commit(batch, Durability::Synced).wait().map_err(|error| failed(error.into()))?;
    Ok((store, incarnation))
}

fn retry_while_locked<T, E>(
    open: impl Fn() -> Result<T, E>,
    is_locked: impl Fn(&E) -> bool,
) -> Result<T, E> {
    for _ in 0..LOCK_RETRIES {
        match open() {
            Err(error) if is_locked(&error) => thread::sleep(RETRY_DELAY),
            opened => return opened,
        }
    }
    open()
}

/// Marks a locked folder for deletion once it is unlocked.
fn mark(folder: &Path) {
    if let Err(error) = fs::write(folder.join(MARKER_FILE), "") {
        tracing::debug!(%error, "failed to mark a temporary folder for cleanup after a crash");
    }
}

/// Removes temporary folders of nodes that were killed or whose shutdown wasn't awaited.
fn remove_abandoned(among: &Path) {
    let Ok(entries) = fs::read_dir(among) else { return };
    let is_ours = |entry: &DirEntry| {
        entry.file_name().to_string_lossy().starts_with(TEMP_PREFIX)
            && entry.file_type().is_ok_and(|kind| kind.is_dir())
            && entry.path().join(MARKER_FILE).is_file()
    };
    for entry in entries.flatten().filter(is_ours) {
        if !files::is_held(&entry.path())
            && let Err(error) = fs::remove_dir_all(entry.path())
        {
            tracing::debug!(%error, "failed to delete an abandoned temporary folder");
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
        remove_abandoned(among.path());
        assert!(!left.exists() && used.exists() && own.exists() && other.exists());
        drop(lock);
        remove_abandoned(among.path());
        assert!(!used.exists());
    }
}
