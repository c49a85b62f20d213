//! Bounded in-memory maps, one for each eviction policy.

use std::{
    hash::RandomState,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

use aether_mesh::proto::blob::Eviction;
use lru::LruCache;
use quick_cache::{OptionsBuilder, Weighter, sync::Cache};

use super::Row;

/// Creates a map with a capacity of `bytes`.
pub(crate) fn rows(eviction: Eviction, bytes: u64) -> Box<dyn Rows> {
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
            let hasher = RandomState::new();
            let lifecycle = Default::default();
            Box::new(S3Fifo::with_options(options, Weight, hasher, lifecycle))
        }
        Eviction::Lru => Box::new(Lru { bytes, order: Mutex::new((LruCache::unbounded(), 0)) }),
    }
}

/// A size-bounded map from cache keys to rows.
pub(crate) trait Rows: Send + Sync {
    /// Returns the row for `key`, and marks it as used.
    fn get(&self, key: &str) -> Option<Row>;
    /// Returns the row for `key` without marking it as used.
    fn peek(&self, key: &str) -> Option<Row>;
    fn insert(&self, key: Arc<str>, row: Row);
    fn remove(&self, key: &str);
    fn keys(&self) -> Vec<Arc<str>>;
    /// Returns the number of keys and their total weight in bytes.
    fn size(&self) -> (usize, u64);
}

type S3Fifo = Cache<Arc<str>, Row, Weight, RandomState>;

#[derive(Clone)]
struct Weight;

impl Weighter<Arc<str>, Row> for Weight {
    fn weight(&self, key: &Arc<str>, row: &Row) -> u64 {
        weight(key, row)
    }
}

fn weight(key: &str, row: &Row) -> u64 {
    row.weight() + u64::try_from(key.len()).unwrap_or(u64::MAX)
}

impl Rows for S3Fifo {
    fn get(&self, key: &str) -> Option<Row> {
        self.get(key)
    }

    fn peek(&self, key: &str) -> Option<Row> {
        self.peek(key)
    }

    fn insert(&self, key: Arc<str>, row: Row) {
        self.insert(key, row);
    }

    fn remove(&self, key: &str) {
        self.remove(key);
    }

    fn keys(&self) -> Vec<Arc<str>> {
        self.iter().map(|(key, _)| key).collect()
    }

    fn size(&self) -> (usize, u64) {
        (self.len(), self.weight())
    }
}

/// The rows in order of use, and their total weight in bytes.
type Order = (LruCache<Arc<str>, Row>, u64);

struct Lru {
    bytes: u64,
    order: Mutex<Order>,
}

impl Lru {
    fn order(&self) -> MutexGuard<'_, Order> {
        self.order.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Rows for Lru {
    fn get(&self, key: &str) -> Option<Row> {
        self.order().0.get(key).cloned()
    }

    fn peek(&self, key: &str) -> Option<Row> {
        self.order().0.peek(key).cloned()
    }

    fn insert(&self, key: Arc<str>, row: Row) {
        let (rows, used) = &mut *self.order();
        *used += weight(&key, &row);
        // The key's previous row, if any.
        let mut gone = rows.push(key, row);
        loop {
            if let Some((key, row)) = &gone {
                *used -= weight(key, row);
            }
            if *used <= self.bytes {
                return;
            }
            gone = rows.pop_lru();
        }
    }

    fn remove(&self, key: &str) {
        let (rows, used) = &mut *self.order();
        if let Some((key, row)) = rows.pop_entry(key) {
            *used -= weight(&key, &row);
        }
    }

    fn keys(&self) -> Vec<Arc<str>> {
        self.order().0.iter().map(|(key, _)| key.clone()).collect()
    }

    fn size(&self) -> (usize, u64) {
        let (rows, used) = &*self.order();
        (rows.len(), *used)
    }
}

#[cfg(test)]
mod tests {
    use std::time::{Duration, SystemTime};

    use super::*;

    /// Returns a map with capacity for about a hundred small rows.
    fn hundred(eviction: Eviction) -> Box<dyn Rows> {
        let rows = rows(eviction, 100 * (64 + 3));
        for number in 100..1000 {
            rows.insert(number.to_string().into(), Row::Bypass(SystemTime::UNIX_EPOCH));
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
            assert_eq!(rows.keys().len(), count);
            for key in rows.keys() {
                rows.remove(&key);
            }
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
        let until = SystemTime::UNIX_EPOCH + Duration::from_secs(1);
        rows.insert("950".into(), Row::Bypass(until));
        assert_eq!(rows.size(), (100, 6700));
    }
}
