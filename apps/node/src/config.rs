//! Settings, merged from a file, the environment and flags, and then validated.
//!
//! Later sources override earlier ones, replacing lists whole: defaults, then the file, then the
//! variables `AETHER_KEY` or `AETHER_SECTION__KEY`, then flags. [`KEYS`] lists every key. An
//! unknown key is an error in every source, so that typos aren't silently ignored.

#[cfg(test)]
mod tests;

use std::{
    ffi::OsString,
    path::{Path, PathBuf},
};

use aether_mesh::Builder;
pub use aether_node_chains::groups::config::Groups;
pub use aether_node_frame::settings::{
    Api, Auth, Eviction, Key, Log, LogFormat, Override, Preset, SettingsError,
    api::DEFAULT_API,
    default_data, default_path,
    node::{Access, Blobs, Network, Roles},
};
use aether_node_frame::settings::{NodeSettings, Sources, keys, values};
pub use aether_node_stores::{
    kv::config::Kv,
    queues::config::{Queue, nats::Nats},
};
pub use aether_node_web::sites::config::{AccessLogFormat, Cdn};
use serde::{Deserialize, Serialize};

use crate::program::SECTIONS;

/// Every key, in the order of the file.
pub const KEYS: &[Key] = &keys::array::<{ keys::count(SECTIONS) }>(SECTIONS);

/// The settings of a node. Adding fields would break programs that construct this struct, so newer
/// config sections are not included: [`load`] validates them, and only the features that they
/// configure read them.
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
    /// The etcd-compatible API of key-value stores.
    pub kv: Kv,
    /// The NATS listener.
    pub nats: Nats,
    /// The Faktory and beanstalkd listeners, and the broker's gateway.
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
        let NodeSettings { data, preset, mesh, network, roles, access, blobs, .. } =
            NodeSettings::default();
        Self {
            data,
            preset,
            mesh,
            network,
            roles,
            blobs,
            groups: Groups::default(),
            kv: Kv::default(),
            nats: Nats::default(),
            queue: Queue::default(),
            cdn: Cdn::default(),
            access,
            api: Api::default(),
            log: Log::default(),
        }
    }
}

impl Settings {
    /// Returns a builder for the node that these settings describe.
    pub fn builder(&self) -> Builder {
        let Self { data, preset, mesh, network, roles, access, blobs, .. } = self.clone();
        let is_named = mesh != NodeSettings::default().mesh;
        NodeSettings { data, preset, mesh, network, roles, access, blobs, is_named, cluster: None }
            .builder()
    }
}

/// Settings together with the origin of each value.
#[derive(Debug)]
pub struct Loaded {
    /// The settings.
    pub settings: Settings,
    /// The file that was read, if any.
    pub file: Option<PathBuf>,
    sources: Sources,
}

impl Loaded {
    /// Returns the origin of a key's value: a file and line, a variable, a flag, or `default`.
    pub fn origin(&self, key: &str) -> String {
        self.sources.origin(key)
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
    let sources = Sources::load(SECTIONS, file, environment, flags)?;
    let NodeSettings { data, preset, mesh, network, roles, access, blobs, .. } =
        sources.node.clone();
    let settings = Settings {
        data,
        preset,
        mesh,
        network,
        roles,
        blobs,
        groups: sources.section()?,
        kv: sources.section()?,
        nats: sources.section()?,
        queue: sources.section()?,
        cdn: sources.section()?,
        access,
        api: sources.section()?,
        log: sources.section()?,
    };
    Ok(Loaded { settings, file: sources.file.clone(), sources })
}

/// Returns a configuration file with every key documented and commented out.
pub fn default_file() -> String {
    keys::default_file(KEYS)
}

pub use crate::earlier::config::*;
