//! The part of a feed that removals preserve: rule 6 of the [module](super).

use std::collections::{BTreeMap, BTreeSet};

use aether_core::Hash;

use crate::log::proto::{
    feed::{Kept, Tip},
    id::EntryId,
};

/// The part of a removed member's feed that stays valid, according to the removals that apply to
/// it.
///
/// Each removal lists the last entries (tips) that it preserves. An entry is stored if *any*
/// removal lists it or one of its descendants. It takes effect only if *every* removal does. The
/// chains that keeps name are stored too, and their content takes effect.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Pinned {
    removals: Vec<RemovalPins>,
    kept: BTreeSet<Tip>,
}

/// The last entries that one removal preserves in a feed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RemovalPins {
    /// The removal, identified by its last entry.
    pub removal: EntryId,
    /// The preserved tips, ascending. If empty, nothing is preserved.
    pub tips: Vec<Tip>,
}

impl Pinned {
    pub(super) const fn new(removals: Vec<RemovalPins>) -> Self {
        Self { removals, kept: BTreeSet::new() }
    }

    pub(super) fn keeping(self, kept: BTreeSet<Tip>) -> Self {
        Self { kept, ..self }
    }

    /// Returns the same pins with other tips.
    pub(crate) fn map(&self, map: impl Fn(Tip) -> Tip) -> Self {
        let removals = self.removals.iter().map(|pins| RemovalPins {
            removal: pins.removal,
            tips: pins.tips.iter().copied().map(&map).collect(),
        });
        Self { removals: removals.collect(), kept: self.kept().map(&map).collect() }
    }

    /// Returns the last entries of the stored chains that keeps name, in ascending order.
    pub fn kept(&self) -> impl Iterator<Item = Tip> {
        self.kept.iter().copied()
    }

    /// Returns the last entries that any removal preserves.
    pub(crate) fn pins(&self) -> impl Iterator<Item = Tip> {
        self.removals.iter().flat_map(|left| &left.tips).copied()
    }

    /// Returns the entries that each removal preserves, ordered by removal id. The list is empty
    /// for a feed that would be void without keeps.
    pub fn removals(&self) -> &[RemovalPins] {
        &self.removals
    }

    /// Returns the last entry of every preserved chain, in ascending order, for
    /// [`Feed::pin`](crate::proto::feed::Feed::pin).
    pub fn tips(&self) -> Vec<Tip> {
        let tips: BTreeSet<Tip> = self.pins().chain(self.kept()).collect();
        tips.into_iter().collect()
    }

    /// Returns the latest entries that every removal preserves, in ascending order. None is an
    /// ancestor of another. Exactly these entries and their ancestors take effect, apart from
    /// [kept](Self::kept) content, so the result is empty if none does. `kept` holds the feed's
    /// stored entries.
    ///
    /// Costs one lookup per sequence number and chain. The walk starts at the highest preserved
    /// entry and stops once all remaining entries take effect, or at number 1 if some chain has no
    /// such entry.
    ///
    /// # Errors
    /// If a preserved chain has entries missing from `kept`, returns the highest of them.
    pub fn counted(&self, kept: &impl Kept) -> Result<Vec<Tip>, Tip> {
        // The entries that the removals list, each with its removal's index, by sequence number.
        let mut starts: BTreeMap<u64, Vec<(Hash, usize)>> = BTreeMap::new();
        for (index, left) in self.removals.iter().enumerate() {
            for tip in &left.tips {
                starts.entry(tip.number).or_default().push((tip.hash, index));
            }
        }
        let mut counted = Vec::new();
        // The preserved entries at the current sequence number, each with the removals that
        // preserve it.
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

/// The removals that preserve an entry, by listing it or one of its descendants.
#[derive(Default)]
struct Reach {
    /// The indices of the removals.
    removals: BTreeSet<usize>,
    /// Whether the entry or one of its descendants is already known to be preserved by every
    /// removal.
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
