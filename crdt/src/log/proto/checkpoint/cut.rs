//! What checkpoints leave of one feed.

use std::sync::Arc;

use crate::log::proto::{
    entry::{Checked, Header, Run},
    feed::{Branch, Branches, Chains, Evidence, Feed, Node, Shape, Tip},
};

/// The survivors of a feed, up to its base.
#[derive(Clone, Debug)]
pub(crate) struct Cut {
    survivors: Vec<Tip>,
    /// The header of the last survivor.
    header: Checked<Header>,
}

impl Cut {
    /// Returns `None` unless the survivors ascend from the number 1 to that header.
    pub(crate) fn new(mut survivors: Vec<Tip>, header: Checked<Header>) -> Option<Self> {
        let base = Tip { number: header.number(), hash: header.hash() };
        let is_valid = survivors.first()?.number == 1
            && survivors.last() == Some(&base)
            && base.number < u64::MAX
            && survivors.is_sorted_by(|one, next| one.number < next.number);
        survivors.shrink_to_fit();
        is_valid.then_some(Self { survivors, header })
    }

    pub(crate) fn survivors(&self) -> &[Tip] {
        &self.survivors
    }

    pub(crate) const fn header(&self) -> &Checked<Header> {
        &self.header
    }

    pub(crate) fn base(&self) -> Tip {
        self.survivors[self.survivors.len() - 1]
    }

    /// Returns how many survivors have at most this number.
    fn count_to(&self, number: u64) -> usize {
        self.survivors.partition_point(|tip| tip.number <= number)
    }

    /// Returns the last survivor with at most this number, or the root.
    pub(crate) fn last_to(&self, number: u64) -> Tip {
        self.survivors[..self.count_to(number)].last().copied().unwrap_or(Tip::ROOT)
    }

    /// Returns the first survivor above a number.
    pub(crate) fn next_after(&self, number: u64) -> Option<Tip> {
        self.survivors.get(self.count_to(number)).copied()
    }

    /// Whether no entry with this number survives.
    pub(crate) fn drops(&self, number: u64) -> bool {
        number < self.base().number && self.last_to(number).number != number
    }

    /// Returns the runs of numbers that are dropped.
    pub(crate) fn gaps(&self) -> impl Iterator<Item = Run> {
        let pairs = self.survivors.iter().zip(&self.survivors[1..]);
        pairs
            .map(|(one, next)| Run { first: one.number + 1, last: next.number - 1 })
            .filter(|run| run.first <= run.last)
    }

    /// Returns the entry that a reference stands for.
    pub(crate) fn resolve(&self, tip: Tip) -> Tip {
        if tip.number <= self.base().number { self.last_to(tip.number) } else { tip }
    }

    /// Returns the survivor that counts as the parent of an entry, unless its own parent does.
    pub(crate) fn parent_at(&self, number: u64) -> Option<Tip> {
        let below = number.saturating_sub(1);
        (below <= self.base().number).then(|| self.last_to(below))
    }

    pub(super) fn join(&self, other: &Self) -> Self {
        let (high, low) = if self.base() >= other.base() { (self, other) } else { (other, self) };
        let is_tie = high.base() == low.base();
        let left = high.survivors.iter().filter(|tip| !low.drops(tip.number));
        let chosen = left.map(|tip| if is_tie { low.resolve(*tip).max(*tip) } else { *tip });
        Self { survivors: chosen.collect(), header: high.header.clone() }
    }
}

/// Numbers the entries of a feed without gaps, as the rules of feeds and pins expect them.
#[derive(Clone, Debug)]
pub(crate) struct Numbering(pub(crate) Option<Arc<Cut>>);

impl Numbering {
    /// Resolves a reference, and gives it its number without gaps.
    pub(crate) fn dense(&self, tip: Tip) -> Tip {
        let Some(cut) = &self.0 else { return tip };
        let above = tip.number.saturating_sub(cut.base().number);
        Tip { number: cut.count_to(tip.number) as u64 + above, ..cut.resolve(tip) }
    }

    /// Gives an entry its real number again.
    pub(crate) fn real(&self, tip: Tip) -> Tip {
        let Some(cut) = self.0.as_ref().filter(|_| tip.number > 0) else { return tip };
        match tip.number.checked_sub(cut.survivors.len() as u64) {
            Some(above) => Tip { number: cut.base().number + above, ..tip },
            None => cut.survivors[tip.number as usize - 1],
        }
    }

    /// Returns an entry with its number without gaps, unless the cut refuses it. With `is_pinned`,
    /// another branch continues the base.
    pub(crate) fn node(&self, node: Node, is_pinned: bool) -> Option<Node> {
        let Some(cut) = &self.0 else { return Some(node) };
        let keeps_parent = !is_pinned && node.number > cut.base().number;
        let parent = cut.parent_at(node.number).filter(|_| !keeps_parent);
        let parent = parent.map_or(node.parent, |parent| parent.hash);
        let number = self.dense(node.tip()).number;
        (cut.resolve(node.tip()) == node.tip()).then_some(Node { number, parent, ..node })
    }

    /// Applies a rule to a feed that is numbered without gaps meanwhile.
    pub(crate) fn apply<T>(&self, feed: &mut Feed, rule: impl FnOnce(&mut Feed) -> T) -> T {
        let mut dense = Feed::restore(renumber(feed.shape(), |tip| self.dense(tip)), None);
        let outcome = rule(&mut dense);
        *feed = Feed::restore(renumber(dense.shape(), |tip| self.real(tip)), feed.evidence());
        let found = dense.evidence().and_then(|evidence| {
            let real = |hash| self.real(Tip { number: evidence.number(), hash });
            let [first, second] = evidence.pair().map(real);
            Evidence::of(first, second)
        });
        if let Some(evidence) = found {
            feed.note(evidence);
        }
        outcome
    }
}

fn renumber(shape: &Shape, map: impl Fn(Tip) -> Tip) -> Shape {
    match shape {
        Shape::Open(branches) => {
            let branch = |branch: Branch| Branch { tip: map(branch.tip), ..branch };
            let fork = branches.fork().map(|fork| fork.map(branch));
            let branches = Branches::restore(Tip::ROOT, map(branches.trunk()), fork);
            Shape::Open(branches.expect("a feed forks only above its base"))
        }
        Shape::Pinned(chains) => {
            Shape::Pinned(Chains::restore(Tip::ROOT, chains.pinned().map(map).collect()))
        }
    }
}
