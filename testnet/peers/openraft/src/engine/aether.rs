//! Aether's core, under a small driver. A crash loses all that was written since the last sync.

use std::{
    cell::{Cell, RefCell},
    collections::BTreeMap,
    rc::Rc,
    sync::Arc,
    time::Duration,
};

use aether_consensus::raft::proto::{
    Base, Body, Change, Config, Entry, HardState, Input, Log, LogId, Membership, Message, Output,
    Payload, Raft, ReplicaId, Stored, Write,
};
use aether_core::{Protocol as _, PublicKey, Time};
use tokio::{
    sync::Notify,
    task::{JoinSet, spawn_local},
    time::{Instant, sleep},
};

use super::{ELECTION, Engine, HEARTBEAT, Replica};
use crate::{
    network::Network,
    registers::{Registers, Request},
    script::{Nodes, Script},
};

const TICK: Duration = Duration::from_millis(10);
const SYNC: Duration = Duration::from_millis(5);

fn id(node: usize) -> ReplicaId {
    ReplicaId { node: PublicKey::from_bytes([node as u8; 32]), incarnation: 1 }
}

fn node_of(id: &ReplicaId) -> usize {
    id.node.as_bytes()[0].into()
}

/// The state machine, which is its own snapshot.
#[derive(Clone, Default)]
struct Machine {
    applied: Base,
    registers: Registers,
}

#[derive(Clone, Default)]
struct Disk {
    hard: HardState,
    base: Base,
    entries: BTreeMap<u64, Entry>,
    machine: Machine,
}

impl Disk {
    fn write(&mut self, write: Write) {
        match write {
            Write::HardState(hard) => self.hard = hard,
            Write::Append { index, entry } => _ = self.entries.insert(index, entry),
            Write::Truncate(remove) => self.entries.retain(|index, _| !remove.contains(index)),
            Write::Compact { base, remove } | Write::Install { base, remove } => {
                self.base = base;
                self.write(Write::Truncate(remove));
            }
        }
    }
}

#[derive(Default)]
struct Node {
    /// The replica while it runs, and its timer and syncs, which end with it.
    running: Option<(Raft, JoinSet<()>)>,
    written: Disk,
    synced: Disk,
    /// The serial of the sync that `synced` shows.
    last_sync: u64,
    is_removed: bool,
}

struct Group {
    nodes: Vec<RefCell<Node>>,
    network: Network,
    epoch: Instant,
    /// The source of read ids and election seeds.
    counter: Cell<u64>,
    /// The proposed requests. The log holds only their ids.
    requests: RefCell<BTreeMap<[u8; 8], Request>>,
    /// The index for each confirmed read.
    reads: RefCell<BTreeMap<u64, u64>>,
    changed: Notify,
    snapshots: Cell<usize>,
}

impl Group {
    fn now(&self) -> Time {
        Time::ZERO + self.epoch.elapsed()
    }

    fn next(&self) -> u64 {
        self.counter.replace(self.counter.get() + 1)
    }

    fn feed(self: &Rc<Self>, me: usize, input: Input) {
        self.feed_with(me, input, None);
    }

    /// Handles an input, which may offer a snapshot, and acts on all outputs.
    fn feed_with(self: &Rc<Self>, me: usize, input: Input, mut offered: Option<Machine>) {
        let Node { running, written, is_removed, .. } = &mut *self.nodes[me].borrow_mut();
        let Some((raft, tasks)) = running.as_mut().filter(|_| !*is_removed) else { return };
        raft.handle(self.now(), input);
        while !*is_removed && let Some(output) = raft.poll_output() {
            match output {
                Output::Send { to, message } => self.send(me, node_of(&to), message),
                Output::Write(write) => {
                    if matches!(write, Write::Install { .. }) {
                        written.machine = offered.take().expect("a snapshot was offered");
                        self.snapshots.set(self.snapshots.get() + 1);
                    }
                    written.write(write);
                }
                Output::Sync(serial) => {
                    tasks.spawn_local(Rc::clone(self).sync(me, serial, written.clone()));
                }
                Output::Apply { index, entry } => self.apply(&mut written.machine, index, entry),
                Output::Read { id, index } => _ = self.reads.borrow_mut().insert(id, index),
                Output::FetchSnapshot(source) => {
                    spawn_local(Rc::clone(self).fetch(me, node_of(&source)));
                }
                Output::Removed => *is_removed = true,
            }
            self.changed.notify_waiters();
        }
    }

    fn apply(&self, machine: &mut Machine, index: u64, entry: Entry) {
        assert_eq!(index, machine.applied.last.index + 1, "entries are applied in order");
        machine.applied.last = LogId { term: entry.term, index };
        match entry.payload {
            Payload::Blank => {}
            Payload::Data(id) => _ = machine.registers.apply(self.requests.borrow()[&*id]),
            Payload::Membership(membership) => machine.applied.membership = membership,
        }
    }

    fn send(self: &Rc<Self>, from: usize, to: usize, message: Message) {
        let group = Rc::clone(self);
        spawn_local(async move {
            if group.network.carry(from, to).await {
                group.feed(to, Input::Message { from: id(from), message });
            }
        });
    }

    async fn sync(self: Rc<Self>, me: usize, serial: u64, image: Disk) {
        sleep(SYNC).await;
        // Timers that are due together fire in any order, and a disk never goes back.
        let mut node = self.nodes[me].borrow_mut();
        if serial > node.last_sync {
            (node.synced, node.last_sync) = (image, serial);
            drop(node);
            self.feed(me, Input::Synced(serial));
        }
    }

    async fn fetch(self: Rc<Self>, me: usize, source: usize) -> Option<()> {
        self.network.carry(me, source).await.then_some(())?;
        let (term, machine) = {
            let node = self.nodes[source].borrow();
            (node.running.as_ref()?.0.term(), node.written.machine.clone())
        };
        self.network.carry(source, me).await.then_some(())?;
        self.feed_with(me, Input::Snapshot { term, base: machine.applied.clone() }, Some(machine));
        Some(())
    }

    /// Waits until a node's state machine has the answer.
    async fn answer(&self, node: usize, find: impl Fn(&Machine) -> Option<u64>) -> u64 {
        loop {
            if let Some(answer) = find(&self.nodes[node].borrow().written.machine) {
                return answer;
            }
            self.changed.notified().await;
        }
    }
}

pub(crate) struct Aether(Rc<Group>);

impl Engine for Aether {
    const NAME: &str = "aether";

    fn new(script: &Script, network: Network) -> Self {
        let (voters, target) = ((0..script.voters).map(id).collect(), script.voters as u8);
        let membership = Arc::new(Membership { voters, target, ..Membership::default() });
        let base = Base { last: LogId { term: 1, index: 1 }, membership };
        let mut founder = Disk { base: base.clone(), ..Disk::default() };
        (founder.hard.term, founder.machine.applied) = (1, base);
        let disks = std::iter::repeat_n(founder, script.voters).chain([Disk::default()]);
        Self(Rc::new(Group {
            nodes: disks.map(|synced| RefCell::new(Node { synced, ..Node::default() })).collect(),
            network,
            #[expect(clippy::disallowed_methods, reason = "the driver owns the clock")]
            epoch: Instant::now(),
            counter: Cell::new(script.seed << 32),
            requests: RefCell::default(),
            reads: RefCell::default(),
            changed: Notify::new(),
            snapshots: Cell::new(0),
        }))
    }

    async fn start(&self, me: usize) {
        let (group, mut node) = (Rc::clone(&self.0), self.0.nodes[me].borrow_mut());
        let Disk { hard, base, entries, machine } = node.synced.clone();
        let log = Log::new(base, entries.into_values());
        let stored = Stored { hard, log, applied: machine.applied.last.index };
        stored.check().expect("no crash corrupts a disk");
        let timing = Config { heartbeat: HEARTBEAT, election: ELECTION, ..Config::default() };
        let config = Config { retain: 200, max_retain: 1000, ..timing };
        let raft = Raft::new(id(me), config, stored, group.next(), group.now());
        let mut tasks = JoinSet::new();
        tasks.spawn_local(async move {
            loop {
                sleep(TICK).await;
                group.feed(me, Input::Timeout);
            }
        });
        (node.running, node.written, node.last_sync) =
            (Some((raft, tasks)), node.synced.clone(), 0);
    }

    async fn crash(&self, node: usize) {
        self.0.nodes[node].borrow_mut().running = None;
    }

    async fn write(&self, node: usize, request: Request) -> Option<u64> {
        let data = request.id.to_be_bytes();
        self.0.requests.borrow_mut().insert(data, request);
        self.0.feed(node, Input::Propose(data.into()));
        Some(self.0.answer(node, |it| it.registers.replies.get(&request.id).copied()).await)
    }

    async fn read(&self, node: usize, key: usize) -> Option<u64> {
        let read = self.0.next();
        self.0.feed(node, Input::Read(read));
        let find = |machine: &Machine| {
            let index = *self.0.reads.borrow().get(&read)?;
            (machine.applied.last.index >= index).then_some(machine.registers.values[key])
        };
        Some(self.0.answer(node, find).await)
    }

    async fn compact(&self) {
        (0..self.0.nodes.len()).for_each(|node| self.0.feed(node, Input::Compact));
    }

    async fn replace(&self, new: usize, voters: &Nodes) {
        let (nodes, join) = (0..self.0.nodes.len(), Body::Join { replica: id(new), member_at: 0 });
        let old = nodes.clone().find(|node| !voters.contains(node)).expect("one node leaves");
        let joiner = self.0.nodes[new].borrow();
        let is_up = joiner.running.is_some();
        let has_joined = joiner.written.machine.applied.membership.contains(&id(new));
        drop(joiner);
        if has_joined {
            self.0.feed(new, Input::Change(Change::Remove(id(old))));
        } else if is_up {
            nodes.for_each(|to| self.0.send(new, to, Message { term: 0, body: join.clone() }));
        }
    }

    fn replica(&self, node: usize) -> Replica {
        let Machine { applied, registers } = self.0.nodes[node].borrow().written.machine.clone();
        Replica { registers, voters: applied.membership.voters.iter().map(node_of).collect() }
    }

    fn snapshots(&self) -> usize {
        self.0.snapshots.get()
    }
}
