//! A replica with a small driver: a disk queue, a state machine, snapshot transfers and joining.

use std::{
    collections::VecDeque,
    hash::{DefaultHasher, Hash as _, Hasher as _},
    sync::Arc,
    time::Duration,
};

use aether_consensus::raft::{
    Halt,
    proto::{
        Body, Comparison, Entry, HardState, Input, LogId, Message, Output, Payload, Raft,
        ReplicaId, Role, Write,
    },
};
use aether_core::{Protocol, Time};
use aether_sim::{Draw, NodeId};

use super::{
    ELECTION,
    checks::Event,
    disk::{Job, Machine, Queue, rows},
    group::{Command, Packet, node_of, replica},
};

#[derive(Debug)]
pub(super) enum In {
    Packet(NodeId, Packet),
    Command(Command),
    Timeout,
}

#[derive(Debug)]
pub(super) enum Out {
    Send(NodeId, Packet),
    Disk(Job),
    Event(Event),
    Sometimes(&'static str),
}

#[derive(Debug)]
pub(super) struct Member {
    pub(super) raft: Raft,
    pub(super) machine: Machine,
    pub(super) is_removed: bool,
    pub(super) halt: Option<Halt>,
    pub(super) queue: Queue,
    comparison: Comparison,
    /// What the state machine wrongly adds to the next entry.
    error: u64,
    nodes: usize,
    draw: Draw,
    next_tick: Time,
    /// The end of the current input batch. The replica's outputs are polled after this time.
    batch: Option<Time>,
    /// The received snapshot, while the replica decides whether to install it.
    offered: Option<Machine>,
    /// The last log index covered by each pending sync, and by the last completed sync.
    syncing: VecDeque<u64>,
    synced: u64,
    outputs: VecDeque<Out>,
}

impl Member {
    pub(super) fn new(raft: Raft, machine: Machine, nodes: usize, draw: Draw, now: Time) -> Self {
        Self {
            synced: raft.log().last().index,
            comparison: Comparison::new(machine.compared),
            halt: None,
            error: 0,
            raft,
            machine,
            is_removed: false,
            queue: Queue::default(),
            nodes,
            draw,
            next_tick: now,
            batch: None,
            offered: None,
            syncing: VecDeque::new(),
            outputs: VecDeque::new(),
        }
    }

    fn sometimes(&mut self, name: &'static str, happened: bool) {
        self.outputs.extend(happened.then_some(Out::Sometimes(name)));
    }

    fn on_packet(&mut self, now: Time, peer: NodeId, packet: Packet) {
        match packet {
            Packet::Raft { from, to, message } => {
                if to == self.raft.id().incarnation || matches!(message.body, Body::Join { .. }) {
                    self.raft.handle(now, Input::Message { from, message });
                }
            }
            Packet::Digest(digest) => {
                self.comparison.observe(replica(peer.0 as u8, 0).node, digest)
            }
            Packet::Fetch => {
                let snapshot = Packet::Snapshot(self.raft.term(), self.machine.clone());
                self.outputs.push_back(Out::Send(peer, snapshot));
            }
            Packet::Snapshot(term, machine) => {
                self.raft.handle(now, Input::Snapshot { term, base: machine.applied.clone() });
                self.offered = Some(machine);
            }
        }
    }

    fn on_command(&mut self, now: Time, command: Command) {
        match command {
            Command::Propose(n) => self.raft.handle(now, Input::Propose(n.to_be_bytes().into())),
            Command::Miscount => self.error = self.draw.number(1..=1 << 60),
            Command::Stall(duration) => self.queue.stalled = Some(now + duration),
            Command::Raft(input) => {
                if let Input::Read(id) = input {
                    self.outputs.push_back(Out::Event(Event::Reading(id)));
                }
                self.raft.handle(now, input);
            }
        }
    }

    fn send_digest(&mut self, now: Time) {
        self.next_tick = now + ELECTION;
        let digest = self.halt.is_none().then(|| self.comparison.digest());
        for node in (0..self.nodes).map(NodeId).filter(|node| *node != node_of(self.raft.id())) {
            self.outputs.push_back(Out::Send(node, Packet::Digest(digest)));
        }
    }

    fn on_tick(&mut self, now: Time) {
        self.send_digest(now);
        self.raft.handle(now, Input::Compact);
        let me = self.raft.id();
        let is_member = self.raft.log().membership_at(self.raft.commit()).1.contains(&me);
        if !is_member && self.raft.leader().is_none() {
            for node in (0..self.nodes).map(NodeId).filter(|node| *node != node_of(me)) {
                let message = Message { term: 0, body: Body::Join { replica: me, member_at: 0 } };
                self.outputs.push_back(Out::Send(node, Packet::Raft { from: me, to: 0, message }));
            }
        }
    }

    /// Handles the replica's outputs and runs disk jobs, until neither can make progress.
    fn drain(&mut self, now: Time) {
        while !self.is_removed {
            if let Some(output) = self.raft.poll_output() {
                self.on_output(output);
            } else if let Some(job) = self.queue.pop(now, &mut self.draw) {
                if matches!(job, Job::Sync(_)) {
                    self.synced = self.syncing.pop_front().unwrap_or(self.synced);
                }
                self.outputs.push_back(Out::Disk(job));
            } else {
                break;
            }
        }
        let is_unused = self.offered.take().is_some();
        self.sometimes("a snapshot was not needed", is_unused);
    }

    fn on_output(&mut self, output: Output) {
        match output {
            Output::Send { to, message } => self.send(to, message),
            Output::Write(write) => self.write(&write),
            Output::Sync(serial) => {
                self.syncing.push_back(self.raft.log().last().index);
                self.queue.jobs.push_back(Job::Sync(serial));
            }
            Output::Apply { index, entry } => self.apply(index, &entry),
            Output::Read { id, index } => {
                self.sometimes("a follower served a read", self.raft.role() == Role::Follower);
                self.outputs.push_back(Out::Event(Event::Read { id, index }));
            }
            Output::FetchSnapshot(source) => {
                self.outputs.push_back(Out::Send(node_of(source), Packet::Fetch));
            }
            Output::Removed => {
                self.is_removed = true;
                self.outputs.push_back(Out::Event(Event::Removed(self.raft.id())));
            }
        }
    }

    fn send(&mut self, to: ReplicaId, message: Message) {
        if let Body::Append { prev, entries, .. } = &message.body {
            let is_early = !entries.is_empty() && prev.index >= self.synced;
            self.sometimes("an entry was sent before its leader had synced it", is_early);
        }
        if let Body::Vote { .. } | Body::VoteGranted = message.body {
            let vote = Some(if message.body == Body::VoteGranted { to } else { self.raft.id() });
            self.outputs
                .push_back(Out::Event(Event::Voted(HardState { term: message.term, vote })));
        }
        self.sometimes("a follower was told to take over", message.body == Body::TimeoutNow);
        let packet = Packet::Raft { from: self.raft.id(), to: to.incarnation, message };
        self.outputs.push_back(Out::Send(node_of(to), packet));
    }

    fn write(&mut self, write: &Write) {
        let mut rows = rows(write);
        match write {
            Write::Install { .. } => {
                self.machine = self.offered.take().unwrap();
                self.comparison = Comparison::new(self.machine.compared);
                rows.push(self.machine.row());
                let (last, digest) = (self.machine.applied.last, self.machine.digest);
                self.outputs.push_back(Out::Event(Event::Installed { last, digest }));
            }
            Write::Truncate(_) => self.sometimes("entries were overwritten", true),
            _ => {}
        }
        self.queue.jobs.push_back(Job::Write(rows));
    }

    fn apply(&mut self, index: u64, entry: &Entry) {
        let Machine { applied, digest, compared } = &mut self.machine;
        assert_eq!(index, applied.last.index + 1, "entries are applied in order");
        let mut hasher = DefaultHasher::new();
        (*digest, entry, std::mem::take(&mut self.error)).hash(&mut hasher);
        (*digest, applied.last) = (hasher.finish(), LogId { term: entry.term, index });
        self.comparison.record(*digest);
        *compared = self.comparison.digest();
        if let Payload::Membership(membership) = &entry.payload {
            applied.membership = Arc::clone(membership);
        }
        let (payload, latest) = (entry.payload.clone(), Arc::clone(self.raft.log().membership()));
        let event = Event::Applied { last: applied.last, digest: *digest, payload, latest };
        self.outputs.push_back(Out::Event(event));
        self.queue.jobs.push_back(Job::Write(vec![self.machine.row()]));
        let is_early = self.raft.role() == Role::Leader && index > self.synced;
        self.sometimes("an entry was committed before its leader had synced it", is_early);
    }
}

impl Protocol for Member {
    type Input = In;
    type Output = Out;

    fn handle(&mut self, now: Time, input: In) {
        if self.is_removed {
            return;
        }
        if self.halt.is_some() {
            if now >= self.next_tick {
                self.send_digest(now);
            }
            return;
        }
        // Sending or installing a snapshot needs an up-to-date state machine, so handle pending
        // outputs first.
        let is_snapshot = matches!(input, In::Packet(_, Packet::Fetch | Packet::Snapshot(..)));
        if is_snapshot {
            self.drain(now);
        }
        match input {
            _ if self.is_removed => {}
            In::Packet(peer, packet) => self.on_packet(now, peer, packet),
            In::Command(command) => self.on_command(now, command),
            In::Timeout if now >= self.next_tick => self.on_tick(now),
            In::Timeout => self.raft.handle(now, Input::Timeout),
        }
        if self.batch.is_none() && self.draw.chance(0.1) {
            self.batch = Some(now + Duration::from_millis(10));
        }
        if is_snapshot || self.batch.is_none_or(|end| now >= end) {
            self.batch = None;
            self.drain(now);
        }
        self.halt = self.comparison.judge(now, &self.raft);
        self.sometimes("a log differed", matches!(self.halt, Some(Halt::LogDiffers { .. })));
        self.sometimes("a state differed", matches!(self.halt, Some(Halt::StateDiffers { .. })));
    }

    fn poll_output(&mut self) -> Option<Out> {
        self.outputs.pop_front()
    }

    fn poll_timeout(&self) -> Option<Time> {
        if self.halt.is_some() {
            return Some(self.next_tick);
        }
        let times = [self.raft.poll_timeout(), Some(self.next_tick), self.batch.or(self.queue.due)];
        times.into_iter().flatten().min().filter(|_| !self.is_removed)
    }
}
