//! The purges that an edge has applied. They are kept for weeks, so no operation scans them.
//!
//! `GET /v1/cdn/sites` shows the last 20. An edge lacks a purge if it doesn't list the purge's `id`
//! with the same `at_ms` or a later one.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use aether_core::Domain;
use aether_mesh::Node;
use aether_store::{Batch, Durability, Keyspace, Store};

use super::{EdgeError, roster::Change};

const DIGEST: Domain = Domain::new("aether 2026-12 cdn purge v1");

/// Returns an item's part in a digest, to which it is added and from which it is removed by XOR.
pub(super) fn digest_of(item: &str, at: u64) -> u64 {
    let hash = DIGEST.hash(&[&at.to_be_bytes(), item.as_bytes()].concat());
    u64::from_be_bytes(*hash.as_bytes().first_chunk().expect("a hash has at least 8 bytes"))
}

/// A purge that an edge has applied.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct RecentPurge {
    /// What was purged, and by which edge. It is the same on all edges.
    pub id: String,
    /// When that edge last made this purge, by its clock, in milliseconds since the Unix epoch.
    pub at_ms: u64,
}

#[derive(Clone, Copy)]
pub(super) struct AppliedPurge {
    /// The `at` value of the purge's record.
    pub(super) at: u64,
    /// Number of responses purged.
    pub(super) count: usize,
}

/// The applied purges, by row key and by time. Does no I/O.
#[derive(Default)]
pub(super) struct AppliedPurges {
    rows: BTreeMap<Arc<str>, AppliedPurge>,
    /// The rows that this edge removes when they are old.
    own: BTreeSet<(u64, Arc<str>)>,
    others: BTreeSet<(u64, Arc<str>)>,
    latest: Option<Change>,
    digest: u64,
}

impl AppliedPurges {
    pub(super) fn get(&self, row: &str) -> Option<AppliedPurge> {
        self.rows.get(row).copied()
    }

    pub(super) fn lacks(&self, (row, at): &Change) -> bool {
        self.get(row).is_none_or(|purge| purge.at < *at)
    }

    pub(super) fn rows(&self) -> Vec<Arc<str>> {
        self.rows.keys().cloned().collect()
    }

    /// Returns the purge that was applied last.
    pub(super) fn latest(&self) -> Option<Change> {
        self.latest.clone()
    }

    pub(super) const fn digest(&self) -> u64 {
        self.digest
    }

    pub(super) fn insert(&mut self, row: &str, purge: AppliedPurge, is_own: bool) {
        self.remove(row);
        self.digest ^= digest_of(row, purge.at);
        self.latest = Some((row.to_owned(), purge.at));
        let row: Arc<str> = row.into();
        let by_time = if is_own { &mut self.own } else { &mut self.others };
        by_time.insert((purge.at, Arc::clone(&row)));
        self.rows.insert(row, purge);
    }

    /// Returns whether the row was there.
    pub(super) fn remove(&mut self, row: &str) -> bool {
        let Some((row, purge)) = self.rows.remove_entry(row) else { return false };
        self.digest ^= digest_of(&row, purge.at);
        self.latest.take_if(|(latest, _)| **latest == *row);
        let entry = (purge.at, row);
        self.own.remove(&entry) || self.others.remove(&entry)
    }

    /// Returns the last `limit` purges, newest first.
    pub(super) fn recent(&self, limit: usize) -> Vec<RecentPurge> {
        let newest = [&self.own, &self.others].map(|rows| rows.iter().rev().take(limit));
        let newest: BTreeSet<_> = newest.into_iter().flatten().collect();
        let newest = newest.into_iter().rev().take(limit);
        newest.map(|(at, row)| RecentPurge { id: row.to_string(), at_ms: *at }).collect()
    }

    /// Returns up to `limit` of this edge's own rows that are from before a time.
    pub(super) fn own_before(&self, time: u64, limit: usize) -> Vec<String> {
        let old = self.own.iter().take_while(|(at, _)| *at < time);
        old.take(limit).map(|(_, row)| row.to_string()).collect()
    }
}

/// The applied purges on disk, so that a restart doesn't purge responses that were stored since.
pub(super) struct PurgeMarks {
    store: Store,
    rows: Keyspace,
    /// What the keys of this site begin with.
    prefix: String,
}

impl PurgeMarks {
    pub(super) fn open(node: &Node, site: &str) -> Result<Self, EdgeError> {
        let store = node.store().clone();
        Ok(Self { rows: store.keyspace("cdn-purges")?, store, prefix: format!("{site} ") })
    }

    /// Returns the times and rows of all marks, oldest first.
    pub(super) fn load(&self) -> Result<BTreeSet<(u64, String)>, EdgeError> {
        let mut marks = BTreeSet::new();
        for item in self.rows.prefix(self.prefix.as_bytes()) {
            let (key, at) = item?;
            if let (Ok(row), Ok(at)) =
                (str::from_utf8(&key[self.prefix.len()..]), at[..].try_into())
            {
                marks.insert((u64::from_be_bytes(at), row.to_owned()));
            }
        }
        Ok(marks)
    }

    /// Marks a purge as applied, or removes its mark.
    pub(super) fn set(&self, row: &str, at: Option<u64>) {
        let key = format!("{}{row}", self.prefix);
        let mut batch = Batch::new();
        match at {
            Some(at) => batch.put(&self.rows, key, &at.to_be_bytes()),
            None => batch.remove(&self.rows, key),
        };
        // If the write is lost or the disk is backlogged, the purge is repeated after a restart.
        drop(self.store.try_commit(batch, Durability::Buffered));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_repeated_purge_counts_once_and_only_own_ones_expire() {
        let mut purges = AppliedPurges::default();
        for (row, at, is_own) in [("a", 1, true), ("b", 2, false), ("c", 3, true), ("a", 4, true)] {
            purges.insert(row, AppliedPurge { at, count: 0 }, is_own);
        }
        let recent: Vec<_> = purges.recent(9).into_iter().map(|purge| purge.id).collect();
        assert_eq!(recent, ["a", "c", "b"]);
        assert_eq!(purges.own_before(4, 9), ["c"]);
        assert!(purges.remove("a") && purges.remove("b") && !purges.remove("b"));
        assert_eq!((purges.digest(), purges.latest()), (digest_of("c", 3), None));
    }
}
