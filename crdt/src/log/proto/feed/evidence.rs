//! Evidence that an author forked. See rule 5 of the [module](super).

use aether_core::Hash;

use super::{Node, Tip};

/// Two headers with the same feed and number: the lowest such number known, and the two smallest
/// header hashes there.
///
/// This holds only the hashes. The headers are stored under them, and their two signatures are the
/// whole proof. A replica with evidence retains both headers, even if their entries are evicted.
///
/// The evidence of one feed forms a semilattice under [`join`](Self::join) (commutative,
/// associative, idempotent): the lower number wins, or for equal numbers the two smallest hashes.
/// So evidence only decreases, and has a constant size whatever a Byzantine author signs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Evidence {
    number: u64,
    /// Ascending, and different.
    pair: [Hash; 2],
}

impl Evidence {
    /// Creates evidence from two authentic headers of one feed, whatever their parents. Returns
    /// `None` unless they differ and have the same number.
    ///
    /// Both signatures must be verified: evidence from a forged header would frame the author.
    pub fn of(a: Tip, b: Tip) -> Option<Self> {
        let pair = if a.hash < b.hash { [a.hash, b.hash] } else { [b.hash, a.hash] };
        (a.number == b.number && a.hash != b.hash).then_some(Self { number: a.number, pair })
    }

    /// Creates evidence from authentic headers with the same number, if two of them differ.
    pub(super) fn among(nodes: &[Node]) -> Option<Self> {
        let first = nodes.iter().map(Node::tip).min()?;
        let others = nodes.iter().map(Node::tip).filter(|tip| *tip != first);
        Self::of(first, others.min()?)
    }

    /// The number that two headers share.
    pub const fn number(&self) -> u64 {
        self.number
    }

    /// The hashes of the two headers, ascending.
    pub const fn pair(&self) -> [Hash; 2] {
        self.pair
    }

    /// Whether an entry with this number may have been evicted by all replicas, and so may never
    /// arrive. A replica that evicts an entry has evidence at or below that entry's number.
    pub const fn excuses(&self, number: u64) -> bool {
        self.number <= number
    }

    /// Merges two pieces of evidence.
    #[must_use]
    pub fn join(self, other: Self) -> Self {
        if self.number != other.number {
            return if self.number < other.number { self } else { other };
        }
        let mut hashes = [self.pair[0], self.pair[1], other.pair[0], other.pair[1]];
        hashes.sort_unstable();
        let [first, rest @ ..] = hashes;
        // The hashes of a pair differ, so the smallest occurs at most twice among the four.
        let second = if rest[0] == first { rest[1] } else { rest[0] };
        Self { number: self.number, pair: [first, second] }
    }
}
