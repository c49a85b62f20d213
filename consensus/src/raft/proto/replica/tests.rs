//! Scripted tests, and the in-memory network that they run on.
//!
//! The topics follow the integration tests of raft-rs.
//!
//! | topic | file |
//! |---|---|
//! | terms, votes, timeouts, pre-vote, stickiness, check-quorum | `election` |
//! | appends, repair (figure 7), rejection hints, commit rules (figure 8) | `replication` |
//! | commitment by a follower | `early_commit` |
//! | probing, windows, batching, the limit on uncommitted entries | `flow` |
//! | compaction, snapshots | `snapshots` |
//! | ReadIndex | `reads` |
//! | leadership transfer | `transfer` |
//! | learners, membership changes, incarnations | `membership` |
//! | asynchronous syncs, restarts, damaged stores | `disk` |
//! | logs and states that differ | `comparison` |
//!
//! | does not apply | why |
//! |---|---|
//! | joint consensus, demotion | one member is added, promoted or removed at a time |
//! | lease reads | no clock is trusted |
//! | priorities, group commit | all voters are equal |
//! | switching pre-vote, check-quorum, forwarding or commit notices off | they are always on |
//! | commit indexes in votes | a membership is in force once appended, not once applied |
//! | snapshots that are pushed, requested or reported | a follower pulls when told `Compacted` |
//! | fetching entries asynchronously, paging applied entries | the log is in memory |
//! | reports of unreachable peers | a follower that makes no progress is probed |

mod comparison;
mod disk;
mod early_commit;
mod election;
mod flow;
mod membership;
mod reads;
mod replication;
mod snapshots;
mod transfer;

use std::time::Duration;

use super::*;
use crate::raft::proto::{Base, Change, Entry, LogId, Membership};

const HEARTBEAT: Duration = Duration::from_millis(100);
const ELECTION: Duration = Duration::from_secs(1);

/// Replica `n` runs on the node with the same number, unless a test says otherwise.
fn id(n: usize) -> ReplicaId {
    ReplicaId { node: PublicKey::from_bytes([n as u8; 32]), incarnation: n as u64 }
}

const fn at(term: u64, index: u64) -> LogId {
    LogId { term, index }
}

fn entries(terms: &[u64]) -> Vec<Entry> {
    terms.iter().map(|term| Entry { term: *term, time: 0, payload: Payload::Blank }).collect()
}

fn append(prev: LogId, terms: &[u64], commit: u64) -> Body {
    Body::Append { prev, entries: entries(terms), commit }
}

fn members(voters: &[usize], learners: &[usize]) -> Arc<Membership> {
    let ids = |set: &[usize]| set.iter().copied().map(id).collect();
    Arc::new(Membership {
        voters: ids(voters),
        learners: ids(learners),
        target: voters.len() as u8,
    })
}

/// Returns a disk with entries of the given terms.
fn stored(membership: &Arc<Membership>, terms: &[u64]) -> Stored {
    let base = Base { last: at(0, 0), membership: Arc::clone(membership) };
    let hard = HardState { term: terms.last().copied().unwrap_or(0), vote: None };
    Stored { hard, log: Log::new(base, entries(terms)), applied: 0 }
}

fn save(disk: &mut Stored, write: Write) {
    match write {
        Write::HardState(hard) => disk.hard = hard,
        Write::Append { index, entry } => {
            assert_eq!(index, disk.log.indexes().end);
            disk.log.push(entry);
        }
        Write::Truncate(remove) => {
            assert_eq!(remove.end, disk.log.indexes().end);
            disk.log.truncate(remove.start);
        }
        Write::Compact { base, remove } => {
            assert_eq!(remove, disk.log.indexes().start..base.last.index + 1);
            disk.log.compact(base.last);
            assert_eq!(disk.log.base(), &base);
        }
        Write::Install { base, remove } => {
            assert_eq!(remove, disk.log.indexes());
            (disk.applied, disk.log) = (base.last.index, Log::new(base, []));
        }
    }
}

struct Node {
    raft: Raft,
    disk: Stored,
    /// The writes, applied entries and syncs that have not reached the disk.
    tail: VecDeque<Output>,
    /// Whether syncs complete only when the test calls `Net::sync`.
    is_slow: bool,
    /// The outputs that report reads, snapshot requests and removals.
    events: Vec<Output>,
}

/// Replicas with a common clock. Nothing happens unless a test asks for it.
struct Net {
    nodes: Vec<Node>,
    config: Config,
    now: Time,
    flying: VecDeque<(usize, usize, Message)>,
    isolated: BTreeSet<usize>,
    /// The entries applied by any replica, by index.
    chosen: BTreeMap<u64, Entry>,
}

impl Net {
    fn of(config: Config, disks: impl IntoIterator<Item = Stored>) -> Self {
        let (flying, isolated, chosen) = Default::default();
        let mut net = Self { nodes: Vec::new(), config, now: Time::ZERO, flying, isolated, chosen };
        disks.into_iter().for_each(|disk| _ = net.add(id(net.nodes.len()), disk));
        net
    }

    /// Starts one voter for each log.
    fn with_logs(logs: &[&[u64]]) -> Self {
        let membership = members(&Vec::from_iter(0..logs.len()), &[]);
        Self::of(Config::default(), logs.iter().map(|terms| stored(&membership, terms)))
    }

    /// Starts a group in which replica 0 leads term 1, and all have applied its blank entry.
    fn led_with(config: Config, voters: usize, learners: usize) -> Self {
        let all = Vec::from_iter(0..voters + learners);
        let membership = members(&all[..voters], &all[voters..]);
        let mut net = Self::of(config, all.iter().map(|_| stored(&membership, &[])));
        net.elect(0);
        net
    }

    fn led(voters: usize) -> Self {
        Self::led_with(Config::default(), voters, 0)
    }

    fn add(&mut self, me: ReplicaId, disk: Stored) -> usize {
        let raft = Raft::new(me, self.config, disk.clone(), me.incarnation, self.now);
        let (tail, events) = Default::default();
        self.nodes.push(Node { raft, disk, tail, is_slow: false, events });
        self.nodes.len() - 1
    }

    /// Restarts a replica, which loses all that is not synced.
    fn restart(&mut self, n: usize) {
        let node = &mut self.nodes[n];
        node.tail.clear();
        node.raft = Raft::new(node.raft.id(), self.config, node.disk.clone(), n as u64, self.now);
    }

    fn inputs(&mut self, n: usize, inputs: impl IntoIterator<Item = Input>) {
        let node = &mut self.nodes[n];
        inputs.into_iter().for_each(|input| node.raft.handle(self.now, input));
        while let Some(output) = node.raft.poll_output() {
            if let Output::Apply { index, entry } = &output {
                assert_eq!(self.chosen.entry(*index).or_insert_with(|| entry.clone()), entry);
            }
            match output {
                Output::Send { to, message } => {
                    self.flying.push_back((n, to.incarnation as usize, message));
                }
                Output::Write(_) | Output::Apply { .. } | Output::Sync(_) => {
                    node.tail.push_back(output);
                }
                event => node.events.push(event),
            }
        }
    }

    fn input(&mut self, n: usize, input: Input) {
        self.inputs(n, [input]);
    }

    /// Completes a replica's oldest sync. Returns whether there was one.
    fn sync(&mut self, n: usize) -> bool {
        let Node { tail, disk, .. } = &mut self.nodes[n];
        if !tail.iter().any(|output| matches!(output, Output::Sync(_))) {
            return false;
        }
        loop {
            match tail.pop_front().unwrap() {
                Output::Write(write) => save(disk, write),
                Output::Apply { index, .. } => {
                    assert_eq!(std::mem::replace(&mut disk.applied, index), index - 1);
                }
                Output::Sync(serial) => break self.input(n, Input::Synced(serial)),
                _ => unreachable!(),
            }
        }
        true
    }

    fn sync_all(&mut self) {
        for n in 0..self.nodes.len() {
            while !self.nodes[n].is_slow && self.sync(n) {}
        }
    }

    /// Delivers messages and completes syncs until nothing is left. Drops messages for which
    /// `passes` returns `false`.
    fn settle_with(&mut self, mut passes: impl FnMut(usize, usize, &Body) -> bool) {
        self.sync_all();
        for _ in 0..10_000 {
            let Some((from, to, message)) = self.flying.pop_front() else { return };
            let is_cut = self.isolated.contains(&from) != self.isolated.contains(&to);
            if !is_cut && to < self.nodes.len() && passes(from, to, &message.body) {
                self.input(to, Input::Message { from: self[from].id(), message });
                self.sync_all();
            }
        }
        panic!("the replicas never fall silent");
    }

    fn settle(&mut self) {
        self.settle_with(|_, _, _| true);
    }

    /// Gives a replica an input, and runs the network until it is idle.
    fn ask(&mut self, n: usize, input: Input) {
        self.input(n, input);
        self.settle();
    }

    fn propose(&mut self, n: usize) {
        self.ask(n, proposal());
    }

    /// Takes the messages in flight to a replica, and drops all others.
    fn take(&mut self, n: usize) -> Vec<Body> {
        self.flying.drain(..).filter(|(_, to, _)| *to == n).map(|(.., it)| it.body).collect()
    }

    /// Injects a message, and returns the replies to its sender.
    fn tell(&mut self, from: usize, to: usize, term: u64, body: Body) -> Vec<Body> {
        self.input(to, Input::Message { from: id(from), message: Message { term, body } });
        self.sync_all();
        self.take(from)
    }

    /// Advances the clock until no replica considers a leader alive, and fires the timer of replica
    /// `n` only.
    fn time_out(&mut self, n: usize) {
        self.now = self.now + 2 * ELECTION;
        self.input(n, Input::Timeout);
    }

    fn elect(&mut self, n: usize) {
        self.time_out(n);
        self.settle();
        assert_eq!(self[n].role(), Role::Leader);
    }

    /// Fires the heartbeat timer of leader `n`, and no other timer.
    fn beat(&mut self, n: usize) {
        self.now = self.now + HEARTBEAT;
        self.input(n, Input::Timeout);
    }

    /// Advances time on all replicas.
    fn run(&mut self, duration: Duration) {
        let end = self.now + duration;
        while self.now < end {
            self.now = self.now + HEARTBEAT / 2;
            (0..self.nodes.len()).for_each(|n| self.input(n, Input::Timeout));
            self.settle();
        }
    }

    /// Partitions these replicas from the others, and heals all earlier partitions.
    fn isolate(&mut self, side: &[usize]) {
        self.isolated = side.iter().copied().collect();
    }

    fn terms(&self, n: usize) -> Vec<u64> {
        self[n].log().indexes().map(|index| self[n].log().entry(index).unwrap().term).collect()
    }

    fn commits(&self) -> Vec<u64> {
        self.nodes.iter().map(|node| node.raft.commit()).collect()
    }

    fn leaders(&self) -> Vec<usize> {
        (0..self.nodes.len()).filter(|n| self[*n].role() == Role::Leader).collect()
    }

    fn events(&mut self, n: usize) -> Vec<Output> {
        std::mem::take(&mut self.nodes[n].events)
    }

    /// Returns the voters and the learners in a replica's latest membership.
    fn members(&self, n: usize) -> [Vec<u64>; 2] {
        let Membership { voters, learners, .. } = &**self[n].log().membership();
        [voters, learners].map(|set| set.iter().map(|id| id.incarnation).collect())
    }
}

impl std::ops::Index<usize> for Net {
    type Output = Raft;

    fn index(&self, n: usize) -> &Raft {
        &self.nodes[n].raft
    }
}

/// Returns a proposal that counts as 100 bytes in the log.
fn proposal() -> Input {
    Input::Propose([7; 36].into())
}

fn remove(n: usize) -> Input {
    Input::Change(Change::Remove(id(n)))
}

const fn vote(last: LogId) -> Body {
    Body::Vote { last, is_transfer: false }
}

/// A filter that delivers election messages, but drops everything that the new leader sends.
const fn only_votes(_: usize, _: usize, body: &Body) -> bool {
    use Body::{PreVote, PreVoteGranted, Stale, Vote, VoteGranted};
    matches!(body, PreVote { .. } | PreVoteGranted | Vote { .. } | VoteGranted | Stale)
}
