//! A simulated node: replicas of the control space and partitions, a rebalancer and operations,
//! wired as in the driver.

mod peers;
mod rebalancing;
mod serving;

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use aether_core::{Hash, Protocol, PublicKey, SecretKey, Time};
use aether_crdt::proto::{
    id::{EntryId, Position},
    map::{Action, Edit},
    partitions::{
        MemberStatus, Partitioning, Placement, Rebalancer,
        placement::{config, members},
        rebalancer,
    },
    replica::Replica,
    rows::Changes,
    space::Genesis,
    time::Wall,
};

use super::{
    Command, Event,
    operation::{Coordinated, Operation},
    packet::Packet,
    space_index::SpaceIndex,
};
use crate::feeds::host::{self, Host, Rows};

#[derive(Debug)]
pub(super) enum Input {
    Up(PublicKey),
    Down(PublicKey),
    Packet { from: PublicKey, packet: Packet },
    Command(Command),
    Persisted(SpaceIndex, u64),
    Opened(SpaceIndex),
    Dropped(SpaceIndex),
    Timeout,
}

#[derive(Debug)]
pub(super) enum Output {
    Send { to: PublicKey, packet: Packet },
    Persist { place: SpaceIndex, generation: u64, changes: Changes, own: Vec<EntryId> },
    Open(SpaceIndex),
    Drop { place: SpaceIndex, rows: Vec<Vec<u8>> },
    Observed(Event),
    Sometimes(&'static str),
}

/// The purpose of a request to another node.
#[derive(Clone, Copy, Debug)]
enum Purpose {
    Rebalance { partition: u16, epoch: u64, digest: Hash },
    Operation(u64),
}

/// The action to take once a write is synced locally.
#[derive(Clone, Debug)]
pub(super) enum Waiting {
    Nothing,
    Coordinate(Coordinated),
    /// Acknowledge the write of this key to the user.
    Hint(u32),
}

#[derive(Debug)]
pub(super) struct Node {
    genesis: Genesis,
    key: SecretKey,
    pub(super) me: PublicKey,
    partitioning: Partitioning,
    seed: [u8; 32],
    wall: (Time, Wall),
    pub(super) hosts: BTreeMap<SpaceIndex, Host>,
    /// The frozen partition replicas, and whether each has been reported as frozen.
    frozen: BTreeMap<SpaceIndex, bool>,
    peers: BTreeSet<PublicKey>,
    /// The spaces that peers offer.
    offers: BTreeSet<(PublicKey, SpaceIndex)>,
    pub(super) rebalancer: Rebalancer,
    /// The control space's rows when the member list was last read.
    loaded: Rows,
    requests: BTreeMap<u64, (PublicKey, Time, Purpose)>,
    /// Writes not yet synced locally, in order.
    writing: BTreeMap<SpaceIndex, VecDeque<Waiting>>,
    /// Writes waiting for other owners' acknowledgements.
    coordinated: Vec<Coordinated>,
    pub(super) operations: BTreeMap<u64, Operation>,
    last: u64,
    outputs: VecDeque<Output>,
}

impl Node {
    pub(super) fn new(
        genesis: Genesis,
        key: SecretKey,
        seed: [u8; 32],
        partitioning: Partitioning,
    ) -> Self {
        let me = key.public();
        // Responses from before a crash may still arrive, so use fresh request numbers.
        let first = seed.first_chunk().map_or(0, |bytes| u64::from_be_bytes(*bytes) >> 1);
        Self {
            rebalancer: Rebalancer::new(rebalancer::Config::default(), me),
            genesis,
            key,
            me,
            partitioning,
            seed,
            wall: (Time::ZERO, Wall::default()),
            hosts: BTreeMap::new(),
            frozen: BTreeMap::new(),
            peers: BTreeSet::new(),
            offers: BTreeSet::new(),
            loaded: Rows::new(),
            requests: BTreeMap::new(),
            writing: BTreeMap::new(),
            coordinated: Vec::new(),
            operations: BTreeMap::new(),
            last: first,
            outputs: VecDeque::new(),
        }
    }

    /// Starts the node from the state on disk.
    pub(super) fn start(&mut self, now: Time, wall: Wall, hosts: BTreeMap<SpaceIndex, Host>) {
        self.wall = (now, wall);
        for partition in hosts.keys().filter_map(|place| place.partition()) {
            self.rebalancer.handle(now, rebalancer::Input::Opened { partition });
        }
        self.hosts = hosts;
        self.settle(now);
    }

    pub(super) fn push(&mut self, output: Output) {
        self.outputs.push_back(output);
    }

    pub(super) fn is_frozen(&self, place: SpaceIndex) -> bool {
        self.frozen.contains_key(&place)
    }

    pub(super) fn number(&mut self) -> u64 {
        self.last += 1;
        self.last
    }

    fn send(&mut self, to: PublicKey, packet: Packet) {
        self.outputs.push_back(Output::Send { to, packet });
    }

    fn placement(&self) -> Option<&Placement> {
        self.rebalancer.placement()
    }

    fn host(&mut self, now: Time, place: SpaceIndex, input: host::Input) {
        if let Some(host) = self.hosts.get_mut(&place) {
            host.handle(now, input);
            self.drain(place);
        }
    }

    fn drain(&mut self, place: SpaceIndex) {
        while let Some(output) = self.hosts.get_mut(&place).and_then(Protocol::poll_output) {
            match output {
                host::Output::Send { to, packet } => self.send(to, Packet::Space(place, packet)),
                host::Output::Persist { generation, changes, own } => {
                    self.outputs.push_back(Output::Persist { place, generation, changes, own });
                }
                host::Output::Written(entry, _) => self.written(place, entry),
                host::Output::Sometimes(name) => self.outputs.push_back(Output::Sometimes(name)),
                host::Output::Refused(why) => self.violated(format!("a write is refused: {why}")),
                host::Output::Forked(feed, _) => self.violated(format!("{feed:?} is forked")),
                host::Output::Faulted(peer, fault) => {
                    self.violated(format!("{peer} is blamed for {fault:?}"));
                }
                host::Output::Violated(what) => self.violated(what),
                host::Output::Outrun => self.violated("the disk is an old copy".to_owned()),
                host::Output::Warned(warning) => self.violated(format!("it warns of {warning:?}")),
            }
        }
    }

    fn violated(&mut self, what: String) {
        self.outputs.push_back(Output::Observed(Event::Violated(what)));
    }

    fn on_command(&mut self, now: Time, command: Command) {
        let edit = match command {
            Command::Found => Edit::new(config(), [], Action::Put(self.partitioning.encode())),
            Command::SetStatus(status) => {
                let is_last = self.placement().is_none_or(|placement| {
                    let others = placement.members().iter().filter(|(peer, _)| **peer != self.me);
                    others.filter(|(_, status)| **status == MemberStatus::Joined).count() == 0
                });
                if status != Some(MemberStatus::Joined) && is_last {
                    return;
                }
                let to_byte = |status: MemberStatus| Action::Put(vec![status.to_byte()]);
                let action = status.map_or(Action::Remove, to_byte);
                Edit::new(members(), *self.me.as_bytes(), action)
            }
            Command::Put(key, level) => return self.put(now, key, level),
            Command::Get(key, level) => return self.read(now, key, level),
        };
        let edit = edit.expect("within the limits");
        self.writing.entry(SpaceIndex::CONTROL).or_default().push_back(Waiting::Nothing);
        self.host(now, SpaceIndex::CONTROL, host::Input::Edit(vec![edit]));
    }

    /// Processes all pending work.
    fn settle(&mut self, now: Time) {
        self.reload(now);
        self.ack_writes(now);
        loop {
            self.freeze(now);
            match self.rebalancer.poll_output() {
                Some(output) => self.keep(now, output),
                None => break,
            }
        }
        let is_leaving = self.placement().and_then(|all| all.members().get(&self.me));
        let progress = self.rebalancer.progress();
        let control = self.writing.get(&SpaceIndex::CONTROL).is_none_or(VecDeque::is_empty);
        if is_leaving == Some(&MemberStatus::Leaving)
            && progress.owned + progress.parting == 0
            && control
        {
            self.on_command(now, Command::SetStatus(None));
        }
    }

    fn on_timeout(&mut self, now: Time) {
        let due =
            self.hosts.iter().filter(|(_, host)| host.poll_timeout().is_some_and(|at| at <= now));
        for place in due.map(|(place, _)| *place).collect::<Vec<_>>() {
            self.host(now, place, host::Input::Timeout);
        }
        let late = self.requests.iter().filter(|(_, (_, until, _))| *until <= now);
        for id in late.map(|(id, _)| *id).collect::<Vec<_>>() {
            if let Some((peer, _, what)) = self.requests.remove(&id) {
                self.on_response(now, peer, what, None);
            }
        }
        self.tick_operations(now);
        self.rebalancer.handle(now, rebalancer::Input::Timeout);
    }
}

/// The sender of a request.
#[derive(Clone, Copy, Debug)]
pub(super) struct Requester(pub(super) PublicKey);

/// Returns the ids of a replica's synced entries.
pub(super) fn entries(replica: &Replica<Rows>) -> Vec<EntryId> {
    let store = replica.store();
    let all = store.order(Position::ZERO).filter_map(|row| {
        let Ok((position, local, tip)) = row;
        let id =
            EntryId { feed: store.catalog().at(local).id(), number: tip.number, hash: tip.hash };
        (position <= replica.synced()).then_some(id)
    });
    all.collect()
}

impl Protocol for Node {
    type Input = Input;
    type Output = Output;

    fn handle(&mut self, now: Time, input: Input) {
        match input {
            Input::Up(peer) => {
                self.peers.insert(peer);
                for place in self.hosts.keys().copied().collect::<Vec<_>>() {
                    if !self.frozen.contains_key(&place) {
                        self.send(peer, Packet::Offer(place));
                    }
                }
            }
            Input::Down(peer) => self.on_down(now, peer),
            Input::Packet { from, packet } => self.on_packet(now, from, packet),
            Input::Command(command) => self.on_command(now, command),
            Input::Persisted(place, generation) => {
                self.host(now, place, host::Input::Persisted(generation));
            }
            Input::Opened(place) => self.on_opened(now, place),
            Input::Dropped(place) => {
                self.frozen.remove(&place);
                let partition = place.partition().expect("the control space isn't dropped");
                self.rebalancer.handle(now, rebalancer::Input::Dropped { partition });
            }
            Input::Timeout => self.on_timeout(now),
        }
        self.settle(now);
    }

    fn poll_output(&mut self) -> Option<Output> {
        self.outputs.pop_front()
    }

    fn poll_timeout(&self) -> Option<Time> {
        let hosts = self.hosts.values().filter_map(Protocol::poll_timeout);
        let questions = self.requests.values().map(|(_, until, _)| *until);
        let operations = self.operations.values().filter_map(Operation::poll_timeout);
        hosts.chain(questions).chain(operations).chain(self.rebalancer.poll_timeout()).min()
    }
}
