//! What a replica waits for when its disk may be an old copy.
//!
//! Such a replica may have forgotten entries that it has acknowledged, and would then help to elect
//! a leader without them. Any member that has heard from it since can show the loss: see
//! [`Lineage`](crate::raft::proto::Lineage). So a replica on a copy of its data folder neither
//! votes nor campaigns until it has heard every member, or follows a leader that was elected
//! without it.
//!
//! A snapshot of a whole disk doesn't look like a copy. The only voter therefore waits briefly at
//! every start.
//!
//! It waits one to two seconds, if its node has seeds, or if the group has learners or is meant to
//! grow. Then it serves. When it meets a member that has heard from it since, it halts as `forked`,
//! and keeps the writes that it has accepted meanwhile.

use std::collections::BTreeSet;

use aether_core::PublicKey;

use super::{Payload, Raft};

impl Raft {
    /// Starts to wait for all members, because the data folder is a copy.
    pub(crate) fn await_members(&mut self) {
        self.awaited = self.log.membership().members().map(|id| id.node).collect();
        self.awaited.remove(&self.me.node);
    }

    /// Returns the nodes that must be heard before this replica votes.
    pub(crate) const fn awaited(&self) -> &BTreeSet<PublicKey> {
        &self.awaited
    }

    /// Stops waiting for the nodes that have had their chance to show a loss.
    pub(crate) fn on_heard(&mut self, is_heard: impl Fn(&PublicKey) -> bool) {
        self.awaited.retain(|node| !is_heard(node));
    }

    /// Makes the only voter wait an election timeout after a restart, if its group has learners or
    /// is meant to grow, or if its node has seeds. Its disk may be an old copy, which other members
    /// can show meanwhile. Returns whether it waits.
    pub(crate) fn await_witnesses(&mut self, has_seeds: bool) -> bool {
        let last = self.log.entry(self.log.last().index);
        let is_new = last.is_some_and(|entry| matches!(entry.payload, Payload::Membership(_)));
        let may_have_grown = (has_seeds || self.log.membership().target > 1) && !is_new;
        let has_learners = !self.log.membership().learners.is_empty();
        let waits = self.is_only_voter() && (has_learners || may_have_grown);
        if waits {
            self.reset_election_timer();
        }
        waits
    }
}
