//! Eviction policies.

use std::{
    collections::VecDeque,
    fmt,
    sync::{Arc, Mutex, PoisonError},
};

use aether_core::BlobId;
use lru::LruCache;
use quick_cache::{DefaultHashBuilder, Lifecycle, OptionsBuilder, Weighter, unsync::Cache};

pub use crate::blobs::proto::Eviction;

/// An eviction policy. It is notified of every blob, and of which ones are currently protected.
pub(super) trait Policy: fmt::Debug + Send {
    /// Adds a new blob as the most recently used.
    fn insert(&mut self, id: BlobId, weight: u64, kept: bool);

    /// Signals that all blobs found on opening have been inserted, least recently used first.
    fn loaded(&mut self);

    /// Updates a blob's weight.
    fn resize(&mut self, id: &BlobId, weight: u64);

    /// Records a use of a blob.
    fn touch(&mut self, id: &BlobId);

    /// Sets whether a blob is protected from eviction.
    fn keep(&mut self, id: BlobId, weight: u64, kept: bool);

    /// Removes a blob.
    fn remove(&mut self, id: &BlobId);

    /// Removes and returns the next blob to evict, or `None` if all are protected.
    fn victim(&mut self) -> Option<BlobId>;
}

impl Eviction {
    /// Creates the policy for a store with `blobs` blobs that use `used` bytes. The caller must
    /// insert those blobs and then call [`loaded`](Policy::loaded).
    pub(super) fn policy(self, quota: u64, used: u64, blobs: usize) -> Box<dyn Policy> {
        match self {
            Self::S3Fifo => Box::new(S3Fifo::new(quota, used, blobs)),
            Self::Lru => Box::new(Lru { order: LruCache::unbounded() }),
        }
    }
}

/// An LRU policy. It tracks only evictable blobs, so finding a victim needs no scan.
#[derive(Debug)]
struct Lru {
    order: LruCache<BlobId, ()>,
}

impl Policy for Lru {
    fn insert(&mut self, id: BlobId, weight: u64, kept: bool) {
        self.keep(id, weight, kept);
    }

    fn loaded(&mut self) {}

    fn resize(&mut self, _: &BlobId, _: u64) {}

    fn touch(&mut self, id: &BlobId) {
        self.order.promote(id);
    }

    fn keep(&mut self, id: BlobId, _: u64, kept: bool) {
        if kept {
            self.order.pop(&id);
        } else {
            self.order.put(id, ());
        }
    }

    fn remove(&mut self, id: &BlobId) {
        self.order.pop(id);
    }

    fn victim(&mut self) -> Option<BlobId> {
        self.order.pop_lru().map(|(id, ())| id)
    }
}

/// Lower bound of the estimated number of blobs. The cache remembers the keys of evicted blobs, up
/// to half of the estimate.
const MIN_BLOBS: usize = 1024;

/// A cache key. `None` is a dummy item, inserted to force the cache to choose a victim.
type Key = Option<BlobId>;

struct S3Fifo {
    cache: Cache<Key, Item, ByWeight, DefaultHashBuilder, EvictionListener>,
    /// Blobs that the cache has already dropped, to be evicted first.
    victims: Arc<Mutex<VecDeque<BlobId>>>,
    quota: u64,
}

#[derive(Clone, Copy)]
struct Item {
    weight: u64,
    kept: bool,
}

struct ByWeight;

impl Weighter<Key, Item> for ByWeight {
    fn weight(&self, _: &Key, item: &Item) -> u64 {
        // An item with a weight of zero would never be evicted.
        item.weight.max(1)
    }
}

/// A cache hook that records evicted keys.
struct EvictionListener(Arc<Mutex<VecDeque<BlobId>>>);

impl Lifecycle<Key, Item> for EvictionListener {
    type RequestState = ();

    fn is_pinned(&self, _: &Key, item: &Item) -> bool {
        item.kept
    }

    fn on_evict(&self, (): &mut (), key: Key, _: Item) {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).extend(key);
    }
}

impl S3Fifo {
    /// Creates the policy. Its capacity is doubled until loading ends, so that all existing blobs
    /// enter S3-FIFO's main queue in order. Otherwise the most recently used blobs would end up in
    /// the small queue, which is evicted first.
    fn new(quota: u64, used: u64, blobs: usize) -> Self {
        let victims = Arc::<Mutex<VecDeque<BlobId>>>::default();
        let capacity = 2 * quota.max(used);
        // Scale the estimate up: when the capacity is reduced after loading, the cache also reduces
        // the number of evicted keys that it remembers.
        let remembered = blobs.max(MIN_BLOBS) as f64 * capacity as f64 / quota.max(1) as f64;
        let options = OptionsBuilder::new()
            .estimated_items_capacity(remembered as usize)
            .weight_capacity(capacity)
            .build()
            .expect("both cache capacities were set above");
        let lifecycle = EvictionListener(victims.clone());
        let hasher = DefaultHashBuilder::default();
        Self { cache: Cache::with_options(options, ByWeight, hasher, lifecycle), victims, quota }
    }

    fn remove_victim(&self, id: &BlobId) -> bool {
        let mut chosen = self.victims.lock().unwrap_or_else(PoisonError::into_inner);
        let before = chosen.len();
        chosen.retain(|other| other != id);
        chosen.len() < before
    }

    fn pop_victim(&self) -> Option<BlobId> {
        self.victims.lock().unwrap_or_else(PoisonError::into_inner).pop_front()
    }
}

impl Policy for S3Fifo {
    fn insert(&mut self, id: BlobId, weight: u64, kept: bool) {
        self.cache.insert(Some(id), Item { weight, kept });
    }

    fn loaded(&mut self) {
        self.cache.set_capacity(self.quota);
    }

    fn resize(&mut self, id: &BlobId, weight: u64) {
        if let Some(mut item) = self.cache.peek_mut(&Some(*id)) {
            item.weight = weight;
        }
    }

    fn touch(&mut self, id: &BlobId) {
        self.cache.get(&Some(*id));
    }

    fn keep(&mut self, id: BlobId, weight: u64, kept: bool) {
        if let Some(mut item) = self.cache.peek_mut(&Some(id)) {
            item.kept = kept;
        } else if kept && self.remove_victim(&id) {
            self.insert(id, weight, true);
        }
    }

    fn remove(&mut self, id: &BlobId) {
        self.cache.remove(&Some(*id));
        self.remove_victim(id);
    }

    fn victim(&mut self) -> Option<BlobId> {
        if let Some(chosen) = self.pop_victim() {
            return Some(chosen);
        }
        // Inserting one byte more than is free makes the cache evict one item.
        let free = self.cache.capacity().saturating_sub(self.cache.weight());
        let ballast = Item { weight: free.saturating_add(1), kept: true };
        self.cache.insert(None, ballast);
        self.cache.remove(&None);
        self.pop_victim()
    }
}

impl fmt::Debug for S3Fifo {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("S3Fifo").field("blobs", &self.cache.len()).finish_non_exhaustive()
    }
}
