//! The network driver: owns the swarm and executes the other drivers' commands.
//!
//! A single task turns libp2p events into inputs for the other drivers, and their outputs into
//! libp2p calls. It owns the planner, the budget and the table of connected peers, and never waits
//! for another driver. When a driver's queue is full, remote messages are dropped and counted
//! (topic repair recovers them). Events that must not be lost wait in an ordered backlog, with one
//! entry per state change of a connected peer.

mod blocking;
mod cards;
mod carrying;
mod events;
mod external_addresses;
mod gossip;
mod healing;
mod lan;
mod link;
mod maintenance;
mod outdated;
mod outsiders;
mod planning;
mod probes;
mod providers;
mod relaying;
mod routing;
mod status;
mod stock_peers;
mod tcp_dials;
mod upgrade;

use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
    sync::Arc,
    time::Duration,
};

use aether_core::{MeshId, Protocol as _, PublicKey, Time};
use bytes::Bytes;
use futures::{StreamExt as _, future::OptionFuture};
use libp2p::{
    Multiaddr, PeerId, Swarm,
    gossipsub::{IdentTopic, MessageAcceptance, MessageId, TopicHash},
    multiaddr::Protocol,
    request_response::OutboundRequestId,
    swarm::{ConnectionId, SwarmEvent, dial_opts::DialOpts},
};
use tokio::sync::{Notify, mpsc, oneshot, watch};

pub(crate) use self::status::Query;
use self::{
    external_addresses::ExternalState,
    planning::Advertising,
    providers::{Records, Searches},
    tcp_dials::TcpDial,
    upgrade::Attempt,
};
pub use self::{
    healing::Missing,
    relaying::CircuitLimits,
    status::{Connection, Direction, NetworkStatus, WrongClock},
};
use super::{
    behaviour::{Behaviour, BehaviourEvent},
    channels::{AccessHooks, BacklogSender, EventSenders},
    transport::Hearing,
};
use crate::{
    access::{AccessEvent, Admission},
    blobs::BlobsEvent,
    common::{
        clock::Clock,
        proto::{
            budget::{self, Budget, Fault},
            gossip::{TopicId, Verdict},
        },
    },
    config::{Config, Preset, Roles},
    discovery::{
        self, Scope,
        address_book::{self, AddressBook},
        dns::{self, Dns},
        nat::{Egress, Reachability},
        relays::{Relays, Reservation},
    },
    driver::{Command, RosterChange, Wanted},
    gate::Gate,
    identity::{peer_id, public_key},
    link::proto::Frame,
    membership::{ADMIN_ROLE, RosterEvent, proto as roster},
    metrics::Metrics,
    overlay::proto::{self as planner, Interest, Planner, Subject},
    pubsub::{Outcome, TopicsEvent},
    services::ServicesEvent,
    streams,
};

const TICK: Duration = Duration::from_millis(500);
/// Interval between queries to the discovery sources that need polling.
const DISCOVERY_INTERVAL: Duration = Duration::from_secs(30);
/// Grace period before one of two connections to the same peer is closed.
const SETTLE: Duration = Duration::from_secs(3);
/// Minimum interval between forced reconnects of a peer that announces no subscriptions.
const RESET_INTERVAL: Duration = Duration::from_secs(30);
/// Maximum DNS names queried for nodes.
const MAX_NAMES: usize = 64;
/// Time that shutdown waits for the last frames to be acknowledged.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(1);

type Dial = planner::Dial<PeerId, Multiaddr>;
/// A seed with a DNS name, and the addresses that it resolved to.
type Resolved = (Multiaddr, Vec<Multiaddr>);

pub(crate) struct Network {
    pub(crate) swarm: Swarm<Behaviour>,
    pub(crate) config: Config,
    pub(crate) mesh: MeshId,
    pub(crate) clock: Clock,
    pub(crate) metrics: Metrics,
    pub(crate) libp2p_metrics: libp2p::metrics::Metrics,
    pub(crate) address_book: AddressBook,
    hearing: Hearing,
    planner: Planner<PeerId, Multiaddr>,
    advertising: Advertising,
    /// Signals that a layer has changed its interests.
    interests_changed: Arc<Notify>,
    carrying: carrying::Carrying,
    dns: Dns,
    /// The seeds that have a DNS name, which is resolved repeatedly.
    names: BTreeSet<Multiaddr>,
    resolved: (mpsc::Sender<Resolved>, mpsc::Receiver<Resolved>),
    budget: Budget,
    /// Peers blocked by the user.
    blocked: BTreeSet<PeerId>,
    peers: BTreeMap<PeerId, Peer>,
    /// The latest known incarnation of each peer, at most `MAX_INCARNATIONS`.
    incarnations: BTreeMap<PeerId, u64>,
    /// The peers that were recently forced to reconnect, and when.
    resets: BTreeMap<PeerId, Time>,
    /// Peers with a large clock skew, in milliseconds ahead of our clock.
    clocks: BTreeMap<PeerId, i64>,
    /// The peers of unsupported releases, and when each was last refused.
    outdated: BTreeMap<PeerId, Time>,
    topics: BTreeMap<TopicHash, TopicId>,
    /// Validation results not yet reported to gossipsub. They accumulate for only a few loop
    /// iterations.
    verdicts: Vec<([u8; 20], PublicKey, Verdict)>,
    to_topics: BacklogSender<TopicsEvent>,
    to_roster: BacklogSender<RosterEvent>,
    to_services: BacklogSender<ServicesEvent>,
    to_blobs: BacklogSender<BlobsEvent>,
    /// Set only in a closed mesh.
    to_access: Option<BacklogSender<AccessEvent>>,
    searches: Searches,
    records: Records,
    /// The admission check of a closed mesh.
    admission: Option<Admission>,
    gate: Gate,
    /// The outsiders that shared subjects need.
    wanted: Wanted,
    /// The members through which the machine has joined its private mesh.
    introduced: Vec<Multiaddr>,
    /// The configured seeds that have answered as outsiders.
    outside_seeds: BTreeSet<PeerId>,
    /// This node's advertised addresses, for its contacts.
    addresses: watch::Sender<Vec<Multiaddr>>,
    relays: Relays,
    /// The limits of the relays that this node has used.
    circuit_limits: BTreeMap<PeerId, CircuitLimits>,
    external: ExternalState,
    requests: BTreeSet<OutboundRequestId>,
    next_tick: Time,
    next_discovery: Time,
    draining: Option<(Time, oneshot::Sender<()>)>,
    /// Swarm events received before this driver started.
    early: Vec<SwarmEvent<BehaviourEvent>>,
}

#[derive(Debug)]
struct Peer {
    key: PublicKey,
    connections: BTreeMap<ConnectionId, Link>,
    topics: BTreeSet<TopicId>,
    linked: bool,
    /// Whether the peer is outside this node's private mesh.
    is_outsider: bool,
    /// Whether the peer is of another mesh, and only uses this node as its relay.
    is_guest: bool,
    /// Whether the peer has only libp2p's protocols.
    is_stock: bool,
    tcp: TcpDial,
    agent: String,
    /// Number of failed hole punches, and the time of the last.
    failed_punches: Option<(u32, Time)>,
    /// The next attempt at a direct connection, while all connections are relayed.
    upgrade: Option<Attempt>,
}

#[derive(Debug)]
struct Link {
    address: Multiaddr,
    dialed: bool,
    relayed: bool,
    /// The relay, if the address names it.
    relay: Option<PeerId>,
    /// Whether hole punching created the connection.
    punched: bool,
    /// Whether this is a TCP connection that was established before a concurrent QUIC dial.
    beat_quic: bool,
    /// Whether the peer connected without this node having sent it anything that could open a NAT
    /// mapping.
    unsolicited: bool,
    since: Time,
    /// The time of the outstanding probe, if any.
    probed: Option<Time>,
    /// The round-trip time of the last ping.
    rtt: Option<Duration>,
    /// The time of its answer, unless another ping is due.
    answered: Option<Time>,
    /// This node's IP address as observed by the peer.
    observed_ip: Option<IpAddr>,
    /// This node's UDP port as observed by the peer.
    observed_port: Option<u16>,
    /// Whether the peer offers AutoNAT on this connection, to test this node's addresses.
    tests_addresses: bool,
}

impl Network {
    pub(crate) fn new(
        swarm: Swarm<Behaviour>,
        hearing: Hearing,
        config: Config,
        parts: Parts,
        senders: EventSenders,
    ) -> Self {
        let mesh = config.genesis.mesh_id();
        let local = *swarm.local_peer_id();
        let now = parts.clock.now();
        let planner = Planner::new(config.planner(), local, parts.key, now, parts.seed);
        let budget = Budget::new(config.limits.budget.clone());
        let access = parts.access;
        Self {
            swarm,
            mesh,
            clock: parts.clock,
            metrics: parts.metrics,
            libp2p_metrics: parts.libp2p_metrics,
            address_book: parts.address_book,
            hearing,
            planner,
            advertising: Advertising::default(),
            interests_changed: Arc::default(),
            carrying: carrying::Carrying::default(),
            dns: parts.dns,
            names: config.dns.iter().map(|name| Protocol::Dnsaddr(name.into()).into()).collect(),
            resolved: mpsc::channel(16),
            budget,
            blocked: BTreeSet::new(),
            peers: BTreeMap::new(),
            incarnations: BTreeMap::new(),
            resets: BTreeMap::new(),
            clocks: BTreeMap::new(),
            outdated: BTreeMap::new(),
            topics: BTreeMap::new(),
            verdicts: Vec::new(),
            to_topics: BacklogSender::new(senders.topics),
            to_roster: BacklogSender::new(senders.roster),
            to_services: BacklogSender::new(senders.services),
            to_blobs: BacklogSender::new(senders.blobs),
            to_access: access.as_ref().map(|access| BacklogSender::new(access.events.clone())),
            searches: Searches::default(),
            records: Records::default(),
            admission: access.map(|access| access.admission),
            gate: parts.gate,
            wanted: Wanted::default(),
            introduced: parts.introduced,
            outside_seeds: BTreeSet::new(),
            addresses: parts.addresses,
            relays: Relays::new(config.relays.clone()),
            circuit_limits: BTreeMap::new(),
            external: ExternalState::default(),
            requests: BTreeSet::new(),
            next_tick: Time::ZERO,
            next_discovery: Time::ZERO,
            draining: None,
            early: parts.early,
            config,
        }
    }

    /// Runs until shutdown, or until all command senders are dropped.
    pub(crate) async fn run(
        mut self,
        mut commands: mpsc::Receiver<Command>,
        mut status: mpsc::Receiver<Query>,
    ) {
        self.start();
        let mut batch = Vec::new();
        let access = self.to_access.as_ref().map(BacklogSender::queue);
        let mut yielded = std::pin::pin!(tokio::task::yield_now());
        loop {
            if self.planner.due().is_some_and(|due| due <= self.clock.now()) {
                self.plan();
            }
            let wake = [self.budget.poll_timeout(), self.planner.due(), Some(self.next_tick)];
            let wake = wake.into_iter().flatten().min();
            tokio::select! {
                event = self.swarm.select_next_some() => self.on_event(event),
                received = commands.recv_many(&mut batch, 64) => {
                    if received == 0 {
                        break;
                    }
                    for command in batch.drain(..) {
                        self.on_command(command);
                    }
                }
                Some(query) = status.recv() => self.answer(query),
                Some(resolved) = self.resolved.1.recv() => self.on_resolved(resolved),
                () = self.interests_changed.notified() => self.plan(),
                // Yield before forwarding gossip. The task resumes after the runtime has polled its
                // sockets, so pending input is received before messages are forwarded.
                () = &mut yielded, if !self.verdicts.is_empty() => {
                    yielded.set(tokio::task::yield_now());
                    for (id, from, verdict) in std::mem::take(&mut self.verdicts) {
                        self.report_verdict(id, from, verdict);
                    }
                }
                () = self.to_topics.flush(), if self.to_topics.has_backlog() => {}
                () = self.to_roster.flush(), if self.to_roster.has_backlog() => {}
                () = self.to_services.flush(), if self.to_services.has_backlog() => {}
                () = self.to_blobs.flush(), if self.to_blobs.has_backlog() => {}
                Some(()) = OptionFuture::from(self.to_access.as_mut().map(BacklogSender::flush)),
                    if self.to_access.as_ref().is_some_and(BacklogSender::has_backlog) => {}
                // A node of a closed mesh drops all peers if its access driver stops.
                Some(()) = OptionFuture::from(access.as_ref().map(mpsc::Sender::closed)) => break,
                () = self.clock.sleep_until(wake) => self.on_tick(),
            }
            if self.is_drained() {
                break;
            }
        }
        tracing::debug!("network stopped");
    }

    fn start(&mut self) {
        self.config.external.retain(check_dialable);
        for address in self.config.external.clone() {
            self.swarm.add_external_address(address);
        }
        for (peer, address) in self.address_book.entries() {
            self.planner.contacts_mut().add_address(peer, address);
        }
        let points = self.config.rendezvous.clone();
        // Treat relays with a DNS name as seeds. Unless the relay is already connected, libp2p
        // would try only the first host that answers for the name.
        let relays = self.config.relays.clone().into_iter().filter(dns::has_name);
        for address in self.config.seeds.clone().into_iter().chain(points).chain(relays) {
            self.add_seed(address);
        }
        for event in std::mem::take(&mut self.early) {
            self.on_event(event);
        }
        self.on_addresses();
        self.on_tick();
    }

    /// Adds a seed address, and looks up its name if it has one.
    fn add_seed(&mut self, address: Multiaddr) {
        check_dialable(&address);
        if dns::has_name(&address) && self.names.len() < MAX_NAMES {
            let is_running = self.next_discovery > Time::ZERO;
            if self.names.insert(address.clone()) && is_running {
                self.look_up(address.clone());
            }
        }
        if !self.names.contains(&address) || dns::needs_name(&address) {
            self.planner.contacts_mut().add_seed(discovery::split_peer(address));
        }
    }

    fn on_command(&mut self, command: Command) {
        match command {
            Command::Join { topic, is_everyones } => self.join(topic, is_everyones),
            Command::Leave { topic } => self.leave(topic),
            Command::Publish { topic, number, envelope } => self.publish(topic, number, envelope),
            Command::Repaired { topic, envelope } => self.pass_to_stock_peers(topic, &envelope),
            Command::Verdict { id, from, verdict } => self.verdicts.push((id, from, verdict)),
            Command::Send { to, frame } => self.send(to, frame),
            Command::Post { to, frame } => self.post(to, frame),
            Command::Penalize { peer, fault } => self.penalize(peer, fault),
            Command::Clock { peer, ahead } => self.on_clock(peer_id(&peer), ahead),
            Command::Roster(changes) => changes.into_iter().for_each(|it| self.on_roster(it)),
            Command::Interests { reply } => drop(reply.send(self.add_layer())),
            Command::Dial { addresses } => {
                addresses.into_iter().for_each(|address| self.add_seed(address));
            }
            Command::Wanted(wanted) => self.on_wanted(wanted),
            Command::Terms { members } => self.on_terms(members),
            Command::Block { peer, reply } => drop(reply.send(self.block(peer))),
            Command::Unblock { peer } => self.unblock(peer),
            Command::Disconnect { peer, why } => {
                let peer = peer_id(&peer);
                tracing::info!(%peer, why, "disconnecting peer");
                let _ = self.swarm.disconnect_peer_id(peer);
            }
            Command::Stream(streams::Request::Accept {
                protocol,
                name,
                audience,
                queue,
                reply,
            }) => {
                let streams = &mut self.swarm.behaviour_mut().streams;
                let _ = reply.send(streams.accept(protocol, name, audience, queue));
            }
            Command::Stream(streams::Request::Open { peer, opening }) => {
                self.open_stream(peer, opening)
            }
            Command::Provide { key } => self.provide(&key),
            Command::StopProviding { key } => self.stop_providing(&key),
            Command::FindProviders { key, reply } => self.find_providers(&key, reply),
            Command::Shutdown { reply } => {
                self.draining = Some((self.clock.now() + DRAIN_TIMEOUT, reply));
            }
        }
    }

    fn is_drained(&mut self) -> bool {
        let Some((until, _)) = &self.draining else { return false };
        if !self.requests.is_empty() && self.clock.now() < *until {
            return false;
        }
        if let Some((_, reply)) = self.draining.take() {
            let _ = reply.send(());
        }
        true
    }

    /// Returns the key of a connected peer.
    fn key_of(&self, peer: &PeerId) -> Option<PublicKey> {
        self.peers.get(peer).map(|peer| peer.key)
    }

    /// Sends an event to the access driver, and never drops it. Does nothing in an open mesh.
    fn notify_access(&mut self, event: AccessEvent) {
        if let Some(access) = &mut self.to_access {
            access.send(event);
        }
    }

    fn on_resolved(&mut self, (name, addresses): Resolved) {
        let seeds = addresses.into_iter().map(discovery::split_peer).collect();
        self.planner.contacts_mut().on_resolved(name, seeds);
    }
}

/// Returns whether a configured address can be dialed, and warns if it can't.
fn check_dialable(address: &Multiaddr) -> bool {
    let is_dialable = discovery::is_dialable(address);
    if !is_dialable {
        tracing::warn!(
            %address,
            "address cannot be dialed: expected a host address followed by /udp/PORT/quic-v1 or \
             /tcp/PORT"
        );
    }
    is_dialable
}

/// The network driver's dependencies other than the swarm.
pub(crate) struct Parts {
    pub(crate) clock: Clock,
    pub(crate) metrics: Metrics,
    pub(crate) libp2p_metrics: libp2p::metrics::Metrics,
    pub(crate) address_book: AddressBook,
    pub(crate) dns: Dns,
    pub(crate) access: Option<AccessHooks>,
    pub(crate) gate: Gate,
    pub(crate) introduced: Vec<Multiaddr>,
    pub(crate) addresses: watch::Sender<Vec<Multiaddr>>,
    pub(crate) key: PublicKey,
    pub(crate) seed: u64,
    /// Swarm events received during startup.
    pub(crate) early: Vec<SwarmEvent<BehaviourEvent>>,
}
