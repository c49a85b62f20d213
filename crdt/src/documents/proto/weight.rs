//! Document weight: a bound on resource usage (B9) that every replica computes identically.
//!
//! The weight of a change is
//!
//! > w = 2 + operations + 64 × marks + 4 × objects + ⌊actors in its closure / 256⌋
//!
//! where the *closure* is the change and its transitive dependencies. One unit corresponds to about
//! 300 bytes of peak memory during a load. The last term accounts for the vector clock that
//! Automerge stores every sixteen changes. W, the document's weight at a change, is the sum of w
//! over the closure. Like everything that rule B9 checks, it depends only on the change and its
//! causal past. Concurrent authors that each respect the limit may exceed it together, by at most a
//! factor equal to the number of authors.
//!
//! Automerge groups changes into fragments by hash, and a change whose hash starts with a zero byte
//! lists all earlier such changes, so an attacker grinding hashes could cause quadratic memory use.
//! One hash in 256 starts that way by chance. An actor is allowed 16 such changes, plus one for
//! every 32 changes that it writes.

use super::{Action, Change, ChangeHash};

/// The default weight limit of a document: 2^21, about 630 MB of peak memory during a load.
pub const DEFAULT_LIMIT: u64 = 1 << 21;
/// The highest limit that a space may set: 2^24.
pub const MAX_LIMIT: u64 = 1 << 24;
/// Maximum number of actors in a change and its transitive dependencies.
pub const MAX_LANES: usize = 4_096;

/// Returns the weight of a single change. `actors` is the number of actors in the change and its
/// transitive dependencies. O(operations).
pub(super) fn weight(change: &Change<'_>, actors: usize) -> u64 {
    let count = |is: fn(&Action<'_>) -> bool| {
        change.rows.iter().filter(|row| is(&row.action)).count() as u64
    };
    let marks = count(|action| matches!(action, Action::MarkBegin { .. }));
    let objects = count(|action| matches!(action, Action::Make(_)));
    // Each count is at most 100,000, so the sum can't overflow.
    2 + change.rows.len() as u64 + 64 * marks + 4 * objects + actors as u64 / 256
}

/// Whether a change's hash starts with a zero byte. Each actor has a quota for such changes.
pub(super) const fn is_fragment(hash: &ChangeHash) -> bool {
    hash.0[0] == 0
}

/// Returns how many changes with a leading zero byte in their hash an actor may have, up to
/// sequence number `seq`.
pub(super) const fn fragment_quota(seq: u32) -> u32 {
    16 + seq / 32
}
