//! Settings, merged from a file, the environment and flags, and then validated.
//!
//! Later sources override earlier ones, replacing lists whole: defaults, then the file, then the
//! variables `AETHER_KEY` or `AETHER_SECTION__KEY`, then flags. [`KEYS`] lists every key. An
//! unknown key is an error in every source, so that typos aren't silently ignored.

mod api;
mod edge;
mod keys;
mod kv;
mod layers;
mod nats;
mod queue;
mod values;

use std::{
    ffi::OsString,
    net::SocketAddr,
    num::NonZeroU32,
    path::{Path, PathBuf},
    time::Duration,
};

use aether_mesh::{Builder, Config, Multiaddr};
use figment::Figment;
use serde::{Deserialize, Serialize};

pub use self::{
    api::{Api, Auth, DEFAULT_API},
    keys::{KEYS, Key, default_file},
    kv::Kv,
    layers::{Override, SettingsError},
    nats::Nats,
    queue::Queue,
};
pub(crate) use self::{
    edge::EdgeSettings,
    kv::DEFAULT_STORE,
    values::{parse_address, parse_size},
};

/// All settings of a node.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Settings {
    /// The data folder, which holds the node's identity and state.
    pub data: PathBuf,
    /// The kind of network that the node runs in.
    #[serde(deserialize_with = "values::word")]
    pub preset: Preset,
    /// Name of the mesh.
    pub mesh: String,
    /// Addresses and peer discovery.
    pub network: Network,
    /// Roles that the node performs for peers.
    pub roles: Roles,
    /// Blob storage.
    pub blobs: Blobs,
    /// Group storage.
    pub groups: Groups,
    /// The doors of key-value stores.
    pub kv: Kv,
    /// The door for clients of NATS.
    pub nats: Nats,
    /// The ways to the broker's tasks.
    pub queue: Queue,
    /// The site that the node serves.
    pub cdn: Cdn,
    /// Credentials for a closed mesh.
    pub access: Access,
    /// The local HTTP API.
    pub api: Api,
    /// Logging.
    pub log: Log,
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            data: PathBuf::new(),
            preset: Preset::Lan,
            mesh: "aether".to_owned(),
            network: Network::default(),
            roles: Roles::default(),
            blobs: Blobs::default(),
            groups: Groups::default(),
            kv: Kv::default(),
            nats: Nats::default(),
            queue: Queue::default(),
            cdn: Cdn::default(),
            access: Access::default(),
            api: Api::default(),
            log: Log::default(),
        }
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
    #[serde(deserialize_with = "values::some_word")]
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
    /// An invite or a membership, as text. It is redacted when displayed.
    #[serde(deserialize_with = "values::ticket", serialize_with = "values::hidden")]
    pub invite: Option<String>,
    /// An admin folder with a key and genesis. If set, the node renews memberships.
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

/// Section `groups`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Groups {
    /// Whether to retain all blocks.
    #[serde(deserialize_with = "values::word")]
    pub archive: bool,
}

impl Default for Groups {
    fn default() -> Self {
        Self { archive: true }
    }
}

/// Section `cdn`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Cdn {
    /// The address on which to serve a site, if any.
    #[serde(deserialize_with = "values::some_word")]
    pub listen: Option<SocketAddr>,
    /// The site: a ticket printed by another edge, or the name of one of this node's sites.
    pub site: Option<String>,
    /// PEM file with the site's certificate. Without one, the site is served without TLS.
    pub certificate: Option<PathBuf>,
    /// PEM file with the certificate's key.
    pub key: Option<PathBuf>,
    /// The site's origin servers.
    #[serde(deserialize_with = "values::words")]
    pub origin: Vec<String>,
    /// The path requested for health checks of the origin servers.
    pub health: Option<String>,
    /// Additional sites, each as `HOST=SITE`, where `SITE` is an origin's URL or as in `site`.
    #[serde(deserialize_with = "values::words")]
    pub hosts: Vec<String>,
    /// Maximum requests per second from one client.
    #[serde(deserialize_with = "values::some_word")]
    pub rate: Option<NonZeroU32>,
    /// Maximum open connections of one client.
    #[serde(deserialize_with = "values::some_word")]
    pub connections: Option<NonZeroU32>,
    /// The `Host` that origin servers see.
    #[serde(deserialize_with = "values::word")]
    pub origin_host: aether_cdn::OriginHost,
    /// The domains for which a certificate is ordered by ACME.
    #[serde(deserialize_with = "values::words")]
    pub domains: Vec<String>,
    /// The directory URL of the ACME authority, unless it is Let's Encrypt.
    pub acme_directory: Option<String>,
    /// The address to which that authority may write.
    pub acme_email: Option<String>,
    /// PEM file with the roots that its server is trusted by, unless they are the system's.
    pub acme_ca: Option<PathBuf>,
    /// The address on which plain HTTP is redirected to HTTPS.
    #[serde(deserialize_with = "values::some_word")]
    pub redirect: Option<SocketAddr>,
    /// How long browsers are to insist on HTTPS.
    #[serde(deserialize_with = "values::some_time", serialize_with = "values::time_text")]
    pub hsts: Option<Duration>,
    /// Whether to compress responses; `None` means yes.
    #[serde(deserialize_with = "values::some_word")]
    pub compress: Option<bool>,
    /// The addresses and networks of proxies in front of the node.
    #[serde(deserialize_with = "values::words")]
    pub trusted_proxies: Vec<String>,
    /// Whether those proxies speak the PROXY protocol.
    #[serde(deserialize_with = "values::word")]
    pub proxy_protocol: bool,
    /// The file to which requests are logged.
    pub access_log: Option<PathBuf>,
    /// The format of that file.
    #[serde(deserialize_with = "values::word")]
    pub access_log_format: AccessLogFormat,
    /// Size of the memory cache, in bytes.
    #[serde(deserialize_with = "values::some_size")]
    pub memory: Option<u64>,
    /// Size of the disk cache, in bytes.
    #[serde(deserialize_with = "values::some_size")]
    pub disk: Option<u64>,
    /// The eviction policy of the memory cache.
    #[serde(deserialize_with = "values::word")]
    pub eviction: Eviction,
}

/// The format of an access log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum AccessLogFormat {
    /// That of Apache and nginx, followed by the cache's status, the host and the seconds taken.
    #[default]
    Combined,
    /// A JSON object on each line.
    Json,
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

/// Section `log`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Log {
    /// The output format.
    #[serde(deserialize_with = "values::word")]
    pub format: LogFormat,
    /// The event filter, made of `level` and `module=level` directives.
    #[serde(deserialize_with = "values::filter")]
    pub filter: String,
}

impl Default for Log {
    fn default() -> Self {
        // AutoNAT warns repeatedly about every peer that is too slow for it.
        let filter = "warn,aether=info,libp2p_autonat=error".to_owned();
        Self { format: LogFormat::Human, filter }
    }
}

/// The format of log events.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum LogFormat {
    /// A line of text.
    Human,
    /// A JSON object on a line.
    Json,
}

/// Settings together with the origin of each value.
#[derive(Debug)]
pub struct Loaded {
    /// The settings.
    pub settings: Settings,
    /// The file that was read, if any.
    pub file: Option<PathBuf>,
    pub(crate) edge: EdgeSettings,
    figment: Figment,
}

impl Loaded {
    /// Returns the origin of a key's value: a file and line, a variable, a flag, or `default`.
    pub fn origin(&self, key: &str) -> String {
        match self.figment.find_metadata(key) {
            Some(metadata) => metadata.name.to_string(),
            None => "default".to_owned(),
        }
    }

    /// Returns all sections as JSON.
    pub(crate) fn to_json(&self) -> serde_json::Result<serde_json::Value> {
        let mut all = serde_json::to_value(&self.settings)?;
        all[edge::SECTION] = serde_json::to_value(&self.edge)?;
        Ok(all)
    }

    /// Returns the keys that `other` sets differently.
    pub(crate) fn changed_keys(&self, other: &Self) -> Vec<&'static str> {
        let given = |loaded: &Self, key| loaded.figment.find_value(key).ok();
        KEYS.iter()
            .map(|key| key.name)
            .filter(|key| given(self, key) != given(other, key))
            .collect()
    }

    /// Builds the error for a key's invalid value, including the value's origin.
    pub(crate) fn invalid(&self, key: &str, message: impl ToString) -> SettingsError {
        let (origin, key, message) = (self.origin(key), key.to_owned(), message.to_string());
        SettingsError::Value { origin, key, message }
    }

    /// Rejects settings that the node would reject, while their origin is still known.
    fn check(&self) -> Result<(), SettingsError> {
        self.check_api()?;
        self.check_edge()?;
        self.check_kv()?;
        self.check_nats()?;
        self.check_queue()?;
        self.settings.config().check().map_err(|error| {
            // The error starts with a field name, which is a key of this section.
            let (field, message) = error.split_once(": ").unwrap_or(("", error.as_str()));
            self.invalid(&format!("network.{field}"), message)
        })
    }
}

/// Loads settings from the file, the environment and the flags, in that order.
///
/// Without `file`, [`default_path`] is read if it exists.
pub fn load(
    file: Option<&Path>,
    environment: impl IntoIterator<Item = (OsString, OsString)>,
    flags: Vec<Override>,
) -> Result<Loaded, SettingsError> {
    let file = match file {
        Some(file) => Some(file.to_path_buf()),
        None => default_path().filter(|path| path.exists()),
    };
    let mut given = match &file {
        Some(path) => layers::from_file(path)?,
        None => Vec::new(),
    };
    given.extend(layers::from_environment(environment)?);
    given.extend(flags);
    for one in &given {
        layers::check_key(one)?;
    }
    let merge = |all: &[Override]| all.iter().cloned().fold(Figment::new(), Figment::merge);
    let figment = merge(&given);
    let edge::WithEdge { edge } = figment.extract().map_err(SettingsError::value)?;
    given.retain(|one| one.key.split('.').next() != Some(edge::SECTION));
    let mut settings: Settings = merge(&given).extract().map_err(SettingsError::value)?;
    if settings.data.as_os_str().is_empty() {
        settings.data = default_data().ok_or(SettingsError::NoHome)?;
    }
    let loaded = Loaded { settings, file, edge, figment };
    loaded.check()?;
    Ok(loaded)
}

/// `$XDG_CONFIG_HOME/aether/config.toml`, or under `~/.config`; on Windows under `%APPDATA%`.
pub fn default_path() -> Option<PathBuf> {
    Some(crate::system::config_home()?.join("aether/config.toml"))
}

/// `$XDG_DATA_HOME/aether`, or under `~/.local/share`; on Windows under `%LOCALAPPDATA%`.
pub fn default_data() -> Option<PathBuf> {
    Some(crate::system::data_home()?.join("aether"))
}

impl Settings {
    /// Returns a builder for the node that these settings describe.
    pub fn builder(&self) -> Builder {
        let builder = Builder::from_config(self.config()).mesh(&self.mesh);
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
}

#[deprecated = "renamed to `Override`"]
#[doc(hidden)]
pub type Given = Override;

#[cfg(test)]
mod tests;
