//! Bounded in-memory maps, one for each eviction policy.

use std::{
    hash::RandomState,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

use aether_mesh::proto::blob::Eviction;
use lru::LruCache;
use quick_cache::{Lifecycle, OptionsBuilder, Weighter, sync::Cache};

use super::Row;

/// Creates a map with a capacity of `bytes`.
pub(super) fn rows(eviction: Eviction, bytes: u64) -> Box<dyn Rows> {
    match eviction {
        Eviction::S3Fifo => {
            // Assume about 16 KiB per URL. Keys are spread over a few shards, each limited to its
            // share of the capacity.
            let items = usize::try_from(bytes / (16 << 10)).unwrap_or(usize::MAX).max(64);
            let options = OptionsBuilder::new()
                .estimated_items_capacity(items)
                .weight_capacity(bytes)
                .shards(4)
                .build()
                .expect("all required options are set");
            let listener = Listener::default();
            let cache = Cache::with_options(options, Weight, RandomState::new(), listener.clone());
            Box::new(S3Fifo { cache, listener })
        }
        Eviction::Lru => Box::new(Mutex::new(Lru { order: LruCache::unbounded(), used: 0, bytes })),
    }
}

/// A row in memory, and its size in bytes when it was inserted.
#[derive(Clone)]
pub(super) struct Resident {
    pub(super) row: Row,
    pub(super) weight: u64,
    /// The part of the weight that is bodies.
    pub(super) bodies: u64,
}

/// The rows that a change has pushed out, replaced or refused.
pub(super) type Evicted = Vec<(Arc<str>, Resident)>;

/// A size-bounded map from cache keys to rows. Changes must not run concurrently.
pub(super) trait Rows: Send + Sync {
    /// Returns the row for `key`, and marks it as used.
    fn get(&self, key: &str) -> Option<Row>;
    /// Returns the row for `key` without marking it as used.
    fn peek(&self, key: &str) -> Option<Row>;
    fn insert(&self, key: Arc<str>, resident: Resident) -> Evicted;
    fn remove(&self, key: &str) -> Option<Resident>;
    fn set_capacity(&self, bytes: u64) -> Evicted;
    /// Returns the number of keys and their total weight in bytes.
    fn size(&self) -> (usize, u64);
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

struct S3Fifo {
    cache: Cache<Arc<str>, Resident, Weight, RandomState, Listener>,
    listener: Listener,
}

#[derive(Clone)]
struct Weight;

impl Weighter<Arc<str>, Resident> for Weight {
    fn weight(&self, _: &Arc<str>, resident: &Resident) -> u64 {
        resident.weight
    }
}

/// Collects evicted rows. A change of the capacity has no other way to return them.
#[derive(Clone, Default)]
struct Listener(Arc<Mutex<Evicted>>);

impl Lifecycle<Arc<str>, Resident> for Listener {
    type RequestState = ();

    fn on_evict(&self, (): &mut (), key: Arc<str>, resident: Resident) {
        lock(&self.0).push((key, resident));
    }
}

impl Rows for S3Fifo {
    fn get(&self, key: &str) -> Option<Row> {
        self.cache.get(key).map(|resident| resident.row)
    }

    fn peek(&self, key: &str) -> Option<Row> {
        self.cache.peek(key).map(|resident| resident.row)
    }

    fn insert(&self, key: Arc<str>, resident: Resident) -> Evicted {
        self.cache.insert(key, resident);
        std::mem::take(&mut lock(&self.listener.0))
    }

    fn remove(&self, key: &str) -> Option<Resident> {
        self.cache.remove(key).map(|(_, resident)| resident)
    }

    fn set_capacity(&self, bytes: u64) -> Evicted {
        self.cache.set_capacity(bytes);
        std::mem::take(&mut lock(&self.listener.0))
    }

    fn size(&self) -> (usize, u64) {
        (self.cache.len(), self.cache.weight())
    }
}

struct Lru {
    order: LruCache<Arc<str>, Resident>,
    used: u64,
    bytes: u64,
}

impl Lru {
    /// Evicts rows until the rest fit. `replaced` has left already.
    fn shrink(&mut self, replaced: Option<(Arc<str>, Resident)>) -> Evicted {
        self.used -= replaced.as_ref().map_or(0, |(_, resident)| resident.weight);
        let mut evicted = Vec::from_iter(replaced);
        while self.used > self.bytes
            && let Some((key, resident)) = self.order.pop_lru()
        {
            self.used -= resident.weight;
            evicted.push((key, resident));
        }
        evicted
    }
}

impl Rows for Mutex<Lru> {
    fn get(&self, key: &str) -> Option<Row> {
        lock(self).order.get(key).map(|resident| resident.row.clone())
    }

    fn peek(&self, key: &str) -> Option<Row> {
        lock(self).order.peek(key).map(|resident| resident.row.clone())
    }

    fn insert(&self, key: Arc<str>, resident: Resident) -> Evicted {
        let mut lru = lock(self);
        lru.used += resident.weight;
        let replaced = lru.order.push(key, resident);
        lru.shrink(replaced)
    }

    fn remove(&self, key: &str) -> Option<Resident> {
        let mut lru = lock(self);
        lru.order.pop(key).inspect(|resident| lru.used -= resident.weight)
    }

    fn set_capacity(&self, bytes: u64) -> Evicted {
        let mut lru = lock(self);
        lru.bytes = bytes;
        lru.shrink(None)
    }

    fn size(&self) -> (usize, u64) {
        let lru = lock(self);
        (lru.order.len(), lru.used)
    }
}

#[cfg(test)]
mod tests {
    use std::time::SystemTime;

    use super::*;

    fn weighing(weight: u64) -> Resident {
        Resident { row: Row::Bypass(SystemTime::UNIX_EPOCH), weight, bodies: 0 }
    }

    /// Returns a map with capacity for about a hundred small rows.
    fn hundred(eviction: Eviction) -> Box<dyn Rows> {
        let rows = rows(eviction, 6700);
        for number in 100..1000 {
            rows.insert(number.to_string().into(), weighing(67));
            // Keep the first key hot.
            rows.get("100");
        }
        rows
    }

    #[test]
    fn what_is_used_stays_and_the_rest_goes() {
        for eviction in [Eviction::S3Fifo, Eviction::Lru] {
            let rows = hundred(eviction);
            let (count, bytes) = rows.size();
            assert!(bytes <= 6700 && (50..=100).contains(&count), "{eviction:?}: {count}, {bytes}");
            assert!(rows.peek("100").is_some(), "{eviction:?}");
            let removed = (100..1000).filter_map(|number| rows.remove(&number.to_string()));
            assert_eq!(removed.count(), count);
            assert_eq!(rows.size(), (0, 0), "{eviction:?}");
        }
    }

    #[test]
    fn the_least_recently_used_goes_first() {
        let rows = hundred(Eviction::Lru);
        let kept = |key: &u32| rows.peek(&key.to_string()).is_some();
        assert_eq!(
            (100..1000).filter(kept).collect::<Vec<_>>()[1..],
            (901..1000).collect::<Vec<_>>()
        );
        // A new row for a key replaces the old one.
        rows.insert("950".into(), weighing(67));
        assert_eq!(rows.size(), (100, 6700));
    }

    #[test]
    fn every_row_that_leaves_is_returned() {
        for eviction in [Eviction::S3Fifo, Eviction::Lru] {
            let rows = rows(eviction, 10_000);
            let mut held = 0;
            for step in 0..2000_u64 {
                // Some rows replace others, and some are too large to stay.
                let weight = 1 + step * step % 97 * if step % 13 == 0 { 200 } else { 3 };
                let mut gone = rows.insert((step * 7 % 101).to_string().into(), weighing(weight));
                if step % 50 == 0 {
                    gone.extend(rows.set_capacity(2000 + step * 31 % 8000));
                }
                held = held + weight - gone.iter().map(|(_, row)| row.weight).sum::<u64>();
                assert_eq!(rows.size().1, held, "{eviction:?}, step {step}");
            }
        }
    }
}
