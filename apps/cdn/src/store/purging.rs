//! Purges, which cost what they remove. They take the store's lock for a few rows at a time.

use std::{ops::Range, sync::Arc, time::SystemTime};

use super::{ResponseStore, Row, Stored, index::Label, tiers::Tiers};
use crate::{
    keys,
    purge::{KeyPurge, Scope, Sites},
};

/// The number of rows that are purged under one lock.
const STEP: usize = 64;

impl ResponseStore {
    /// Removes the stored and in-flight responses that match a purge; a soft purge marks those in
    /// memory for revalidation instead. Returns the number of stored responses affected.
    pub(crate) fn purge(&self, purge: &KeyPurge, now: SystemTime) -> usize {
        self.lock().in_flight.note_purge(purge);
        let labels = match (&purge.scope, &purge.host) {
            (Scope::Tag(tag), _) => vec![Some(Label::Tag(tag))],
            (_, Some(host)) => vec![Some(Label::Host(host)), Some(Label::Host(""))],
            (_, None) => vec![None],
        };
        let mut count = 0;
        for range in self.ranges(purge) {
            for label in &labels {
                count += self.purge_range(purge, *label, range.clone(), now);
            }
        }
        count
    }

    /// Returns the ranges of keys in which a purge's rows lie.
    fn ranges(&self, purge: &KeyPurge) -> Vec<Range<String>> {
        let within = |site: &str| match &purge.scope {
            Scope::Address(path) => keys::of_address(&format!("{site}{path}")),
            Scope::Prefix(path) if !path.is_empty() => {
                keys::starting_with(&format!("{site}{path}"))
            }
            _ => keys::starting_with(&format!("{site}/")),
        };
        let mut rest = match (&purge.sites, &purge.scope) {
            (Sites::One(site), _) => return vec![within(site)],
            (Sites::StartingWith(start), Scope::Tag(_) | Scope::All) => {
                return vec![keys::starting_with(start)];
            }
            (Sites::StartingWith(start), _) => keys::starting_with(start),
        };
        let mut ranges = Vec::new();
        loop {
            let Some(key) = self.lock().catalog.index.keys(None, &rest, 1).pop() else { break };
            let (site, _) = keys::split_site(&key);
            ranges.push(within(site));
            rest.start = keys::starting_with(&format!("{site}/")).end.max(keys::after(&key));
        }
        ranges
    }

    fn purge_range(
        &self,
        purge: &KeyPurge,
        label: Option<Label<'_>>,
        mut range: Range<String>,
        now: SystemTime,
    ) -> usize {
        let mut count = 0;
        loop {
            let mut locked = self.lock();
            let mut tiers = self.tiers(&mut locked);
            let found = tiers.catalog.index.keys(label, &range, STEP);
            let mut gone = Vec::new();
            for key in found.iter().filter(|key| purge.matches_key(key)) {
                count += tiers.purge_row(key, purge, now, &mut gone);
            }
            tiers.remove(&gone);
            drop(locked);
            let Some(last) = found.get(STEP - 1) else { return count };
            range.start = keys::after(last);
            // The lock isn't fair.
            std::thread::yield_now();
        }
    }
}

impl Tiers<'_> {
    /// Purges a row's matching responses, and returns their number. If nothing is left of the row,
    /// adds its key and those of its derived rows to `gone`.
    fn purge_row(
        &mut self,
        key: &Arc<str>,
        purge: &KeyPurge,
        now: SystemTime,
        gone: &mut Vec<Arc<str>>,
    ) -> usize {
        if keys::is_derived(key) {
            // After a soft purge, its parent may be renewed.
            gone.extend((!purge.is_soft).then(|| Arc::clone(key)));
            return 0;
        }
        let row = self.store.rows.peek(key);
        let known = row.as_ref().map_or(&[][..], Row::responses);
        let is_match = |stored: &Stored| purge.matches_tags(&stored.tags);
        let left = known.iter().filter_map(|stored| match (is_match(stored), purge.is_soft) {
            (false, _) => Some(Arc::clone(stored)),
            (true, false) => None,
            (true, true) => {
                let mut stored = Stored { is_joinable: false, ..(**stored).clone() };
                stored.policy.expire(now);
                Some(Arc::new(stored))
            }
        });
        let left: Arc<[_]> = left.collect();
        if left.is_empty() {
            gone.push(Arc::clone(key));
            gone.extend(self.catalog.index.keys(None, &keys::derived_from(key), usize::MAX));
        } else {
            self.replace(key, left);
        }
        // A row that is only on disk counts as one response.
        known.iter().filter(|stored| is_match(stored)).count().max(known.is_empty().into())
    }
}
