//! Tracks the access operations in those parts of a feed that removals preserve.

use std::collections::{BTreeMap, BTreeSet};

use crate::log::proto::feed::Tip;

/// The locally available chains of entries that removals preserve in one feed. Only entries with
/// access operations are recorded, and an entry shared by several chains is recorded once.
#[derive(Clone, Debug, Default)]
pub(super) struct HeldChains {
    /// For the last entry of each chain, the latest access operation at or before it.
    chains: BTreeMap<Tip, Option<Tip>>,
    /// Maps each access operation to the previous one in the feed. Entries are hash-linked, so all
    /// chains agree on it.
    below: BTreeMap<Tip, Option<Tip>>,
}

impl HeldChains {
    /// Adds the chain of entries that ends at `pin`. `ops` are its access operations, in ascending
    /// order.
    pub(super) fn insert(&mut self, pin: Tip, ops: impl IntoIterator<Item = Tip>) {
        let mut last = None;
        for op in ops {
            self.below.insert(op, last);
            last = Some(op);
        }
        self.chains.insert(pin, last);
    }

    /// Removes the chain of entries that ends at `pin`, and returns whether it was present.
    pub(super) fn remove(&mut self, pin: Tip) -> bool {
        let was = self.chains.remove(&pin).is_some();
        let on = self.ops_to(self.chains.keys().copied());
        self.below.retain(|op, _| on.contains(op));
        was
    }

    /// Returns the last entry of each chain.
    pub(super) fn pins(&self) -> impl Iterator<Item = Tip> {
        self.chains.keys().copied()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.chains.is_empty()
    }

    pub(super) fn has(&self, pin: Tip) -> bool {
        self.chains.contains_key(&pin)
    }

    /// Returns the access operations in the given entries and their ancestors. Linear in the number
    /// of `pins` and operations.
    pub(super) fn ops_to(&self, pins: impl IntoIterator<Item = Tip>) -> BTreeSet<Tip> {
        let mut on = BTreeSet::new();
        for pin in pins {
            let mut at = self.chains.get(&pin).copied().flatten();
            // Stop at an operation that was already visited, since all earlier ones were visited
            // too.
            while let Some(op) = at.filter(|op| on.insert(*op)) {
                at = self.below.get(&op).copied().flatten();
            }
        }
        on
    }
}
