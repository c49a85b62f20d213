//! Machines that run the planner and the roster as the network driver does, and the connections
//! between them. It counts IP bytes, and leaves out signatures, so that thousands fit.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet, BinaryHeap},
    time::Duration,
};

use aether_core::{Genesis, MeshId, Protocol as _, PublicKey, SecretKey, Time, wire};
use aether_mesh::{
    overlay::proto::{self as overlay, Dial, Planner},
    proto::roster::{self, Exchange, Input, Message, Output, Profile, Roster},
};
use aether_sim::Draw;

/// A machine, which is also its address.
pub(crate) type Host = usize;
/// A node. A machine that is reinstalled has another.
pub(crate) type Id = usize;

const TICK: Duration = Duration::from_millis(500);
/// The time after which a dial without an answer fails, or a connection without one closes.
const TIMEOUT: Duration = Duration::from_secs(10);
/// What each end sends to make a connection, and what a dial that fails costs.
const HANDSHAKE_BYTES: u64 = 7000;
const FAILED_DIAL_BYTES: u64 = 200;
/// What TCP, TLS and Yamux add to a frame.
const FRAME_BYTES: u64 = 140;

#[derive(Debug)]
enum Frame {
    Message(Message),
    Exchange(Exchange),
}

#[derive(Debug)]
enum Event {
    Tick,
    Wake,
    /// A dial's first packet arrives, or has been lost for too long.
    Dialed {
        peer: Option<Id>,
        at: Host,
    },
    Failed {
        peer: Option<Id>,
    },
    Frame {
        from: Id,
        connection: u64,
        frame: Frame,
    },
    Closed {
        peer: Id,
        connection: u64,
    },
}

#[derive(Debug)]
pub(crate) struct Node {
    pub(crate) id: Id,
    pub(crate) roster: Roster,
    pub(crate) planner: Planner<Id, Host>,
    pub(crate) connections: BTreeMap<Id, u64>,
    /// The peers that are being dialed, with the frames that wait for them.
    dialing: BTreeMap<Id, Vec<Frame>>,
    wake: Time,
    has_new_tags: bool,
}

#[derive(Debug, Default)]
pub(crate) struct Machine {
    pub(crate) node: Option<Node>,
    pub(crate) sent: u64,
    /// Machines reach only those of their own side.
    pub(crate) side: u8,
    pub(crate) is_behind_nat: bool,
    pub(crate) is_frozen: bool,
    /// How long a frame waits there until it is read, as on a machine that is overloaded.
    pub(crate) backlog: Duration,
    id: Option<Id>,
    runs: u64,
    /// The address book, the latest last.
    book: Vec<Id>,
}

#[derive(Debug)]
pub(crate) struct Network {
    pub(crate) now: Time,
    pub(crate) draw: Draw,
    pub(crate) machines: Vec<Machine>,
    pub(crate) seeds: Vec<Host>,
    /// Each removal without a leave message.
    pub(crate) removed: Vec<Id>,
    mesh: MeshId,
    latency: Duration,
    /// The machine and the key of each node.
    nodes: Vec<(Host, SecretKey)>,
    ids: BTreeMap<PublicKey, Id>,
    queue: BinaryHeap<Reverse<(Time, u64)>>,
    /// Each event, with the machine and the run of it that it is for.
    events: BTreeMap<u64, (Host, u64, Event)>,
    counter: u64,
}

impl Network {
    pub(crate) fn new(machines: usize, seed: u64) -> Self {
        let mut draw = Draw::new(seed);
        Self {
            now: Time::ZERO,
            latency: draw.duration(Duration::from_millis(1)..=Duration::from_millis(60)),
            draw,
            machines: (0..machines).map(|_| Machine::default()).collect(),
            seeds: vec![0],
            removed: Vec::new(),
            mesh: Genesis::open("sim").expect("a name").mesh_id(),
            nodes: Vec::new(),
            ids: BTreeMap::new(),
            queue: BinaryHeap::new(),
            events: BTreeMap::new(),
            counter: 0,
        }
    }

    pub(crate) fn running(&self) -> impl Iterator<Item = &Node> {
        self.machines.iter().filter(|it| !it.is_frozen).filter_map(|it| it.node.as_ref())
    }

    /// Starts a machine's node, with the data that it has.
    pub(crate) fn start(&mut self, host: Host) {
        let id = self.machines[host].id.unwrap_or_else(|| self.install(host));
        let key = self.nodes[id].1.clone();
        let seed = self.draw.number(0..=u64::MAX);
        let config = overlay::Config {
            target: 16,
            max_peers: 192,
            max_backoff: Duration::from_secs(60),
            heal_interval: Duration::from_secs(30),
        };
        let small = config.small_mesh();
        let mut planner = Planner::new(config, id, key.public(), self.now, seed);
        for seed in self.seeds.iter().filter(|seed| **seed != host) {
            planner.contacts_mut().add_seed((*seed, None));
        }
        let machine = &mut self.machines[host];
        for peer in &machine.book {
            planner.contacts_mut().add_address(*peer, self.nodes[*peer].0);
        }
        machine.runs += 1;
        machine.id = Some(id);
        let addresses = vec![format!("/ip4/10.0.0.1/tcp/{host}")];
        let profile = Profile { addresses, agent: "aether/0.1.2".into(), ..Profile::default() };
        let config = roster::Config { max_members: 4096, ..roster::Config::default() };
        let roster = Roster::new(config, self.mesh, key, machine.runs, profile, seed);
        machine.node = Some(Node {
            id,
            roster: roster.with_max_connected(small).with_verifier(|_, _| Ok(())),
            planner,
            connections: BTreeMap::new(),
            dialing: BTreeMap::new(),
            wake: Time::MAX,
            has_new_tags: false,
        });
        let first = self.draw.duration(Duration::ZERO..=TICK);
        self.schedule(host, first, Event::Tick);
    }

    fn install(&mut self, host: Host) -> Id {
        let key = SecretKey::from_bytes(std::array::from_fn(|_| self.draw.below(256) as u8));
        self.ids.insert(key.public(), self.nodes.len());
        self.nodes.push((host, key));
        self.nodes.len() - 1
    }

    pub(crate) fn kill(&mut self, host: Host) {
        let Some(node) = self.machines[host].node.take() else { return };
        self.machines[host].is_frozen = false;
        for (peer, connection) in node.connections {
            self.tell_closed(node.id, peer, connection);
        }
    }

    pub(crate) fn leave(&mut self, host: Host) {
        let now = self.now;
        self.with(host, |node| node.roster.handle(now, Input::Leave));
        self.kill(host);
    }

    pub(crate) fn wipe(&mut self, host: Host) {
        self.kill(host);
        self.machines[host].id = None;
        self.machines[host].book.clear();
    }

    pub(crate) fn join_subject(&mut self, host: Host, subject: overlay::Subject) {
        let interest = Some(overlay::Interest::participant(4));
        self.with(host, |node| node.has_new_tags |= node.planner.set_interest(subject, interest));
    }

    pub(crate) fn run_for(&mut self, time: Duration) {
        let end = self.now + time;
        while let Some(Reverse((at, number))) =
            self.queue.peek().copied().filter(|it| it.0.0 <= end)
        {
            self.queue.pop();
            self.now = at;
            let (host, run, event) = self.events.remove(&number).expect("it was queued");
            let machine = &self.machines[host];
            if machine.runs == run && machine.node.is_some() && !machine.is_frozen {
                self.on_event(host, event);
            }
        }
        self.now = end;
    }

    fn schedule(&mut self, host: Host, after: Duration, event: Event) {
        self.counter += 1;
        self.queue.push(Reverse((self.now + after, self.counter)));
        self.events.insert(self.counter, (host, self.machines[host].runs, event));
    }

    fn is_cut(&self, from: Host, to: Host) -> bool {
        self.machines[from].side != self.machines[to].side
    }

    fn node(&mut self, host: Host) -> &mut Node {
        self.machines[host].node.as_mut().expect("it runs")
    }

    fn on_event(&mut self, host: Host, event: Event) {
        let now = self.now;
        match event {
            Event::Tick => {
                self.schedule(host, TICK, Event::Tick);
                self.plan(host);
                self.heal(host);
            }
            Event::Wake if self.node(host).wake != now => return,
            Event::Wake => self.node(host).wake = Time::MAX,
            Event::Dialed { peer, at } => self.on_dialed(host, peer, at),
            Event::Failed { peer: None } => {}
            Event::Failed { peer: Some(peer) } => {
                self.node(host).dialing.remove(&peer);
                self.node(host).planner.on_dial_failed(now, peer);
            }
            Event::Frame { from, connection, frame } => {
                let key = self.nodes[from].1.public();
                let node = self.node(host);
                match frame {
                    _ if node.connections.get(&from) != Some(&connection) => {}
                    Frame::Message(message) => {
                        node.roster.handle(now, Input::Message { from: key, message });
                    }
                    Frame::Exchange(exchange) => {
                        node.roster.handle(now, Input::Exchange { from: key, exchange });
                    }
                }
            }
            Event::Closed { peer, connection } => {
                if self.node(host).connections.get(&peer) == Some(&connection) {
                    self.close(host, peer);
                }
            }
        }
        self.with(host, |_| {});
    }

    /// Acts on a node, and then does all that has become due for it.
    fn with(&mut self, host: Host, act: impl FnOnce(&mut Node)) {
        let now = self.now;
        act(self.node(host));
        loop {
            self.drain(host);
            let node = self.node(host);
            let roster = node.roster.poll_timeout();
            let planner = node.planner.due();
            if roster.is_some_and(|due| due <= now) {
                node.roster.handle(now, Input::Timeout);
            } else if planner.is_some_and(|due| due <= now) {
                self.plan(host);
            } else {
                let next = roster.into_iter().chain(planner).min().unwrap_or(Time::MAX);
                if next < node.wake {
                    node.wake = next;
                    self.schedule(host, next.since(now), Event::Wake);
                }
                return;
            }
        }
    }

    fn drain(&mut self, host: Host) {
        let now = self.now;
        while let Some(output) = self.node(host).roster.poll_output() {
            match output {
                Output::Send { to, message } => self.send(host, to, Frame::Message(message)),
                Output::Joined(card) | Output::Updated(card) => {
                    let peer = self.ids[&card.peer()];
                    let at = self.nodes[peer].0;
                    let planner = &mut self.node(host).planner;
                    planner.contacts_mut().add_address(peer, at);
                    planner.on_listed(now, peer, card.peer());
                }
                Output::Left { peer, is_graceful } => {
                    let peer = self.ids[&peer];
                    self.node(host).planner.on_left(peer, is_graceful);
                    self.removed.extend((!is_graceful).then_some(peer));
                }
                Output::Exchange { to, exchange } => self.send(host, to, Frame::Exchange(exchange)),
                Output::Tags { peer, tags } => {
                    let peer = self.ids[&peer];
                    self.node(host).planner.on_tags(&peer, tags);
                }
                Output::Refuted => {}
                Output::Forged { .. } | Output::Outdated { .. } => {
                    unreachable!("all cards are valid")
                }
            }
        }
    }

    fn plan(&mut self, host: Host) {
        let now = self.now;
        let node = self.node(host);
        if std::mem::take(&mut node.has_new_tags) {
            node.roster.advertise(now, &node.planner.tags());
        }
        let plan = node.planner.plan(now, |_| false);
        plan.dials.into_iter().for_each(|dial| self.dial(host, dial));
        plan.close.into_iter().for_each(|peer| self.close(host, peer));
        for peer in plan.unreachable {
            let key = self.nodes[peer].1.public();
            self.node(host).roster.on_unreachable(now, key);
        }
    }

    fn heal(&mut self, host: Host) {
        let Machine { node: Some(node), book, .. } = &mut self.machines[host] else { return };
        let remembered = || book.iter().rev().copied().collect();
        for dial in node.planner.heal(self.now, remembered, |peer| vec![self.nodes[*peer].0]) {
            self.dial(host, dial);
        }
    }

    fn dial(&mut self, host: Host, dial: Dial<Id, Host>) {
        let (peer, at) = match dial {
            Dial::Peer(peer, _) if self.node(host).dialing.contains_key(&peer) => return,
            Dial::Peer(peer, _) => (Some(peer), self.nodes[peer].0),
            Dial::Address(at) => (None, at),
        };
        self.node(host).dialing.extend(peer.map(|peer| (peer, Vec::new())));
        self.schedule(host, self.latency * 6, Event::Dialed { peer, at });
    }

    fn on_dialed(&mut self, host: Host, expected: Option<Id>, at: Host) {
        let target = &self.machines[at];
        let is_silent = self.is_cut(host, at) || target.is_behind_nat || target.is_frozen;
        let found = target.node.as_ref().filter(|node| node.connections.len() < 256);
        let found = found.map(|node| node.id).filter(|id| expected.is_none_or(|it| it == *id));
        let Some(peer) = found.filter(|_| !is_silent) else {
            self.machines[host].sent += FAILED_DIAL_BYTES;
            let after = if is_silent { TIMEOUT } else { Duration::ZERO };
            return self.schedule(host, after, Event::Failed { peer: expected });
        };
        let id = self.node(host).id;
        self.machines[host].sent += HANDSHAKE_BYTES;
        self.machines[at].sent += HANDSHAKE_BYTES;
        let ours = self.node(host).connections.get(&peer).copied();
        let theirs = self.node(at).connections.get(&id).copied();
        self.counter += 1;
        // Of two connections, the second is closed again.
        let connection = ours.filter(|_| ours == theirs).unwrap_or(self.counter);
        self.connect(host, peer, connection, Some(at));
        self.connect(at, id, connection, None);
        self.with(at, |_| {});
    }

    fn connect(&mut self, host: Host, peer: Id, connection: u64, dialed: Option<Host>) {
        let (now, key) = (self.now, self.nodes[peer].1.public());
        let machine = &mut self.machines[host];
        machine.book.retain(|known| *known != peer);
        machine.book.push(peer);
        let node = self.node(host);
        node.planner.on_connected(now, peer, dialed.as_ref());
        if node.connections.insert(peer, connection) != Some(connection) {
            node.roster.handle(now, Input::Connected { peer: key });
        }
        for frame in node.dialing.remove(&peer).unwrap_or_default() {
            self.send(host, key, frame);
        }
    }

    fn close(&mut self, host: Host, peer: Id) {
        let (now, key) = (self.now, self.nodes[peer].1.public());
        let node = self.node(host);
        let Some(connection) = node.connections.remove(&peer) else { return };
        node.planner.on_disconnected(now, peer);
        node.roster.handle(now, Input::Disconnected { peer: key });
        let id = node.id;
        self.tell_closed(id, peer, connection);
    }

    fn tell_closed(&mut self, id: Id, peer: Id, connection: u64) {
        let (from, to) = (self.nodes[id].0, self.nodes[peer].0);
        let after = if self.is_cut(from, to) { TIMEOUT } else { self.latency };
        self.schedule(to, after, Event::Closed { peer: id, connection });
    }

    /// Sends a frame, after a dial if the peer isn't connected.
    fn send(&mut self, host: Host, to: PublicKey, frame: Frame) {
        let peer = self.ids[&to];
        let at = self.nodes[peer].0;
        let Some(connection) = self.node(host).connections.get(&peer).copied() else {
            self.dial(host, Dial::Peer(peer, vec![at]));
            return self.node(host).dialing.entry(peer).or_default().push(frame);
        };
        let bytes = match &frame {
            Frame::Message(message) => wire::to_cbor(message),
            Frame::Exchange(exchange) => wire::to_cbor(exchange),
        };
        self.machines[host].sent += FRAME_BYTES + bytes.len() as u64;
        if self.is_cut(host, at) {
            self.schedule(host, TIMEOUT, Event::Closed { peer, connection });
        } else if self.machines[at].is_frozen {
            // Its kernel still acknowledges, so only libp2p's pings notice.
            self.schedule(host, TIMEOUT * 4, Event::Closed { peer, connection });
        } else {
            let from = self.node(host).id;
            let after = self.latency + self.machines[at].backlog;
            self.schedule(at, after, Event::Frame { from, connection, frame });
        }
    }

    /// Says why the running nodes aren't one mesh in which all list all, if they aren't.
    pub(crate) fn check_one_mesh(&self) -> Result<(), String> {
        let keys: BTreeSet<PublicKey> = self.running().map(|it| it.roster.card().peer()).collect();
        for node in self.running() {
            let members = node.roster.members();
            let gone = members.keys().filter(|key| !keys.contains(key)).count();
            let lacking = keys.len() - 1 - (members.len() - gone);
            if gone + lacking > 0 {
                return Err(format!("node {} lacks {lacking}, and lists {gone} gone", node.id));
            }
        }
        let links = self.running().map(|it| (it.id, it.connections.keys().copied().collect()));
        if is_connected(&links.collect()) { Ok(()) } else { Err("the links are split".into()) }
    }
}

/// Whether the first node reaches all others over links that both ends have.
pub(crate) fn is_connected(links: &BTreeMap<Id, BTreeSet<Id>>) -> bool {
    let mut next = Vec::from_iter(links.keys().next().copied());
    let mut reached = BTreeSet::from_iter(next.clone());
    while let Some(node) = next.pop() {
        let is_mutual = |peer: &&Id| links.get(peer).is_some_and(|back| back.contains(&node));
        next.extend(links[&node].iter().filter(is_mutual).filter(|peer| reached.insert(**peer)));
    }
    reached.len() == links.len()
}
