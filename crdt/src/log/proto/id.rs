//! Identifiers of spaces, feeds, entries and operations.
//!
//! | name | bytes | fields |
//! |---|---|---|
//! | [`SpaceId`] | 32 | hash of the genesis |
//! | [`FeedId`] | 40 | author, incarnation |
//! | [`EntryId`] | 80 | author, incarnation, number, hash of the header |
//! | [`Tag`] | 8 | the first bytes of the hash of the header |
//! | [`Dot`] | 60 | author, incarnation, number, tag, index of the operation in the entry |
//!
//! A [`Position`] is local to a replica. A peer may be sent one, but only repeats it.
//!
//! Integers are big endian and in field order, so ids sort like their bytes.

use std::fmt;

use aether_core::{
    Domain, Hash, PublicKey,
    wire::{Reader, WireError, Writer},
};

use super::time::Wall;

const FEED: Domain = Domain::new("aether 2026-11 feed id v1");

/// The hash of a space's genesis. Everything signed in the space includes it, so nothing can be
/// replayed in another space.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct SpaceId(Hash);

impl SpaceId {
    /// Length in bytes.
    pub const LEN: usize = Hash::LEN;

    /// Wraps a hash as a space id.
    pub const fn from_hash(hash: Hash) -> Self {
        Self(hash)
    }

    /// The hash itself.
    pub const fn as_hash(&self) -> &Hash {
        &self.0
    }
}

impl fmt::Display for SpaceId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl fmt::Debug for SpaceId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "SpaceId({:?})", self.0)
    }
}

/// The id of a feed: one author's log, in one incarnation of one data folder.
///
/// A restored backup starts a new incarnation, so an honest author never reuses a number.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct FeedId {
    /// The key that signs the feed.
    pub author: PublicKey,
    /// The incarnation: 48 bits of wall-clock milliseconds at its start, then 16 random bits. The
    /// structure isn't validated; the number only has to be unique per author.
    pub incarnation: u64,
}

impl FeedId {
    /// Length in bytes.
    pub const LEN: usize = PublicKey::LEN + 8;

    /// Returns the id of an incarnation that starts now. `random` comes from the driver's entropy.
    /// Uses the lower 48 bits of the time, which last until the year 10889.
    pub const fn begin(author: PublicKey, now: Wall, random: u16) -> Self {
        Self { author, incarnation: now.as_millis() << 16 | random as u64 }
    }

    /// Returns a uniformly distributed hash of the id: BLAKE3, context `aether 2026-11 feed id v1`,
    /// of its 40 bytes.
    pub fn digest(&self) -> Hash {
        let mut writer = Writer::with_capacity(Self::LEN);
        self.write(&mut writer);
        FEED.hash(&writer.finish())
    }

    /// Writes the 40 bytes.
    pub fn write(&self, writer: &mut Writer) {
        writer.array(self.author.as_bytes()).u64(self.incarnation);
    }

    /// Reads the output of [`write`](Self::write). Any 40 bytes are a valid feed id.
    pub fn read(reader: &mut Reader<'_>) -> Result<Self, WireError> {
        Ok(Self { author: PublicKey::from_bytes(reader.array()?), incarnation: reader.u64()? })
    }
}

/// The permanent id of an entry: the hash covers the header, and the header everything else.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct EntryId {
    /// The entry's feed.
    pub feed: FeedId,
    /// The entry's number, starting at 1. Two entries of a forked feed may share a number.
    pub number: u64,
    /// The hash of its header.
    pub hash: Hash,
}

impl EntryId {
    /// Length in bytes.
    pub const LEN: usize = FeedId::LEN + 8 + Hash::LEN;

    /// Returns the short hash that distinguishes this entry from others with the same number.
    #[doc(hidden)]
    pub fn tag(&self) -> Tag {
        Tag::of(&self.hash)
    }

    /// Returns the id (dot) of one of the entry's operations. `index` is the operation's zero-based
    /// index in the whole entry.
    #[doc(hidden)]
    pub fn dot(&self, index: u32) -> Dot {
        Dot { feed: self.feed, number: self.number, tag: self.tag(), index }
    }

    /// Writes the 80 bytes.
    pub fn write(&self, writer: &mut Writer) {
        self.feed.write(writer);
        writer.u64(self.number).array(self.hash.as_bytes());
    }

    /// Reads the output of [`write`](Self::write). Accepts any 80 bytes; number 0 identifies no
    /// entry, and the caller must reject it.
    pub fn read(reader: &mut Reader<'_>) -> Result<Self, WireError> {
        let feed = FeedId::read(reader)?;
        Ok(Self { feed, number: reader.u64()?, hash: Hash::from_bytes(reader.array()?) })
    }
}

/// The first 8 bytes of a header's hash. It distinguishes entries with the same number in a forked
/// feed, where the full hash would take too much space.
///
/// Finding a collision takes about 2³² hashes. Only the author could exploit one, since nobody else
/// can sign two headers with the same number. A reference to a colliding tag means both entries, on
/// all replicas.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Tag([u8; 8]);

impl Tag {
    /// Length in bytes.
    pub const LEN: usize = 8;

    /// The tag of a header with this hash.
    pub fn of(hash: &Hash) -> Self {
        Self(*hash.as_bytes().first_chunk().expect("a hash has 32 bytes"))
    }

    /// Wraps 8 bytes as a tag.
    pub const fn from_bytes(bytes: [u8; 8]) -> Self {
        Self(bytes)
    }

    /// The 8 bytes.
    pub const fn as_bytes(&self) -> &[u8; 8] {
        &self.0
    }
}

impl fmt::Debug for Tag {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Tag({:016x})", u64::from_be_bytes(self.0))
    }
}

/// The permanent id of an operation: a dot (dotted version vectors, arXiv 1011.5808), extended with
/// a [`Tag`] because authors may equivocate.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Dot {
    /// The operation's feed.
    pub feed: FeedId,
    /// The entry's number.
    pub number: u64,
    /// The entry's tag, which selects among entries with that number.
    pub tag: Tag,
    /// The operation's index in the whole entry, starting at 0.
    pub index: u32,
}

impl Dot {
    /// Length in bytes.
    pub const LEN: usize = FeedId::LEN + 8 + Tag::LEN + 4;

    /// Writes the 60 bytes.
    pub fn write(&self, writer: &mut Writer) {
        self.feed.write(writer);
        writer.u64(self.number).array(self.tag.as_bytes()).u32(self.index);
    }

    /// Reads the output of [`write`](Self::write). Accepts any 60 bytes.
    pub fn read(reader: &mut Reader<'_>) -> Result<Self, WireError> {
        let feed = FeedId::read(reader)?;
        let (number, tag) = (reader.u64()?, Tag::from_bytes(reader.array()?));
        Ok(Self { feed, number, tag, index: reader.u32()? })
    }
}

/// An entry's index in one replica's ingestion order, starting at 1. It is meaningless to other
/// replicas.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct Position(u64);

impl Position {
    /// The position before the first entry.
    pub const ZERO: Self = Self(0);

    /// The position with this number.
    pub const fn from_number(number: u64) -> Self {
        Self(number)
    }

    /// Its number.
    pub const fn as_number(self) -> u64 {
        self.0
    }

    /// Returns the next position. Overflow is impossible in practice.
    #[must_use]
    pub const fn next(self) -> Self {
        Self(self.0.saturating_add(1))
    }

    /// Returns the previous position, saturating at [`ZERO`](Self::ZERO).
    #[must_use]
    pub const fn before(self) -> Self {
        Self(self.0.saturating_sub(1))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    prop_compose! {
        fn any_entry()(author: [u8; 32], incarnation: u64, number: u64, hash: [u8; 32]) -> EntryId {
            let feed = FeedId { author: PublicKey::from_bytes(author), incarnation };
            EntryId { feed, number, hash: Hash::from_bytes(hash) }
        }
    }

    fn entry_bytes(id: &EntryId) -> Vec<u8> {
        let mut writer = Writer::default();
        id.write(&mut writer);
        writer.finish()
    }

    fn dot_bytes(dot: &Dot) -> Vec<u8> {
        let mut writer = Writer::default();
        dot.write(&mut writer);
        writer.finish()
    }

    #[test]
    fn an_incarnation_is_the_time_and_then_what_was_drawn() {
        let author = PublicKey::from_bytes([1; 32]);
        let feed = FeedId::begin(author, Wall::from_millis(0x0102_0304_0506), 0x0708);
        assert_eq!(feed.incarnation, 0x0102_0304_0506_0708);
    }

    proptest! {
        #[test]
        fn names_round_trip_in_the_length_that_is_promised(id in any_entry(), index: u32) {
            let bytes = entry_bytes(&id);
            prop_assert_eq!(bytes.len(), EntryId::LEN);
            prop_assert_eq!(EntryId::read(&mut Reader::new(&bytes)), Ok(id));
            let dot = id.dot(index);
            let bytes = dot_bytes(&dot);
            prop_assert_eq!(bytes.len(), Dot::LEN);
            prop_assert_eq!(Dot::read(&mut Reader::new(&bytes)), Ok(dot));
            prop_assert_eq!(&id.hash.as_bytes()[..8], dot.tag.as_bytes());
        }

        #[test]
        fn names_sort_like_their_bytes(one in any_entry(), mut other in any_entry(), same: bool) {
            if same {
                other.feed = one.feed;
            }
            prop_assert_eq!(one.cmp(&other), entry_bytes(&one).cmp(&entry_bytes(&other)));
            let (one, other) = (one.dot(1), other.dot(2));
            prop_assert_eq!(one.cmp(&other), dot_bytes(&one).cmp(&dot_bytes(&other)));
        }
    }
}
