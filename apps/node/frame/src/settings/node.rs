//! The settings of the mesh node: the keys outside any section, and the sections `network`,
//! `roles`,
//! `access` and `blobs`.

use std::{fmt, net::SocketAddr, path::PathBuf, time::Duration};

use aether_mesh::{Builder, Config, Multiaddr, PeerId};
use serde::{Deserialize, Serialize};

use super::{Key, SettingsError, Sources, key, values};

/// The settings from which the mesh node is built.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct NodeSettings {
    pub data: PathBuf,
    #[serde(deserialize_with = "values::word")]
    pub preset: Preset,
    pub mesh: String,
    pub network: Network,
    pub roles: Roles,
    pub access: Access,
    pub blobs: Blobs,
    /// Whether `mesh` was set. Without a name, a node takes its folder's mesh or a private one.
    #[serde(skip)]
    pub is_named: bool,
    #[serde(skip)]
    pub cluster: Option<ClusterMesh>,
}

/// What a cluster's settings say about its mesh.
#[derive(Clone)]
pub struct ClusterMesh {
    /// Derived from the cluster's secret, which a machine that joins by a line must not learn.
    pub(crate) secret: String,
    pub(crate) founders: Vec<PeerId>,
}

impl fmt::Debug for ClusterMesh {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ClusterMesh").field("founders", &self.founders).finish_non_exhaustive()
    }
}

impl Default for NodeSettings {
    fn default() -> Self {
        Self {
            data: PathBuf::new(),
            preset: Preset::Lan,
            mesh: "aether".to_owned(),
            network: Network::default(),
            roles: Roles::default(),
            access: Access::default(),
            blobs: Blobs::default(),
            is_named: false,
            cluster: None,
        }
    }
}

impl NodeSettings {
    /// Returns a builder for the node that these settings describe.
    pub fn builder(&self) -> Builder {
        let mut builder = Builder::from_config(self.config());
        if self.is_named {
            builder = builder.mesh(&self.mesh);
        }
        if let Some(cluster) = self.cluster.as_ref().filter(|_| self.access.secret_file.is_none()) {
            builder = builder.secret(&cluster.secret);
        }
        match &self.access.invite {
            Some(token) => builder.invite(token),
            None => builder,
        }
    }

    /// Builds the node's configuration, except for the mesh name, which the builder validates.
    fn config(&self) -> Config {
        let mut config = Config::new(self.preset.into());
        let network = &self.network;
        config.data = Some(self.data.clone());
        config.open = self.access.open;
        config.secret_file = self.access.secret_file.clone();
        config.founders =
            self.cluster.iter().flat_map(|cluster| cluster.founders.clone()).collect();
        config.external = network.external.clone();
        config.seeds = network.seeds.clone();
        config.dns = network.dns.clone();
        config.dns_server = network.dns_server;
        config.rendezvous = network.rendezvous.clone();
        config.relays = network.relays.clone();
        config.roles =
            aether_mesh::Roles { relay: self.roles.relay, rendezvous: self.roles.rendezvous };
        config.relay_when_public = self.roles.relay_when_public.unwrap_or(true);
        if let Some(listen) = &network.listen {
            config.listen = listen.clone();
        }
        config.mdns = network.mdns.unwrap_or(config.mdns);
        let store = &mut config.blobs.store;
        store.quota = self.blobs.quota.unwrap_or(store.quota);
        store.eviction = self.blobs.eviction.into();
        let access = &mut config.access;
        access.clock_skew = self.access.clock_skew.unwrap_or(access.clock_skew);
        let limits = &mut config.limits;
        limits.target_peers = network.target_peers.unwrap_or(limits.target_peers);
        limits.max_connections = network.max_connections.unwrap_or(limits.max_connections);
        limits.max_memory = network.max_memory.or(limits.max_memory);
        config
    }

    /// Rejects invalid settings before the node does, so that the error can say where they were
    /// set.
    pub(super) fn check(&self, sources: &Sources) -> Result<(), SettingsError> {
        self.config().check().map_err(|error| {
            // The error starts with a field name, which is a key of this section.
            let (field, message) = error.split_once(": ").unwrap_or(("", error.as_str()));
            sources.invalid(&format!("network.{field}"), message)
        })
    }
}

/// The kind of network that a node runs in; see [`aether_mesh::Preset`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Preset {
    /// One machine.
    Local,
    /// One local network.
    Lan,
    /// The open Internet.
    Internet,
    /// A closed mesh on the open Internet.
    Closed,
}

impl From<Preset> for aether_mesh::Preset {
    fn from(preset: Preset) -> Self {
        match preset {
            Preset::Local => Self::Local,
            Preset::Lan => Self::Lan,
            Preset::Internet => Self::Internet,
            Preset::Closed => Self::Closed,
        }
    }
}

/// Section `network`. Fields that are `None` use the preset's value.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Network {
    /// Addresses to listen on.
    #[serde(deserialize_with = "values::some_addresses")]
    pub listen: Option<Vec<Multiaddr>>,
    /// Addresses at which peers can reach the node.
    #[serde(deserialize_with = "values::addresses")]
    pub external: Vec<Multiaddr>,
    /// Nodes to bootstrap from.
    #[serde(deserialize_with = "values::addresses")]
    pub seeds: Vec<Multiaddr>,
    /// DNS names to query for nodes.
    #[serde(deserialize_with = "values::words")]
    pub dns: Vec<String>,
    /// The DNS server to query.
    #[serde(deserialize_with = "values::some_socket")]
    pub dns_server: Option<SocketAddr>,
    /// Whether to discover nodes on the local network.
    #[serde(deserialize_with = "values::some_word")]
    pub mdns: Option<bool>,
    /// Rendezvous nodes.
    #[serde(deserialize_with = "values::addresses")]
    pub rendezvous: Vec<Multiaddr>,
    /// Relays.
    #[serde(deserialize_with = "values::addresses")]
    pub relays: Vec<Multiaddr>,
    /// Target number of peers.
    #[serde(deserialize_with = "values::some_word")]
    pub target_peers: Option<usize>,
    /// Maximum number of connections.
    #[serde(deserialize_with = "values::some_word")]
    pub max_connections: Option<u32>,
    /// Resident memory, in bytes, above which no connection is accepted.
    #[serde(deserialize_with = "values::some_size")]
    pub max_memory: Option<usize>,
}

/// Section `roles`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Roles {
    /// Relay connections for nodes that can't be reached.
    #[serde(deserialize_with = "values::word")]
    pub relay: bool,
    /// Act as a rendezvous point, which maintains a list of nodes.
    #[serde(deserialize_with = "values::word")]
    pub rendezvous: bool,
    /// Relay automatically if peers can reach this node directly.
    #[serde(deserialize_with = "values::some_word")]
    pub relay_when_public: Option<bool>,
}

/// Section `access`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Access {
    /// Whether anybody who knows the mesh's name may join. By default, only a named mesh without a
    /// secret is open.
    #[serde(deserialize_with = "values::some_word")]
    pub open: Option<bool>,
    /// The file of a private mesh's secret, instead of the account's.
    pub secret_file: Option<PathBuf>,
    /// An invite or a membership, as text. It is redacted when displayed.
    #[serde(deserialize_with = "values::ticket", serialize_with = "values::hidden")]
    pub invite: Option<String>,
    /// A folder with a closed mesh's admin key and genesis. If set, the node renews memberships.
    pub admin: Option<PathBuf>,
    /// Maximum tolerated difference between the nodes' clocks.
    #[serde(deserialize_with = "values::some_time", serialize_with = "values::time_text")]
    pub clock_skew: Option<Duration>,
}

/// Section `blobs`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Blobs {
    /// Disk quota for blobs, in bytes.
    #[serde(deserialize_with = "values::some_size")]
    pub quota: Option<u64>,
    /// The eviction policy applied when the quota is reached.
    #[serde(deserialize_with = "values::word")]
    pub eviction: Eviction,
}

/// An eviction policy.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Eviction {
    /// Evicts items that were used only once first, then the least recently used.
    #[default]
    S3Fifo,
    /// Evicts the least recently used items.
    Lru,
}

impl From<Eviction> for aether_mesh::blobs::Eviction {
    fn from(eviction: Eviction) -> Self {
        match eviction {
            Eviction::S3Fifo => Self::S3Fifo,
            Eviction::Lru => Self::Lru,
        }
    }
}

pub(super) const KEYS: &[Key] = &[
    key(
        "data",
        if cfg!(windows) {
            r"Folder for the key and state. Default: %LOCALAPPDATA%\aether."
        } else {
            "Folder for the key and state. Default: $XDG_DATA_HOME/aether or ~/.local/share/aether."
        },
        "\"/var/lib/aether\"",
    ),
    key(
        "preset",
        "The network environment: local (one machine), lan, internet, or closed (internet, for \
         closed meshes only).",
        "\"lan\"",
    ),
    key(
        "mesh",
        "The name of an open mesh, which anybody can join who knows it, or of a cluster's. \
         Default: the data folder's last mesh, or else this account's private one.",
        "\"shop\"",
    ),
    key(
        "network.listen",
        "Addresses to listen on. Default: the preset's. With [], the node only makes outbound \
         connections.",
        "[\"/ip4/0.0.0.0/udp/4001/quic-v1\", \"/ip4/0.0.0.0/tcp/4001\"]",
    ),
    key(
        "network.external",
        "This node's public addresses, if it can't discover them itself.",
        "[\"/ip4/203.0.113.5/udp/4001/quic-v1\"]",
    ),
    key(
        "network.seeds",
        "Bootstrap nodes, preferably with peer ids. /dnsaddr/NAME adds all nodes under NAME.",
        "[\"/ip4/192.0.2.1/udp/4001/quic-v1\"]",
    ),
    key(
        "network.dns",
        "DNS names to query for nodes: _dnsaddr TXT and _aether._udp/_tcp SRV records.",
        "[\"mesh.example.org\"]",
    ),
    key("network.dns_server", "The DNS server to use. Default: the system's.", "\"192.0.2.53:53\""),
    key("network.mdns", "Discover nodes on the local network. Default: the preset's.", "true"),
    key(
        "network.rendezvous",
        "Rendezvous nodes to register with and query, with peer ids.",
        "[\"/ip4/192.0.2.2/tcp/4001/p2p/12D3KooW...\"]",
    ),
    key(
        "network.relays",
        "Relays through which others can reach this node, with peer ids.",
        "[\"/ip4/192.0.2.3/tcp/4001/p2p/12D3KooW...\"]",
    ),
    key("network.target_peers", "Target number of peers. Default: the preset's.", "16"),
    key("network.max_connections", "Maximum number of connections in total.", "256"),
    key(
        "network.max_memory",
        "Memory usage above which new connections are rejected, such as 512MiB. Default: no limit.",
        "536870912",
    ),
    key("roles.relay", "Relay connections for nodes that can't be reached.", "false"),
    key("roles.rendezvous", "Act as a rendezvous point for other nodes.", "false"),
    key(
        "roles.relay_when_public",
        "Relay automatically if the preset is internet or closed and this node is directly \
         reachable, within the quotas of the section relay.",
        "true",
    ),
    key(
        "access.open",
        "Let anybody join who knows the mesh's name. Default: true if `mesh` is set, and there is \
         neither a cluster nor a secret_file.",
        "false",
    ),
    key(
        "access.secret_file",
        "The file of a private mesh's secret, which is created if it is missing. Default: \
         aether.secret beside the default data folder. A cluster uses its own secret.",
        "\"/run/secrets/mesh\"",
    ),
    key(
        "access.invite",
        "The secret from `aether mesh invite` or `aether mesh admit` that admits this node to a \
         closed mesh. Required until it is a member.",
        "\"aether_invite1_...\"",
    ),
    key(
        "access.admin",
        "The folder created by `aether mesh new`. The node then holds the admin key and renews \
         memberships.",
        "\"/var/lib/aether/admin\"",
    ),
    key(
        "access.clock_skew",
        "Maximum clock skew in a closed mesh. Use the same value on all nodes, and lower it only \
         if all clocks are synchronized.",
        "\"5m\"",
    ),
    key(
        "blobs.quota",
        "Disk quota for blobs, such as 10GiB. Unpinned blobs are evicted above it, or while the \
         disk has less than 128 MiB free. Default: no limit.",
        "10737418240",
    ),
    key("blobs.eviction", "Eviction policy: s3fifo or lru.", "\"s3fifo\""),
];
