//! The libp2p behaviours of a node, in one struct.

use std::{io, num::NonZeroU32, time::Duration};

use aether_core::MeshId;
use libp2p::{
    Multiaddr, PeerId, StreamProtocol,
    allow_block_list::{self, BlockedPeers},
    autonat,
    connection_limits::{self, ConnectionLimits},
    dcutr, gossipsub, identify, identity,
    kad::{
        self,
        store::{MemoryStore, MemoryStoreConfig},
    },
    memory_connection_limits, relay, rendezvous,
    request_response::{self, ProtocolSupport},
    swarm::{NetworkBehaviour, behaviour::toggle::Toggle},
    upnp,
};
use prometheus_client::registry::Registry;

use super::{
    members_only::{Entrance, MembersOnly},
    pings,
    relay_server::RelayServer,
};
use crate::{
    config::Config,
    discovery::mdns::MeshMdns,
    gate::Gate,
    link::{self, codec::Codec},
    streams,
};

/// The derive nests the handler of each field in that of the next. The time to compile them grows
/// steeply with that depth, so the fields that carry little traffic are grouped.
///
/// An outsider of a private mesh can use whatever isn't [`MembersOnly`].
#[derive(NetworkBehaviour)]
pub(crate) struct Behaviour {
    // Guards come first, so that no other behaviour sees a refused connection. The rest are ordered
    // by their number of protocols, fewest first, for speed: a connection lists all protocols on
    // every poll, and each protocol passes through all behaviours declared after its own.
    pub(crate) guards: Guards,
    pub(crate) discovery: Discovery,
    pub(crate) nat: Nat,
    pub(crate) ping: pings::Behaviour,
    pub(crate) link_stream: MembersOnly<link::stream::Behaviour>,
    pub(crate) identify: identify::Behaviour,
    pub(crate) kad: MembersOnly<kad::Behaviour<MemoryStore>>,
    pub(crate) link: MembersOnly<request_response::Behaviour<Codec>>,
    pub(crate) gossip: MembersOnly<gossipsub::Behaviour>,
    pub(crate) streams: streams::Behaviour,
}

/// The behaviours that refuse connections.
#[derive(NetworkBehaviour)]
pub(crate) struct Guards {
    limits: connection_limits::Behaviour,
    memory: Toggle<memory_connection_limits::Behaviour>,
    pub(crate) blocked: allow_block_list::Behaviour<BlockedPeers>,
    entrance: Entrance,
}

/// The behaviours that find a node's first peers.
#[derive(NetworkBehaviour)]
pub(crate) struct Discovery {
    mdns: Toggle<MeshMdns>,
    pub(crate) rendezvous_client: rendezvous::client::Behaviour,
    rendezvous: Toggle<MembersOnly<rendezvous::server::Behaviour>>,
}

/// The behaviours of NAT traversal.
#[derive(NetworkBehaviour)]
pub(crate) struct Nat {
    upnp: Toggle<upnp::tokio::Behaviour>,
    pub(crate) autonat_client: Toggle<autonat::v2::client::Behaviour>,
    autonat_server: Toggle<autonat::v2::server::Behaviour>,
    dcutr: Toggle<dcutr::Behaviour>,
    pub(crate) relay: Toggle<RelayServer>,
    relay_client: relay::client::Behaviour,
}

/// Returns the protocol version string with which identify announces the mesh.
pub(crate) fn identify_protocol(mesh: &MeshId) -> String {
    format!("/aether/{}", mesh.short())
}

/// Nodes drop a peer that announces another mesh, so a relay for any mesh has a prefix of its own.
/// Its fellow members know it by its link protocol.
fn own_identify_protocol(config: &Config) -> String {
    let mesh = config.genesis.mesh_id();
    match config.relay.any_mesh {
        true => format!("/aether-relay/{}", mesh.short()),
        false => identify_protocol(&mesh),
    }
}

/// Peers push their changes. Behind a NAT, asking again reveals a new outer address.
const fn identify_interval(is_internet: bool) -> Duration {
    Duration::from_secs(if is_internet { 300 } else { 3600 })
}

/// Returns the name of the given version of the link protocol.
pub(crate) fn link_protocol(mesh: &MeshId, version: u32) -> StreamProtocol {
    let name = format!("/aether/{}/link/{version}", mesh.short());
    StreamProtocol::try_from_owned(name).expect("the protocol name starts with a slash")
}

fn link_stream_protocol(mesh: &MeshId) -> StreamProtocol {
    let name = format!("/aether/{}/link-stream/1", mesh.short());
    StreamProtocol::try_from_owned(name).expect("the protocol name starts with a slash")
}

/// Returns the rendezvous namespace of a mesh.
pub(crate) fn namespace(mesh: &MeshId) -> rendezvous::Namespace {
    rendezvous::Namespace::new(format!("aether/{}", mesh.short()))
        .expect("the namespace is shorter than 255 bytes")
}

impl Behaviour {
    pub(crate) fn new(
        config: &Config,
        key: &identity::Keypair,
        relay_client: relay::client::Behaviour,
        gate: &Gate,
        registry: &mut Registry,
    ) -> Result<Self, io::Error> {
        let local = key.public().to_peer_id();
        let mesh = config.genesis.mesh_id();
        let internet = config.preset.is_internet();
        let max_connections = config.limits.max_connections;
        let gossip = super::gossipsub::behaviour(config.preset, max_connections, registry);
        let link_stream = link::stream::Behaviour::new(link_stream_protocol(&mesh));
        Ok(Self {
            guards: Guards::new(config, gate),
            discovery: Discovery::new(config, key, gate)?,
            nat: Nat::new(config, local, relay_client, gate),
            identify: identify::Behaviour::new(
                // Disable identify's cache, which would offer all of a peer's listen addresses for
                // dialing, including loopback. A dial ends when any node answers, and on a loopback
                // address this node would answer itself. The planner tracks the usable addresses
                // instead.
                identify::Config::new(own_identify_protocol(config), key.public())
                    .with_cache_size(0)
                    .with_interval(identify_interval(internet))
                    .with_agent_version(config.agent.clone())
                    .with_push_listen_addr_updates(true),
            ),
            ping: pings::Behaviour::default(),
            kad: MembersOnly::new(kademlia(local, &mesh, internet), gate),
            gossip: MembersOnly::new(gossip.map_err(io::Error::other)?, gate),
            link: MembersOnly::new(link_requests(config), gate),
            link_stream: MembersOnly::new(link_stream, gate),
            streams: streams::Behaviour::new(
                local,
                streams::common_protocol(&mesh),
                config.limits.max_streams,
                internet,
                gate.clone(),
            ),
        })
    }
}

impl Guards {
    fn new(config: &Config, gate: &Gate) -> Self {
        let max_memory = config.limits.max_memory;
        Self {
            limits: connection_limits::Behaviour::new(limits(config)),
            memory: max_memory.map(memory_connection_limits::Behaviour::with_max_bytes).into(),
            blocked: allow_block_list::Behaviour::default(),
            entrance: Entrance(gate.clone()),
        }
    }
}

impl Discovery {
    fn new(config: &Config, key: &identity::Keypair, gate: &Gate) -> Result<Self, io::Error> {
        let local = key.public().to_peer_id();
        let mesh = config.genesis.mesh_id();
        Ok(Self {
            mdns: config
                .mdns
                .then(|| MeshMdns::new(&mesh, local, gate.clone()))
                .transpose()?
                .into(),
            rendezvous_client: rendezvous::client::Behaviour::new(key.clone()),
            rendezvous: (config.roles.rendezvous || config.preset.is_internet())
                .then(|| rendezvous::server::Behaviour::new(rendezvous::server::Config::default()))
                .map(|server| MembersOnly::new(server, gate))
                .into(),
        })
    }
}

impl Nat {
    fn new(
        config: &Config,
        local: PeerId,
        relay_client: relay::client::Behaviour,
        gate: &Gate,
    ) -> Self {
        let internet = config.preset.is_internet();
        Self {
            upnp: internet.then(upnp::tokio::Behaviour::default).into(),
            autonat_client: internet.then(autonat::v2::client::Behaviour::default).into(),
            autonat_server: internet.then(autonat::v2::server::Behaviour::default).into(),
            dcutr: internet.then(|| dcutr::Behaviour::new(local)).into(),
            relay: relay_server(local, config, gate).into(),
            relay_client,
        }
    }
}

fn link_requests(config: &Config) -> request_response::Behaviour<Codec> {
    let mesh = config.genesis.mesh_id();
    let protocols = config.link_versions.iter().map(|version| link_protocol(&mesh, *version));
    request_response::Behaviour::with_codec(
        Codec::default(),
        protocols.map(|protocol| (protocol, ProtocolSupport::Full)),
        request_response::Config::default()
            // The largest frame takes this long at 100 kbit/s.
            .with_request_timeout(Duration::from_secs(20))
            .with_max_concurrent_streams(64),
    )
}

fn limits(config: &Config) -> ConnectionLimits {
    let limits = &config.limits;
    ConnectionLimits::default()
        .with_max_established(Some(limits.max_connections))
        .with_max_established_per_peer(Some(limits.max_connections_per_peer))
        .with_max_pending_incoming(Some(limits.max_pending))
        .with_max_pending_outgoing(Some(limits.max_pending))
}

fn kademlia(local: PeerId, mesh: &MeshId, internet: bool) -> kad::Behaviour<MemoryStore> {
    let name = format!("/aether/{}/kad/1", mesh.short());
    let name = StreamProtocol::try_from_owned(name).expect("the protocol name starts with a slash");
    let mut config = kad::Config::new(name);
    config.set_query_timeout(Duration::from_secs(20));
    // The driver fills the table from the roster.
    config.set_periodic_bootstrap_interval(None);
    config.set_record_filtering(kad::StoreInserts::FilterBoth);
    // No limit here: remote records are limited when they are received, and local ones when they
    // are created.
    let store = MemoryStoreConfig { max_provided_keys: usize::MAX, ..Default::default() };
    let mut kad =
        kad::Behaviour::with_config(local, MemoryStore::with_config(local, store), config);
    if !internet {
        // Force server mode. Private addresses are never confirmed as external, so nodes would stay
        // in client mode and appear in no routing table. The mesh would then remain a star around
        // its seed.
        kad.set_mode(Some(kad::Mode::Server));
    }
    kad
}

/// Burst of circuit and reservation requests allowed per peer, refilled at one per second. Each
/// dial opens one circuit per relay address. libp2p's default is 30 plus one every two minutes, and
/// 60 per IP address, which an office behind one address would soon exhaust.
const RELAY_BURST: NonZeroU32 = NonZeroU32::new(60).expect("the constant is not zero");

/// Builds the relay server, unless this node never relays.
fn relay_server(local: PeerId, config: &Config, gate: &Gate) -> Option<RelayServer> {
    let is_asked = config.roles.relay;
    if !is_asked && (!config.relay_when_public || !config.preset.is_internet()) {
        return None;
    }
    let limits = relay::Config {
        max_circuit_duration: config.relay.circuit_time,
        max_circuit_bytes: config.relay.circuit_bytes,
        max_circuits: config.relay.max_circuits,
        max_circuits_per_peer: 64,
        reservation_rate_limiters: Vec::new(),
        circuit_src_rate_limiters: Vec::new(),
        ..relay::Config::default()
    };
    let mut limits = limits
        .reservation_rate_per_peer(RELAY_BURST, Duration::from_secs(1))
        .circuit_src_per_peer(RELAY_BURST, Duration::from_secs(1));
    if !config.relay.any_mesh {
        // Anybody may reach those who are here, but only members and contacts may listen here.
        let gate = gate.clone();
        let is_known =
            move |peer, _: &Multiaddr, _| !gate.is_outsider(&peer) || gate.is_contact(&peer);
        limits.reservation_rate_limiters.push(Box::new(is_known));
    }
    // An explicitly configured relay is enabled even without a confirmed address. Other nodes start
    // relaying once they are reachable.
    Some(RelayServer::new(local, limits, config.relay.max_reservations, is_asked))
}
