//! A simulated node: replicas of the control space and partitions, a rebalancer and operations,
//! wired as in the driver.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use aether_core::{Hash, Protocol, PublicKey, SecretKey, Time};
use aether_crdt::proto::{
    id::{EntryId, Position},
    map::{Action, Edit, Element},
    partitions::{
        Comparison, Context, Declined, Level, MapRequest, MapResponse, MemberStatus, Partitioning,
        Placement, Rebalancer, Role, genesis_of,
        message::{named, read_all_rows, write_context, write_elements},
        placement::{config, items, members},
        rebalancer,
    },
    replica::Replica,
    rows::Changes,
    space::Genesis,
    sync::Row,
    time::Wall,
};
use minicbor::bytes::{ByteArray, ByteVec};

use super::{
    Command, Event,
    operation::{Coordinated, Operation, ReplyTo},
    packet::Packet,
};
use crate::feeds::host::{self, Host, Rows};

/// How long to wait for a member to respond to a request to compare replicas.
const COMPARE_TIMEOUT: std::time::Duration = std::time::Duration::from_secs(5);

/// Identifies a space on a node: the control space, or the space of a partition.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct SpaceIndex(pub(super) u16);

impl std::fmt::Debug for SpaceIndex {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self.partition() {
            None => f.write_str("control"),
            Some(partition) => write!(f, "p{partition}"),
        }
    }
}

impl SpaceIndex {
    pub(super) const CONTROL: Self = Self(0);

    pub(super) const fn of(partition: u16) -> Self {
        Self(partition + 1)
    }

    pub(super) const fn partition(self) -> Option<u16> {
        self.0.checked_sub(1)
    }

    pub(super) fn genesis(self, control: &Genesis) -> Genesis {
        self.partition().map_or_else(|| control.clone(), |n| genesis_of(control, n))
    }

    /// Returns the key of a row on the node's disk.
    pub(super) fn key(self, row: &[u8]) -> Vec<u8> {
        [&self.0.to_be_bytes()[..], row].concat()
    }

    pub(super) fn split(key: &[u8]) -> (Self, &[u8]) {
        let (place, row) = key.split_first_chunk().expect("all keys begin with a place");
        (Self(u16::from_be_bytes(*place)), row)
    }

    pub(super) fn seed(self, mut seed: [u8; 32]) -> [u8; 32] {
        seed[0] ^= self.0.to_be_bytes()[1];
        seed
    }
}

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

    /// Offers a space to peers, and starts sessions with those that have it.
    fn offer(&mut self, now: Time, place: SpaceIndex) {
        for peer in self.peers.clone() {
            self.send(peer, Packet::Offer(place));
        }
        for peer in self.peers.clone() {
            if self.offers.contains(&(peer, place)) {
                self.host(now, place, host::Input::Up(peer));
            }
        }
    }

    fn withdraw(&mut self, now: Time, place: SpaceIndex) {
        for peer in self.peers.clone() {
            self.send(peer, Packet::Withdraw(place));
            self.host(now, place, host::Input::Down(peer));
        }
    }

    fn on_packet(&mut self, now: Time, from: PublicKey, packet: Packet) {
        match packet {
            Packet::Offer(place) => {
                self.offers.insert((from, place));
                if !self.frozen.contains_key(&place) {
                    self.host(now, place, host::Input::Down(from));
                    self.host(now, place, host::Input::Up(from));
                }
            }
            Packet::Withdraw(place) => {
                self.offers.remove(&(from, place));
                self.host(now, place, host::Input::Down(from));
            }
            Packet::Space(place, packet) => {
                if !self.frozen.contains_key(&place) {
                    self.host(now, place, host::Input::Packet { from, packet });
                }
            }
            Packet::Ask(id, request) => {
                if let Some(response) =
                    self.on_request(now, Requester(from), request, ReplyTo::Peer(from, id))
                {
                    self.send(from, Packet::Said(id, response));
                }
            }
            Packet::Said(id, response) => {
                if let Some((peer, _, what)) = self.requests.remove(&id) {
                    self.on_response(now, peer, what, Some(response));
                }
            }
        }
    }

    /// Handles a response, or the failure of a request.
    fn on_response(
        &mut self,
        now: Time,
        from: PublicKey,
        what: Purpose,
        response: Option<MapResponse>,
    ) {
        match what {
            Purpose::Operation(id) => self.on_operation_response(now, id, from, response),
            Purpose::Rebalance { partition, epoch, digest } => {
                let input = match response {
                    Some(MapResponse::Compared {
                        same_view,
                        owns,
                        has_copy,
                        covers_yours: covers_ours,
                        covers_mine: covers_theirs,
                    }) => {
                        let response = Comparison {
                            same_view,
                            owns,
                            has_copy,
                            covers_ours,
                            covers_theirs,
                            digest,
                        };
                        rebalancer::Input::Said { partition, from, epoch, said: response }
                    }
                    _ => rebalancer::Input::Unreached { partition, from, epoch },
                };
                self.rebalancer.handle(now, input);
            }
        }
    }

    pub(super) fn ask(
        &mut self,
        until: Time,
        peer: PublicKey,
        request: MapRequest,
        operation: u64,
    ) {
        let id = self.number();
        self.requests.insert(id, (peer, until, Purpose::Operation(operation)));
        self.send(peer, Packet::Ask(id, request));
    }

    /// Handles a request. Returns `None` if the response is deferred.
    pub(super) fn on_request(
        &mut self,
        now: Time,
        from: Requester,
        request: MapRequest,
        to: ReplyTo,
    ) -> Option<MapResponse> {
        match request {
            MapRequest::Write { partition, key, value, level } => {
                let role = self.rebalancer.role(partition);
                if role != (Role::Owner { is_whole: true }) {
                    return Some(Declined::NotOwner.into());
                }
                let level = Level::from_byte(level)?;
                let write =
                    Coordinated { partition, level, entry: None, held: BTreeSet::new(), to };
                let write = Waiting::Coordinate(write);
                self.edit(now, partition, key.into(), value.map(Into::into), write);
                None
            }
            MapRequest::Get { partition, key } => Some(self.get(partition, &key)),
            MapRequest::Compare { partition, view, rows } => {
                let rows = read_all_rows(&rows).expect("honest rows are in order");
                Some(self.compare(now, from, partition, Hash::from_bytes(view.into()), &rows))
            }
            MapRequest::Hasten { partition, peer } => {
                self.host(now, SpaceIndex::of(partition), host::Input::Compare(named(&peer)));
                Some(MapResponse::Hastened {})
            }
            MapRequest::Scan { .. } => Some(Declined::Failed.into()),
        }
    }

    /// Writes to the local replica of a space.
    pub(super) fn edit(
        &mut self,
        now: Time,
        partition: u16,
        key: Vec<u8>,
        value: Option<Vec<u8>>,
        write: Waiting,
    ) {
        let place = SpaceIndex::of(partition);
        self.writing.entry(place).or_default().push_back(write);
        let action = value.map_or(Action::Remove, Action::Put);
        let edit = Edit::new(items(), key, action).expect("within the limits");
        self.host(now, place, host::Input::Edit(vec![edit]));
    }

    fn written(&mut self, place: SpaceIndex, entry: Option<EntryId>) {
        match self.writing.get_mut(&place).and_then(VecDeque::pop_front) {
            Some(Waiting::Coordinate(write)) => {
                self.coordinated.push(Coordinated { entry, ..write });
            }
            Some(Waiting::Hint(key)) => {
                self.push(Output::Sometimes("hint taken"));
                self.push(Output::Observed(Event::Put(key, Level::One)));
            }
            Some(Waiting::Nothing) | None => {}
        }
    }

    /// Reads a key from the synced state of a partition. Returns the causal context and the values.
    fn synced(&mut self, partition: u16, key: &[u8]) -> Option<(Context, Vec<Element>)> {
        let host = self.hosts.get_mut(&SpaceIndex::of(partition))?;
        let rows: Rows = host.replica.base_mut().clone();
        let context = host.replica.held().collect();
        let Ok(elements) =
            aether_crdt::proto::map::get(&items(), key, &rows, host.replica.book().catalog());
        Some((context, elements))
    }

    fn get(&mut self, partition: u16, key: &[u8]) -> MapResponse {
        let owns = match self.rebalancer.role(partition) {
            Role::Owner { is_whole: true } => true,
            Role::Former { was_whole: true } => false,
            _ => return Declined::NotWhole.into(),
        };
        let Some(view) = self.placement().map(Placement::view) else {
            return Declined::Failed.into();
        };
        let Some((context, elements)) = self.synced(partition, key) else {
            return Declined::Failed.into();
        };
        MapResponse::Answer {
            view: ByteArray::from(*view.as_bytes()),
            owns,
            context: ByteVec::from(write_context(&context)),
            elements: ByteVec::from(write_elements(&elements)),
        }
    }

    fn compare(
        &mut self,
        now: Time,
        from: Requester,
        partition: u16,
        view: Hash,
        rows: &[Row],
    ) -> MapResponse {
        let owns = matches!(self.rebalancer.role(partition), Role::Owner { .. });
        let same_view = self.placement().is_some_and(|placement| placement.view() == view);
        let place = SpaceIndex::of(partition);
        let Some(host) = self.hosts.get_mut(&place) else {
            let (has_copy, covers_yours, covers_mine) = (false, false, false);
            return MapResponse::Compared { same_view, owns, has_copy, covers_yours, covers_mine };
        };
        let Ok(covers_yours) = host.replica.covers(rows);
        let covers_mine = is_covered(&host.replica, rows);
        if !covers_yours {
            self.host(now, place, host::Input::Compare(from.0));
        }
        MapResponse::Compared { same_view, owns, has_copy: true, covers_yours, covers_mine }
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

    /// Reloads the member list from the synced state.
    fn reload(&mut self, now: Time) {
        let control = self.hosts.get_mut(&SpaceIndex::CONTROL).expect("it is always there");
        if *control.replica.base_mut() == self.loaded {
            return;
        }
        self.loaded.clone_from(control.replica.base_mut());
        let catalog = control.replica.book().catalog();
        let Ok(read) = Placement::read(self.genesis.space_id(), &self.loaded, catalog);
        if let Some(placement) = read.filter(|placement| Some(placement) != self.placement()) {
            self.rebalancer.handle(now, rebalancer::Input::View(Box::new(placement)));
        }
    }

    fn keep(&mut self, now: Time, output: rebalancer::Output) {
        match output {
            rebalancer::Output::Open { partition } => {
                self.outputs.push_back(Output::Open(SpaceIndex::of(partition)));
            }
            rebalancer::Output::Ask { partition, peer, epoch } => {
                let view = self.placement().map(Placement::view).expect("it has one");
                let Some(host) = self.hosts.get_mut(&SpaceIndex::of(partition)) else { return };
                let digest = host.replica.digest();
                let rows: Vec<Row> = host.replica.rows().values().cloned().collect();
                let (id, what) = (self.number(), Purpose::Rebalance { partition, epoch, digest });
                let is_there = self.peers.contains(&peer);
                let until = if is_there { now + COMPARE_TIMEOUT } else { now };
                self.requests.insert(id, (peer, until, what));
                self.send(peer, Packet::Ask(id, MapRequest::compare(partition, &view, &rows)));
            }
            rebalancer::Output::Compare { partition, peer } => {
                self.host(now, SpaceIndex::of(partition), host::Input::Compare(peer));
            }
            rebalancer::Output::Freeze { partition } => {
                self.frozen.insert(SpaceIndex::of(partition), false);
                self.withdraw(now, SpaceIndex::of(partition));
            }
            rebalancer::Output::Thaw { partition } => {
                self.outputs.push_back(Output::Sometimes("frost ended"));
                if self.frozen.remove(&SpaceIndex::of(partition)).is_some() {
                    self.offer(now, SpaceIndex::of(partition));
                }
            }
            rebalancer::Output::Drop { partition, digest } => {
                self.drop_copy(now, partition, digest)
            }
        }
    }

    fn drop_copy(&mut self, now: Time, partition: u16, digest: Hash) {
        let place = SpaceIndex::of(partition);
        let owners = self.placement().map(|placement| placement.owners(partition).to_vec());
        let is_just = self.frozen.contains_key(&place)
            && self.hosts.get_mut(&place).is_some_and(|host| host.replica.digest() == digest);
        if !is_just {
            self.violated("what is frozen has changed".to_owned());
            return self.rebalancer.handle(now, rebalancer::Input::Kept { partition });
        }
        let Some(mut host) = self.hosts.remove(&place) else { return };
        let entries = entries(&host.replica);
        let rows = host.replica.base_mut().keys().cloned().collect();
        self.outputs.push_back(Output::Sometimes("copy dropped"));
        let dropped = Event::Dropped(partition, owners.unwrap_or_default(), entries);
        self.outputs.push_back(Output::Observed(dropped));
        self.outputs.push_back(Output::Drop { place, rows });
    }

    /// Reports the partition replicas that have finished freezing.
    fn freeze(&mut self, now: Time) {
        for (place, is_reported) in &mut self.frozen {
            let Some(host) = self.hosts.get_mut(place) else { continue };
            let is_idle = self.writing.get(place).is_none_or(VecDeque::is_empty);
            if !*is_reported && is_idle && host.replica.is_synced() {
                *is_reported = true;
                let partition = place.partition().expect("the control space isn't frozen");
                let digest = host.replica.digest();
                self.rebalancer.handle(now, rebalancer::Input::Frozen { partition, digest });
            }
        }
    }

    /// Acknowledges the writes that enough owners now hold.
    fn ack_writes(&mut self, now: Time) {
        let Some(placement) = self.rebalancer.placement().cloned() else { return };
        let mut waiting = Vec::new();
        for mut write in std::mem::take(&mut self.coordinated) {
            let (partition, entry) = (write.partition, write.entry.expect("a put is an entry"));
            let owners = placement.owners(partition);
            if let Some(host) = self.hosts.get(&SpaceIndex::of(partition)) {
                let holds = |owner: &&PublicKey| host.replica.is_held_by(owner, &entry);
                write.held.extend(owners.iter().filter(holds).copied());
                write.held.insert(self.me);
            }
            let held = owners.iter().filter(|owner| write.held.contains(*owner)).count();
            if held < placement.need(partition, write.level) {
                waiting.push(write);
                continue;
            }
            if held > 1 {
                self.outputs.push_back(Output::Sometimes("write held by a quorum"));
            }
            self.outputs.push_back(Output::Observed(Event::Held(partition, entry, held)));
            let response = MapResponse::Written { held: u16::try_from(held).expect("few") };
            match write.to {
                ReplyTo::Peer(peer, id) => self.send(peer, Packet::Said(id, response)),
                ReplyTo::Own(id) => self.on_operation_response(now, id, self.me, Some(response)),
            }
        }
        self.coordinated.extend(waiting);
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

    fn on_down(&mut self, now: Time, peer: PublicKey) {
        self.peers.remove(&peer);
        self.offers.retain(|(of, _)| *of != peer);
        for place in self.hosts.keys().copied().collect::<Vec<_>>() {
            self.host(now, place, host::Input::Down(peer));
        }
        let lost = self.requests.iter().filter(|(_, (of, ..))| *of == peer);
        for id in lost.map(|(id, _)| *id).collect::<Vec<_>>() {
            if let Some((peer, _, what)) = self.requests.remove(&id) {
                self.on_response(now, peer, what, None);
            }
        }
    }

    fn on_opened(&mut self, now: Time, place: SpaceIndex) {
        let wall = self.wall.1.as_millis() + now.since(self.wall.0).as_millis() as u64;
        self.last += 1;
        let mut seed = place.seed(self.seed);
        seed[8..16].copy_from_slice(&self.last.to_be_bytes());
        let genesis = place.genesis(&self.genesis);
        let keys = self.key.clone().into();
        let replica = Replica::open(Default::default(), genesis, keys, seed, Rows::new(), None);
        let replica = replica.expect("rows in memory are read");
        let partition = place.partition().expect("the control space is open");
        if !self.hosts.contains_key(&place) {
            let host = Host::new(replica, self.me, now, Wall::from_millis(wall));
            self.hosts.insert(place, host);
            self.offer(now, place);
        }
        self.rebalancer.handle(now, rebalancer::Input::Opened { partition });
        self.take_hints(now, partition);
    }
}

/// The sender of a request.
#[derive(Clone, Copy, Debug)]
pub(super) struct Requester(pub(super) PublicKey);

/// Returns the ids of a replica's synced entries.
pub(super) fn entries(replica: &Replica<Rows>) -> Vec<EntryId> {
    let store = replica.book();
    let all = store.order(Position::ZERO).filter_map(|row| {
        let Ok((position, local, tip)) = row;
        let id =
            EntryId { feed: store.catalog().at(local).id(), number: tip.number, hash: tip.hash };
        (position <= replica.synced()).then_some(id)
    });
    all.collect()
}

/// Whether `rows` describe everything that a replica holds.
fn is_covered(replica: &Replica<Rows>, rows: &[Row]) -> bool {
    let theirs = |row: &Row| rows.iter().find(|theirs| theirs.feed() == row.feed());
    replica
        .rows()
        .values()
        .all(|ours| theirs(ours).is_some_and(|theirs| theirs == ours || theirs.top() > ours.top()))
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
