//! The held pinned chains of a feed, reduced to their access operations.

use std::collections::{BTreeMap, BTreeSet};

use crate::log::proto::feed::Tip;

/// The held chains of one feed. It contains only entries with access operations, and grows with the
/// union of the chains, not their sum.
#[derive(Clone, Debug, Default)]
pub(super) struct HeldChains {
    /// For each pin, the highest operation on the chain to it.
    chains: BTreeMap<Tip, Option<Tip>>,
    /// The preceding operation of each operation. Chains are hash-linked, so it is the same on all
    /// chains.
    below: BTreeMap<Tip, Option<Tip>>,
}

impl HeldChains {
    /// Adds the chain to `pin`. `ops` are its operations, ascending.
    pub(super) fn insert(&mut self, pin: Tip, ops: impl IntoIterator<Item = Tip>) {
        let mut last = None;
        for op in ops {
            self.below.insert(op, last);
            last = Some(op);
        }
        self.chains.insert(pin, last);
    }

    /// Removes the chain to `pin`, and returns whether it was held.
    pub(super) fn remove(&mut self, pin: Tip) -> bool {
        let was = self.chains.remove(&pin).is_some();
        let on = self.ops_to(self.chains.keys().copied());
        self.below.retain(|op, _| on.contains(op));
        was
    }

    /// The pins whose chains are held.
    pub(super) fn pins(&self) -> impl Iterator<Item = Tip> {
        self.chains.keys().copied()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.chains.is_empty()
    }

    pub(super) fn has(&self, pin: Tip) -> bool {
        self.chains.contains_key(&pin)
    }

    /// Returns the operations on the chains to these pins. Linear in pins and operations.
    pub(super) fn ops_to(&self, pins: impl IntoIterator<Item = Tip>) -> BTreeSet<Tip> {
        let mut on = BTreeSet::new();
        for pin in pins {
            let mut at = self.chains.get(&pin).copied().flatten();
            // Everything below a visited operation was visited too.
            while let Some(op) = at.filter(|op| on.insert(*op)) {
                at = self.below.get(&op).copied().flatten();
            }
        }
        on
    }
}
