//! Batches: the changes written by one commit.

use std::sync::Arc;

use fjall::Slice;

use crate::{
    CommitError, Keyspace, Log,
    log::{LogWrite, MAX_RECORD},
    read::with_checksum,
};

/// Maximum key length, in bytes. The minimum is one.
pub const MAX_KEY: usize = 65_535;
/// Maximum value length, in bytes.
pub const MAX_VALUE: usize = 256 << 20;

/// The point at which a commit is acknowledged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Durability {
    /// After a sync to disk. The commit survives a power loss.
    Synced,
    /// After a write to the operating system, without a sync. The commit survives a process exit.
    /// It survives a power loss only if a later commit was synced. Use this for data that can be
    /// recovered from elsewhere.
    Buffered,
}

/// A change to a key: a new value, or `None` for a removal. It has the engine's own buffers, so
/// that the storage thread neither copies nor frees them.
#[derive(Debug)]
pub(crate) struct Change {
    pub(crate) keyspace: usize,
    pub(crate) key: Slice,
    pub(crate) value: Option<Slice>,
}

impl Change {
    fn sort_key(&self) -> (usize, &[u8]) {
        (self.keyspace, &self.key)
    }
}

/// Sorts changes by key and retains only the last change to each. Batches are often already in
/// order, which makes this linear.
pub(crate) fn sort_and_dedup(mut changes: Vec<Change>) -> Vec<Change> {
    changes.sort_by(|one, other| one.sort_key().cmp(&other.sort_key()));
    // `dedup_by` keeps the first of equal items, so reverse to keep the last.
    changes.reverse();
    changes.dedup_by(|earlier, later| earlier.sort_key() == later.sort_key());
    changes.reverse();
    changes
}

/// The changes written by one commit: puts and removals in any number of keyspaces, and log
/// records.
///
/// Keyspace changes are atomic, and the last change to a key wins. Log records are written in order
/// before the keyspace changes, and are also synced first if the commit is [`Durability::Synced`].
/// After a crash, a log may therefore hold unacknowledged records whose keyspace changes were lost,
/// but it never lags behind the keyspaces.
///
/// A batch is plain data in memory. It belongs to the store of the first keyspace or log that it
/// uses; using one from another store panics. A key or value that is too long fails the commit.
///
/// Writes to a [dedicated log](crate::Store::log_apart) need a batch of their own; mixing them with
/// anything else panics.
///
/// Keys may be passed as slices, or as vectors to save a copy.
#[derive(Debug, Default)]
pub struct Batch {
    pub(crate) store: Option<u64>,
    pub(crate) changes: Vec<Change>,
    pub(crate) logs: Vec<(usize, LogWrite)>,
    /// Index of the dedicated log that the batch is for, if any.
    pub(crate) dedicated: Option<usize>,
    pub(crate) bytes: u64,
    pub(crate) waits_if_full: bool,
    pub(crate) uses_reserve: bool,
    /// Whether the journals are blanked before the batch is written.
    pub(crate) blanks_journals: bool,
    pub(crate) refused: Option<CommitError>,
}

impl Batch {
    /// Creates an empty batch. Committing it as [`Durability::Synced`] makes all earlier commits
    /// durable.
    pub fn new() -> Self {
        Self::default()
    }

    /// Sets a key's value. Keys have 1 to [`MAX_KEY`] bytes, values at most [`MAX_VALUE`].
    pub fn put(&mut self, keyspace: &Keyspace, key: impl Into<Vec<u8>>, value: &[u8]) -> &mut Self {
        if value.len() > MAX_VALUE {
            return self.refuse(CommitError::Length { len: value.len(), max: MAX_VALUE });
        }
        let key = key.into();
        let stored = with_checksum(keyspace.seed, &key, value);
        self.change(keyspace, &key, Some(stored.into()))
    }

    /// Removes a key, if it exists.
    pub fn remove(&mut self, keyspace: &Keyspace, key: impl Into<Vec<u8>>) -> &mut Self {
        self.change(keyspace, &key.into(), None)
    }

    /// Appends a record of at most [`MAX_RECORD`] bytes to a log.
    pub fn append(&mut self, log: &Log, record: &[u8]) -> &mut Self {
        self.append_parts(log, vec![record.into()])
    }

    /// Like [`append`](Self::append), for one record in several parts. They are joined only when
    /// it is written.
    pub fn append_parts(&mut self, log: &Log, parts: Vec<Arc<[u8]>>) -> &mut Self {
        self.log(log, LogWrite::Append(parts))
    }

    /// Atomically replaces all records of a log, before the keyspaces are written. Syncs even if
    /// the commit is [`Durability::Buffered`].
    pub fn rewrite(&mut self, log: &Log, records: Vec<Vec<u8>>) -> &mut Self {
        self.log(log, LogWrite::Rewrite(records))
    }

    /// Like [`rewrite`](Self::rewrite), and also keeps the log's new file as a
    /// [segment](crate::Segments), so that these records and later appends stay readable after the
    /// next rewrite. `segment` must be higher than all existing segment numbers. On a file system
    /// without hard links no segment is created; check with
    /// [`Segments::contains`](crate::Segments::contains).
    pub fn roll(&mut self, log: &Log, records: Vec<Vec<u8>>, segment: u64) -> &mut Self {
        self.log(log, LogWrite::Roll(records, segment))
    }

    /// Like [`rewrite`](Self::rewrite), and until the next rewrite keeps up to 512 KiB of zeros
    /// after the last record. Small appends then sync faster. In return, a sector that the disk
    /// turns into zeros looks like the torn end of the log, and not like corruption.
    pub fn preallocate(&mut self, log: &Log, records: Vec<Vec<u8>>) -> &mut Self {
        self.log(log, LogWrite::Preallocate(records))
    }

    /// Makes the commit wait for free space if the disk is full, instead of failing with
    /// [`CommitError::DiskFull`]. Use this for data that has already been announced. Later commits
    /// wait behind it or are rejected, so commits are never reordered. The commit fails if the
    /// store closes before space is freed.
    pub const fn wait_for_room(&mut self) -> &mut Self {
        self.waits_if_full = true;
        self
    }

    /// Allows the commit to use half of the reserved disk space,
    /// [`Options::reserve`](crate::Options::reserve). For small writes that a nearly full disk must
    /// not block, such as those that start a node or delete data.
    pub const fn use_reserve(&mut self) -> &mut Self {
        self.uses_reserve = true;
        self
    }

    /// Whether the batch contains no changes.
    pub fn is_empty(&self) -> bool {
        self.changes.is_empty() && self.logs.is_empty()
    }

    fn change(&mut self, keyspace: &Keyspace, key: &[u8], value: Option<Slice>) -> &mut Self {
        self.bind_store(keyspace.store_id());
        if key.is_empty() || key.len() > MAX_KEY {
            return self.refuse(CommitError::Length { len: key.len(), max: MAX_KEY });
        }
        assert!(self.dedicated.is_none(), "a dedicated log needs its own batch");
        self.bytes += (key.len() + value.as_ref().map_or(0, |value| value.len())) as u64;
        self.changes.push(Change { keyspace: keyspace.index, key: key.into(), value });
        self
    }

    fn log(&mut self, log: &Log, write: LogWrite) -> &mut Self {
        self.bind_store(log.store_id());
        let lengths: Vec<usize> = match &write {
            LogWrite::Append(parts) => vec![parts.iter().map(|part| part.len()).sum()],
            LogWrite::Rewrite(records)
            | LogWrite::Roll(records, _)
            | LogWrite::Preallocate(records) => records.iter().map(Vec::len).collect(),
        };
        let longest = lengths.iter().copied().max().unwrap_or_default();
        let total: usize = lengths.iter().sum();
        if longest > MAX_RECORD {
            return self.refuse(CommitError::Length { len: longest, max: MAX_RECORD });
        }
        let dedicated = log.is_dedicated.then_some(log.index);
        let is_first = self.changes.is_empty() && self.logs.is_empty();
        assert!(is_first || self.dedicated == dedicated, "a dedicated log needs its own batch");
        self.dedicated = dedicated;
        self.bytes += total as u64;
        self.logs.push((log.index, write));
        self
    }

    fn bind_store(&mut self, store: u64) {
        let own = *self.store.get_or_insert(store);
        assert_eq!(own, store, "a batch must not span more than one store");
    }

    fn refuse(&mut self, error: CommitError) -> &mut Self {
        self.refused.get_or_insert(error);
        self
    }
}
