//! Logs: small append-only files in which every byte is verified.
//!
//! A log records actions that must never be repeated or forgotten: votes, and the sequence numbers
//! that an author has used. It is separate from the engine, so that damage to one spares the other.
//!
//! The file starts with a 24-byte header:
//!
//! | bytes | field |
//! |---|---|
//! | 7 | `aethlog` |
//! | 1 | version: 1, or 2 for a [preallocated](preallocation) log |
//! | 16 | the first half of link 0 |
//!
//! Records follow, each with a 24-byte header and a payload:
//!
//! | bytes | field |
//! |---|---|
//! | 4 | length `n` of the payload, big endian, at most 1 MiB |
//! | 4 | the bitwise complement of the length |
//! | 16 | the first half of this record's link |
//! | n | payload |
//!
//! The links form a BLAKE3 hash chain: link 0 hashes the log's name, and link `i` hashes link
//! `i-1`, the four length bytes and the payload. So verification fails if a record was modified,
//! moved, dropped from the middle or copied from another log.
//!
//! # Torn or corrupt
//!
//! A [note](crate::synced) beside the log says how far it is synced. **A record before that point
//! that is invalid or missing is an error**, whatever it looks like.
//!
//! After that point, a crash may have lost any pages, which then read as zeros, or the end of the
//! file. Such a **torn tail** was never acknowledged; it is truncated and reported. The note may be
//! behind after a power failure, so the first invalid record must also look torn: the file ends
//! inside it, or it touches a page of zeros and isn't just one bit from valid. Everything else is
//! corruption, an error that gives the offset. The complement prevents a corrupt length from
//! looking like a file that ends early.

mod preallocation;
mod recovery;
mod spare;

use std::{
    fs::File,
    io, mem,
    num::NonZeroU64,
    path::{Path, PathBuf},
    sync::Arc,
};

use aether_core::{Domain, Hash, wire::Reader};

use self::spare::Spare;
pub(crate) use self::{recovery::salvage, spare::salvage_either};
use crate::{
    Faults,
    damage::{self, SECTOR},
    files::{self, FileExt as _},
    folder, segments,
    store::Inner,
    synced::{Note, Synced},
    writer::WriteError,
};

const NAME: Domain = Domain::new("aether 2026-11 store log name v1");
const RECORD: Domain = Domain::new("aether 2026-11 store log record v1");
const MAGIC: &[u8; 7] = b"aethlog";
const PLAIN: u8 = 1;
const PREALLOCATED: u8 = 2;
/// The highest version that this release reads.
const VERSION: u8 = PREALLOCATED;
/// Length of the file header, and of a record header.
pub(crate) const HEADER_LEN: usize = 24;

/// The unit of file system writes, in bytes.
const PAGE: usize = 4096;

/// The unit in which synced bytes are dropped from the system's cache.
const UNCACHE: u64 = 1 << 20;

/// Maximum length of a log record, in bytes.
pub const MAX_RECORD: usize = 1 << 20;

/// A named log of a store. Its records are read when it is opened, by
/// [`Store::log`](crate::Store::log), and written by [`Batch::append`](crate::Batch::append) and
/// [`Batch::rewrite`](crate::Batch::rewrite).
///
/// Cloning is cheap. A log keeps its store open.
#[derive(Clone, Debug)]
pub struct Log {
    pub(crate) index: usize,
    /// Whether the log has its own writer thread.
    pub(crate) is_dedicated: bool,
    pub(crate) store: Arc<Inner>,
}

impl Log {
    pub(crate) fn store_id(&self) -> u64 {
        self.store.id
    }
}

/// A newly opened log and its contents.
#[derive(Debug)]
pub struct Opened {
    /// The log, ready for appends.
    pub log: Log,
    /// The log's records, oldest first.
    pub records: Vec<Vec<u8>>,
    /// Length of the torn tail that was truncated, in bytes; 0 if there was none.
    pub truncated: u64,
}

/// An error opening a log.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum LogError {
    /// The name is invalid: it needs 1 to 128 of `a-z 0-9 . _ -`, and no leading dot.
    #[error(
        "invalid log name {name:?}: expected 1 to 128 characters from a-z 0-9 . _ -, not starting \
         with a dot"
    )]
    Name {
        /// The name.
        name: String,
    },
    /// A write or sync of the store failed, so the file may hold unacknowledged records.
    #[error("an earlier write or sync failed: reopen the store before opening its logs")]
    Poisoned,
    /// A newer release wrote the log, or its version, which no checksum covers, is damaged.
    #[error(
        "{} has unsupported format version {version} (this release reads {VERSION}): upgrade to a \
         newer release; if none has used this folder, the file is damaged: run `aether repair`",
        path.display()
    )]
    Newer {
        /// The log's file.
        path: PathBuf,
        /// The log's format version.
        version: u8,
    },
    /// The file failed verification.
    #[error(
        "{} is corrupt at byte {offset}: repair the data folder, or restore it from a backup",
        path.display()
    )]
    Corrupt {
        /// The log's file.
        path: PathBuf,
        /// Offset of the first invalid record, or 0 for the file header.
        offset: u64,
    },
    /// The file has lost its end, which was synced: see
    /// [`Store::accept_shortened`](crate::Store::accept_shortened).
    #[error(
        "{} ends at byte {end}, but {synced} bytes were synced: repair the data folder, or restore \
         it from a backup",
        path.display()
    )]
    #[non_exhaustive]
    Shortened {
        /// The log's file.
        path: PathBuf,
        /// The end of the last whole record.
        end: u64,
        /// The end of the last record that was synced.
        synced: u64,
    },
    /// The file can't be read or created.
    #[error("failed to open log {}", path.display())]
    Io {
        /// The log's file.
        path: PathBuf,
        /// The underlying I/O error.
        #[source]
        source: io::Error,
    },
}

/// A batch's operation on a log.
#[derive(Debug)]
pub(crate) enum LogWrite {
    /// One record, in parts.
    Append(Vec<Arc<[u8]>>),
    Rewrite(Vec<Vec<u8>>),
    /// Rewrites the log, and keeps the new file as a segment with the given number.
    Roll(Vec<Vec<u8>>, u64),
    /// Rewrites the log as a preallocated file.
    Preallocate(Vec<Vec<u8>>),
}

/// The last hash in the log's hash chain, from which the next record's hash is derived.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Chain(Hash);

impl Chain {
    fn new(name: &str) -> Self {
        Self(NAME.hash(name.as_bytes()))
    }

    fn checksum(self) -> [u8; 16] {
        *self.0.as_bytes().first_chunk().expect("a hash has at least 16 bytes")
    }

    /// Computes the next hash in the chain.
    fn next(self, len: [u8; 4], payload: &[u8]) -> Self {
        Self(RECORD.hasher().update(self.0.as_ref()).update(&len).update(payload).finish())
    }
}

fn put_header(chain: Chain, version: u8, out: &mut Vec<u8>) {
    out.extend_from_slice(MAGIC);
    out.push(version);
    out.extend_from_slice(&chain.checksum());
}

fn put_record(chain: &mut Chain, parts: &[impl AsRef<[u8]>], out: &mut Vec<u8>) {
    let start = out.len();
    out.extend_from_slice(&[0; HEADER_LEN]);
    // Joining the parts first also makes hashing faster.
    parts.iter().for_each(|part| out.extend_from_slice(part.as_ref()));
    let (head, payload) = out[start..].split_at_mut(HEADER_LEN);
    let len = u32::try_from(payload.len()).expect("a batch limits the size of its records");
    let len = len.to_be_bytes();
    *chain = chain.next(len, payload);
    head[..4].copy_from_slice(&len);
    head[4..8].copy_from_slice(&len.map(|byte| !byte));
    head[8..].copy_from_slice(&chain.checksum());
}

/// A decoded log: the valid records, their end offset, and the last hash in the chain. Any bytes
/// after the end are a torn tail.
#[derive(Debug, PartialEq, Eq)]
struct Decoded<'a> {
    records: Vec<&'a [u8]>,
    end: usize,
    chain: Chain,
    version: u8,
}

#[derive(Debug, PartialEq, Eq)]
enum DecodeError {
    Newer(u8),
    Corrupt(usize),
    Shortened(usize),
}

/// Decodes a whole file, without regard to how far it is synced.
fn decode<'a>(name: &str, bytes: &'a [u8]) -> Result<Decoded<'a>, DecodeError> {
    let (head, mut rest) = bytes.split_at_checked(HEADER_LEN).ok_or(DecodeError::Corrupt(0))?;
    let Some(&[version, ref checksum @ ..]) = head.strip_prefix(MAGIC) else {
        return Err(DecodeError::Corrupt(0));
    };
    let mut chain = Chain::new(name);
    if version > VERSION {
        return Err(DecodeError::Newer(version));
    } else if version < PLAIN || checksum != chain.checksum() {
        return Err(DecodeError::Corrupt(0));
    }
    let unit = if version == PREALLOCATED { SECTOR } else { PAGE };
    let is_torn = |start| damage::has_gap(bytes, start..record_end(bytes, start), unit);
    let mut records = Vec::new();
    loop {
        let end = bytes.len() - rest.len();
        match next_record(chain, rest) {
            Next::Record { payload, after, link } => {
                records.push(payload);
                (rest, chain) = (after, link);
            }
            Next::Corrupt if !is_torn(end) => return Err(DecodeError::Corrupt(end)),
            Next::Corrupt | Next::Torn => return Ok(Decoded { records, end, chain, version }),
        }
    }
}

/// Returns the length of `bytes` without the zeros at their end.
fn without_zeros(bytes: &[u8]) -> usize {
    bytes.iter().rposition(|byte| *byte != 0).map_or(0, |last| last + 1)
}

/// Returns the end of the invalid record at `start`, as far as it is known.
fn record_end(bytes: &[u8], start: usize) -> usize {
    let mut reader = Reader::new(&bytes[start..]);
    match (reader.array::<4>(), reader.array::<4>()) {
        (Ok(len), Ok(complement)) if len == complement.map(|byte| !byte) => {
            start + HEADER_LEN + u32::from_be_bytes(len) as usize
        }
        // The length field may be invalid because the page boundary falls inside it.
        _ => start + 8,
    }
}

enum Next<'a> {
    Record {
        payload: &'a [u8],
        after: &'a [u8],
        link: Chain,
    },
    /// The end of the file, or an incomplete last record.
    Torn,
    Corrupt,
}

fn next_record(chain: Chain, bytes: &[u8]) -> Next<'_> {
    let mut reader = Reader::new(bytes);
    let (Ok(len), Ok(complement)) = (reader.array::<4>(), reader.array::<4>()) else {
        return Next::Torn;
    };
    if bytes.iter().all(|byte| *byte == 0) {
        return Next::Torn;
    }
    let count = u32::from_be_bytes(len) as usize;
    if len != complement.map(|byte| !byte) || count > MAX_RECORD {
        return Next::Corrupt;
    }
    let (Ok(checksum), Ok(payload)) = (reader.array::<16>(), reader.slice(count)) else {
        return Next::Torn;
    };
    let link = chain.next(len, payload);
    if link.checksum() == checksum {
        Next::Record { payload, after: reader.rest(), link }
    } else {
        Next::Corrupt
    }
}

/// An open log file, owned by its writer thread.
#[derive(Debug)]
pub(crate) struct LogFile {
    name: String,
    path: PathBuf,
    file: File,
    note: Note,
    spare: Option<Spare>,
    chain: Chain,
    /// Number of bytes written to the file.
    len: u64,
    /// The length of a preallocated file, with its zeros.
    allocated: Option<u64>,
    /// Number of bytes dropped from the system's cache.
    uncached: u64,
    /// Records that aren't written yet.
    pending: Vec<u8>,
    /// Whether there are unsynced writes.
    dirty: bool,
}

/// The extension of a log's [`Note`], which also shows that the log has existed. In a stored
/// folder the file may be empty.
pub(crate) const MARKER: &str = "kept";

/// Returns the logs that have been deleted, for example by a job that cleans up `*.log` files.
/// Opening such a log would recreate it empty.
pub(crate) fn deleted(folder: &Path) -> io::Result<Vec<PathBuf>> {
    let mut deleted = Vec::new();
    for entry in std::fs::read_dir(folder)? {
        let marker = entry?.path();
        let log = marker.with_extension("log");
        let is_own = marker.file_stem().and_then(|name| name.to_str()).is_some_and(folder::is_name);
        if is_own && marker.extension().is_some_and(|it| it == MARKER) && !log.try_exists()? {
            deleted.push(log);
        }
    }
    Ok(deleted)
}

impl LogFile {
    pub(crate) fn name(&self) -> &str {
        &self.name
    }

    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    /// Returns the end of the last record in the file.
    pub(crate) const fn end(&self) -> u64 {
        self.len
    }

    /// Opens or creates a log file. With `resync`, rewrites its content to ensure that it is on
    /// disk. Also returns the records and the length of the truncated torn tail.
    pub(crate) fn open(
        folder: &Path,
        name: &str,
        anew: bool,
        faults: Option<&Faults>,
    ) -> Result<(Self, Vec<Vec<u8>>, u64), LogError> {
        let path = folder.join(format!("{name}.log"));
        let io = |source| LogError::Io { path: path.clone(), source };
        let marker = path.with_extension(MARKER);
        if !path.try_exists().map_err(io)? {
            let mut head = Vec::new();
            put_header(Chain::new(name), PLAIN, &mut head);
            folder::replace(&path, &head, None).map_err(io)?;
        }
        let note = Note::open(&marker).map_err(io)?;
        let synced = Synced::read(&marker).map_err(io)?.end;
        let bytes = std::fs::read(&path).map_err(io)?;
        let decoded = recovery::verify(name, &bytes, synced).map_err(|bad| match bad {
            DecodeError::Shortened(end) => {
                LogError::Shortened { path: path.clone(), end: end as u64, synced }
            }
            DecodeError::Newer(version) => LogError::Newer { path: path.clone(), version },
            DecodeError::Corrupt(offset) => {
                LogError::Corrupt { path: path.clone(), offset: offset as u64 }
            }
        })?;
        let Decoded { records, end, chain, version } = decoded;
        let (len, tail) = (end as u64, &bytes[end..]);
        let allocated = (version == PREALLOCATED).then_some(len);
        let truncated = if allocated.is_some() { without_zeros(tail) } else { tail.len() } as u64;
        if truncated > 0 {
            tracing::warn!(
                log = name,
                truncated,
                "truncated an incomplete write at the end of the log"
            );
        }
        let file = File::options().write(true).open(&path).map_err(io)?;
        if !tail.is_empty() {
            file.set_len(len).and_then(|()| file.sync_all()).map_err(io)?;
        }
        if anew {
            folder::resync(&path, len, faults).map_err(io)?;
            note.advance(Synced { file: 0, end: len });
        }
        let records = records.into_iter().map(<[u8]>::to_vec).collect();
        if let Some(faults) = faults {
            faults.synced_log(&path, len);
        }
        let log = Self {
            name: name.to_owned(),
            spare: Spare::open(&path, &bytes[..end]),
            path,
            file,
            note,
            chain,
            len,
            allocated,
            uncached: 0,
            pending: Vec::new(),
            dirty: false,
        };
        Ok((log, records, truncated))
    }

    /// Applies a change, which reaches the file no later than the next [`flush`](Self::flush).
    pub(crate) fn apply(
        &mut self,
        write: &LogWrite,
        faults: Option<&Faults>,
    ) -> Result<(), WriteError> {
        match write {
            LogWrite::Append(parts) => {
                let start = self.pending.len();
                put_record(&mut self.chain, parts, &mut self.pending);
                if let Some(faults) = faults {
                    faults.flip(&mut self.pending[start..]);
                }
                Ok(())
            }
            LogWrite::Rewrite(records) => self.rewrite(PLAIN, records, faults),
            LogWrite::Preallocate(records) => self.rewrite(PREALLOCATED, records, faults),
            LogWrite::Roll(records, segment) => {
                self.rewrite(PLAIN, records, faults)?;
                segments::link(&self.path, *segment).map_err(|error| self.write_error(error))
            }
        }
    }

    /// Writes the pending records to the file, and syncs it if `sync` is set.
    ///
    /// Returns whether a sync took place.
    pub(crate) fn flush(
        &mut self,
        sync: bool,
        faults: Option<&Faults>,
    ) -> Result<bool, WriteError> {
        if !self.pending.is_empty() {
            self.dirty = true;
            self.write_pending(sync).map_err(|error| self.write_error(error))?;
        }
        if !(sync && self.dirty) {
            return Ok(false);
        }
        faults
            .map_or(Ok(()), Faults::before_sync)
            .and_then(|()| self.file.sync_data())
            .map_err(|error| self.write_error(error))?;
        self.dirty = false;
        // A log is rarely read, and shouldn't push other files out of the cache.
        let whole = self.len / UNCACHE * UNCACHE;
        if mem::replace(&mut self.uncached, whole) < whole
            && let Some(whole) = NonZeroU64::new(whole)
        {
            files::uncache(&self.file, whole);
        }
        self.on_synced(faults);
        Ok(true)
    }

    /// Writes the pending records. Zeros only speed up syncs, so only a synced write adds them.
    fn write_pending(&mut self, sync: bool) -> io::Result<()> {
        let (len, end) = (self.pending.len(), self.len + self.pending.len() as u64);
        if sync && self.allocated.is_some_and(|allocated| allocated < end) {
            self.pending.resize(len + preallocation::zeros_after(len, end), 0);
            self.allocated = Some(self.len + self.pending.len() as u64);
        }
        self.file.write_all_at(&self.pending, self.len)?;
        if let Some(spare) = &self.spare {
            spare.write_at(&self.pending, self.len);
        }
        self.len = end;
        self.pending.clear();
        Ok(())
    }

    fn rewrite(
        &mut self,
        version: u8,
        records: &[Vec<u8>],
        faults: Option<&Faults>,
    ) -> Result<(), WriteError> {
        let mut chain = Chain::new(&self.name);
        let mut bytes = Vec::new();
        put_header(chain, version, &mut bytes);
        for record in records {
            put_record(&mut chain, &[record], &mut bytes);
        }
        self.note.withdraw().map_err(|error| self.write_error(error))?;
        // This closes the old file first: not every file system of Windows replaces an open one.
        self.file = folder::write_replacement(&self.path, &bytes, faults)
            .map_err(|error| self.write_error(error))?;
        folder::commit_replacement(&self.path, faults).map_err(|error| self.write_error(error))?;
        if let Some(spare) = &self.spare {
            spare.replace(&bytes);
        }
        (self.chain, self.len) = (chain, bytes.len() as u64);
        self.allocated = (version == PREALLOCATED).then_some(self.len);
        self.pending.clear();
        self.dirty = false;
        self.on_synced(faults);
        Ok(())
    }

    fn on_synced(&self, faults: Option<&Faults>) {
        self.note.advance(Synced { file: 0, end: self.len });
        if let Some(faults) = faults {
            faults.synced_log(&self.path, self.len);
        }
    }

    fn write_error(&self, source: io::Error) -> WriteError {
        WriteError::Log { path: self.path.clone(), source }
    }
}

#[cfg(test)]
mod tests;
