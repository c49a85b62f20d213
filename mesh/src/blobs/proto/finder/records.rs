//! Provider records for local blobs.
//!
//! Rule 6 of the [finder](super).

use std::collections::BTreeMap;

use aether_core::{BlobId, Time};

use super::{Finder, Output};

#[derive(Debug, Default)]
pub(super) struct Records {
    local: BTreeMap<BlobId, LocalBlob>,
    counter: u64,
    /// Whether the set of blobs that should have a record may have changed.
    is_changed: bool,
    /// The blobs that should have a record, and when each is next published.
    due: BTreeMap<BlobId, Time>,
    /// The earliest time at which the next record may be published.
    next: Time,
}

#[derive(Debug)]
struct LocalBlob {
    pinned: bool,
    /// The blob's position in insertion order.
    number: u64,
    is_provided: bool,
}

impl Records {
    pub(super) fn len(&self) -> usize {
        self.local.len()
    }

    pub(super) fn hold(&mut self, id: BlobId, pinned: bool, max_own: usize) {
        self.counter += 1;
        let number = self.counter;
        let blob = self.local.entry(id).or_insert(LocalBlob { pinned, number, is_provided: false });
        blob.pinned = pinned;
        self.is_changed = true;
        // Evict the lowest-ranked blob without a provider record. One exists, because the limit on
        // tracked blobs is higher than the limit on records.
        if self.local.len() > max_own {
            let without = self.local.iter().filter(|(_, blob)| !blob.is_provided);
            let least = without.min_by_key(|(_, blob)| (blob.pinned, blob.number));
            if let Some(least) = least.map(|(id, _)| *id) {
                self.local.remove(&least);
            }
        }
    }

    /// Removes a blob, and returns whether it had a record.
    pub(super) fn release(&mut self, id: &BlobId) -> bool {
        self.is_changed = true;
        self.due.remove(id);
        self.local.remove(id).is_some_and(|blob| blob.is_provided)
    }

    pub(super) fn timeout(&self) -> Option<Time> {
        let change = self.is_changed.then_some(self.next);
        self.due.values().copied().chain(change).min().map(|due| due.max(self.next))
    }

    /// Chooses the blobs that get a provider record, and returns the blobs whose record must be
    /// withdrawn.
    fn choose(&mut self, max_records: usize, now: Time) -> Vec<BlobId> {
        let mut ranked: Vec<_> =
            self.local.iter().map(|(id, blob)| ((blob.pinned, blob.number), *id)).collect();
        ranked.sort_unstable_by(|a, b| b.cmp(a));
        let rest = ranked.split_off(ranked.len().min(max_records));
        for (_, id) in ranked {
            self.due.entry(id).or_insert(now);
        }
        let mut stopped = Vec::new();
        for (_, id) in rest {
            self.due.remove(&id);
            if let Some(blob) = self.local.get_mut(&id).filter(|blob| blob.is_provided) {
                blob.is_provided = false;
                stopped.push(id);
            }
        }
        stopped
    }
}

impl Finder {
    pub(super) fn put_records(&mut self) {
        let (now, config) = (self.now, &self.config);
        // Ranking scans all blobs, so don't repeat it for every change in a burst.
        if now < self.records.next {
            return;
        }
        if std::mem::take(&mut self.records.is_changed) {
            let stopped = self.records.choose(config.max_records, now);
            self.outputs.extend(stopped.into_iter().map(|id| Output::StopProviding { id }));
        }
        let first = self.records.due.iter().min_by_key(|(_, due)| **due);
        let Some(id) = first.filter(|(_, due)| **due <= now).map(|(id, _)| *id) else { return };
        self.records.due.insert(id, now + config.refresh);
        self.records.next = now + config.record_interval;
        if let Some(blob) = self.records.local.get_mut(&id) {
            blob.is_provided = true;
        }
        self.outputs.push_back(Output::Provide { id });
    }
}
