//! Membership changes: one voter at a time, so that old and new majorities always overlap.
//!
//! The leader decides on each step. A replica joins as a learner, and is promoted once it has
//! caught up if the group has fewer voters than its target.

use std::sync::Arc;

use super::{Output, Raft, State, replication::probe};
use crate::raft::proto::{
    log::Payload,
    membership::{MAX_MEMBERS, Membership, ReplicaId},
    message::{Body, Change},
    progress::Progress,
};

impl Raft {
    /// Asks the other members whether this replica is still a member. Called when it has no contact
    /// with a leader.
    pub(super) fn announce(&mut self) {
        let is_member = self.log.membership_at(self.commit).1.contains(&self.me);
        let member_at = if is_member { self.commit } else { 0 };
        let membership = Arc::clone(self.log.membership());
        let me = self.me;
        for to in membership.members().filter(|id| id.node != me.node) {
            self.send(*to, Body::Join { replica: me, member_at });
        }
    }

    pub(super) fn on_join(&mut self, from: ReplicaId, replica: ReplicaId, member_at: u64) {
        if !matches!(self.state, State::Leader(_)) {
            // Forward the request to the leader, unless it has already been forwarded.
            if from == replica {
                self.request(Body::Join { replica, member_at });
            }
            return;
        }
        let mut next = Membership::clone(self.log.membership());
        if next.contains(&replica) || !self.may_change() {
            return;
        }
        if member_at == 0 && next.members().count() < MAX_MEMBERS {
            next.learners.insert(replica);
            self.change_to(next);
        } else if (1..=self.commit).contains(&member_at) {
            self.send(replica, Body::Removed);
        }
    }

    pub(super) fn on_change(&mut self, change: Change) {
        match change {
            Change::Transfer(to) => self.transfer(to),
            Change::Remove(id) => self.remove(id),
        }
    }

    /// Changes the target number of voters, if this replica leads and no other change is under
    /// way. The voters stay the same, and learners are then promoted one at a time.
    #[cfg(feature = "net")]
    pub(crate) fn set_target(&mut self, now: aether_core::Time, target: u8) {
        (self.now, self.is_dirty) = (now, true);
        let membership = self.log.membership();
        if self.contradicted_by.is_none() && membership.target != target {
            self.change_to(Membership { target, ..Membership::clone(membership) });
        }
    }

    /// Takes the next step towards removing a member.
    fn remove(&mut self, id: ReplicaId) {
        let membership = Arc::clone(self.log.membership());
        if !self.may_change() || !membership.contains(&id) {
            return;
        }
        // Promote a replacement before removing a healthy voter, even if the replacement lags. With
        // one voter fewer, the group would halt if another voter has died but still seems active.
        let is_needed = membership.voters.len() <= usize::from(membership.target);
        let is_working = membership.voters.contains(&id) && self.may_be_up(&id);
        if is_working && is_needed && membership.learners.iter().any(|id| self.may_be_up(id)) {
            return self.promote();
        }
        if id == self.me {
            return self.transfer_to_best();
        }
        self.change_to(membership.without(&id));
    }

    /// Removes a former incarnation of a member, or else promotes a learner if the group needs a
    /// voter.
    pub(super) fn maintain_membership(&mut self) {
        let membership = Arc::clone(self.log.membership());
        if let Some(old) = membership.members().find(|id| self.is_superseded(id)) {
            self.change_to(membership.without(old));
        } else if membership.voters.len() < usize::from(membership.target) {
            self.promote();
        }
    }

    /// Whether `old` is inactive and its node has since run under another incarnation. It isn't
    /// enough that the other incarnation seems active: a former incarnation also does until its
    /// successor replies.
    fn is_superseded(&self, old: &ReplicaId) -> bool {
        let State::Leader(leader) = &self.state else { return false };
        let Some(progress) = leader.followers.get(old) else { return false };
        let mut others =
            leader.followers.iter().filter(|(id, _)| id.node == old.node && *id != old);
        let has_successor = old.node == self.me.node
            || others.any(|(id, it)| it.round > progress.known_since && self.is_active(id));
        has_successor && !self.is_active(old)
    }

    /// Promotes a learner that has caught up, if there is one.
    fn promote(&mut self) {
        let membership = self.log.membership();
        let Some(id) = membership.learners.iter().find(|id| self.has_caught_up(id)) else {
            return;
        };
        let mut next = membership.without(id);
        next.voters.insert(*id);
        self.change_to(next);
    }

    /// Whether a membership change may start. The previous change must be committed, and so must an
    /// entry of this term. Otherwise an earlier leader's uncommitted change could still take
    /// effect, with a majority that does not overlap the majority of this change (Ongaro, raft-dev,
    /// 10 July 2015).
    fn may_change(&self) -> bool {
        let State::Leader(leader) = &self.state else { return false };
        !self.is_changing() && self.commit >= leader.first && leader.transfer.is_none()
    }

    /// Whether the latest membership in the log is not known to be committed.
    pub(super) fn is_changing(&self) -> bool {
        self.log.membership_at(u64::MAX).0 > self.commit
    }

    /// Appends a membership change, unless no change may start yet or this one would halt the
    /// group.
    fn change_to(&mut self, next: Membership) {
        if !self.may_change() || !next.has_quorum(|id| self.is_active(id)) {
            return;
        }
        let departing = self.log.membership().members().copied().find(|id| !next.contains(id));
        if let State::Leader(leader) = &mut self.state {
            leader.departing = departing;
        }
        self.append_own(Payload::Membership(Arc::new(next)));
        self.track_members();
    }

    /// Once a change is committed, notifies the removed member, and steps down if this leader is no
    /// longer a voter.
    pub(super) fn finish_change(&mut self) {
        let (since, membership) = self.log.membership_at(u64::MAX);
        let State::Leader(leader) = &mut self.state else { return };
        if since > self.commit {
            return;
        }
        let (is_voter, is_member) =
            (membership.voters.contains(&self.me), membership.contains(&self.me));
        if let Some(departed) = leader.departing.take() {
            self.send(departed, Body::Removed);
        }
        if !is_voter {
            self.replicate();
            self.step_down();
        }
        if !is_member {
            self.outputs.push_back(Output::Removed);
        }
    }

    /// Updates the leader's followers to match the latest membership, and probes the new ones.
    pub(super) fn track_members(&mut self) {
        let State::Leader(leader) = &mut self.state else { return };
        let membership = self.log.membership();
        leader.followers.retain(|id, _| membership.contains(id));
        let mut probes = Vec::new();
        for id in membership.members().filter(|id| **id != self.me) {
            leader.followers.entry(*id).or_insert_with(|| {
                let progress = Progress::new(self.log.last().index + 1, leader.round);
                probes.push((*id, probe(&self.log, &progress, self.commit)));
                progress
            });
        }
        probes.into_iter().for_each(|(id, body)| self.send(id, body));
    }

    /// Whether a member is this leader, or has replied to it within an election timeout.
    pub(super) fn is_active(&self, id: &ReplicaId) -> bool {
        let State::Leader(leader) = &self.state else { return false };
        let heard = leader.followers.get(id).and_then(|progress| progress.heard);
        *id == self.me || heard.is_some_and(|heard| self.now <= heard + self.config.election)
    }

    /// Whether a member is active, or this leader was elected too recently to know.
    fn may_be_up(&self, id: &ReplicaId) -> bool {
        let State::Leader(leader) = &self.state else { return false };
        self.is_active(id) || self.now <= leader.since + self.config.election
    }

    /// Whether a follower is active and has all entries that were committed at the last heartbeat.
    pub(super) fn has_caught_up(&self, id: &ReplicaId) -> bool {
        let State::Leader(leader) = &self.state else { return false };
        let matched = leader.followers.get(id).map_or(0, |progress| progress.matched);
        self.is_active(id) && matched >= leader.commit_before
    }
}
