//! Terms, elections and leadership transfer.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    time::Duration,
};

use super::{HardState, Leader, Raft, State};
use crate::raft::proto::{
    log::{LogId, Payload},
    membership::ReplicaId,
    message::Body,
};

impl Raft {
    /// Picks a new random election timeout on every reset: two replicas with the same fixed timeout
    /// could split the vote forever.
    pub(super) fn reset_election_timer(&mut self) {
        // SplitMix64 with the current time as its counter, so that no generator state has to be
        // kept.
        let step = self.now.as_micros().wrapping_mul(0x9e37_79b9_7f4a_7c15);
        let bits = self.seed.wrapping_add(step);
        let bits = (bits ^ (bits >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let bits = (bits ^ (bits >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        let span = u64::try_from(self.config.election.as_micros()).unwrap_or(u64::MAX);
        let jitter = Duration::from_micros((bits ^ (bits >> 31)).checked_rem(span).unwrap_or(0));
        self.deadline = self.now + self.config.election + jitter;
    }

    /// Enters a later term as a follower.
    pub(super) fn observe_term(&mut self, term: u64) {
        if term > self.hard.term {
            self.write_hard_state(HardState { term, vote: None });
            self.step_down();
        }
    }

    pub(super) fn step_down(&mut self) {
        // Only a former leader resets its timer. If all replicas did, a candidate that cannot win
        // would delay one that can.
        if matches!(self.state, State::Leader(_)) {
            self.reset_election_timer();
        }
        self.state = State::Follower { leader: None };
    }

    /// Accepts the sender of a message as the leader of this term. Returns `false` if this replica
    /// is itself the leader, which can only happen if the sender is faulty.
    pub(super) fn follow(&mut self, leader: ReplicaId) -> bool {
        if matches!(self.state, State::Leader(_)) {
            return false;
        }
        self.state = State::Follower { leader: Some((leader, self.now)) };
        self.awaited.clear();
        self.reset_election_timer();
        true
    }

    /// Whether this replica has a live leader. If so, it ignores vote requests, so that a
    /// partitioned or removed replica cannot depose a working leader.
    pub(super) fn has_live_leader(&self) -> bool {
        match self.state {
            State::Leader(_) => true,
            State::Follower { leader: Some((_, heard)) } => self.now < heard + self.config.election,
            _ => false,
        }
    }

    /// Whether this replica may campaign. It may do so while its own removal is uncommitted, since
    /// it could be the only replica whose log is recent enough to win (section 4.2.2).
    pub(super) fn may_campaign(&self) -> bool {
        let is_voter = |index| self.log.membership_at(index).1.voters.contains(&self.me);
        (is_voter(u64::MAX) || is_voter(self.commit)) && self.awaited.is_empty()
    }

    pub(super) fn on_election_timeout(&mut self) {
        self.reset_election_timer();
        self.state = State::Follower { leader: None };
        self.announce();
        // Don't campaign with a stalled disk: the replica would raise the term, but could never
        // lead.
        if self.may_campaign() && !self.disk.is_stalled(self.now, self.config.election) {
            self.state = State::PreCandidate { votes: BTreeSet::new() };
            for voter in self.other_voters() {
                self.send(voter, Body::PreVote { last: self.log.last() });
            }
            self.on_pre_vote_granted(self.me);
        }
    }

    fn other_voters(&self) -> Vec<ReplicaId> {
        self.log.membership().voters.iter().copied().filter(|id| *id != self.me).collect()
    }

    pub(super) fn on_pre_vote(&mut self, from: ReplicaId, last: LogId) {
        if last >= self.log.last() {
            self.send(from, Body::PreVoteGranted);
        }
    }

    pub(super) fn on_pre_vote_granted(&mut self, from: ReplicaId) {
        let State::PreCandidate { votes } = &mut self.state else { return };
        votes.insert(from);
        if self.log.membership().has_quorum(|id| votes.contains(id)) {
            self.campaign(false);
        }
    }

    pub(super) fn campaign(&mut self, is_transfer: bool) {
        self.write_hard_state(HardState { term: self.hard.term + 1, vote: Some(self.me) });
        self.state = State::Candidate { votes: BTreeSet::new() };
        self.reset_election_timer();
        for voter in self.other_voters() {
            self.send_when_synced(voter, Body::Vote { last: self.log.last(), is_transfer });
        }
        self.send_when_synced(self.me, Body::VoteGranted);
    }

    /// Handles a vote request. Learners vote too, as they may not know yet that they were promoted.
    pub(super) fn on_vote(&mut self, from: ReplicaId, last: LogId) {
        let is_free = self.hard.vote.is_none_or(|vote| vote == from);
        if is_free && last >= self.log.last() {
            self.write_hard_state(HardState { term: self.hard.term, vote: Some(from) });
            self.reset_election_timer();
            self.send_when_synced(from, Body::VoteGranted);
        }
    }

    pub(super) fn on_vote_granted(&mut self, from: ReplicaId) {
        let State::Candidate { votes } = &mut self.state else { return };
        votes.insert(from);
        if self.log.membership().has_quorum(|id| votes.contains(id)) {
            self.become_leader();
        }
    }

    fn become_leader(&mut self) {
        self.state = State::Leader(Box::new(Leader {
            since: self.now,
            first: self.log.last().index + 1,
            followers: BTreeMap::new(),
            round: 0,
            commit_before: self.log.last().index,
            reported: 0,
            reads: VecDeque::new(),
            transfer: None,
            departing: None,
        }));
        self.track_members();
        self.append_own(Payload::Blank);
        self.schedule_heartbeat();
    }

    /// Steps down if a quorum has not responded recently, and transfers leadership if the local
    /// disk is stalled. Returns whether this replica is still the leader.
    pub(super) fn check_leadership(&mut self) -> bool {
        let State::Leader(leader) = &mut self.state else { return false };
        let (now, timeout) = (self.now, 2 * self.config.election);
        leader.transfer.take_if(|(_, deadline)| now >= *deadline);
        let heard = |id: &ReplicaId| leader.followers.get(id).and_then(|it| it.heard);
        let is_near = |id: &ReplicaId| now <= heard(id).unwrap_or(leader.since) + timeout;
        if !self.log.membership().has_quorum(|id| *id == self.me || is_near(id)) {
            self.step_down();
            return false;
        }
        if self.disk.is_stalled(now, self.config.election) {
            self.transfer_to_best();
        }
        true
    }

    /// Transfers leadership to the active voter with the longest log, if that voter has caught up.
    pub(super) fn transfer_to_best(&mut self) {
        let State::Leader(leader) = &self.state else { return };
        let voters = self.other_voters().into_iter().filter(|id| self.has_caught_up(id));
        let best = voters.max_by_key(|id| leader.followers.get(id).map(|it| it.matched));
        if let Some(best) = best {
            self.transfer(best);
        }
    }

    /// Starts a leadership transfer. No proposals are accepted until `to` has taken over, or an
    /// election timeout has passed.
    pub(super) fn transfer(&mut self, to: ReplicaId) {
        let is_fit = self.other_voters().contains(&to) && self.is_active(&to);
        let State::Leader(leader) = &mut self.state else { return };
        if is_fit && leader.transfer.is_none() {
            leader.transfer = Some((to, self.now + self.config.election));
        }
        self.continue_transfer(to);
    }

    /// Tells a follower to take over, if it is the target of the transfer and has the whole log.
    pub(super) fn continue_transfer(&mut self, to: ReplicaId) {
        let State::Leader(leader) = &self.state else { return };
        let matched = leader.followers.get(&to).map(|it| it.matched);
        let is_chosen = leader.transfer.is_some_and(|(chosen, _)| chosen == to);
        if is_chosen && matched == Some(self.log.last().index) {
            self.send(to, Body::TimeoutNow);
        }
    }
}
