//! The view of a feed's stored entries that the fork rules use.

use std::collections::BTreeMap;

use aether_core::Hash;

/// The id of an entry within its feed: its number and its header's hash.
///
/// Ordered by number, then by hash.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Tip {
    /// The entry's number, starting at 1.
    pub number: u64,
    /// The hash of its header.
    pub hash: Hash,
}

impl Tip {
    /// The parent of a feed's first entries: number 0 and an all-zero hash.
    pub const ROOT: Self = Self { number: 0, hash: Hash::from_bytes([0; Hash::LEN]) };
}

/// A header's place in its feed's tree, which is all that the fork rules need.
///
/// Hashes cover whole headers, so a hash determines number and parent, and links can't form a
/// cycle.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Node {
    /// The entry's number, one more than its parent's.
    pub number: u64,
    /// The hash of its header.
    pub hash: Hash,
    /// The hash of the previous header; zeros for number 1.
    pub parent: Hash,
}

impl Node {
    /// Returns the entry's id within its feed.
    pub const fn tip(&self) -> Tip {
        Tip { number: self.number, hash: self.hash }
    }
}

/// The retained entries of one feed, wherever they are stored.
///
/// Lookups must reflect *all* insertions and evictions so far. Each lookup is one short scan, since
/// keys start with the entry number. [`Branches`](super::Branches) documents how many lookups it
/// makes.
pub trait Kept {
    /// Returns the retained entries with this number, in any order. There are at most two, unless
    /// the feed is pinned.
    fn at(&self, number: u64) -> impl Iterator<Item = Node>;

    /// Returns the retained entry with this id.
    fn get(&self, tip: Tip) -> Option<Node> {
        self.at(tip.number).find(|node| node.hash == tip.hash)
    }

    /// Returns a retained child of `parent` with this number. A branch has at most one.
    fn child(&self, number: u64, parent: Hash) -> Option<Node> {
        self.at(number).find(|node| node.parent == parent)
    }

    /// Returns an entry of a branch and its retained descendants, lowest first: the entries dropped
    /// when `from` is evicted. Costs one lookup each.
    ///
    /// Valid only within a branch, where each entry has at most one child. Empty if `from` isn't
    /// retained.
    fn above(&self, from: Tip) -> impl Iterator<Item = Node> {
        std::iter::successors(self.get(from), |node| {
            node.number.checked_add(1).and_then(|next| self.child(next, node.hash))
        })
    }
}

/// An in-memory set of entries. Each takes 72 bytes plus the B-tree's overhead.
///
/// For feeds that are known to be short, and for tests. Unbounded feeds are stored elsewhere.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Nodes(BTreeMap<Tip, Hash>);

impl Nodes {
    /// Inserts an entry, if it isn't present yet.
    pub fn insert(&mut self, node: Node) {
        self.0.insert(node.tip(), node.parent);
    }

    /// Removes one entry, and returns whether it was present.
    pub fn remove(&mut self, tip: Tip) -> bool {
        self.0.remove(&tip).is_some()
    }

    /// Removes an entry of a branch and its descendants, and returns them, lowest first.
    pub fn evict(&mut self, from: Tip) -> Vec<Node> {
        let gone: Vec<Node> = self.above(from).collect();
        for node in &gone {
            self.0.remove(&node.tip());
        }
        gone
    }

    /// All entries by number, then by hash.
    pub fn iter(&self) -> impl Iterator<Item = Node> {
        self.0.iter().map(|(tip, parent)| node(tip, parent))
    }

    /// Returns the number of entries.
    pub fn len(&self) -> usize {
        self.0.len()
    }

    /// Whether there are no entries.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

impl FromIterator<Node> for Nodes {
    fn from_iter<I: IntoIterator<Item = Node>>(nodes: I) -> Self {
        Self(nodes.into_iter().map(|node| (node.tip(), node.parent)).collect())
    }
}

impl Kept for Nodes {
    fn at(&self, number: u64) -> impl Iterator<Item = Node> {
        let first = Tip { number, hash: Hash::from_bytes([0; Hash::LEN]) };
        let last = Tip { number, hash: Hash::from_bytes([u8::MAX; Hash::LEN]) };
        self.0.range(first..=last).map(|(tip, parent)| node(tip, parent))
    }
}

fn node(tip: &Tip, parent: &Hash) -> Node {
    Node { number: tip.number, hash: tip.hash, parent: *parent }
}
