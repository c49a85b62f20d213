//! Changes of the memory tier and the disk tier, which keep the index and the memory's limit.
//!
//! The limit covers the rows, and also the buffers that have no row any more or not yet, such as
//! those that slow clients are reading. The memory tier shrinks to make room for those.

use std::sync::Arc;

use futures::future::BoxFuture;

use super::{
    ResponseStore, Row, Stored,
    eviction::{Evicted, Resident},
    index::Index,
};
use crate::body::{CHUNK, SharedBody};

/// The memory tier is resized in steps of this fraction of the memory.
const STEPS: u64 = 64;
/// It keeps at least this fraction.
const MIN_SHARE: u64 = 4;

/// A row as it was read from disk.
pub(crate) struct Loaded {
    pub(crate) stamp: u64,
    pub(crate) responses: Vec<Arc<Stored>>,
}

/// Persistent storage for responses. It may lose them, in which case they are refetched.
pub(crate) trait DiskTier: Send + Sync {
    /// Stores a body separately if it is too large to inline, and makes that its backing. Returns
    /// its name. It is deleted again unless it is [written](Self::write) before it is
    /// [settled](Self::settle).
    fn hold<'a>(&'a self, body: &'a SharedBody) -> BoxFuture<'a, Option<Arc<str>>>;

    fn settle(&self, name: &str);

    /// Replaces the responses under `key`. Returns the keys that may have left the disk. Doesn't
    /// wait for the disk.
    fn write(&self, key: &Arc<str>, stored: &[Arc<Stored>]) -> Vec<Arc<str>>;

    fn remove(&self, keys: &[Arc<str>]);

    /// Returns a number that changes whenever a row is written, or `None` if there is no such row.
    fn stamp(&self, key: &str) -> Option<u64>;

    /// Whether a row has a body that is stored separately, and so takes long to read.
    fn has_large_body(&self, key: &str) -> bool;

    /// Reads a row. Without room in memory, its large bodies are left on disk.
    fn load<'a>(&'a self, key: &'a Arc<str>, has_room: bool) -> BoxFuture<'a, Option<Loaded>>;
}

/// What is known about the rows of both tiers.
pub(super) struct Catalog {
    pub(super) index: Index,
    /// The total size of the bodies in the memory tier.
    bodies: u64,
    /// The total size of the small rows in the memory tier, and the most that it has been.
    small: u64,
    most_small: u64,
    /// The present limit of the memory tier.
    capacity: u64,
}

impl Catalog {
    pub(super) fn new(memory: u64) -> Self {
        Self { index: Index::default(), bodies: 0, small: 0, most_small: 0, capacity: memory }
    }

    fn add(&mut self, resident: &Resident) {
        self.bodies += resident.bodies;
        self.small += small_weight(resident);
    }

    fn subtract(&mut self, resident: &Resident) {
        self.bodies -= resident.bodies;
        self.small -= small_weight(resident);
    }

    /// Returns the memory that small rows have left, and that large bodies can't use. An allocator
    /// gives up a page only when all small things in it are gone.
    fn gaps(&mut self) -> u64 {
        self.most_small = self.most_small.max(self.small);
        ((self.most_small - self.small) / 2).min(2 * self.small)
    }
}

const fn small_weight(resident: &Resident) -> u64 {
    if resident.bodies < CHUNK { resident.weight } else { 0 }
}

/// The tiers of a store, under its lock.
pub(super) struct Tiers<'a> {
    pub(super) store: &'a ResponseStore,
    pub(super) catalog: &'a mut Catalog,
}

impl Tiers<'_> {
    /// Adds a response to its row. It goes to the disk once its body is complete.
    pub(super) fn insert(&mut self, stored: Arc<Stored>) {
        let known = self.store.rows.peek(&stored.key);
        let others = known.iter().flat_map(Row::responses).filter(|other| !stored.replaces(other));
        let all = std::iter::once(&stored).chain(others).take(self.store.variants);
        let all: Arc<[_]> = all.cloned().collect();
        if stored.is_complete() {
            self.replace(&stored.key, all);
        } else {
            self.put_in_memory(&stored.key, Row::Stored(all));
        }
    }

    /// Sets a row's responses in both tiers.
    pub(super) fn replace(&mut self, key: &Arc<str>, responses: Arc<[Arc<Stored>]>) {
        if responses.is_empty() {
            return self.remove(std::slice::from_ref(key));
        }
        self.catalog.index.remove(key);
        let key = self.index(key, &responses);
        let evicted = self.store.disk().map(|disk| disk.write(&key, &responses));
        self.put_in_memory(&key, Row::Stored(responses));
        evicted.into_iter().flatten().for_each(|key| self.forget_if_gone(&key));
    }

    pub(super) fn put_in_memory(&mut self, key: &Arc<str>, row: Row) {
        let key = match &row {
            Row::Stored(responses) => self.index(key, responses),
            Row::Bypass(_) | Row::Partial(_) => Arc::clone(key),
        };
        self.put_indexed(key, row);
    }

    /// Puts a row in memory that the index has already, as it has all rows on disk.
    pub(super) fn put_indexed(&mut self, key: Arc<str>, row: Row) {
        let bodies = row.bodies_size();
        let resident = Resident { weight: row.heads_size(&key) + bodies, bodies, row };
        self.catalog.add(&resident);
        let evicted = self.store.rows.insert(key, resident);
        self.on_evicted(evicted);
        self.make_room();
    }

    /// Removes rows from both tiers.
    pub(super) fn remove(&mut self, keys: &[Arc<str>]) {
        // The memory comes first, so that a body's readers still find it on disk.
        for key in keys {
            self.store.rows.remove(key).inspect(|gone| self.catalog.subtract(gone));
            self.catalog.index.remove(key);
        }
        if let Some(disk) = self.store.disk() {
            disk.remove(keys);
        }
    }

    /// See [`ResponseStore::make_room`].
    pub(super) fn make_room(&mut self) -> bool {
        let memory = self.store.memory;
        let step = (memory / STEPS).max(1);
        // An evicted body that clients still read frees nothing, so this may take several rounds.
        loop {
            let outside = self.store.buffers.bytes().saturating_sub(self.catalog.bodies);
            let room = memory.saturating_sub((outside + self.catalog.gaps()) / step * step);
            let capacity = room.max(memory / MIN_SHARE);
            let before = std::mem::replace(&mut self.catalog.capacity, capacity);
            if capacity != before {
                let evicted = self.store.rows.set_capacity(capacity);
                self.on_evicted(evicted);
            }
            if capacity >= before {
                return room == capacity;
            }
        }
    }

    fn index(&mut self, key: &str, responses: &[Arc<Stored>]) -> Arc<str> {
        self.catalog.index.add(key, responses.iter().flat_map(|stored| stored.tags.iter()))
    }

    fn on_evicted(&mut self, evicted: Evicted) {
        for (key, resident) in evicted {
            self.catalog.subtract(&resident);
            self.forget_if_gone(&key);
        }
    }

    fn forget_if_gone(&mut self, key: &str) {
        let is_on_disk = self.store.stamp(key).is_some();
        if !is_on_disk && !matches!(self.store.rows.peek(key), Some(Row::Stored(_))) {
            self.catalog.index.remove(key);
        }
    }
}
