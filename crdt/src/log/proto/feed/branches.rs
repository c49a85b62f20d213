//! Incremental selection of the retained branches of a forked feed. See rules 1 to 4 of the
//! [module](super).

use aether_core::Hash;

use super::{Kept, Node, Tip};

/// The trunk of a feed and the two branches above its first fork, represented by their ends.
///
/// Only the base, the end of the trunk, and each branch's head (lowest entry) and tip are in
/// memory: about 230 bytes, however long the feed and however often it forks. Everything else is
/// looked up in [`Kept`], which must be current: store each placed entry and drop the evicted ones
/// before inserting the next.
///
/// | an entry arrives | lookups |
/// |---|---|
/// | above a tip, or above the end of the trunk | none |
/// | anywhere else | one |
/// | and replaces the inside of a branch | at most one more for each entry that it evicts |
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Branches {
    /// The parent of the lowest retained entry.
    base: Tip,
    /// The last entry below the fork, or the tip of an unforked feed; the base if there is none.
    trunk: Tip,
    /// The two branches, sorted by the hash of their first entry. Both start at the end of the
    /// trunk.
    fork: Option<[Branch; 2]>,
}

/// One retained branch above a fork.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Branch {
    /// The hash of its lowest entry, whose number is that of the fork.
    pub head: Hash,
    /// Its highest entry.
    pub tip: Tip,
}

/// The outcome of inserting an entry into its feed.
///
/// `Lost`, `Below` and `Pinned` are final while base and pins are unchanged: whatever arrives
/// later, neither the entry nor its descendants are retained.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Placed {
    /// Retained: the entry extends the feed or one of its branches.
    Appended,
    /// Retained: the entry starts a branch next to `beside`, so the feed is now forked.
    Forked {
        /// The sibling that is also retained.
        beside: Hash,
    },
    /// Retained: the entry forks the trunk below the previous fork. Drop `evicted` and its
    /// descendants.
    Lowered {
        /// The sibling that is also retained.
        beside: Hash,
        /// Of the two entries that started the previous fork, the one with the larger hash.
        evicted: Tip,
    },
    /// Retained: the entry replaces a sibling with a larger hash. Drop `evicted` and its
    /// descendants.
    Replaced {
        /// The replaced sibling. If there were two, the one with the larger hash.
        evicted: Tip,
    },
    /// The entry was already retained.
    Held,
    /// Not retained, because the parent isn't retained. The parent may be in transit or evicted,
    /// which can't be distinguished here. Request the parent from the sender. If its outcome is
    /// `Lost` or `Below`, the same holds for this entry.
    Gap,
    /// Not retained, because a sibling with a smaller hash wins. The entry's descendants aren't
    /// retained either.
    Lost {
        /// The winning sibling. If there are two, the one with the larger hash.
        to: Hash,
    },
    /// Not retained: the entry is neither the base nor a descendant of it. Its number is at most
    /// the base's, or is the next number but the parent differs. Its children aren't retained
    /// either, unless one is the base.
    Below,
    /// Not retained: a removal pinned other entries of the feed.
    Pinned,
}

impl Placed {
    /// Whether the entry is retained, new or not.
    pub const fn is_kept(&self) -> bool {
        self.is_new() || matches!(self, Self::Held)
    }

    /// Whether the entry is newly retained.
    pub const fn is_new(&self) -> bool {
        matches!(
            self,
            Self::Appended | Self::Forked { .. } | Self::Lowered { .. } | Self::Replaced { .. }
        )
    }

    /// Returns the lowest evicted entry. Its descendants are evicted too ([`Kept::above`]).
    pub const fn evicted(&self) -> Option<Tip> {
        match self {
            Self::Lowered { evicted, .. } | Self::Replaced { evicted } => Some(*evicted),
            _ => None,
        }
    }
}

/// The outcome of raising a feed's base.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rebased {
    /// The new base is one of the retained entries: drop `evicted`, if any, and its descendants.
    Kept {
        /// The first entry of the branch that doesn't contain the base.
        evicted: Option<Tip>,
    },
    /// The new base wasn't retained, so no retained entry descends from it: drop everything, and
    /// offer its descendants again.
    Unknown,
    /// The current base is at least as high. Nothing changed.
    Behind,
}

impl Default for Branches {
    fn default() -> Self {
        Self::new(Tip::ROOT)
    }
}

impl Branches {
    /// Creates an empty feed above `base`, which is [`Tip::ROOT`] if nothing is pinned.
    pub const fn new(base: Tip) -> Self {
        Self { base, trunk: base, fork: None }
    }

    /// Restores branches from the stored values of [`base`](Self::base), [`trunk`](Self::trunk) and
    /// [`fork`](Self::fork). Returns `None` if they are inconsistent, and thus corrupt.
    pub fn restore(base: Tip, trunk: Tip, fork: Option<[Branch; 2]>) -> Option<Self> {
        let is_trunk_valid = trunk == base || trunk.number > base.number;
        let is_branch_valid = |branch: &Branch| {
            branch.tip.number > trunk.number
                && (branch.tip.number - trunk.number > 1 || branch.tip.hash == branch.head)
        };
        let is_fork_valid = fork.as_ref().is_none_or(|branches| {
            branches[0].head < branches[1].head && branches.iter().all(is_branch_valid)
        });
        (is_trunk_valid && is_fork_valid).then_some(Self { base, trunk, fork })
    }

    /// Computes the branches from scratch over all stored entries, and returns the evicted entries,
    /// lowest first. Costs one lookup per entry of the longest branch.
    ///
    /// For bulk changes, when a pinned feed is reopened. `all` must contain each entry's ancestors
    /// down to the base.
    pub fn gather(base: Tip, all: &impl Kept) -> (Self, Vec<Node>) {
        let mut branches = Self::new(base);
        let mut evicted = Vec::new();
        let mut next = base.number.checked_add(1);
        while let Some(number) = next {
            let mut level: Vec<Node> = all.at(number).collect();
            if level.is_empty() {
                break;
            }
            level.sort_unstable_by_key(|node| node.hash);
            branches.add_level(&level, &mut evicted);
            next = number.checked_add(1);
        }
        (branches, evicted)
    }

    /// Processes the entries of the next number, ascending by hash.
    fn add_level(&mut self, level: &[Node], evicted: &mut Vec<Node>) {
        let mut kept = Vec::with_capacity(2);
        if let Some(branches) = &mut self.fork {
            for branch in branches {
                let below = |node: &&Node| is_child_of(node, branch.tip);
                // Ascending, so the first child is the smallest.
                kept.extend(level.iter().find(below).map(|child| {
                    branch.tip = child.tip();
                    branch.tip
                }));
            }
        } else {
            let children = level.iter().filter(|node| is_child_of(node, self.trunk));
            kept.extend(children.take(2).map(Node::tip));
            match kept[..] {
                [only] => self.trunk = only,
                [a, b] => self.fork = Some([a, b].map(|tip| Branch { head: tip.hash, tip })),
                _ => {}
            }
        }
        evicted.extend(level.iter().filter(|node| !kept.contains(&node.tip())));
    }

    /// Returns the parent of the lowest retained entry.
    pub const fn base(&self) -> Tip {
        self.base
    }

    /// Returns the last entry below the fork, or the tip of an unforked feed; the base if there is
    /// nothing above it.
    pub const fn trunk(&self) -> Tip {
        self.trunk
    }

    /// Returns the two branches of a forked feed, sorted by the hash of their first entry.
    pub const fn fork(&self) -> Option<&[Branch; 2]> {
        self.fork.as_ref()
    }

    /// Returns the tips in branch order: none for an empty feed, one for an unforked feed, and two
    /// for a forked feed. If no entry follows the base, the base is the tip.
    pub fn tips(&self) -> impl Iterator<Item = Tip> {
        let branches = self.fork.iter().flatten().map(|branch| branch.tip);
        let alone = self.fork.is_none() && self.trunk != Tip::ROOT;
        branches.chain(alone.then_some(self.trunk))
    }

    /// Returns the entry number that [`judge`](Self::judge) would look up for this entry, if any,
    /// so that the caller can prefetch it from disk.
    pub fn look_up(&self, node: &Node) -> Option<u64> {
        let known = self.judge_in_memory(node).is_some();
        (!known).then_some(node.number)
    }

    /// Returns the outcome that inserting an entry would have, with at most one lookup. This saves
    /// the signature check for an entry that would be rejected.
    ///
    /// The entry's number must be one more than its parent's, or the parent isn't found.
    pub fn judge(&self, node: &Node, kept: &impl Kept) -> Placed {
        if let Some(placed) = self.judge_in_memory(node) {
            return placed;
        }
        // If the parent is retained, it has exactly one retained child, since it is neither a tip
        // nor the end of the trunk. So looking up that child shows whether the parent is retained.
        let Some(sibling) = kept.child(node.number, node.parent) else {
            return Placed::Gap;
        };
        if sibling.hash == node.hash {
            return Placed::Held;
        }
        if node.number > self.trunk.number {
            let evicted = sibling.tip();
            let wins = node.hash < sibling.hash;
            return if wins {
                Placed::Replaced { evicted }
            } else {
                Placed::Lost { to: evicted.hash }
            };
        }
        let beside = sibling.hash;
        match &self.fork {
            None => Placed::Forked { beside },
            Some([_, larger]) => Placed::Lowered { beside, evicted: self.head(larger) },
        }
    }

    /// Returns the outcome that inserting an entry would have, if it can be decided without a
    /// lookup.
    fn judge_in_memory(&self, node: &Node) -> Option<Placed> {
        if node.number <= self.base.number {
            return Some(if node.tip() == self.base { Placed::Held } else { Placed::Below });
        }
        if node.number - 1 == self.base.number && node.parent != self.base.hash {
            return Some(Placed::Below);
        }
        let Some(branches) = &self.fork else {
            return is_child_of(node, self.trunk).then_some(Placed::Appended);
        };
        if !is_child_of(node, self.trunk) {
            return branches
                .iter()
                .any(|branch| is_child_of(node, branch.tip))
                .then_some(Placed::Appended);
        }
        let larger = &branches[1];
        Some(if branches.iter().any(|branch| branch.head == node.hash) {
            Placed::Held
        } else if node.hash < larger.head {
            Placed::Replaced { evicted: self.head(larger) }
        } else {
            Placed::Lost { to: larger.head }
        })
    }

    /// Inserts an entry and returns the same outcome as [`judge`](Self::judge). The caller must
    /// update `kept` accordingly before the next insert.
    ///
    /// # Panics
    /// If `kept` is missing an entry that was inserted and not evicted.
    pub fn insert(&mut self, node: Node, kept: &impl Kept) -> Placed {
        let placed = self.judge(&node, kept);
        match placed {
            Placed::Appended => self.append(&node),
            Placed::Forked { beside } => {
                let old = Branch { head: beside, tip: self.trunk };
                self.set_fork(old, &node);
            }
            Placed::Lowered { beside, .. } => {
                let [smaller, _] = self.fork.expect("lowering a fork requires a forked feed");
                let old = Branch { head: beside, tip: smaller.tip };
                self.set_fork(old, &node);
            }
            Placed::Replaced { .. } if is_child_of(&node, self.trunk) => {
                let [smaller, _] = self.fork.expect("replacing a head requires a forked feed");
                self.set_fork(smaller, &node);
            }
            Placed::Replaced { evicted } => {
                let branch = self.branch_of(evicted, kept);
                let branches = self.fork.as_mut().expect("replacing a branch requires a fork");
                branches[branch].tip = node.tip();
            }
            Placed::Held | Placed::Gap | Placed::Lost { .. } => {}
            Placed::Below | Placed::Pinned => {}
        }
        placed
    }

    fn append(&mut self, node: &Node) {
        let branches = self.fork.iter_mut().flatten().map(|branch| &mut branch.tip);
        // In a forked feed, a child of the trunk's end is never appended.
        let tip = branches.chain([&mut self.trunk]).find(|tip| is_child_of(node, **tip));
        *tip.expect("an appended entry is the child of a tip") = node.tip();
    }

    /// Records a fork at the new entry's parent, between the branch `old` and the new entry.
    fn set_fork(&mut self, old: Branch, node: &Node) {
        let mut branches = [old, Branch { head: node.hash, tip: node.tip() }];
        branches.sort_unstable_by_key(|branch| branch.head);
        self.trunk = Tip { number: node.number - 1, hash: node.parent };
        self.fork = Some(branches);
    }

    fn head(&self, branch: &Branch) -> Tip {
        // This can't overflow, since the branch has an entry with a higher number than the trunk's
        // end.
        Tip { number: self.trunk.number + 1, hash: branch.head }
    }

    /// Returns the index of the branch that contains a retained entry above the fork. Follows the
    /// entry's descendants up to the number of the shorter branch's tip.
    fn branch_of(&self, tip: Tip, kept: &impl Kept) -> usize {
        let branches = self
            .fork
            .as_ref()
            .expect("the feed is forked, since the entry is above the fork point");
        let shorter = usize::from(branches[1].tip.number < branches[0].tip.number);
        let end = branches[shorter].tip;
        let mut at = tip;
        while at.number < end.number {
            // The entry is the tip of neither branch, so it has a child.
            let child =
                kept.child(at.number + 1, at.hash).expect("an entry that is not a tip has a child");
            at = child.tip();
        }
        if at == end { shorter } else { 1 - shorter }
    }

    /// Raises the base to a pinned checkpoint above it. From now on only its descendants are
    /// retained, and entries below it are no longer tracked here.
    ///
    /// Costs one lookup if the base is in the trunk, or else one per entry from it to the shorter
    /// branch's tip.
    ///
    /// # Panics
    /// As [`insert`](Self::insert).
    pub fn rebase(&mut self, base: Tip, kept: &impl Kept) -> Rebased {
        if base.number <= self.base.number {
            return Rebased::Behind;
        }
        if kept.get(base).is_none() {
            *self = Self::new(base);
            return Rebased::Unknown;
        }
        if base.number <= self.trunk.number {
            self.base = base;
            return Rebased::Kept { evicted: None };
        }
        let stands = self.branch_of(base, kept);
        let branches = self.fork.expect("an entry above the trunk is on a branch");
        let evicted = Some(self.head(&branches[1 - stands]));
        *self = Self { base, trunk: branches[stands].tip, fork: None };
        Rebased::Kept { evicted }
    }
}

fn is_child_of(node: &Node, parent: Tip) -> bool {
    node.parent == parent.hash && node.number.checked_sub(1) == Some(parent.number)
}
