//! The index of all stored rows, in memory or on disk, by key and by tag. Does no I/O.

use std::{
    collections::{BTreeMap, BTreeSet},
    hash::{BuildHasher as _, RandomState},
    ops::{Bound, Range},
    sync::Arc,
};

use crate::keys;

/// Something besides its key by which a row is found.
#[derive(Clone, Copy, Hash)]
pub(super) enum Label<'a> {
    Tag(&'a str),
    /// The name of the clients' host, which is empty for a row that all hosts share.
    Host(&'a str),
}

/// Labels are kept as hashes. A collision would only purge a row too many.
#[derive(Default)]
pub(super) struct Index {
    rows: BTreeMap<Arc<str>, Box<[u64]>>,
    by_label: BTreeSet<(u64, Arc<str>)>,
    hasher: RandomState,
}

impl Index {
    /// Adds a row, or more tags to it. Returns the key as it is kept, so that the tiers share it.
    pub(super) fn add<'a>(&mut self, key: &str, tags: impl Iterator<Item = &'a str>) -> Arc<str> {
        let known = self.rows.get_key_value(key);
        let shared = known.map_or_else(|| key.into(), |(key, _)| Arc::clone(key));
        let mut labels = known.map(|(_, labels)| labels.to_vec()).unwrap_or_default();
        // A derived row is removed with its parent.
        if !keys::is_derived(key) {
            labels.push(self.hasher.hash_one(Label::Host(keys::host(key))));
            labels.extend(tags.map(|tag| self.hasher.hash_one(Label::Tag(tag))));
        }
        labels.sort_unstable();
        labels.dedup();
        self.by_label.extend(labels.iter().map(|label| (*label, Arc::clone(&shared))));
        self.rows.insert(Arc::clone(&shared), labels.into());
        shared
    }

    pub(super) fn remove(&mut self, key: &str) {
        let Some((key, labels)) = self.rows.remove_entry(key) else { return };
        for label in labels {
            self.by_label.remove(&(label, Arc::clone(&key)));
        }
    }

    /// Returns the first `limit` keys in a range, of all rows or of those with a label.
    pub(super) fn keys(
        &self,
        label: Option<Label<'_>>,
        range: &Range<String>,
        limit: usize,
    ) -> Vec<Arc<str>> {
        let is_within = |key: &&Arc<str>| key[..] < range.end[..];
        let Some(label) = label.map(|label| self.hasher.hash_one(label)) else {
            let rows =
                self.rows.range::<str, _>((Bound::Included(&*range.start), Bound::Unbounded));
            return rows.map(|(key, _)| key).take_while(is_within).take(limit).cloned().collect();
        };
        let rows = self.by_label.range((label, Arc::from(&*range.start))..);
        let keys = rows.map_while(|(other, key)| (*other == label).then_some(key));
        keys.take_while(is_within).take(limit).cloned().collect()
    }

    #[cfg(test)]
    pub(super) fn is_empty(&self) -> bool {
        self.rows.is_empty() && self.by_label.is_empty()
    }
}
