//! The origin of rewritten values.

use std::collections::BTreeMap;

use aether_core::wire::{Reader, Writer};

use crate::log::proto::{
    entry::{Entry, Kind},
    id::{EntryId, FeedId},
    map::Op,
    time::Hybrid,
};

/// The first byte. No operation on a map has it, so an origin has no effect on any replica.
const MARK: u8 = 0x80;
/// Maximum number of feeds in an origin.
const MAX_FEEDS: usize = 64;

/// The entries that held a rewritten entry's values before. It is the entry's first operation:
///
/// | bytes | field |
/// |---|---|
/// | 1 | 128 |
/// | 8 | the time at which the values were first written |
/// | 48 each | 1 to 64 feeds, ascending, each with the number of its first entry that held them |
///
/// A false origin can only cause the removal of its own entry's values.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Origin {
    pub(crate) time: Hybrid,
    held: BTreeMap<FeedId, u64>,
}

impl Origin {
    /// Returns the origin for rewriting values of an entry, which may have an `earlier` one.
    pub(crate) fn after(earlier: Option<Self>, entry: &EntryId, time: Hybrid) -> Self {
        let mut origin = earlier.unwrap_or(Self { time, held: BTreeMap::new() });
        if origin.held.len() < MAX_FEEDS {
            origin.held.entry(entry.feed).or_insert(entry.number);
        }
        origin
    }

    /// Returns the origin that an entry states.
    pub(crate) fn of(entry: &Entry) -> Option<Self> {
        let (collection, bytes) = entry.plain().ops().next()?;
        Self::decode(bytes).filter(|_| collection.kind() != Kind::Document)
    }

    /// Whether an operation of `entry` would have removed the value, had it not been rewritten.
    pub(crate) fn is_removed_by(&self, entry: &EntryId, op: &Op) -> bool {
        let first = |feed: &FeedId| self.held.get(feed).copied();
        first(&entry.feed).is_some_and(|first| first < entry.number)
            || op.over().iter().any(|dot| first(&dot.feed).is_some_and(|first| first <= dot.number))
    }

    /// Encodes the origin in the format above.
    pub fn encode(&self) -> Vec<u8> {
        let mut writer = Writer::default();
        writer.u8(MARK).u64(self.time.to_bits());
        for (feed, number) in &self.held {
            feed.write(&mut writer);
            writer.u64(*number);
        }
        writer.finish()
    }

    /// Decodes the output of [`encode`](Self::encode). Returns `None` for anything else.
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        let mut reader = Reader::new(bytes.strip_prefix(&[MARK])?);
        let time = Hybrid::from_bits(reader.u64().ok()?);
        let mut held = BTreeMap::new();
        for _ in 0..(bytes.len() / (FeedId::LEN + 8)).clamp(1, MAX_FEEDS) {
            held.insert(FeedId::read(&mut reader).ok()?, reader.u64().ok()?);
        }
        Some(Self { time, held }).filter(|origin| origin.encode() == bytes)
    }
}
