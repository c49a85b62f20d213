//! Feeds: per-author append-only logs, and the entries retained when an author forks.
//!
//! The entries of a feed are numbered from 1, and each links to the hash of the previous header. An
//! honest author's entries form a chain. A Byzantine author's entries form a tree rooted at
//! [`Tip::ROOT`], to which the entries with number 1 link. A *subtree* is an entry with all its
//! descendants. A set of entries is *closed* if it contains the parent of each.
//!
//! # Rules
//!
//! 1. **Trunk and two branches.** A replica retains the *trunk*, which runs from the root up to the
//!    first entry with several children. Of those children it retains the two with the smallest
//!    header hashes, the *heads*. From each head it retains a *branch*, which always continues with
//!    the child that has the smallest hash. So at most two entries per number are retained, each
//!    with all its ancestors. The result depends only on the tree, not on clocks, arrival order or
//!    senders.
//! 2. **Entry by entry.** [`Branches`] computes rule 1 incrementally, in any arrival order that
//!    puts parents before children. An entry that isn't retained can be forgotten: it never returns
//!    while base and pins are unchanged.
//! 3. **Bases.** An owner may pin a checkpoint of the feed, its *base*. Rule 1 then applies to the
//!    subtree rooted at the base, and all other entries at or below its number are refused. So a
//!    fork below a base changes nothing.
//! 4. **Pins.** Removing the author from the space pins tips of the feed. Rule 1 then doesn't
//!    apply: exactly the [`Chains`] leading to the pinned tips are retained. A pin that isn't a
//!    descendant of the base is treated as a pin of the base.
//! 5. **Evidence** of a fork is independent of retention. It consists of the lowest number for
//!    which two authentic headers were seen, and the two smallest hashes with that number. Every
//!    authentic header contributes, even below a base or from a removed author, and no base or pin
//!    clears the evidence. An unforked feed never yields evidence, so an honest author is never
//!    accused. A replica that evicts or refuses an entry because of a fork has evidence at or below
//!    that entry's number, so no replica has to wait for the entry ([`Evidence::excuses`]).
//!
//! Retaining the two smallest hashes at *each number* wouldn't work. Evicting an entry also evicts
//! its descendants, which may already have displaced other entries. The result would then depend on
//! arrival order.
//!
//! # Order independence
//!
//! Let `f` be rule 1, `U` and `V` closed sets of entries. *Lemma*: if `f(U) ⊆ V ⊆ U`, then
//! `f(V) = f(U)`; and so `f(S ∪ T) = f(f(S) ∪ f(T))`.
//!
//! *Proof.* If `U` doesn't fork, `f(U) = U = V`. Otherwise the first entry at which `U` forks has
//! the same two smallest children in `V`, since `f(U)` contains them. Below it `V` doesn't fork,
//! since `U` doesn't. Along each branch, the smallest child in `U` is in `V` and is smallest there.
//! So `f(V) = f(U)`.
//!
//! Now take closed `S` and `T`, `U = S ∪ T`, and an entry of `f(U)` that is in `S`. The path to it
//! is in `S`. In `U`, each step of the path goes to an only child, one of the two smallest, or the
//! smallest. In `S` that child ranks the same or better, as children in `S` are children in `U`.
//! `f(S)` takes every step to a smallest child, whether in the trunk, to a head or in a branch. A
//! step to one of the two smallest goes to a head in `S` or, if the other is missing, stays in the
//! trunk. So `f(U) ∩ S ⊆ f(S)`, and likewise for `T`. Hence `f(U) ⊆ f(S) ∪ f(T) ⊆ U`, and the first
//! part applies. ∎
//!
//! So the retained sets form a join semilattice under `S, T ↦ f(S ∪ T)`. Rule 2 is the case of one
//! entry `h` whose parent is in `f(S)`: `f(S ∪ {h}) = f(f(S) ∪ {h})`, which differs from `f(S)` as
//! one variant of [`Placed`] describes. If the parent is in `S` but was evicted, then `f(S ∪ {h}) =
//! f(S)`: the parent isn't in `f(S ∪ {h})`, so `h` isn't either. So an entry whose parent isn't
//! retained may either be forgotten or wait for it. The result is the same once the entry is
//! offered again after its parent.
//!
//! In a closed set, the lowest number with two entries is that of the heads, so the set's evidence
//! is the pair of heads. [`Evidence::join`] is a minimum, and thus a semilattice too.
//!
//! A *change* of base or pins applies the new rule to the entries that are still stored. A subtree
//! that the old rule evicted and the new rule retains must be offered again.
//!
//! # Example
//!
//! ```
//! use aether_core::Hash;
//! use aether_crdt::proto::feed::{Feed, Kept as _, Node, Nodes, Placed, Tip};
//!
//! let hash = |byte| Hash::from_bytes([byte; 32]);
//! let entry = |number, byte, parent| Node { number, hash: hash(byte), parent };
//!
//! let (mut feed, mut kept) = (Feed::default(), Nodes::default());
//! for (node, placed) in [
//!     (entry(1, 9, Tip::ROOT.hash), Placed::Appended),
//!     (entry(2, 7, hash(9)), Placed::Appended),
//!     (entry(2, 8, hash(9)), Placed::Forked { beside: hash(7) }),
//!     // The third entry with number 2 displaces the largest.
//!     (entry(2, 3, hash(9)), Placed::Replaced { evicted: Tip { number: 2, hash: hash(8) } }),
//! ] {
//!     assert_eq!(feed.insert(node, &kept), placed);
//!     placed.evicted().into_iter().for_each(|from| drop(kept.evict(from)));
//!     kept.insert(node);
//! }
//! assert_eq!(kept.at(2).map(|node| node.hash).collect::<Vec<_>>(), [hash(3), hash(7)]);
//! assert_eq!(feed.evidence().unwrap().pair(), [hash(3), hash(7)]);
//! ```

mod branches;
mod chains;
mod evidence;
mod nodes;

#[cfg(test)]
mod tests;

pub use self::{
    branches::{Branch, Branches, Placed, Rebased},
    chains::Chains,
    evidence::Evidence,
    nodes::{Kept, Node, Nodes, Tip},
};

/// The in-memory structure of a feed and its fork evidence: about 300 bytes, plus 40 per pinned
/// tip. The entries are stored elsewhere ([`Kept`]).
///
/// This type makes decisions and does no I/O. The caller must persist each decision in one batch:
/// store the entry that [`insert`](Self::insert) accepted, drop the evicted entries, and store the
/// two headers of any new [`evidence`](Self::evidence).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Feed {
    shape: Shape,
    evidence: Option<Evidence>,
}

/// The retention rule that applies to a feed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Shape {
    /// The author may write: the trunk and two branches are retained.
    Open(Branches),
    /// The author was removed: the pinned chains are retained.
    Pinned(Chains),
}

impl Default for Shape {
    fn default() -> Self {
        Self::Open(Branches::default())
    }
}

impl Feed {
    /// Restores a feed from its stored parts.
    pub const fn restore(shape: Shape, evidence: Option<Evidence>) -> Self {
        Self { shape, evidence }
    }

    /// Returns the structure of the retained entries.
    pub const fn shape(&self) -> &Shape {
        &self.shape
    }

    /// Returns the retained tips: at most two, unless the feed is pinned.
    pub fn tips(&self) -> Vec<Tip> {
        match &self.shape {
            Shape::Open(branches) => branches.tips().collect(),
            Shape::Pinned(chains) => chains.tips().collect(),
        }
    }

    /// Returns the parent of the lowest retained entry: [`Tip::ROOT`] or a pinned checkpoint.
    pub const fn base(&self) -> Tip {
        match &self.shape {
            Shape::Open(branches) => branches.base(),
            Shape::Pinned(chains) => chains.base(),
        }
    }

    /// Returns the evidence that the author forked, if any.
    pub const fn evidence(&self) -> Option<Evidence> {
        self.evidence
    }

    /// Merges evidence whose two signatures were verified. Returns whether the evidence changed.
    pub fn note(&mut self, evidence: Evidence) -> bool {
        let joined = self.evidence.map_or(evidence, |known| known.join(evidence));
        let is_news = self.evidence != Some(joined);
        self.evidence = Some(joined);
        is_news
    }

    /// Returns the outcome that inserting an entry would have, with at most one lookup. The
    /// signature need not be verified yet, but the entry's number must be one more than its
    /// parent's.
    pub fn judge(&self, node: &Node, kept: &impl Kept) -> Placed {
        match &self.shape {
            Shape::Open(branches) => branches.judge(node, kept),
            Shape::Pinned(chains) => chains.judge(node, kept),
        }
    }

    /// Inserts an entry whose header is authentic, and returns the outcome. Updates the fork
    /// evidence if another header with the same number is retained. See [`Branches`] for the number
    /// of lookups.
    ///
    /// # Panics
    /// If `kept` is missing an entry that was inserted and not evicted.
    pub fn insert(&mut self, node: Node, kept: &impl Kept) -> Placed {
        let placed = match &mut self.shape {
            Shape::Open(branches) => branches.insert(node, kept),
            Shape::Pinned(chains) => chains.judge(&node, kept),
        };
        // An appended entry yields no new evidence: no other entry has its number, or a lower fork
        // is already known.
        if !matches!(placed, Placed::Appended | Placed::Held) {
            self.witness(&node, kept);
        }
        placed
    }

    /// Uses an authentic header only as fork evidence, for example if its payload is withheld.
    /// Returns whether the evidence changed.
    pub fn witness(&mut self, node: &Node, kept: &impl Kept) -> bool {
        if self.evidence.is_some_and(|known| known.number() < node.number) {
            return false;
        }
        let mut level: Vec<Node> = kept.at(node.number).collect();
        level.push(*node);
        Evidence::among(&level).is_some_and(|evidence| self.note(evidence))
    }

    /// Raises the base of an open feed: see [`Branches::rebase`]. A pinned feed is left unchanged,
    /// and must be [pinned](Self::pin) again with the higher base instead.
    ///
    /// # Panics
    /// As [`insert`](Self::insert).
    pub fn rebase(&mut self, base: Tip, kept: &impl Kept) -> Rebased {
        let Shape::Open(branches) = &mut self.shape else { return Rebased::Behind };
        let rebased = branches.rebase(base, kept);
        if rebased == Rebased::Unknown {
            // The dropped entries were on another branch. With this evidence, entries that cite
            // them don't wait for them.
            for node in kept.at(base.number) {
                if let Some(evidence) = Evidence::of(base, node.tip()) {
                    self.note(evidence);
                }
            }
        }
        rebased
    }

    /// Retains the chains from the base to the pinned tips, and returns the evicted entries above
    /// the base, lowest first. `all` holds the retained entries and the pinned chains.
    ///
    /// Costs one lookup per entry of the longest branch above the base, and as many again per pin.
    ///
    /// # Errors
    /// Returns the highest entry of a pinned chain that is missing from `all`, which the caller
    /// should request. The feed is unchanged, and the removal doesn't apply yet.
    pub fn pin(&mut self, base: Tip, pins: &[Tip], all: &impl Kept) -> Result<Vec<Node>, Tip> {
        let top = self.tips().into_iter().map(|tip| tip.number).max().unwrap_or(0);
        let followed = Chains::follow(base, pins, top, all)?;
        self.shape = Shape::Pinned(followed.chains);
        if let Some(evidence) = followed.evidence {
            self.note(evidence);
        }
        Ok(followed.evicted)
    }

    /// Reopens a feed to which no removal applies any more, and returns the evicted entries, lowest
    /// first. `all` holds the retained entries and possibly previously evicted ones, each with all
    /// its ancestors down to the base. See [`Branches::gather`] for the cost.
    pub fn open(&mut self, base: Tip, all: &impl Kept) -> Vec<Node> {
        let (branches, evicted) = Branches::gather(base, all);
        if let Some([a, b]) = branches.fork() {
            let number = branches.trunk().number + 1;
            let head = |hash| Tip { number, hash };
            if let Some(evidence) = Evidence::of(head(a.head), head(b.head)) {
                self.note(evidence);
            }
        }
        self.shape = Shape::Open(branches);
        evicted
    }
}
