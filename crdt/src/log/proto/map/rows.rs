//! The row layout of collections, and the lookups that rows depend on.

use std::ops::Range;

use aether_core::{
    Domain,
    wire::{Reader, WireError, Writer},
};

use crate::log::proto::{
    entry::{Collection, Kind},
    id::{Dot, EntryId, FeedId, Position, Tag},
    rows::{Base, Table},
    time::Hybrid,
};

const ABSENT: Domain = Domain::new("aether 2026-11 absent key v1");

/// The mapping between feeds and the local numbers that represent them in rows.
pub trait Feeds {
    /// Returns the stable, unique number of a feed that has applied entries.
    fn local(&self, feed: &FeedId) -> Option<u32>;

    /// Returns the feed with this number.
    ///
    /// # Panics
    /// If the number was never assigned.
    fn feed(&self, local: u32) -> FeedId;
}

/// Lookup of the entries that rows refer to by position.
pub trait Entries<R: Base>: Feeds {
    /// Returns the id and time of the entry at a position, or `None` if it isn't stored.
    ///
    /// # Errors
    /// The store fails.
    fn name(&self, rows: &R, at: Position) -> Result<Option<(EntryId, Hybrid)>, R::Error>;

    /// Returns a range of the payload of the entry at a position, or `None` if it isn't stored.
    ///
    /// # Errors
    /// The store fails.
    fn part(&self, rows: &R, at: Position, part: Range<usize>)
    -> Result<Option<Vec<u8>>, R::Error>;
}

/// Queries about the order and ancestry of the entries that are applied to rows.
///
/// An entry's *name* is its feed, number and tag, as in a dot. Only a Byzantine author has two
/// entries with the same name.
pub trait Applied<R: Base>: Entries<R> {
    /// Whether an entry with the feed, number and tag of `dot` may still be applied after `at`.
    /// False if
    ///
    /// - such an entry was applied before `at` or is `at`, and no known one comes later; or
    /// - the entry is missing and lies below the base of its feed, or its feed is permanently void.
    ///
    /// "Before" and "later" refer to the application order, also during a rebuild. Returning `true`
    /// for an entry that never arrives only wastes a row.
    ///
    /// # Errors
    /// The store fails.
    fn awaits(&self, rows: &R, dot: &Dot, at: &EntryId) -> Result<bool, R::Error>;

    /// Whether the entry at position `earlier` is the entry `later` or one of its ancestors. The
    /// entry at `earlier` must be `later` itself or an applied entry of the same feed. Always true
    /// unless the feed is forked.
    ///
    /// # Errors
    /// The store fails.
    fn precedes(&self, rows: &R, earlier: Position, later: &EntryId) -> Result<bool, R::Error>;
}

/// The first byte of a key's row.
const KEY: u8 = Table::MapKeys.byte();
/// The first byte of the row for a dot that was removed before it arrived.
const MISSING: u8 = Table::MissingDots.byte();

/// A live dot: a value with its origin and time.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Element {
    /// The entry that holds the operation.
    pub entry: EntryId,
    /// The index of the operation in the entry.
    pub index: u32,
    /// The time claimed by the author.
    pub time: Hybrid,
    /// The value: empty for a set, and the 8-byte total for a counter.
    pub value: Vec<u8>,
}

impl Element {
    /// Returns the dot that an operation references to remove this element.
    pub fn dot(&self) -> Dot {
        self.entry.dot(self.index)
    }
}

/// Returns the prefix of a collection's key rows or absent-dot rows.
fn collection(first: u8, of: &Collection) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(64);
    bytes.push(first);
    bytes.extend_from_slice(of.id());
    bytes.push(of.kind().to_byte());
    bytes
}

/// Returns the prefix of all key rows.
pub(super) const fn keys() -> [u8; 1] {
    [KEY]
}

/// Returns the prefix of a collection's key rows.
pub(super) fn keys_of(of: &Collection) -> Vec<u8> {
    collection(KEY, of)
}

/// Returns the row key for `key`, which is also the prefix of all keys that start with it.
pub(super) fn key(of: &Collection, key: &[u8]) -> Vec<u8> {
    let mut bytes = keys_of(of);
    bytes.extend_from_slice(key);
    bytes
}

/// Parses a row key into collection and key.
pub(super) fn read_key(row: &[u8]) -> (([u8; 16], u8), &[u8]) {
    let mut reader = Reader::new(row);
    let mut read = || {
        reader.u8()?;
        Ok::<_, WireError>(((reader.array()?, reader.u8()?), reader.rest()))
    };
    read().expect("rows written by this store are well-formed")
}

/// Returns the prefix of a collection's absent-dot rows.
pub(super) fn absent_of(of: &Collection) -> Vec<u8> {
    collection(MISSING, of)
}

/// Returns the prefix of the absent-dot rows for one feed, entry number and tag.
pub(super) fn absent_in(of: &Collection, feed: &FeedId, number: u64, tag: Tag) -> Vec<u8> {
    let mut writer = Writer::default();
    writer.slice(&absent_of(of));
    feed.write(&mut writer);
    writer.u64(number).array(tag.as_bytes());
    writer.finish()
}

/// Returns the row key of an absent dot that was referenced under `key`.
pub(super) fn absent(of: &Collection, key: &[u8], dot: &Dot) -> Vec<u8> {
    let mut bytes = absent_in(of, &dot.feed, dot.number, dot.tag);
    bytes.extend_from_slice(&dot.index.to_be_bytes());
    bytes.extend_from_slice(ABSENT.hash(key).as_ref());
    bytes
}

/// Whether collections of this kind are stored in these rows.
pub(super) const fn is_stored(kind: Kind) -> bool {
    matches!(kind, Kind::Map | Kind::Set | Kind::Counter | Kind::Register)
}
