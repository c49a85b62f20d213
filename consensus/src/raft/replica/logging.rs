//! Logging of a group's leader and membership changes, for operators.

use std::{sync::Arc, time::Duration};

use aether_core::Time;
use aether_mesh::identity::peer_id;

use crate::raft::{
    proto::{Membership, ReplicaId},
    published::Status,
};

/// How long a group may be without a leader before a warning is logged. Longer than an election
/// takes.
const NO_LEADER_WARNING: Duration = Duration::from_secs(5);

/// The state of a group as it was last logged.
#[derive(Debug)]
pub(super) struct Logged {
    leader: Option<ReplicaId>,
    membership: Arc<Membership>,
    /// The time at which to warn that there is no leader.
    warn_at: Option<Time>,
}

impl Logged {
    pub(super) fn new(status: &Status, now: Time) -> Self {
        let membership = Arc::clone(&status.membership);
        Self { leader: None, membership, warn_at: Some(now + NO_LEADER_WARNING) }
    }

    /// Logs what has changed.
    pub(super) fn update(&mut self, now: Time, group: &str, status: &Status) {
        let term = status.term;
        match (std::mem::replace(&mut self.leader, status.leader), status.leader) {
            (old, Some(new)) if old != Some(new) => {
                self.warn_at = None;
                let (leader, is_self) = (peer_id(&new.node), status.is_leader());
                tracing::info!(group, term, %leader, is_self, "leader elected");
            }
            (Some(old), None) => {
                self.warn_at = Some(now + NO_LEADER_WARNING);
                tracing::info!(group, term, leader = %peer_id(&old.node), "leader lost");
            }
            _ => {}
        }
        if self.warn_at.take_if(|at| now >= *at).is_some() {
            tracing::warn!(
                group,
                "no leader for {NO_LEADER_WARNING:?}: this node cannot reach a majority of the \
                 voters"
            );
        }
        if !Arc::ptr_eq(&self.membership, &status.membership) {
            let old = std::mem::replace(&mut self.membership, Arc::clone(&status.membership));
            // A node that joins learns of all members at once, which is not a membership change.
            if old.contains(&status.me) {
                log_members(group, &old, &status.membership);
            }
        }
    }
}

fn log_members(group: &str, old: &Membership, new: &Membership) {
    let log = |id: &ReplicaId, what: &str| {
        tracing::info!(group, peer = %peer_id(&id.node), voters = new.voters.len(), "{what}");
    };
    new.learners.difference(&old.learners).for_each(|id| log(id, "learner added"));
    new.voters.difference(&old.voters).for_each(|id| log(id, "voter added"));
    old.members().filter(|id| !new.contains(id)).for_each(|id| log(id, "member removed"));
}
