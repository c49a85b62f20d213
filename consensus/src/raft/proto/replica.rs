//! A replica: its state, and the dispatch of inputs.

mod conflicts;
mod early_commit;
mod election;
#[cfg(any(feature = "net", test))]
mod old_copy;
mod persistence;
mod reads;
mod reconfiguration;
mod replication;
mod types;

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    sync::Arc,
};

use aether_core::{Protocol, PublicKey, Time};

pub use self::types::{HardState, Input, Output, Replication, Role, Stored, StoredError, Write};
use self::{persistence::Disk, reads::PendingRead};
use super::{
    config::Config,
    log::{Log, LogId, Payload},
    membership::ReplicaId,
    message::{Body, Message},
    progress::Progress,
};

/// One replica of a Raft group.
///
/// Several inputs may be handled before the outputs are polled. They then share appends, heartbeat
/// rounds and one sync.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Raft {
    me: ReplicaId,
    config: Config,
    hard: HardState,
    log: Log,
    commit: u64,
    state: State,
    disk: Disk,
    /// The last entry that a leader has reported as synced on its own disk.
    leader_synced: LogId,
    /// The id and index of each answered read whose index isn't committed here yet.
    answered_reads: VecDeque<(u64, u64)>,
    /// A leader that lacks a committed entry. Once it is set, all input is ignored.
    contradicted_by: Option<PublicKey>,
    /// The nodes to hear before this replica votes, because its disk may be an old copy.
    awaited: BTreeSet<PublicKey>,
    now: Time,
    wall: u64,
    /// The time of the next heartbeat if this replica is the leader, and of the next election
    /// otherwise.
    deadline: Time,
    /// The seed for election timeouts.
    seed: u64,
    /// Whether an input was handled since the last flush.
    is_dirty: bool,
    outputs: VecDeque<Output>,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
enum State {
    /// `leader` is the known leader, if any, and the time of its last message.
    Follower {
        leader: Option<(ReplicaId, Time)>,
    },
    PreCandidate {
        votes: BTreeSet<ReplicaId>,
    },
    Candidate {
        votes: BTreeSet<ReplicaId>,
    },
    Leader(Box<Leader>),
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Leader {
    since: Time,
    /// The index of the blank entry that started this term.
    first: u64,
    followers: BTreeMap<ReplicaId, Progress>,
    /// The latest heartbeat round.
    round: u64,
    /// The commit index at the last heartbeat. A learner that has reached it has caught up.
    commit_before: u64,
    /// The highest index that a follower may have committed before this leader.
    reported: u64,
    reads: VecDeque<PendingRead>,
    /// The target of a leadership transfer, and the deadline for the transfer.
    transfer: Option<(ReplicaId, Time)>,
    /// The member that the uncommitted membership change removes.
    departing: Option<ReplicaId>,
}

impl Raft {
    /// Starts a replica as a follower, from its stored state.
    pub fn new(me: ReplicaId, config: Config, stored: Stored, seed: u64, now: Time) -> Self {
        let Stored { hard, log, applied } = stored;
        let mut raft = Self {
            me,
            config,
            hard,
            commit: applied.max(log.base().last.index),
            disk: Disk::new(log.last().index),
            leader_synced: LogId::default(),
            answered_reads: VecDeque::new(),
            contradicted_by: None,
            awaited: BTreeSet::new(),
            log,
            state: State::Follower { leader: None },
            now,
            wall: 0,
            deadline: now,
            seed,
            is_dirty: false,
            outputs: VecDeque::new(),
        };
        if !raft.is_only_voter() {
            raft.reset_election_timer();
        }
        raft
    }

    pub(crate) fn is_only_voter(&self) -> bool {
        self.log.membership().has_quorum(|id| *id == self.me)
    }

    #[cfg(feature = "net")]
    pub(crate) const fn config(&self) -> &Config {
        &self.config
    }

    /// Counts a member as heard, because its messages are [late](super::lateness). A follower tells
    /// its leader, which gets no other sign of it meanwhile. This confirms no read.
    #[cfg(feature = "net")]
    pub(crate) fn on_late(&mut self, now: Time, member: ReplicaId) {
        self.now = now;
        if self.role() == Role::Leader {
            self.on_heartbeat_ack(member, 0);
        } else if self.leader() == Some(member) && self.follow(member) {
            self.send(member, Body::HeartbeatAck { round: 0 });
        }
    }

    /// Continues with the same log under a new incarnation, after the disk was found to have lost
    /// writes.
    pub fn reincarnate(&mut self, incarnation: u64) {
        self.me.incarnation = incarnation;
        self.leader_synced = LogId::default();
        self.step_down();
    }

    /// Returns this replica's id.
    pub const fn id(&self) -> ReplicaId {
        self.me
    }

    /// Returns the current term.
    pub const fn term(&self) -> u64 {
        self.hard.term
    }

    /// Returns the index of the last entry known to be committed.
    pub const fn commit(&self) -> u64 {
        self.commit
    }

    /// Returns the log, including entries that are not synced yet.
    pub const fn log(&self) -> &Log {
        &self.log
    }

    /// Returns the current role.
    pub const fn role(&self) -> Role {
        match self.state {
            State::Follower { .. } => Role::Follower,
            State::PreCandidate { .. } => Role::PreCandidate,
            State::Candidate { .. } => Role::Candidate,
            State::Leader(_) => Role::Leader,
        }
    }

    /// Returns the leader of the current term, unless it is unknown or has gone silent.
    pub fn leader(&self) -> Option<ReplicaId> {
        match &self.state {
            State::Leader(_) => Some(self.me),
            State::Follower { leader } => leader.map(|(id, _)| id),
            State::PreCandidate { .. } | State::Candidate { .. } => None,
        }
    }

    /// Returns the replication progress of each other member, if this replica is the leader.
    pub fn replication(&self) -> Vec<Replication> {
        let State::Leader(leader) = &self.state else { return Vec::new() };
        let report = |(id, progress): (&ReplicaId, &Progress)| Replication {
            id: *id,
            matched: progress.matched,
            is_active: self.is_active(id),
        };
        leader.followers.iter().map(report).collect()
    }

    fn on_message(&mut self, from: ReplicaId, Message { term, body }: Message) {
        match body {
            // Forwarded requests and their replies are handled regardless of their term.
            Body::Propose { data } => self.append_proposal(from, data),
            Body::ReadIndex { id } => self.on_read_index(from, term, id),
            Body::ReadReply { id, index } => self.on_read_reply(id, index),
            Body::Change(change) => self.on_change(change),
            Body::Join { replica, member_at } => self.on_join(from, replica, member_at),
            Body::Removed => self.outputs.push_back(Output::Removed),
            Body::PreVote { .. } | Body::Vote { is_transfer: false, .. }
                if term >= self.hard.term && self.has_live_leader() => {}
            Body::Stale if term <= self.hard.term => {}
            _ if term < self.hard.term => self.send(from, Body::Stale),
            body => {
                self.observe_term(term);
                self.on_current(from, body);
            }
        }
    }

    /// Handles a message of the current term.
    fn on_current(&mut self, from: ReplicaId, body: Body) {
        match body {
            _ if self.contradicts(&body) => {
                self.contradicted_by = Some(from.node);
                self.answered_reads.clear();
                self.step_down();
            }
            Body::PreVote { .. } | Body::Vote { .. } if !self.awaited.is_empty() => {}
            Body::PreVote { last } => self.on_pre_vote(from, last),
            Body::PreVoteGranted => self.on_pre_vote_granted(from),
            Body::Vote { last, .. } => self.on_vote(from, last),
            Body::VoteGranted => self.on_vote_granted(from),
            Body::Appended { index } if self.leader() == Some(from) => self.on_leader_synced(index),
            Body::Appended { index } => self.on_appended(from, index),
            Body::Rejected { prev, hint } => self.on_rejected(from, prev, hint),
            Body::HeartbeatAck { round } => self.on_heartbeat_ack(from, round),
            Body::Append { prev, entries, commit } if self.follow(from) => {
                self.on_append(from, prev, entries, commit);
            }
            Body::Compacted { base } if self.follow(from) => self.on_compacted(from, base),
            Body::Heartbeat { commit, round } if self.follow(from) => {
                self.on_heartbeat(from, commit, round);
            }
            Body::TimeoutNow if self.follow(from) && self.may_campaign() => self.campaign(true),
            _ => {}
        }
    }

    /// Handles a request if this replica is the leader, and otherwise forwards it to the leader.
    /// Drops it if no leader is known.
    fn request(&mut self, body: Body) {
        match self.leader() {
            Some(leader) if leader == self.me => {
                self.on_message(leader, Message { term: self.hard.term, body });
            }
            Some(leader) => self.send(leader, body),
            None => {}
        }
    }

    /// Appends a proposal, unless a leadership transfer is in progress or too many bytes are
    /// uncommitted or unsynced. A follower that needs a snapshot has to propose again later: the
    /// snapshot could cover its entry, and it would never learn the result.
    fn append_proposal(&mut self, from: ReplicaId, data: Arc<[u8]>) {
        let State::Leader(leader) = &self.state else { return };
        let outstanding = self.log.bytes_after(self.commit.min(self.disk.durable));
        let base = self.log.base().last.index;
        let needs_snapshot = leader.followers.get(&from).is_some_and(|from| from.is_behind(base));
        if leader.transfer.is_none() && outstanding < self.config.max_uncommitted && !needs_snapshot
        {
            self.append_own(Payload::Data(data));
            self.expect_commit(&from, self.log.last().index);
        }
    }

    fn send(&mut self, to: ReplicaId, body: Body) {
        let message = Message { term: self.hard.term, body };
        self.outputs.push_back(Output::Send { to, message });
    }

    /// Does the work that can be batched across several inputs.
    fn flush(&mut self) {
        self.advance_commit();
        self.commit_early();
        self.serve_reads();
        self.release_reads();
        self.replicate();
        self.report_sync();
        self.request_sync();
    }
}

impl Protocol for Raft {
    type Input = Input;
    type Output = Output;

    fn handle(&mut self, now: Time, input: Input) {
        (self.now, self.is_dirty) = (now, true);
        match input {
            _ if self.contradicted_by.is_some() => {}
            Input::Message { from, .. } if from == self.me => {}
            Input::Message { from, message } => self.on_message(from, message),
            Input::Propose(data) => self.request(Body::Propose { data }),
            Input::Read(id) => self.request(Body::ReadIndex { id }),
            Input::Change(change) => self.request(Body::Change(change)),
            Input::StepDown => self.transfer_to_best(),
            Input::Synced(serial) => self.on_synced(serial),
            Input::Snapshot { term, base } => self.on_snapshot(term, base),
            Input::Compact => self.compact(),
            Input::Wall(wall) => self.wall = wall,
            Input::Timeout if now < self.deadline => {}
            Input::Timeout if self.role() == Role::Leader => self.on_heartbeat_timeout(),
            Input::Timeout => self.on_election_timeout(),
        }
    }

    fn poll_output(&mut self) -> Option<Output> {
        if self.outputs.is_empty() && std::mem::take(&mut self.is_dirty) {
            self.flush();
        }
        self.outputs.pop_front()
    }

    fn poll_timeout(&self) -> Option<Time> {
        self.contradicted_by.is_none().then_some(self.deadline)
    }
}

#[cfg(test)]
mod tests;
