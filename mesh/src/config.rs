//! Node configuration.

use std::{net::SocketAddr, num::NonZeroU64, path::PathBuf, time::Duration};

use aether_core::Genesis;
use libp2p::{Multiaddr, PeerId};

use crate::{
    access, blobs,
    common::proto::budget,
    gate::Secret,
    membership::proto as roster,
    overlay::proto as planner,
    pubsub::proto::{inbox, outbox},
    services,
};

/// A node's network environment, which selects defaults for all other settings.
///
/// | | `Local` | `Lan` | `Internet`, `Closed` |
/// |---|---|---|---|
/// | listens on | loopback, free ports | all interfaces, free ports | all interfaces, port 4001 |
/// | of QUIC and TCP, prefers | TCP | TCP | QUIC, and TCP for bulk data |
/// | mDNS | no (it doesn't see loopback) | yes | no |
/// | DCUtR, AutoNAT v2, UPnP | no | no | yes |
/// | gossip heartbeat | 200 ms | 700 ms | 1 s |
/// | private addresses | used | used | not advertised |
///
/// The genesis determines whether a mesh is closed, and a closed mesh works with any preset.
/// `Closed` is `Internet` with a safeguard: the node refuses to start in an open mesh.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Preset {
    /// One machine: tests, demonstrations, the testnet.
    Local,
    /// One network, without NAT between the nodes.
    Lan,
    /// The open Internet.
    Internet,
    /// Like `Internet`, but the node refuses to start unless the mesh is closed.
    Closed,
}

impl Preset {
    /// Whether NAT and untrusted peers are expected.
    pub(crate) fn is_internet(self) -> bool {
        matches!(self, Self::Internet | Self::Closed)
    }

    /// Whether this preset requires a closed mesh.
    pub(crate) fn needs_closed(self) -> bool {
        self == Self::Closed
    }
}

/// Optional services that a node provides to peers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Roles {
    /// Relays connections for nodes that can't be reached (libp2p circuit relay v2).
    pub relay: bool,
    /// Acts as a libp2p rendezvous server, where nodes register under a namespace.
    pub rendezvous: bool,
}

impl Roles {
    /// Returns the advertised names of the enabled roles: `relay`, `rendezvous`.
    pub fn names(self) -> Vec<String> {
        let relay = self.relay.then_some("relay");
        let rendezvous = self.rendezvous.then_some("rendezvous");
        relay.into_iter().chain(rendezvous).map(str::to_owned).collect()
    }
}

/// Whom a node relays for, and how much, if it is a relay.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct RelayConfig {
    /// Whether nodes of other meshes may use the relay. They get at most half of its connections.
    /// A node of a closed mesh can't offer this. Default: false.
    pub any_mesh: bool,
    /// Maximum nodes that are reachable through the relay. Default: 128.
    pub max_reservations: usize,
    /// Maximum relayed connections, of which one peer may have 64. Default: 1,024.
    pub max_circuits: usize,
    /// The bytes after which a relayed connection is closed. Its ends then make another. Default:
    /// 1 GiB.
    pub circuit_bytes: u64,
    /// The time after which a relayed connection is closed. Default: an hour.
    pub circuit_time: Duration,
}

impl RelayConfig {
    /// The least that a relayed connection must carry, so that the largest message of any of the
    /// mesh's protocols gets through.
    pub const MIN_CIRCUIT_BYTES: u64 = 16 << 20;

    fn check(&self) -> Result<(), String> {
        let Self { circuit_bytes: bytes, circuit_time: time, .. } = *self;
        if self.max_reservations == 0 {
            Err("relay.max_reservations: must be at least 1, not 0".into())
        } else if self.max_circuits == 0 {
            Err("relay.max_circuits: must be at least 1, not 0".into())
        } else if bytes < Self::MIN_CIRCUIT_BYTES {
            Err(format!("relay.circuit_bytes: must be at least 16 MiB, not {bytes} bytes"))
        } else if !(120..=30 * 24 * 3600).contains(&time.as_secs()) {
            Err(format!("relay.circuit_time: must be from 2 minutes to 30 days, not {time:?}"))
        } else {
            Ok(())
        }
    }
}

impl Default for RelayConfig {
    /// A relay carries long-lived connections, not just hole punching, so these exceed libp2p's
    /// defaults. Three sites of ten nodes that all share spaces need up to 300 circuits.
    fn default() -> Self {
        Self {
            any_mesh: false,
            max_reservations: 128,
            max_circuits: 1024,
            circuit_bytes: 1 << 30,
            circuit_time: Duration::from_secs(3600),
        }
    }
}

/// Resource limits of a node.
#[derive(Clone, Debug)]
pub struct Limits {
    /// Maximum established connections, across all peers.
    pub max_connections: u32,
    /// Maximum established connections to one peer.
    pub max_connections_per_peer: u32,
    /// Maximum connections still in their handshake, per direction.
    pub max_pending: u32,
    /// The most other members to which a node connects all at once, if that is more than 16. In a
    /// larger mesh it has about three quarters as many neighbours, and further ones for its topics
    /// and spaces.
    pub target_peers: usize,
    /// Limit on the process's resident memory, in bytes. Above it, no connection is dialed or
    /// accepted. The memory of existing connections is bounded per connection and protocol,
    /// regardless of this setting. QUIC receive windows are reduced so that all connections fit in
    /// a quarter of the limit, so a low limit with many connections slows long-distance transfers.
    pub max_memory: Option<usize>,
    /// Maximum topics joined at a time. Gossipsub announces them all in one message.
    pub max_topics: usize,
    /// Maximum bytes of messages queued for sending, per topic.
    pub max_outbox: usize,
    /// Maximum bytes of unread envelopes, per subscriber.
    pub max_unread: usize,
    /// Maximum bytes of large topic messages, published or received, retained on disk for other
    /// readers. The oldest are evicted first.
    pub max_large: u64,
    /// Maximum inbound streams per peer, across all names. The transports allow 256 per connection,
    /// including the node's own protocols.
    pub max_streams: usize,
    /// Per-peer rate limits and penalties.
    pub budget: budget::Config,
}

impl Limits {
    /// Returns the number of connected peers beyond which idle ones are dropped.
    pub(crate) const fn max_kept_peers(&self) -> usize {
        (self.max_connections as usize).saturating_mul(3) / 4
    }
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            max_connections: 256,
            max_connections_per_peer: 6,
            max_pending: 128,
            target_peers: 16,
            max_memory: None,
            max_topics: 96,
            max_outbox: 4 * 1024 * 1024,
            max_unread: 16 * 1024 * 1024,
            max_large: 256 * 1024 * 1024,
            max_streams: 128,
            budget: budget::Config::default(),
        }
    }
}

/// The type of [`Config::outbox`].
pub type OutboxConfig = outbox::Config;
/// The type of [`Config::inbox`].
pub type InboxConfig = inbox::Config;
/// The type of [`Config::roster`].
pub type RosterConfig = roster::Config;
/// The type of [`Config::services`].
pub type ServicesConfig = services::Config;
/// The type of [`Config::blobs`].
pub type BlobsConfig = blobs::Config;
/// The type of [`Config::access`].
pub type AccessConfig = access::Config;

/// The complete configuration of a node. Create it with [`Config::new`] and set its fields, or use
/// [`Builder`](crate::Builder).
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Config {
    /// The node's network environment.
    pub preset: Preset,
    /// The mesh to join. If it is the default one, and no name was chosen, the node takes the mesh
    /// that its data folder was last in.
    pub genesis: Genesis,
    /// Whether anybody who knows the mesh's name may join it. By default, a mesh with an explicit
    /// name is open, and one without a name or with a secret is [private](crate::private_mesh).
    pub open: Option<bool>,
    /// The file of a private mesh's secret, which is created if it is missing. By default it is the
    /// account's: `aether.secret` in `$XDG_DATA_HOME`, `~/.local/share` or `%LOCALAPPDATA%`.
    pub secret_file: Option<PathBuf>,
    /// Whether the data folder records this mesh for later starts. Default: true.
    #[doc(hidden)]
    pub records_mesh: bool,
    /// A cluster's founders. A data folder of a release without secrets admits them by their keys,
    /// and closes its mesh once they all have proved the secret.
    #[doc(hidden)]
    pub founders: Vec<PeerId>,
    /// The data folder, for the identity, address book and counters. Without it nothing persists,
    /// and each start creates a new identity unless a key is supplied.
    pub data: Option<PathBuf>,
    /// Addresses to listen on. If empty, the node only dials.
    pub listen: Vec<Multiaddr>,
    /// External addresses to advertise, for when the node can't discover them itself.
    pub external: Vec<Multiaddr>,
    /// Bootstrap nodes. `/dnsaddr/name` expands to all addresses that the name resolves to.
    pub seeds: Vec<Multiaddr>,
    /// DNS names to query for nodes.
    pub dns: Vec<String>,
    /// The DNS server to use instead of the system's.
    pub dns_server: Option<SocketAddr>,
    /// Whether to discover nodes on the local network by mDNS.
    pub mdns: bool,
    /// Whether to dial the addresses at which earlier runs reached peers. Default: true.
    pub remembers_peers: bool,
    /// Rendezvous nodes to register with and query, including their peer ids.
    pub rendezvous: Vec<Multiaddr>,
    /// Relays to listen through, including their peer ids.
    pub relays: Vec<Multiaddr>,
    /// Services that the node provides to peers.
    pub roles: Roles,
    /// Whether an Internet node automatically acts as a relay once it is directly reachable.
    pub relay_when_public: bool,
    /// The relay's quotas.
    pub relay: RelayConfig,
    /// Maximum bytes per second that the node sends to all peers together, including what it
    /// relays. The transports' headers don't count. Default: no limit.
    pub max_upload: Option<NonZeroU64>,
    /// Maximum bytes per second that the node takes from all peers together. A peer is slowed down
    /// once it has filled a [stream's](crate::Stream) window. Default: no limit.
    pub max_download: Option<NonZeroU64>,
    /// The program name and version advertised to peers. At most 64 bytes.
    pub agent: String,
    /// Resource limits.
    pub limits: Limits,
    /// Settings for coalescing and pacing messages.
    pub outbox: OutboxConfig,
    /// Settings for gap repair.
    pub inbox: InboxConfig,
    /// Settings for failure detection.
    pub roster: RosterConfig,
    /// Settings for offering, discovering and calling services.
    pub services: ServicesConfig,
    /// Settings for storing, fetching and serving blobs.
    pub blobs: BlobsConfig,
    /// Timing of the access protocol in a closed mesh.
    pub access: AccessConfig,
    /// Whether the mesh's name was chosen explicitly.
    pub(crate) is_named: bool,
    /// The secret, if it isn't to come from a file.
    pub(crate) secret: Option<Secret>,
    /// Supported link protocol versions, newest first.
    pub(crate) link_versions: Vec<u32>,
    /// Whether TCP is unencrypted.
    #[cfg(feature = "bench")]
    pub(crate) is_plain: bool,
}

impl Config {
    /// Returns the preset's defaults, for this account's private mesh.
    pub fn new(preset: Preset) -> Self {
        let genesis = Genesis::open(DEFAULT_MESH).expect("the default mesh name is valid");
        let listen: &[&str] = match preset {
            Preset::Local => &["/ip4/127.0.0.1/udp/0/quic-v1", "/ip4/127.0.0.1/tcp/0"],
            Preset::Lan => &["/ip4/0.0.0.0/udp/0/quic-v1", "/ip4/0.0.0.0/tcp/0"],
            Preset::Internet | Preset::Closed => &[
                "/ip4/0.0.0.0/udp/4001/quic-v1",
                "/ip4/0.0.0.0/tcp/4001",
                "/ip6/::/udp/4001/quic-v1",
                "/ip6/::/tcp/4001",
            ],
        };
        let listen = listen.iter().map(|text| text.parse().expect("constants parse")).collect();
        let mut limits = Limits::default();
        if preset == Preset::Local {
            // Fifty nodes on one machine compete for the same resources.
            limits.target_peers = 12;
        }
        Self {
            preset,
            genesis,
            open: None,
            secret_file: None,
            records_mesh: true,
            founders: Vec::new(),
            data: None,
            listen,
            external: Vec::new(),
            seeds: Vec::new(),
            dns: Vec::new(),
            dns_server: None,
            mdns: preset == Preset::Lan,
            remembers_peers: true,
            rendezvous: Vec::new(),
            relays: Vec::new(),
            roles: Roles::default(),
            relay_when_public: true,
            relay: RelayConfig::default(),
            max_upload: None,
            max_download: None,
            agent: concat!("aether/", env!("CARGO_PKG_VERSION")).to_owned(),
            limits,
            outbox: OutboxConfig::default(),
            inbox: InboxConfig::default(),
            roster: RosterConfig::default(),
            services: ServicesConfig::default(),
            blobs: BlobsConfig::default(),
            access: AccessConfig::default(),
            is_named: false,
            secret: None,
            link_versions: vec![1],
            #[cfg(feature = "bench")]
            is_plain: false,
        }
    }

    /// Returns the planner's settings.
    pub(crate) fn planner(&self) -> planner::Config {
        // A dial on one machine fails at once, and costs next to nothing.
        let unless_local =
            |seconds| Duration::from_secs(if self.preset == Preset::Local { 5 } else { seconds });
        planner::Config {
            target: self.limits.target_peers,
            max_peers: self.limits.max_kept_peers(),
            max_backoff: unless_local(60),
            heal_interval: unless_local(30),
        }
    }

    /// Returns how long an idle connection stays open.
    pub(crate) fn idle_timeout(&self) -> Duration {
        match self.preset {
            Preset::Local => Duration::from_secs(3600),
            Preset::Lan => Duration::from_secs(300),
            Preset::Internet | Preset::Closed => Duration::from_secs(120),
        }
    }

    /// Validates the settings. [`Builder::spawn`](crate::Builder::spawn) calls this first. A
    /// program that loads settings can call it earlier, to report where an invalid setting came
    /// from.
    ///
    /// | field | requirement |
    /// |---|---|
    /// | `rendezvous`, `relays` | addresses that end in `/p2p/<peer id>` |
    /// | `outbox.max_batch` | from 1 to 65,536 bytes, the most that an envelope carries |
    /// | `limits.max_outbox` | 65,536 bytes at least, or the largest message would never fit |
    /// | `limits.max_topics` | from 1 to 96; the node has some of its own |
    /// | `relay` | no quota of 0; circuits of at least 16 MiB, and of 2 minutes to 30 days |
    ///
    /// # Errors
    ///
    /// Returns `<field>: <problem>` for the first invalid field, named as in the table: `relays:
    /// /ip4/192.0.2.3/tcp/4001 must end in /p2p/<peer id>`.
    pub fn check(&self) -> Result<(), String> {
        let without_peer = |address: &&Multiaddr| crate::discovery::split_peer((*address).clone());
        for (what, addresses) in [("rendezvous", &self.rendezvous), ("relays", &self.relays)] {
            if let Some(address) = addresses.iter().find(|a| without_peer(a).1.is_none()) {
                return Err(format!("{what}: address {address} must end in /p2p/<peer id>"));
            }
        }
        let batch = self.outbox.max_batch;
        if batch == 0 || batch > crate::pubsub::proto::envelope::MAX_PAYLOAD {
            return Err(format!(
                "outbox.max_batch: invalid value {batch}, expected 1 to 65536 bytes"
            ));
        }
        if self.limits.max_outbox < crate::pubsub::proto::envelope::MAX_PAYLOAD {
            return Err(
                "limits.max_outbox: must be at least 65536 bytes, to hold one message".into()
            );
        }
        if self.limits.max_topics == 0 || self.limits.max_topics > 96 {
            return Err("limits.max_topics: must be between 1 and 96".into());
        }
        self.relay.check()
    }
}

/// The name of the mesh when none is configured.
pub(crate) const DEFAULT_MESH: &str = "aether";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn presets_are_sound() {
        for preset in [Preset::Local, Preset::Lan, Preset::Internet, Preset::Closed] {
            assert_eq!(Config::new(preset).check(), Ok(()));
        }
    }

    #[test]
    fn what_can_not_work_is_named() {
        type Change = fn(&mut Config);
        fn without_peer() -> Vec<Multiaddr> {
            vec!["/ip4/127.0.0.1/tcp/1".parse().unwrap()]
        }
        let changes: [(&str, Change); 10] = [
            ("relay.max_reservations: ", |config| config.relay.max_reservations = 0),
            ("relay.max_circuits: ", |config| config.relay.max_circuits = 0),
            ("relay.circuit_bytes: ", |config| config.relay.circuit_bytes = 128 << 10),
            ("relay.circuit_time: ", |config| config.relay.circuit_time = Duration::MAX),
            ("rendezvous: ", |config| config.rendezvous = without_peer()),
            ("relays: ", |config| config.relays = without_peer()),
            ("outbox.max_batch: ", |config| config.outbox.max_batch = 0),
            ("outbox.max_batch: ", |config| config.outbox.max_batch = 100_000),
            ("limits.max_outbox: ", |config| config.limits.max_outbox = 1000),
            ("limits.max_topics: ", |config| config.limits.max_topics = 101),
        ];
        for (name, change) in changes {
            let mut config = Config::new(Preset::Local);
            change(&mut config);
            let error = config.check().unwrap_err();
            assert!(error.starts_with(name), "{error}");
        }
    }
}
