//! Keyspaces, snapshots and scans: reading committed data.
//!
//! Every value is stored with a four-byte suffix: the big-endian CRC-32 (IEEE, as in zlib) of the
//! keyspace name, the key and the value. Name and key are prefixed with their lengths (one byte and
//! four, big endian). So a value that was altered, or is returned for the wrong key, fails
//! verification. CRC-32 detects every error of up to three bits in values of this size, and every
//! burst of up to 32. The engine has its own checksums on table blocks and journal batches; this
//! one is an end-to-end check of the bytes that the caller receives.

use std::{
    fmt,
    ops::{Bound, Deref, RangeBounds},
    sync::Arc,
};

use fjall::Readable;

use crate::{MAX_KEY, compaction, engine, store::Inner, views::View};

/// Length of the checksum that follows a value.
const CHECKSUM_LEN: usize = 4;

/// Bytes read from the store. Clones share the same memory.
#[derive(Clone)]
pub struct Slice {
    bytes: fjall::Slice,
    len: usize,
}

impl Deref for Slice {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        &self.bytes[..self.len]
    }
}

impl AsRef<[u8]> for Slice {
    fn as_ref(&self) -> &[u8] {
        self
    }
}

impl PartialEq for Slice {
    fn eq(&self, other: &Self) -> bool {
        **self == **other
    }
}

impl Eq for Slice {}

impl fmt::Debug for Slice {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "b\"{}\"", self.escape_ascii())
    }
}

/// An error reading from a keyspace. Other keys stay readable.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ReadError {
    /// The stored value fails its checksum. Overwrite or remove the key to recover.
    #[error("the value of {:?} in keyspace {keyspace} is corrupt", key.escape_ascii().to_string())]
    Corrupt {
        /// Name of the keyspace.
        keyspace: String,
        /// The key.
        key: Vec<u8>,
    },
    /// The component that owns these keys has closed them for reading.
    #[error("this part of keyspace {keyspace} is closed for reading")]
    Closed {
        /// Name of the keyspace.
        keyspace: String,
    },
    /// The engine can't read its files.
    #[error("the storage engine failed to read keyspace {keyspace}")]
    Engine {
        /// Name of the keyspace.
        keyspace: String,
        /// The engine's error.
        #[source]
        source: fjall::Error,
    },
}

/// Returns the initial checksum state for a keyspace.
pub(crate) fn seed(keyspace: &str) -> u32 {
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(&[u8::try_from(keyspace.len()).expect("keyspace names have at most 128 bytes")]);
    hasher.update(keyspace.as_bytes());
    hasher.finalize()
}

fn checksum(seed: u32, key: &[u8], value: &[u8]) -> [u8; CHECKSUM_LEN] {
    let mut hasher = crc32fast::Hasher::new_with_initial(seed);
    hasher.update(&u32::try_from(key.len()).unwrap_or(u32::MAX).to_be_bytes());
    hasher.update(key);
    hasher.update(value);
    hasher.finalize().to_be_bytes()
}

/// Returns the stored form of a value, with its checksum appended.
pub(crate) fn with_checksum(seed: u32, key: &[u8], value: &[u8]) -> Vec<u8> {
    [value, &checksum(seed, key, value)].concat()
}

/// A named, ordered map from keys to values; see [`Store::keyspace`](crate::Store::keyspace).
///
/// A read sees exactly the commits acknowledged before it started, and blocks on the disk for
/// uncached data. Cloning is cheap, and a keyspace keeps its store open.
#[derive(Clone)]
pub struct Keyspace {
    // The engine's handle must be dropped before the store.
    pub(crate) engine: fjall::Keyspace,
    pub(crate) index: usize,
    pub(crate) name: Arc<str>,
    pub(crate) seed: u32,
    pub(crate) store: Arc<Inner>,
}

impl Keyspace {
    /// Returns the keyspace's name.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Returns the value of `key`, or `None` if it is absent.
    pub fn get(&self, key: &[u8]) -> Result<Option<Slice>, ReadError> {
        self.snapshot().get(self, key)
    }

    /// Scans the keys in a range and their values, in byte order.
    pub fn range<K: AsRef<[u8]>>(&self, range: impl RangeBounds<K>) -> Scan {
        self.snapshot().range(self, range)
    }

    /// Scans the keys that start with `prefix` and their values, in byte order.
    pub fn prefix(&self, prefix: &[u8]) -> Scan {
        self.snapshot().prefix(self, prefix)
    }

    /// Compacts all files of the keyspace, reclaiming the space of deleted and overwritten rows.
    /// This also happens automatically, but late if little is written. Needs disk space for a
    /// second copy of the live data. Blocks until done, which takes a few seconds per GiB; reads
    /// and writes continue.
    ///
    /// Data visible to an open [`Snapshot`] is retained.
    ///
    /// # Errors
    /// Fails if the engine can't read or write its files. No data is lost, and retrying is safe.
    pub fn merge(&self) -> Result<(), ReadError> {
        compaction::compact_all(&self.store.shared, &self.engine)
            .map_err(|source| ReadError::Engine { keyspace: self.name.to_string(), source })
    }

    /// Returns the size of the keyspace's files in bytes, excluding memory and the journal.
    pub fn disk_bytes(&self) -> u64 {
        self.engine.disk_space()
    }

    fn snapshot(&self) -> Snapshot {
        Snapshot::new(&self.store)
    }

    pub(crate) fn store_id(&self) -> u64 {
        self.store.id
    }

    fn engine_error(&self, source: fjall::Error) -> ReadError {
        match &source {
            fjall::Error::Io(error) | fjall::Error::Storage(lsm_tree::Error::Io(error))
                if engine::is_lack_of_resources(error) => {}
            _ => self.note_damage(),
        }
        ReadError::Engine { keyspace: self.name.to_string(), source }
    }

    fn note_damage(&self) {
        if self.store.shared.unreadable.set(Arc::clone(&self.name)).is_ok() {
            tracing::error!(
                keyspace = %self.name,
                "stored rows are unreadable: check the disk, stop the node and run `aether repair`"
            );
        }
    }

    fn verify(&self, key: &[u8], stored: fjall::Slice) -> Result<Slice, ReadError> {
        match stored.split_last_chunk::<CHECKSUM_LEN>() {
            Some((value, sum)) if *sum == checksum(self.seed, key, value) => {
                let len = value.len();
                Ok(Slice { bytes: stored, len })
            }
            _ => {
                tracing::error!(keyspace = %self.name, key = %key.escape_ascii(), "corrupt value");
                self.note_damage();
                Err(ReadError::Corrupt { keyspace: self.name.to_string(), key: key.to_vec() })
            }
        }
    }
}

impl fmt::Debug for Keyspace {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Keyspace").field("name", &self.name).finish_non_exhaustive()
    }
}

/// A point-in-time view of all keyspaces of a store; see
/// [`Store::snapshot`](crate::Store::snapshot).
///
/// Taking a snapshot is free. While it exists, rows that are later overwritten or removed stay on
/// disk, and the last few MiB written to each keyspace before the snapshot stay in memory.
#[derive(Clone)]
pub struct Snapshot {
    view: Arc<View>,
    store: Arc<Inner>,
}

impl Snapshot {
    pub(crate) fn new(store: &Arc<Inner>) -> Self {
        Self { view: store.shared.views.newest(), store: Arc::clone(store) }
    }

    pub(crate) fn of(store: &Arc<Inner>, keyspaces: &[&Keyspace]) -> Self {
        let ids = keyspaces.iter().map(|keyspace| keyspace.engine.id()).collect();
        Self { view: store.shared.views.newest_of(ids), store: Arc::clone(store) }
    }

    /// Returns the value of `key` in this snapshot, or `None` if it is absent.
    ///
    /// # Panics
    /// If the keyspace belongs to another store. The same applies to the other reads.
    pub fn get(&self, keyspace: &Keyspace, key: &[u8]) -> Result<Option<Slice>, ReadError> {
        self.assert_readable(keyspace);
        // The engine panics on keys of invalid length.
        if key.is_empty() || key.len() > MAX_KEY {
            return Ok(None);
        }
        let stored = self.view.snapshot.get(&keyspace.engine, key);
        let stored = stored.map_err(|error| keyspace.engine_error(error))?;
        stored.map(|stored| keyspace.verify(key, stored)).transpose()
    }

    /// Scans the keys in a range and their values, in byte order. A range that ends before it
    /// starts is empty.
    pub fn range<K: AsRef<[u8]>>(&self, keyspace: &Keyspace, range: impl RangeBounds<K>) -> Scan {
        self.assert_readable(keyspace);
        let start = match range.start_bound().map(AsRef::as_ref) {
            // A key that is too long sorts directly after its first `MAX_KEY` bytes, with no valid
            // key in between.
            Bound::Included(key) | Bound::Excluded(key) if key.len() > MAX_KEY => {
                Bound::Excluded(&key[..MAX_KEY])
            }
            bound => bound,
        };
        let end = match range.end_bound().map(AsRef::as_ref) {
            Bound::Included(key) | Bound::Excluded(key) if key.len() > MAX_KEY => {
                Bound::Included(&key[..MAX_KEY])
            }
            bound => bound,
        };
        let iter = (!is_empty(start, end))
            .then(|| self.view.snapshot.range::<&[u8], _>(&keyspace.engine, (start, end)));
        Scan { iter, keyspace: keyspace.clone() }
    }

    /// Scans the keys that start with `prefix` and their values, in byte order.
    pub fn prefix(&self, keyspace: &Keyspace, prefix: &[u8]) -> Scan {
        self.assert_readable(keyspace);
        let iter =
            (prefix.len() <= MAX_KEY).then(|| self.view.snapshot.prefix(&keyspace.engine, prefix));
        Scan { iter, keyspace: keyspace.clone() }
    }

    fn assert_readable(&self, keyspace: &Keyspace) {
        assert_eq!(
            self.store.id, keyspace.store.id,
            "the snapshot and the keyspace must belong to the same store"
        );
        assert!(self.view.covers(&keyspace.engine), "the snapshot must include the keyspace");
    }
}

impl fmt::Debug for Snapshot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Snapshot").finish_non_exhaustive()
    }
}

fn is_empty(start: Bound<&[u8]>, end: Bound<&[u8]>) -> bool {
    match (start, end) {
        (Bound::Included(start), Bound::Included(end)) => start > end,
        (
            Bound::Included(start) | Bound::Excluded(start),
            Bound::Included(end) | Bound::Excluded(end),
        ) => start >= end,
        _ => false,
    }
}

/// A double-ended iterator over keys and values in order, unaffected by later writes.
///
/// A corrupt value yields an error with its key, and the scan continues after it.
pub struct Scan {
    /// `None` if the range is necessarily empty.
    iter: Option<fjall::Iter>,
    keyspace: Keyspace,
}

impl Scan {
    fn item(&self, guard: fjall::Guard) -> Result<(Slice, Slice), ReadError> {
        let (key, stored) = guard.into_inner().map_err(|e| self.keyspace.engine_error(e))?;
        let value = self.keyspace.verify(&key, stored)?;
        let len = key.len();
        Ok((Slice { bytes: key, len }, value))
    }
}

impl Iterator for Scan {
    type Item = Result<(Slice, Slice), ReadError>;

    fn next(&mut self) -> Option<Self::Item> {
        let guard = self.iter.as_mut()?.next()?;
        Some(self.item(guard))
    }
}

impl DoubleEndedIterator for Scan {
    fn next_back(&mut self) -> Option<Self::Item> {
        let guard = self.iter.as_mut()?.next_back()?;
        Some(self.item(guard))
    }
}

impl fmt::Debug for Scan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Scan").field("keyspace", &self.keyspace.name).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_layout_of_a_value_is_pinned() {
        // zlib.crc32(b"\x05feeds" + b"\x00\x00\x00\x03key" + b"value"), by Python.
        assert_eq!(with_checksum(seed("feeds"), b"key", b"value"), *b"value\x6d\x24\xe5\x67");
    }

    #[test]
    fn the_checksum_covers_keyspace_key_and_value() {
        let sum = checksum(seed("a"), b"key", b"value");
        assert_ne!(sum, checksum(seed("b"), b"key", b"value"));
        assert_ne!(sum, checksum(seed("a"), b"kez", b"value"));
        assert_ne!(sum, checksum(seed("a"), b"key", b"valuf"));
        assert_ne!(sum, checksum(seed("a"), b"keyv", b"alue"));
        assert_ne!(seed("ab"), checksum(seed("a"), b"", b"").into_iter().map(u32::from).sum());
    }
}
