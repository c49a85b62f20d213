//! A replica's side of [inquiries](crate::raft::inquiry): building its status report, and
//! processing those of other replicas.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use aether_core::{PublicKey, Time};

use super::Replica;
use crate::raft::{
    inquiry::Finding,
    proto::{Raft, Replication, Role},
    report::{Follower, Report},
    ticket::MAX_CONTACTS,
};

/// The interval at which a leader samples its commit index.
const SAMPLE_INTERVAL: Duration = Duration::from_secs(1);

/// The commit index of one to two seconds ago. Under load every follower lacks the very latest
/// entries, so a follower counts as behind only if it hasn't reached this index.
#[derive(Debug, Default)]
pub(super) struct RecentCommit {
    index: u64,
    next: u64,
    sampled: Time,
}

impl RecentCommit {
    pub(super) fn update(&mut self, now: Time, raft: &Raft) {
        if raft.role() != Role::Leader {
            *self = Self { index: raft.commit(), next: raft.commit(), sampled: now };
        } else if now >= self.sampled + SAMPLE_INTERVAL {
            *self = Self { index: self.next, next: raft.commit(), sampled: now };
        }
    }
}

impl Replica {
    pub(in crate::raft) fn report(&self, is_writable: bool) -> Report {
        let log = self.raft.log();
        // A follower counts as current only if it has the latest membership, which it needs to
        // elect a new leader.
        let (changed_at, membership) = log.membership_at(u64::MAX);
        let needed = self.recent_commit.index.max(changed_at);
        let follower = |Replication { id, matched, is_active }| Follower {
            id,
            matched,
            is_active,
            is_current: matched >= needed,
        };
        Report {
            replica: self.raft.id(),
            is_running: true,
            is_writable,
            term: self.raft.term(),
            leader: self.raft.leader(),
            last: log.last(),
            commit: self.raft.commit(),
            membership: Arc::clone(membership),
            followers: self.raft.replication().into_iter().map(follower).collect(),
            vitals: Some(self.vitals()),
        }
    }

    /// Whether the replica has no leader, has restarted alone, or leads unresponsive members. The
    /// other members may then have changed the membership without it, or moved to a new group.
    pub(in crate::raft) fn is_out_of_touch(&self) -> bool {
        self.raft.leader().is_none()
            || self.may_be_outgrown()
            || self.raft.replication().iter().any(|follower| !follower.is_active)
    }

    /// Whether the replica should ask other nodes about its group.
    pub(in crate::raft) fn is_in_doubt(&self) -> bool {
        !self.is_confirmed || self.is_out_of_touch()
    }

    /// Returns the nodes to ask each second: those that the replica compares itself with, or all
    /// members if it is in doubt.
    pub(in crate::raft) fn nodes_to_ask(&self) -> BTreeSet<PublicKey> {
        let mut nodes = self.known_nodes();
        if !self.is_in_doubt() {
            nodes.retain(|node| self.raft.compares_with(node));
        }
        nodes
    }

    /// Returns the nodes that are members as far as this replica knows.
    fn known_nodes(&self) -> BTreeSet<PublicKey> {
        let members = self.raft.log().membership().members().map(|id| id.node);
        let nodes: BTreeSet<_> = members.chain(self.raft.leader().map(|id| id.node)).collect();
        if nodes.is_empty() { self.group.contacts.iter().copied().collect() } else { nodes }
    }

    pub(in crate::raft) fn on_finding(&mut self, peer: PublicKey, finding: &Finding) {
        let has_leader = finding.report().is_some_and(|r| r.is_running && r.leader.is_some());
        // Only the leader's answer counts, since only the leader is certain to know which groups
        // this group replaced.
        let is_leader =
            self.raft.leader().is_some_and(|id| id.node == peer || id == self.raft.id());
        self.is_confirmed |= is_leader && has_leader;
        if !has_leader {
            self.found.remove(&peer);
        } else if self.found.insert(peer) && self.found.len() > MAX_CONTACTS {
            let other = self.found.iter().copied().find(|node| *node != peer);
            self.found.retain(|node| Some(*node) != other);
        }
    }
}
