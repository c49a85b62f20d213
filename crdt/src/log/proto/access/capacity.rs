//! Limits on the access operations of a space.

use aether_core::PublicKey;

use super::Access;
use crate::log::proto::{
    entry::{AccessOp, Authority},
    id::FeedId,
};

/// Maximum number of access operations in a space.
pub const MAX_OPERATIONS: usize = 65_536;

/// Maximum total number of references in a space's access operations: preserved entries, overridden
/// removals and discarded ranges.
pub const MAX_NAMED: usize = 4 * MAX_OPERATIONS;

/// The fraction (1/n) of either limit that is reserved for owners, so that an admin who fills the
/// space can still be removed.
pub(super) const RESERVE: usize = 16;

/// Returns the number of references in an operation: preserved entries, overridden removals or
/// discarded ranges.
pub(super) const fn reference_count(change: &AccessOp) -> usize {
    match change {
        AccessOp::Grant { over, .. } | AccessOp::Admit { over, .. } => over.len(),
        AccessOp::Bar { .. } | AccessOp::Keep { .. } => 0,
        AccessOp::Remove { pins, .. } => pins.len(),
        AccessOp::Discard { runs, .. } => runs.len(),
    }
}

impl Access {
    /// Returns the number of references in all operations, at most [`MAX_NAMED`].
    pub(crate) const fn references(&self) -> usize {
        self.references
    }

    /// Returns the members that were granted a role again, each with the number of its removals.
    pub(crate) fn readmitted(&self) -> impl Iterator<Item = (PublicKey, usize)> {
        let changed = self.by_member.iter().filter(|(_, ops)| ops.len() > 1);
        let counted = changed.filter_map(|(member, _)| {
            Some((*member, self.removals(*member, self.granted_role(member)?).count()))
        });
        counted.filter(|(_, removals)| *removals > 0)
    }

    /// Checks that the space has capacity for an operation.
    pub(super) fn check_capacity(
        &self,
        feed: FeedId,
        authority: Authority,
        change: &AccessOp,
    ) -> Result<(), Full> {
        self.check_capacity_for(feed, authority, 1, reference_count(change))
    }

    /// Checks that an owner's discard operations leave half of the capacity for grants and
    /// removals.
    ///
    /// # Errors
    /// The operations would leave less than half of the capacity.
    pub fn may_discard(&self, feed: FeedId, operations: &[AccessOp]) -> Result<(), Full> {
        let names: usize = operations.iter().map(reference_count).sum();
        let (ops, half) = (operations.len() + MAX_OPERATIONS / 2, MAX_NAMED / 2);
        self.check_capacity_for(feed, Authority::Genesis, ops, names.saturating_add(half))
    }

    /// Checks that there is capacity for `ops` operations with `names` references in total.
    pub(super) fn check_capacity_for(
        &self,
        feed: FeedId,
        authority: Authority,
        ops: usize,
        names: usize,
    ) -> Result<(), Full> {
        let of = |most: usize| match self.is_owner_feed(feed, authority) {
            true => most,
            false => most - most / RESERVE,
        };
        let ops = self.ops.len().saturating_add(ops);
        let names = self.references.saturating_add(names);
        if ops > of(MAX_OPERATIONS) || names > of(MAX_NAMED) { Err(Full) } else { Ok(()) }
    }
}

/// An error for a space that has reached its limit of 65,536 access operations or 262,144 entries
/// referenced by them. A sixteenth of each limit is reserved for owners. To free capacity, an owner
/// removes the admin who used it up, and preserves only a short prefix of that admin's feed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the space has reached its limit of access changes; copy its data to a new space")]
pub struct Full;
