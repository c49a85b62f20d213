//! Rule 6: authors with a large clock skew.

use std::collections::BTreeSet;

use aether_core::PublicKey;

/// Maximum authors tracked.
const MAX: usize = 64;

/// The authors whose clock skew has been reported.
#[derive(Debug, Default)]
pub(super) struct SkewedClocks(BTreeSet<PublicKey>);

impl SkewedClocks {
    /// Whether this author is not yet reported and the set has capacity.
    pub(super) fn can_report(&self, author: &PublicKey) -> bool {
        self.0.len() < MAX && !self.0.contains(author)
    }

    pub(super) fn add(&mut self, author: PublicKey) {
        self.0.insert(author);
    }

    /// Removes an author. Returns whether it had been reported.
    pub(super) fn remove(&mut self, author: &PublicKey) -> bool {
        self.0.remove(author)
    }
}
