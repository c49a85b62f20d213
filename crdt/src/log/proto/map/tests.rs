use std::{
    cell::Cell,
    collections::{BTreeMap, BTreeSet},
    convert::Infallible,
    ops::Range,
};

use aether_core::{Hash, PublicKey};

use super::*;
use crate::log::proto::{
    entry::{Collection, Kind},
    id::{Dot, EntryId, FeedId, Position},
    rows::{Base, Rows, Scanned},
    time::Hybrid,
};

mod edit;
mod encoding;
mod histories;
mod laws;
mod meaning;
mod model;
mod reads;

type Memory = BTreeMap<Vec<u8>, Vec<u8>>;

/// An effective entry: its header fields and the effective part of its payload.
#[derive(Clone, Debug, PartialEq, Eq)]
struct TestEntry {
    id: EntryId,
    parent: Option<EntryId>,
    time: Hybrid,
    ops: Vec<(Collection, Vec<u8>)>,
}

impl TestEntry {
    fn batch(&self, position: Position) -> Batch<'_> {
        let mut next = 0;
        let ops = (0..).zip(&self.ops).map(|(index, (collection, bytes))| {
            let at = next;
            next += bytes.len();
            Placed { index, collection: *collection, bytes, at }
        });
        Batch { entry: self.id, position, ops: ops.collect() }
    }

    /// Returns the payload as stored.
    fn payload(&self) -> Vec<u8> {
        self.ops.iter().flat_map(|(_, bytes)| bytes.clone()).collect()
    }
}

/// A replica's metadata besides its rows.
#[derive(Debug, Default)]
struct Metadata {
    /// The effective entries, in application order.
    order: Vec<TestEntry>,
    /// The assigned positions, which are permanent.
    positions: Vec<EntryId>,
    /// The feeds, in the order first seen.
    feeds: Vec<FeedId>,
    /// A salt that varies the local feed numbers.
    salt: u32,
    /// Entries that never arrive.
    never: BTreeSet<EntryId>,
    /// The number of queries.
    queries: Cell<usize>,
}

impl Metadata {
    fn position(&self, id: &EntryId) -> usize {
        self.order.iter().position(|item| item.id == *id).expect("what is asked for counts")
    }
}

/// An arbitrary first position, so that positions can't be mistaken for entry numbers.
const FIRST: u64 = 1000;

impl Metadata {
    /// Returns the position at which an entry was last applied.
    fn place(&self, id: &EntryId) -> Position {
        let last = self.positions.iter().rposition(|other| other == id);
        Position::from_number(FIRST + last.expect("it was applied") as u64)
    }

    fn at(&self, position: Position) -> Option<&TestEntry> {
        let id = &self.positions[usize::try_from(position.as_number() - FIRST).unwrap()];
        self.order.iter().find(|item| item.id == *id)
    }
}

impl<R: Base<Error = Infallible>> Entries<R> for Metadata {
    fn name(&self, _: &R, at: Position) -> Result<Option<(EntryId, Hybrid)>, Infallible> {
        Ok(self.at(at).map(|item| (item.id, item.time)))
    }

    fn part(&self, _: &R, at: Position, part: Range<usize>) -> Result<Option<Vec<u8>>, Infallible> {
        Ok(self.at(at).map(|item| item.payload()[part].to_vec()))
    }
}

impl Feeds for Metadata {
    fn local(&self, feed: &FeedId) -> Option<u32> {
        let at = self.feeds.iter().position(|other| other == feed)?;
        Some(u32::try_from(at).unwrap() ^ self.salt)
    }

    fn feed(&self, local: u32) -> FeedId {
        self.feeds[usize::try_from(local ^ self.salt).unwrap()]
    }
}

impl<R: Base<Error = Infallible>> Applied<R> for Metadata {
    fn awaits(&self, _: &R, dot: &Dot, at: &EntryId) -> Result<bool, Infallible> {
        self.queries.set(self.queries.get() + 1);
        let now = self.position(at);
        let named = |id: &EntryId| id.dot(dot.index) == *dot;
        let mut found = (0..).zip(&self.order).filter(|(_, item)| named(&item.id)).peekable();
        match found.peek() {
            Some(_) => Ok(found.any(|(position, _)| position > now)),
            None => Ok(!self.never.iter().any(named)),
        }
    }

    fn precedes(&self, _: &R, earlier: Position, later: &EntryId) -> Result<bool, Infallible> {
        self.queries.set(self.queries.get() + 1);
        let earlier = self.at(earlier).map(|item| item.id);
        let mut at = Some(*later);
        while let Some(id) = at {
            if Some(id) == earlier {
                return Ok(true);
            }
            at = self.order[self.position(&id)].parent;
        }
        Ok(false)
    }
}

/// Rows and their metadata.
#[derive(Debug, Default)]
struct Replica {
    rows: Memory,
    known: Metadata,
}

impl Replica {
    fn new(salt: u32, never: &[TestEntry]) -> Self {
        let mut replica = Self::default();
        replica.known.salt = salt;
        replica.known.never = never.iter().map(|item| item.id).collect();
        replica
    }

    fn apply(&mut self, item: &TestEntry) {
        let name = item.id.dot(0);
        let twin = self.known.order.iter().any(|other| other.id.dot(0) == name);
        if !self.known.feeds.contains(&item.id.feed) {
            self.known.feeds.push(item.id.feed);
        }
        self.known.order.push(item.clone());
        self.known.positions.push(item.id);
        let batch = item.batch(self.known.place(&item.id));
        if twin {
            batch.collections().iter().for_each(|collection| self.rebuild(collection));
        } else {
            apply(&batch, &mut self.rows, &self.known).unwrap();
        }
    }

    fn rebuild(&mut self, collection: &Collection) {
        clear(collection, &mut self.rows).unwrap();
        for item in &self.known.order {
            let batch = item.batch(self.known.place(&item.id));
            apply_to(collection, &batch, &mut self.rows, &self.known).unwrap();
        }
    }

    /// Evicts entries. None may be the parent of an entry that remains.
    fn evict(&mut self, gone: &[TestEntry]) {
        self.known.order.retain(|item| !gone.contains(item));
        let changed = |item: &TestEntry| item.batch(Position::ZERO).collections();
        for collection in gone.iter().flat_map(changed) {
            self.rebuild(&collection);
        }
    }

    fn get(&self, collection: &Collection, key: &[u8]) -> Vec<Element> {
        get(collection, key, &self.rows, &self.known).unwrap()
    }

    fn values(&self, collection: &Collection, key: &[u8]) -> Vec<Vec<u8>> {
        self.get(collection, key).into_iter().map(|element| element.value).collect()
    }

    fn hash(&self) -> Hash {
        state_hash(&self.rows, &self.known).unwrap()
    }

    /// Returns the number of absent dots.
    fn absent(&self) -> usize {
        self.rows.keys().filter(|row| row[0] == 2).count()
    }

    /// Returns the rows of live values.
    fn elements(&self) -> impl Iterator<Item = (&Vec<u8>, &Vec<u8>)> {
        self.rows.iter().filter(|(row, _)| row[0] != 2)
    }
}

fn feed(author: u8, incarnation: u64) -> FeedId {
    FeedId { author: PublicKey::from_bytes([author; 32]), incarnation }
}

/// Returns the id of the entry with this number on a branch of a feed. Branches differ in the last
/// byte of the hash. From the 8th branch on they differ only there, so their tags collide.
fn id(feed: FeedId, number: u64, branch: u8) -> EntryId {
    let mut hash = *feed.author.as_bytes();
    let front = Hash::from_bytes(hash);
    hash[..8].copy_from_slice(&(front.as_bytes()[0] as u64 * 1000 + number).to_be_bytes());
    hash[0] = if branch < 8 { branch } else { 8 };
    hash[31] = branch;
    EntryId { feed, number, hash: Hash::from_bytes(hash) }
}

fn at(millis: u64) -> Hybrid {
    Hybrid::from_bits(millis << 16)
}

fn collections() -> [Collection; 4] {
    [
        Collection::new(Kind::Map, "m"),
        Collection::new(Kind::Set, "s"),
        Collection::new(Kind::Register, "r"),
        Collection::new(Kind::Counter, "c"),
    ]
}

fn map() -> Collection {
    Collection::new(Kind::Map, "m")
}

/// Creates an entry with operations on one collection.
fn test_entry(
    id: EntryId,
    parent: Option<EntryId>,
    collection: Collection,
    ops: Vec<Op>,
) -> TestEntry {
    let ops = ops.iter().map(|op| (collection, op.encode())).collect();
    TestEntry { id, parent, time: at(id.number), ops }
}

fn put(key: &[u8], value: &str, over: &[Dot]) -> Op {
    Op::new(key, over.to_vec(), Change::Put(value.into())).unwrap()
}

fn remove(key: &[u8], over: &[Dot]) -> Op {
    Op::new(key, over.to_vec(), Change::Remove).unwrap()
}

fn count(key: &[u8], total: i64, over: &[Dot]) -> Op {
    Op::new(key, over.to_vec(), Change::Count(total)).unwrap()
}
