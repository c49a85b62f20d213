//! Registry archives: the state in a single file, from which a new group can start.
//!
//! A registry's state doesn't fit in a genesis, so it is split into parts. The genesis holds the
//! hash of the first part, and each part holds the hash of the next. Parts are submitted as
//! commands, and members accept only the expected part, regardless of who submits it.

use aether_core::{
    Domain, Hash,
    wire::{Reader, WireError, Writer},
};
use aether_light::GroupId;

use super::{Entry, MAX_NAME, MAX_VALUE};

const PART: Domain = Domain::new("aether 2026-12 registry part v1");

const HEAD: Domain = Domain::new("aether 2026-12 registry archive v1");

const MAGIC: &[u8; 15] = b"aether archive\n";

const VERSION: u8 = 1;

/// Size in bytes at which an archive part is full. A part that exceeds this by one value still fits
/// in a command.
const PART_SIZE: usize = 32 << 10;

/// Maximum size of an archive: a full registry plus each part's header.
pub(crate) const MAX_ARCHIVE: usize = 17 << 20;

/// One part of an archive: consecutive rows of the registry.
///
/// | bytes | field |
/// |---|---|
/// | 1 or 33 | 0 for the last part; else 1 and the hash of the next |
/// | 8 | the registry's version |
/// | 2 + n, 8, 2 + n | each: a name, its version, its value |
///
/// Integers are big endian.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Part {
    pub(super) next: Option<[u8; 32]>,
    pub(super) version: u64,
    pub(super) rows: Vec<(String, u64, String)>,
}

impl Part {
    fn write(&self) -> Vec<u8> {
        let mut writer = Writer::default();
        match &self.next {
            None => writer.u8(0),
            Some(next) => writer.u8(1).array(next),
        };
        writer.u64(self.version);
        for (name, version, value) in &self.rows {
            writer.bytes16(name.as_bytes()).u64(*version).bytes16(value.as_bytes());
        }
        writer.finish()
    }

    /// Decodes a part; `None` if it doesn't match `hash` or is malformed.
    pub(super) fn read(bytes: &[u8], hash: Option<[u8; 32]>) -> Option<Self> {
        if PART.hash(bytes).as_bytes() != &hash? {
            return None;
        }
        let mut reader = Reader::new(bytes);
        let next = if reader.u8().ok()? == 0 { None } else { Some(reader.array().ok()?) };
        let version = reader.u64().ok()?;
        let mut rows = Vec::new();
        while reader.clone().end().is_err() {
            let text = |bytes: &[u8]| String::from_utf8(bytes.to_vec()).ok();
            let name = text(reader.bytes16(MAX_NAME).ok()?)?;
            let version = reader.u64().ok()?;
            rows.push((name, version, text(reader.bytes16(MAX_VALUE).ok()?)?));
        }
        Some(Self { next, version, rows })
    }
}

/// The state of a registry after a block, as one file.
///
/// | bytes | field |
/// |---|---|
/// | 15 | `aether archive` and a line feed |
/// | 1 | version, 1 |
/// | 32 | the group's id |
/// | 8 | the block's height |
/// | 32 | the hash of the first part |
/// | 32 | the hash of all preceding bytes |
/// | 2 + n | each part |
///
/// Integers are big endian. Every byte is covered by a hash, and a truncated file is rejected.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Archive {
    /// The group that the state came from.
    pub(crate) group: GroupId,
    /// The block height of the state.
    pub(crate) height: u64,
    first: Hash,
    parts: Vec<Vec<u8>>,
}

impl Archive {
    /// Creates an archive of the entries of a registry at `version`.
    pub(crate) fn new(
        group: GroupId,
        height: u64,
        version: u64,
        entries: impl IntoIterator<Item = (String, Entry)>,
    ) -> Self {
        let mut split = vec![Vec::new()];
        let mut len = 0;
        for (name, entry) in entries {
            if len >= PART_SIZE {
                split.push(Vec::new());
                len = 0;
            }
            len += name.len() + entry.value.len() + 12;
            let last = split.last_mut().expect("`split` starts with one part");
            last.push((name, entry.version, entry.value));
        }
        // Each part holds the hash of the next, so build them in reverse.
        let mut parts = Vec::new();
        let mut next = None;
        for rows in split.into_iter().rev() {
            let part = Part { next, version, rows }.write();
            next = Some(*PART.hash(&part).as_bytes());
            parts.push(part);
        }
        parts.reverse();
        let first = Hash::from_bytes(next.expect("an archive has at least one part"));
        Self { group, height, first, parts }
    }

    /// Returns the hash of the first part.
    pub(crate) const fn first(&self) -> Hash {
        self.first
    }

    /// Returns the part with this hash.
    pub(crate) fn part(&self, hash: &Hash) -> Option<&[u8]> {
        self.parts.iter().find(|part| PART.hash(part) == *hash).map(Vec::as_slice)
    }

    /// Returns all parts, in order.
    #[cfg(test)]
    pub(super) fn parts(&self) -> &[Vec<u8>] {
        &self.parts
    }

    /// Returns the number of entries.
    pub(crate) fn entry_count(&self) -> usize {
        let read = |part: &Vec<u8>| Part::read(part, Some(*PART.hash(part).as_bytes()));
        self.parts.iter().filter_map(read).map(|part| part.rows.len()).sum()
    }

    /// Encodes the archive in the format above.
    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut writer = Writer::default();
        writer.array(MAGIC).u8(VERSION).array(self.group.as_hash().as_bytes());
        writer.u64(self.height).array(self.first.as_bytes());
        let head = writer.finish();
        let mut writer = Writer::default();
        writer.slice(&head).array(HEAD.hash(&head).as_bytes());
        for part in &self.parts {
            writer.bytes16(part);
        }
        writer.finish()
    }

    /// Decodes the output of [`encode`](Self::encode), and rejects anything else.
    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, ArchiveError> {
        let mut reader = Reader::new(bytes);
        if reader.array().ok() != Some(*MAGIC) {
            return Err(ArchiveError::BadMagic);
        }
        match reader.u8()? {
            VERSION => {}
            version => return Err(ArchiveError::Version { version }),
        }
        let group = GroupId::from_hash(Hash::from_bytes(reader.array()?));
        let height = reader.u64()?;
        let first = Hash::from_bytes(reader.array()?);
        let head = HEAD.hash(&bytes[..bytes.len() - reader.clone().rest().len()]);
        if head != Hash::from_bytes(reader.array()?) {
            return Err(ArchiveError::Damaged);
        }
        let mut parts = Vec::new();
        let mut next = Some(*first.as_bytes());
        while next.is_some() {
            let bytes = reader.bytes16(usize::from(u16::MAX))?;
            next = Part::read(bytes, next).ok_or(ArchiveError::Damaged)?.next;
            parts.push(bytes.to_vec());
        }
        reader.end()?;
        Ok(Self { group, height, first, parts })
    }
}

/// An error decoding an archive.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum ArchiveError {
    #[error("not a snapshot file from `aether group snapshot`")]
    BadMagic,
    #[error("unsupported snapshot format {version}, expected 1: upgrade to a newer release")]
    Version { version: u8 },
    #[error("the snapshot file is corrupt: get a new copy")]
    Damaged,
    #[error("the snapshot file is truncated or has trailing data: get a new copy")]
    Malformed(#[from] WireError),
}
