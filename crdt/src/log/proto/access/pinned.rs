//! The part of a feed that removals preserve: rule 6 of the [module](super).

use std::collections::{BTreeMap, BTreeSet};

use aether_core::Hash;

use crate::log::proto::{
    feed::{Kept, Tip},
    id::EntryId,
};

/// The part of a feed that is preserved by the removals in force against it.
///
/// An entry is retained if it leads to a tip of *any* removal. It counts if it leads to a tip of
/// *each* removal.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Pinned {
    removals: Vec<RemovalPins>,
}

/// The tips that one removal pins in a feed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RemovalPins {
    /// The removal, identified by its last entry.
    pub removal: EntryId,
    /// The preserved tips, ascending. If empty, nothing is preserved.
    pub tips: Vec<Tip>,
}

impl Pinned {
    pub(super) const fn new(removals: Vec<RemovalPins>) -> Self {
        Self { removals }
    }

    /// Returns the pins of each removal, ordered by removal id.
    pub fn removals(&self) -> &[RemovalPins] {
        &self.removals
    }

    /// Returns the retained tips, ascending, for [`Feed::pin`](crate::proto::feed::Feed::pin).
    pub fn tips(&self) -> Vec<Tip> {
        let tips: BTreeSet<Tip> =
            self.removals.iter().flat_map(|left| &left.tips).copied().collect();
        tips.into_iter().collect()
    }

    /// Returns the tips of the counted entries, ascending, none an ancestor of another. An entry
    /// counts if it leads to one of them, so nothing counts if there are none. `kept` holds the
    /// retained entries.
    ///
    /// Costs one lookup per number and chain, from the highest tip down to where all remaining
    /// entries count, or to number 1 if some chain never counts.
    ///
    /// # Errors
    /// The highest entry of a pinned chain that is missing from `kept`.
    pub fn counted(&self, kept: &impl Kept) -> Result<Vec<Tip>, Tip> {
        // The pinned tips and their removals, by number.
        let mut starts: BTreeMap<u64, Vec<(Hash, usize)>> = BTreeMap::new();
        for (index, left) in self.removals.iter().enumerate() {
            for tip in &left.tips {
                starts.entry(tip.number).or_default().push((tip.hash, index));
            }
        }
        let mut counted = Vec::new();
        // The entries at the current number that lead to a tip, and for which removals.
        let mut level: BTreeMap<Hash, Reach> = BTreeMap::new();
        let mut number = starts.keys().next_back().copied().unwrap_or(0);
        while number > 0 {
            for (hash, index) in starts.remove(&number).unwrap_or_default() {
                level.entry(hash).or_default().removals.insert(index);
            }
            let mut lower: BTreeMap<Hash, Reach> = BTreeMap::new();
            for (hash, mut reach) in level {
                let tip = Tip { number, hash };
                let node = kept.get(tip).ok_or(tip)?;
                if !reach.counts && reach.removals.len() == self.removals.len() {
                    counted.push(tip);
                    reach.counts = true;
                }
                lower.entry(node.parent).or_default().join(reach);
            }
            if starts.is_empty() && lower.values().all(|reach| reach.counts) {
                break;
            }
            level = lower;
            number -= 1;
        }
        counted.sort_unstable();
        Ok(counted)
    }
}

/// The removals whose tips descend from an entry.
#[derive(Default)]
struct Reach {
    /// The indices of the removals.
    removals: BTreeSet<usize>,
    /// Whether the entry or one of its descendants was found to count.
    counts: bool,
}

impl Reach {
    fn join(&mut self, other: Self) {
        // Merge the smaller set into the larger, so that nothing is copied along a chain.
        let (mut larger, smaller) = match self.removals.len() < other.removals.len() {
            true => (other.removals, std::mem::take(&mut self.removals)),
            false => (std::mem::take(&mut self.removals), other.removals),
        };
        larger.extend(smaller);
        self.removals = larger;
        self.counts |= other.counts;
    }
}
