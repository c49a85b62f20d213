//! The state of the Raft model, its transitions and its invariants.

use std::{
    collections::{BTreeMap, VecDeque},
    hash::{DefaultHasher, Hash, Hasher},
    sync::{Arc, OnceLock},
    time::Duration,
};

use aether_consensus::raft::proto::{
    Base, Body, Change, Config, Entry, HardState, Input, Log, LogId, Membership, Message, Output,
    Payload, Raft, ReplicaId, Role, Stored, Write,
};
use aether_core::{Protocol as _, PublicKey, Time};

/// The remaining number of events of each kind that the model may inject.
#[derive(Clone, Copy, Debug, PartialEq, Hash)]
pub(super) struct Budget {
    pub(super) elections: u8,
    pub(super) heartbeats: u8,
    pub(super) proposals: u8,
    /// Proposals at followers.
    pub(super) forwarded: u8,
    pub(super) reads: u8,
    pub(super) removals: u8,
    pub(super) deviations: u8,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Stimulus {
    Election,
    Heartbeat,
    Proposal,
    Forward,
    Read,
    Removal(usize),
}

#[derive(Clone, Debug, PartialEq, Hash)]
pub(super) enum Event {
    Message { from: usize, to: usize, message: Message },
    Synced(usize, u64),
}

fn id(n: usize) -> ReplicaId {
    ReplicaId { node: PublicKey::from_bytes([n as u8; 32]), incarnation: n as u64 }
}

fn start(n: usize, stored: Stored) -> Raft {
    let (heartbeat, election) = (Duration::ZERO, Duration::ZERO);
    // One entry per append, so that a follower can stop anywhere in a leader's log.
    let config = Config { heartbeat, election, max_append: 1, ..Config::default() };
    Raft::new(id(n), config, stored, 0, Time::ZERO)
}

#[derive(Clone, Debug, PartialEq)]
struct Node {
    raft: Raft,
    hard: HardState,
    entries: Vec<Entry>,
    applied: u64,
    /// The writes, applied entries and syncs that have not reached the disk.
    tail: VecDeque<Output>,
    is_removed: bool,
    /// The cached hash of the other fields, since most transitions leave most nodes unchanged.
    digest: OnceLock<u64>,
}

impl Hash for Node {
    fn hash<H: Hasher>(&self, state: &mut H) {
        state.write_u64(*self.digest.get_or_init(|| {
            let Self { raft, hard, entries, applied, tail, is_removed, .. } = self;
            let mut hasher = DefaultHasher::new();
            (raft, hard, entries, applied, tail, is_removed).hash(&mut hasher);
            hasher.finish()
        }));
    }
}

impl Node {
    /// Makes the first `count` outputs in `tail` durable.
    fn save(&mut self, count: usize) {
        for output in self.tail.drain(..count) {
            match output {
                Output::Write(Write::HardState(hard)) => self.hard = hard,
                Output::Write(Write::Append { entry, .. }) => self.entries.push(entry),
                Output::Write(Write::Truncate(it)) => self.entries.truncate(it.start as usize - 1),
                Output::Apply { index, .. } => self.applied = index,
                _ => {}
            }
        }
    }
}

#[derive(Clone, Debug, PartialEq, Hash)]
pub(super) struct World {
    nodes: [Arc<Node>; 3],
    pub(super) queue: VecDeque<Event>,
    pub(super) aside: Vec<Event>,
    pub(super) cut: Option<usize>,
    pub(super) budget: Budget,
    leaders: BTreeMap<u64, usize>,
    committed: Vec<Entry>,
    /// The commit index at the start of each read, by id.
    reads: Vec<u64>,
    /// The invariant that was violated on the path to this state.
    pub(super) violation: Option<&'static str>,
}

impl World {
    pub(super) fn new(voters: usize, budget: Budget) -> Self {
        let (voters, learners) = ((0..voters).map(id).collect(), (voters..3).map(id).collect());
        let membership = Arc::new(Membership { voters, learners, target: 3 });
        let log = Log::new(Base { last: LogId::default(), membership }, []);
        let node = |n| Node {
            raft: start(n, Stored { log: log.clone(), ..Stored::default() }),
            hard: HardState::default(),
            entries: Vec::new(),
            applied: 0,
            tail: VecDeque::new(),
            is_removed: false,
            digest: OnceLock::new(),
        };
        let mut world = Self {
            nodes: [0, 1, 2].map(node).map(Arc::new),
            queue: VecDeque::new(),
            aside: Vec::new(),
            cut: None,
            budget,
            leaders: BTreeMap::new(),
            committed: Vec::new(),
            reads: Vec::new(),
            violation: None,
        };
        world.input(0, Input::Timeout);
        world.settle();
        world
    }

    fn node(&mut self, n: usize) -> &mut Node {
        let node = Arc::make_mut(&mut self.nodes[n]);
        node.digest.take();
        node
    }

    fn ensure(&mut self, holds: bool, rule: &'static str) {
        self.violation = self.violation.or((!holds).then_some(rule));
    }

    pub(super) fn unsynced(&self, n: usize) -> usize {
        self.nodes[n].tail.len()
    }

    pub(super) fn is_message_next(&self) -> bool {
        matches!(self.queue.front(), Some(Event::Message { .. }))
    }

    /// Whether an entry from after the first term is committed: a membership change if `is_change`,
    /// and otherwise data.
    pub(super) fn has_committed_late(&self, is_change: bool) -> bool {
        let mut late = self.committed.iter().filter(|entry| entry.term > 1);
        late.any(|entry| match entry.payload {
            Payload::Blank => false,
            Payload::Data(_) => !is_change,
            Payload::Membership(_) => is_change,
        })
    }

    /// Returns the stimuli still possible at a replica.
    pub(super) fn stimuli(&self, n: usize) -> impl Iterator<Item = Stimulus> {
        let (budget, leads) = (self.budget, self.nodes[n].raft.role() == Role::Leader);
        let removals = (0..3).filter(move |other| *other != n).map(Stimulus::Removal);
        [
            (Stimulus::Election, budget.elections),
            (Stimulus::Heartbeat, budget.heartbeats),
            (Stimulus::Proposal, budget.proposals),
            (Stimulus::Forward, budget.forwarded),
            (Stimulus::Read, budget.reads),
        ]
        .into_iter()
        .chain(removals.map(move |removal| (removal, budget.removals)))
        .filter(move |(stimulus, left)| {
            *left > 0 && leads != matches!(stimulus, Stimulus::Election | Stimulus::Forward)
        })
        .map(|(stimulus, _)| stimulus)
    }

    pub(super) fn stimulate(&mut self, n: usize, stimulus: Stimulus, cut: Option<usize>) {
        let budget = &mut self.budget;
        let (left, input) = match stimulus {
            Stimulus::Election => (&mut budget.elections, Input::Timeout),
            Stimulus::Heartbeat => (&mut budget.heartbeats, Input::Timeout),
            Stimulus::Proposal => (&mut budget.proposals, Input::Propose([n as u8].into())),
            Stimulus::Forward => (&mut budget.forwarded, Input::Propose([n as u8].into())),
            Stimulus::Read => {
                self.reads.push(self.committed.len() as u64);
                (&mut budget.reads, Input::Read(self.reads.len() as u64 - 1))
            }
            Stimulus::Removal(it) => (&mut budget.removals, Input::Change(Change::Remove(id(it)))),
        };
        *left -= 1;
        self.cut = cut;
        self.input(n, input);
        self.forget_cut();
    }

    /// Heals the partition once the queue is empty, so that states that differ only in the
    /// partition are merged.
    fn forget_cut(&mut self) {
        self.cut.take_if(|_| self.queue.is_empty());
    }

    pub(super) fn crash(&mut self, n: usize, kept: usize) {
        let node = self.node(n);
        node.save(kept);
        node.tail.clear();
        let log = Log::new(node.raft.log().base().clone(), node.entries.iter().cloned());
        let stored = Stored { hard: node.hard, log, applied: node.applied };
        let is_sound = stored.check().is_ok();
        node.raft = start(n, stored);
        self.ensure(is_sound, "a crash leaves a sound disk");
        let survives = |event: &Event| !matches!(event, Event::Synced(at, _) if *at == n);
        self.queue.retain(survives);
        self.aside.retain(survives);
    }

    pub(super) fn next(&mut self) {
        let event = self.queue.pop_front().unwrap();
        self.happen(event);
    }

    pub(super) fn settle(&mut self) {
        while !self.queue.is_empty() {
            self.next();
        }
    }

    pub(super) fn happen(&mut self, event: Event) {
        match event {
            Event::Message { from, to, message } => {
                self.input(to, Input::Message { from: id(from), message });
            }
            Event::Synced(n, serial) => {
                let node = self.node(n);
                let position = node.tail.iter().position(|it| *it == Output::Sync(serial));
                node.save(position.map_or(0, |position| position + 1));
                self.input(n, Input::Synced(serial));
            }
        }
        self.forget_cut();
    }

    fn input(&mut self, n: usize, input: Input) {
        if self.nodes[n].is_removed {
            return;
        }
        self.node(n).raft.handle(Time::ZERO, input);
        while let Some(output) = self.node(n).raft.poll_output() {
            self.on_output(n, output);
        }
        let raft = &self.nodes[n].raft;
        if raft.role() == Role::Leader {
            let is_only = *self.leaders.entry(raft.term()).or_insert(n) == n;
            let is_outdated = self.committed.last().is_some_and(|last| last.term > raft.term());
            let has_all = raft.log().entry(self.committed.len() as u64) == self.committed.last();
            self.ensure(is_only, "a term has one leader");
            self.ensure(has_all || is_outdated, "a leader has all that earlier terms committed");
        }
    }

    fn on_output(&mut self, n: usize, output: Output) {
        match &output {
            Output::Send { to, message } => {
                let to = to.incarnation as usize;
                let is_cut = self.cut.is_some_and(|cut| cut == n || cut == to);
                if !is_cut && !matches!(message.body, Body::Join { .. }) {
                    self.queue.push_back(Event::Message { from: n, to, message: message.clone() });
                }
                return;
            }
            Output::Read { id, index } => {
                let is_fresh = *index >= self.reads[*id as usize];
                return self.ensure(is_fresh, "a read covers all that was committed before it");
            }
            Output::Removed => return self.node(n).is_removed = true,
            Output::FetchSnapshot(_) => unreachable!("nothing is compacted"),
            Output::Sync(serial) => self.queue.push_back(Event::Synced(n, *serial)),
            Output::Apply { index, entry } => self.on_apply(n, *index as usize - 1, entry),
            Output::Write(_) => {}
        }
        self.node(n).tail.push_back(output);
    }

    fn on_apply(&mut self, n: usize, position: usize, entry: &Entry) {
        if position == self.committed.len() {
            self.committed.push(entry.clone());
            let voters = &self.nodes[n].raft.log().membership().voters;
            let disks = voters.iter().map(|id| &self.nodes[id.incarnation as usize].entries);
            let holders = disks.filter(|disk| disk.get(position) == Some(entry)).count();
            self.ensure(2 * holders > voters.len(), "a committed entry is on a majority's disks");
        }
        self.ensure(self.committed.get(position) == Some(entry), "all apply the same entries");
    }
}
