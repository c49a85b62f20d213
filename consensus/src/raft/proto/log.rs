//! The log: the entries since the last compaction, all in memory.

use std::{collections::VecDeque, ops::Range, sync::Arc};

use aether_core::wire::{Reader, WireError, Writer};

use super::membership::Membership;

/// The bytes charged per entry besides its data.
const OVERHEAD: u64 = 64;

/// The identity of an entry. Of two logs, the one with the greater last id is more up to date.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct LogId {
    /// The term of the leader that created the entry.
    pub term: u64,
    /// The position in the log, starting at 1.
    pub index: u64,
}

impl LogId {
    pub(crate) fn write(&self, writer: &mut Writer) {
        writer.varint(self.term).varint(self.index);
    }

    pub(crate) fn read(reader: &mut Reader<'_>) -> Result<Self, WireError> {
        Ok(Self { term: read_counter(reader)?, index: read_counter(reader)? })
    }
}

/// Reads a term or an index. Both stay below 2^62, so arithmetic on them cannot overflow.
pub(super) fn read_counter(reader: &mut Reader<'_>) -> Result<u64, WireError> {
    Some(reader.varint()?).filter(|value| *value < 1 << 62).ok_or(WireError::Varint)
}

/// Reads bytes that are prefixed with their length.
pub(crate) fn read_bytes<'a>(reader: &mut Reader<'a>) -> Result<&'a [u8], WireError> {
    let len = usize::try_from(reader.varint()?).map_err(|_| WireError::TooShort)?;
    reader.slice(len)
}

/// Writes bytes, prefixed with their length.
pub(crate) fn write_bytes(writer: &mut Writer, bytes: &[u8]) {
    writer.varint(bytes.len() as u64).slice(bytes);
}

/// The error for a tag that this release does not know.
pub(crate) fn unknown_tag(tag: u8, max: usize) -> WireError {
    WireError::TooLong { len: tag.into(), max }
}

/// An entry of the log.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Entry {
    /// The term of the leader that created it.
    pub term: u64,
    /// The wall clock of the leader that created the entry, in milliseconds since 1970.
    pub time: u64,
    /// The content.
    pub payload: Payload,
}

/// The content of an entry.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Payload {
    /// The first entry of a term.
    Blank,
    /// A proposal of the application.
    Data(Arc<[u8]>),
    /// A new membership.
    Membership(Arc<Membership>),
}

impl Entry {
    pub(crate) fn weight(&self) -> u64 {
        match &self.payload {
            Payload::Data(data) => OVERHEAD + data.len() as u64,
            Payload::Blank | Payload::Membership(_) => OVERHEAD,
        }
    }

    /// Encodes the term, the time, a tag and the payload.
    pub fn write(&self, writer: &mut Writer) {
        writer.varint(self.term).varint(self.time);
        match &self.payload {
            Payload::Blank => _ = writer.u8(0),
            Payload::Data(data) => write_bytes(writer.u8(1), data),
            Payload::Membership(membership) => membership.write(writer.u8(2)),
        }
    }

    /// Decodes an entry.
    pub fn read(reader: &mut Reader<'_>) -> Result<Self, WireError> {
        let (term, time) = (read_counter(reader)?, reader.varint()?);
        let payload = match reader.u8()? {
            0 => Payload::Blank,
            1 => Payload::Data(read_bytes(reader)?.into()),
            2 => Payload::Membership(Arc::new(Membership::read(reader)?)),
            tag => return Err(unknown_tag(tag, 2)),
        };
        Ok(Self { term, time, payload })
    }
}

/// A description of the log prefix that a snapshot replaces.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Base {
    /// The last entry in the snapshot.
    pub last: LogId,
    /// The membership at that entry.
    pub membership: Arc<Membership>,
}

impl Base {
    /// Encodes the id and the membership.
    pub fn write(&self, writer: &mut Writer) {
        self.last.write(writer);
        self.membership.write(writer);
    }

    /// Decodes a base.
    pub fn read(reader: &mut Reader<'_>) -> Result<Self, WireError> {
        Ok(Self { last: LogId::read(reader)?, membership: Arc::new(Membership::read(reader)?) })
    }
}

/// A log: its compacted prefix, described by a `Base`, and the entries that follow.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Log {
    base: Base,
    /// Each entry, with the cumulative size of the entries up to and including it.
    entries: VecDeque<(Entry, u64)>,
    /// The cumulative size of the entries up to the base.
    compacted: u64,
    /// The membership entries in the log, each with its index.
    memberships: Vec<(u64, Arc<Membership>)>,
}

impl Log {
    /// Creates a log from a base and the entries that follow it.
    pub fn new(base: Base, entries: impl IntoIterator<Item = Entry>) -> Self {
        let mut log = Self { base, ..Self::default() };
        entries.into_iter().for_each(|entry| log.push(entry));
        log
    }

    /// Returns the base.
    pub const fn base(&self) -> &Base {
        &self.base
    }

    /// Returns the id of the last entry, or that of the base if there is none.
    pub fn last(&self) -> LogId {
        let index = self.base.last.index + self.entries.len() as u64;
        self.entries.back().map_or(self.base.last, |(entry, _)| LogId { term: entry.term, index })
    }

    /// Returns the indexes of the entries.
    pub fn indexes(&self) -> Range<u64> {
        self.base.last.index + 1..self.last().index + 1
    }

    /// Returns an entry, unless it is compacted or missing.
    pub fn entry(&self, index: u64) -> Option<&Entry> {
        self.slot(index).map(|(entry, _)| entry)
    }

    fn slot(&self, index: u64) -> Option<&(Entry, u64)> {
        let offset = index.checked_sub(self.base.last.index + 1)?;
        self.entries.get(usize::try_from(offset).ok()?)
    }

    /// Returns the id at an index, which may be that of the base.
    pub fn id(&self, index: u64) -> Option<LogId> {
        if index == self.base.last.index {
            return Some(self.base.last);
        }
        self.entry(index).map(|entry| LogId { term: entry.term, index })
    }

    pub(super) fn contains(&self, id: LogId) -> bool {
        self.id(id.index) == Some(id)
    }

    /// Returns the last id whose index and term are at most those of `bound`. That is the last
    /// entry at which this log can match a log that contains `bound`. Returns `None` if the entry
    /// is compacted.
    pub(super) fn last_at_most(&self, bound: LogId) -> Option<LogId> {
        let older = self.entries.partition_point(|(entry, _)| entry.term <= bound.term);
        let id = self.id(bound.index.min(self.base.last.index + older as u64))?;
        (id.term <= bound.term).then_some(id)
    }

    /// Returns the size in bytes of the entries after an index, including their overhead.
    pub fn bytes_after(&self, index: u64) -> u64 {
        let total = |index| self.slot(index).map_or(self.compacted, |(_, total)| *total);
        let last = self.last().index;
        total(last) - total(index.min(last))
    }

    /// Returns the lowest index such that the entries after it total at most `bytes`.
    pub(super) fn index_leaving(&self, bytes: u64) -> u64 {
        let end = self.entries.back().map_or(self.compacted, |(_, total)| *total);
        if end - self.compacted <= bytes {
            return self.base.last.index;
        }
        let before = self.entries.partition_point(|(_, total)| end - total > bytes);
        self.base.last.index + before as u64 + 1
    }

    /// Returns the latest membership.
    pub fn membership(&self) -> &Arc<Membership> {
        self.membership_at(u64::MAX).1
    }

    /// Returns the membership in effect at an index, and the index of the entry that set it, or of
    /// the base.
    pub fn membership_at(&self, index: u64) -> (u64, &Arc<Membership>) {
        let found = self.memberships.iter().rfind(|(since, _)| *since <= index);
        found.map_or((self.base.last.index, &self.base.membership), |(since, it)| (*since, it))
    }

    pub(super) fn push(&mut self, entry: Entry) {
        if let Payload::Membership(membership) = &entry.payload {
            self.memberships.push((self.last().index + 1, Arc::clone(membership)));
        }
        let total = self.entries.back().map_or(self.compacted, |(_, total)| *total);
        let total = total + entry.weight();
        self.entries.push_back((entry, total));
    }

    /// Removes the entries from an index on.
    pub(super) fn truncate(&mut self, from: u64) {
        while self.last().index >= from && self.entries.pop_back().is_some() {}
        self.memberships.retain(|(since, _)| *since < from);
    }

    /// Discards the entries up to and including `last`, which becomes the new base.
    pub(super) fn compact(&mut self, last: LogId) {
        let membership = Arc::clone(self.membership_at(last.index).1);
        for _ in self.base.last.index..last.index {
            self.compacted = self.entries.pop_front().map_or(self.compacted, |(_, total)| total);
        }
        self.memberships.retain(|(since, _)| *since > last.index);
        self.base = Base { last, membership };
    }
}
