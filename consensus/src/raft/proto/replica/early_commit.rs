//! Commitment by a follower, which saves its own proposals a round trip.
//!
//! With up to three voters, the leader and one follower are a majority. While a follower waits for
//! an entry, the leader therefore reports how far its own log is synced. The follower commits what
//! both have synced, just as the leader will when the follower's acknowledgement arrives. During a
//! membership change, only the leader commits.
//!
//! So a command can be acknowledged before the leader knows that it is committed, and a read must
//! include all entries that the leader has reported.
//!
//! The leader still announces each commit.

use super::{Output, Raft, State};
use crate::raft::proto::{
    log::LogId,
    membership::ReplicaId,
    message::{Body, Message},
};

/// The leader's side.
impl Raft {
    /// Notes that a member waits for the entry at `index` to be committed.
    pub(super) fn expect_commit(&mut self, member: &ReplicaId, index: u64) {
        let State::Leader(leader) = &mut self.state else { return };
        if let Some(progress) = leader.followers.get_mut(member) {
            progress.awaited = progress.awaited.max(index);
        }
    }

    /// Reports the leader's sync to each waiting follower that forms a majority with it.
    pub(super) fn report_sync(&mut self) {
        if self.is_changing() {
            return;
        }
        let State::Leader(leader) = &mut self.state else { return };
        let (term, index, membership) = (self.hard.term, self.disk.durable, self.log.membership());
        for (to, progress) in &mut leader.followers {
            let is_news = progress.awaited.min(index) > progress.reported.max(self.commit);
            if is_news && membership.has_quorum(|id| *id == self.me || id == to) {
                (progress.reported, leader.reported) = (index, index);
                let message = Message { term, body: Body::Appended { index } };
                self.outputs.push_back(Output::Send { to: *to, message });
            }
        }
    }
}

/// The follower's side.
impl Raft {
    pub(super) fn on_leader_synced(&mut self, index: u64) {
        self.leader_synced = self.leader_synced.max(LogId { term: self.hard.term, index });
    }

    /// Commits what the leader and this follower have both synced. Only an entry of the leader's
    /// term is known to match the leader's log.
    pub(super) fn commit_early(&mut self) {
        let both = LogId {
            index: self.leader_synced.index.min(self.disk.durable),
            term: self.leader_synced.term,
        };
        if both.term == self.hard.term && self.log.contains(both) && !self.is_changing() {
            self.commit_through(both.index);
        }
    }
}
