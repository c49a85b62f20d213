//! State rows, with a write-back buffer and a read cache.

use std::collections::BTreeMap;

use aether_store::{Batch, CommitError, Durability, Keyspace, ReadError, Store};
use quick_cache::{Weighter, sync::Cache};

use super::{
    frozen::{FrozenRows, Layers},
    source::{Changes, RowIter, RowSource, Span},
};

/// The application's rows on disk, overlaid with the changes not yet written.
#[derive(Debug)]
pub(crate) struct Rows {
    keyspace: Keyspace,
    /// The prefix of all keys.
    prefix: Vec<u8>,
    /// The unwritten changes, each with the height of the block that made it.
    dirty: BTreeMap<Vec<u8>, (u64, Option<Vec<u8>>)>,
    /// The height up to which changes have been added to a batch.
    flushed: u64,
    /// The current values of recently read rows.
    cache: Cache<Vec<u8>, Option<Vec<u8>>, Weight>,
    /// A shareable copy of `dirty`, kept from the first call of [`freeze`](Self::freeze) on.
    shared: Option<Layers>,
}

/// The cache size in bytes, for each kind of row in a group.
const CACHE_BYTES: u64 = 16 << 20;

#[derive(Clone, Debug)]
struct Weight;

impl Weighter<Vec<u8>, Option<Vec<u8>>> for Weight {
    fn weight(&self, key: &Vec<u8>, value: &Option<Vec<u8>>) -> u64 {
        let bytes = key.len() + value.as_ref().map_or(0, Vec::len);
        // Allow for the cache's overhead per entry.
        u64::try_from(bytes + 64).unwrap_or(u64::MAX)
    }
}

impl Rows {
    pub(crate) fn new(keyspace: Keyspace, prefix: Vec<u8>) -> Self {
        let cache = Cache::with_weighter(1024, CACHE_BYTES, Weight);
        Self { keyspace, prefix, dirty: BTreeMap::new(), flushed: 0, cache, shared: None }
    }

    pub(crate) const fn keyspace(&self) -> &Keyspace {
        &self.keyspace
    }

    /// Records a block's changes, to be written later.
    pub(crate) fn push(&mut self, height: u64, changes: Changes) {
        if let Some(shared) = &mut self.shared {
            shared.push(height, changes.clone(), self.flushed);
        }
        for (key, value) in changes {
            if self.cache.contains_key(&key) {
                self.cache.insert(key.clone(), value.clone());
            }
            self.dirty.insert(key, (height, value));
        }
    }

    /// Adds the current value of each row changed since the last call to `batch`, so that a row
    /// changed by many blocks is written once. `height` must be the latest height.
    pub(crate) fn write(&mut self, height: u64, batch: &mut Batch) {
        let fresh = self.dirty.iter().filter(|(_, (after, _))| *after > self.flushed);
        for (key, (_, value)) in fresh {
            match value {
                Some(value) => batch.put(&self.keyspace, self.row(key), value),
                None => batch.remove(&self.keyspace, self.row(key)),
            };
        }
        self.flushed = height;
    }

    /// Writes changes that belong to no block, and waits for that. All blocks' changes must have
    /// been committed.
    pub(crate) fn write_now(&mut self, changes: Changes, store: &Store) -> Result<(), CommitError> {
        let mut batch = Batch::new();
        for (key, value) in &changes {
            match value {
                Some(value) => batch.put(&self.keyspace, self.row(key), value),
                None => batch.remove(&self.keyspace, self.row(key)),
            };
        }
        store.commit(batch, Durability::Buffered).wait()?;
        for key in changes.keys() {
            self.cache.remove(key);
            self.dirty.remove(key);
        }
        Ok(())
    }

    /// Records that everything up to `height` can be read from the store.
    pub(crate) fn on_written(&mut self, height: u64) {
        self.dirty.retain(|_, (after, _)| *after > height);
        if let Some(shared) = &mut self.shared {
            shared.on_written(height);
        }
    }

    /// Returns the rows as they are now. `height` must be the latest height.
    pub(crate) fn freeze(&mut self, height: u64, store: &Store) -> FrozenRows {
        let shared = self.shared.get_or_insert_with(|| {
            let dirty = self.dirty.iter().map(|(key, (_, value))| (key.clone(), value.clone()));
            let mut layers = Layers::default();
            layers.push(height, dirty.collect(), self.flushed);
            layers
        });
        FrozenRows {
            stored: store.snapshot_of(&[&self.keyspace]),
            keyspace: self.keyspace.clone(),
            prefix: self.prefix.clone(),
            unwritten: shared.clone(),
            local: None,
        }
    }

    fn row(&self, key: &[u8]) -> Vec<u8> {
        [&self.prefix[..], key].concat()
    }
}

impl RowSource for Rows {
    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, ReadError> {
        if let Some(value) = self.cache.get(key) {
            return Ok(value);
        }
        let value = match self.dirty.get(key) {
            Some((_, value)) => value.clone(),
            None => self.keyspace.get(&self.row(key))?.map(|value| value.to_vec()),
        };
        self.cache.insert(key.to_vec(), value.clone());
        Ok(value)
    }

    fn iter(&self, span: Span<'_>) -> RowIter<'_> {
        let stored = span.of_scan(self.keyspace.range(span.under(&self.prefix)), self.prefix.len());
        let dirty = self.dirty.range::<[u8], _>(span.bounds());
        span.overlay(stored, dirty.map(|(key, (_, value))| (key, value)))
    }
}

#[cfg(test)]
mod tests {
    use aether_store::{Durability, Options, Store};
    use proptest::{collection::vec, prelude::*};

    use super::*;
    use crate::execution::machine::View;

    type RowList = Vec<(Vec<u8>, Vec<u8>)>;

    proptest! {
        // Each case opens a store.
        #![proptest_config(ProptestConfig::with_cases(aether_checks::size(32, 256)))]

        #[test]
        fn a_row_is_as_the_last_block_left_it(
            blocks in vec((vec((0..6_u8, any::<Option<u8>>()), 0..6), vec(0..6_u8, 0..4)), 1..12),
        ) {
            let store = Store::temporary(Options::default()).unwrap();
            let keyspace = store.keyspace("rows").unwrap();
            let mut rows = Rows::new(keyspace.clone(), vec![7]);
            let mut all = Changes::new();
            let now = |all: &Changes, key: u8| all.get(&vec![key]).cloned().flatten();
            let mut frozen = Vec::new();
            for (height, (changes, read)) in (1..).zip(blocks) {
                let changes = changes.into_iter();
                let changes = changes.map(|(key, value)| (vec![key], value.map(|it| vec![it])));
                let changes: Changes = changes.collect();
                all.extend(changes.clone());
                rows.push(height, changes);
                // Only some changes are flushed to the store, and some rows are read before they
                // are flushed.
                for key in read {
                    prop_assert_eq!(rows.get(&[key]).unwrap(), now(&all, key));
                }
                if height > 1 {
                    frozen.push((rows.freeze(height, &store), all.clone()));
                }
                if height % 3 > 0 {
                    let mut batch = Batch::new();
                    rows.write(height, &mut batch);
                    store.commit(batch, Durability::Buffered).wait().unwrap();
                }
                if height % 3 == 2 {
                    rows.on_written(height);
                }
            }
            let mut batch = Batch::new();
            rows.write(u64::MAX, &mut batch);
            store.commit(batch, Durability::Buffered).wait().unwrap();
            for (frozen, then) in frozen {
                let view = View::new(&frozen, 0);
                for key in 0..6 {
                    prop_assert_eq!(view.get(&[key]), now(&then, key));
                }
                let present = then.into_iter().filter_map(|(key, value)| Some((key, value?)));
                prop_assert_eq!(view.scan(&[]), present.collect::<BTreeMap<_, _>>());
            }
            let anew = Rows::new(keyspace, vec![7]);
            for key in 0..6 {
                prop_assert_eq!(rows.get(&[key]).unwrap(), now(&all, key));
                prop_assert_eq!(anew.get(&[key]).unwrap(), now(&all, key));
            }
        }

        #[test]
        fn some_rows_are_the_first_or_last_of_all(
            stored in vec(0..20_u8, 0..12),
            recent in vec(vec((0..20_u8, any::<bool>()), 0..5), 0..3),
            (start, end, most) in (0..20_u8, 0..22_u8, 0..8_usize),
        ) {
            let store = Store::temporary(Options::default()).unwrap();
            let keyspace = store.keyspace("rows").unwrap();
            let mut batch = Batch::new();
            let mut rows = Rows::new(keyspace.clone(), vec![7]);
            // Keys with neighboring prefixes must not show up.
            for key in [vec![6, 3], vec![8, 3]] {
                batch.put(&keyspace, key, &[1]);
            }
            let mut all: BTreeMap<Vec<u8>, Vec<u8>> = BTreeMap::new();
            for key in stored {
                batch.put(&keyspace, rows.row(&[key]), &[0]);
                all.insert(vec![key], vec![0]);
            }
            store.commit(batch, Durability::Buffered).wait().unwrap();
            for (height, changes) in (1..).zip(recent) {
                let value = |is_there: bool| is_there.then(|| vec![1]);
                let changes = changes.into_iter().map(|(key, is)| (vec![key], value(is)));
                let changes: Changes = changes.collect();
                for (key, value) in changes.clone() {
                    match value {
                        Some(value) => all.insert(key, value),
                        None => all.remove(&key),
                    };
                }
                rows.push(height, changes);
            }
            let (from, to) = ([start], [end]);
            let within = |(key, _): &(Vec<u8>, Vec<u8>)| key[..] >= from[..] && key[..] < to[..];
            let expected: RowList = all.into_iter().filter(within).collect();
            let view = View::new(&rows, 0);
            let first: RowList = expected.iter().take(most).cloned().collect();
            prop_assert_eq!(view.first(&from[..]..&to[..], most), first);
            let last: RowList = expected.into_iter().rev().take(most).collect();
            prop_assert_eq!(view.last(&from[..]..&to[..], most), last);
        }
    }
}
