//! Linearizable reads without a log entry: ReadIndex (section 6.4). No clock is trusted.

use super::{Output, Raft, State};
use crate::raft::proto::{membership::ReplicaId, message::Body};

/// The maximum number of reads awaiting confirmation. Each represents one member's batch of reads.
const MAX_READS: usize = 4096;

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct PendingRead {
    from: ReplicaId,
    id: u64,
    /// The first heartbeat round that starts after the read arrived.
    round: u64,
    /// The highest index that a follower may have committed when the read arrived.
    reported: u64,
}

impl Raft {
    pub(super) fn on_read_index(&mut self, from: ReplicaId, term: u64, id: u64) {
        let State::Leader(leader) = &mut self.state else { return };
        // A read request with the current term counts as a heartbeat acknowledgement from its
        // sender, which was still in this term when the read began. With three voters, this saves
        // the heartbeat round.
        let confirms = |id: &ReplicaId| *id == self.me || (*id == from && term == self.hard.term);
        let read = PendingRead { from, id, round: leader.round + 1, reported: leader.reported };
        if self.log.membership().has_quorum(confirms) && self.commit >= leader.first {
            self.answer_read(&read);
        } else if leader.reads.len() < MAX_READS {
            leader.reads.push_back(read);
        }
    }

    /// Answers the pending reads for which a majority has confirmed that this replica is still the
    /// leader.
    pub(super) fn serve_reads(&mut self) {
        let State::Leader(leader) = &self.state else { return };
        let Some(newest) = leader.reads.back() else { return };
        if newest.round > leader.round {
            self.start_round(false);
        }
        let State::Leader(leader) = &mut self.state else { return };
        // Until a leader has committed an entry of its own term, it may not know the commit index.
        if self.commit < leader.first {
            return;
        }
        let round = |id: &ReplicaId| leader.followers.get(id).map_or(leader.round, |it| it.round);
        let confirmed = self.log.membership().quorum_value(round);
        let count = leader.reads.partition_point(|read| read.round <= confirmed);
        let reads: Vec<PendingRead> = leader.reads.drain(..count).collect();
        reads.iter().for_each(|read| self.answer_read(read));
    }

    fn answer_read(&mut self, read: &PendingRead) {
        let (id, index) = (read.id, self.commit.max(read.reported));
        if read.from == self.me {
            self.on_read_reply(id, index);
        } else {
            self.expect_commit(&read.from, index);
            self.send(read.from, Body::ReadReply { id, index });
        }
    }

    pub(super) fn on_read_reply(&mut self, id: u64, index: u64) {
        if self.answered_reads.len() == MAX_READS {
            self.answered_reads.pop_front();
        }
        self.answered_reads.push_back((id, index));
    }

    /// Outputs the reads whose index is committed. If the leader fails, the log may never reach an
    /// index that it has only reported, and the read must still look unanswered.
    pub(super) fn release_reads(&mut self) {
        self.answered_reads.retain(|&(id, index)| {
            let is_committed = index <= self.commit;
            self.outputs.extend(is_committed.then_some(Output::Read { id, index }));
            !is_committed
        });
    }
}
