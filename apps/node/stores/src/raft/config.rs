//! Section `raft`: the timeouts of the node's stores, sharded maps and broker.

use std::time::Duration;

use aether_consensus::raft::{self, proto::Config};
use aether_mesh::Node;
use aether_node_frame::settings::{Key, Section, SettingsError, Sources, key, values};
use serde::{Deserialize, Serialize};

/// The resolution of Raft's timers.
const MIN_HEARTBEAT: Duration = Duration::from_millis(50);
const MAX_ELECTION: Duration = Duration::from_secs(60);
const MAX_REQUEST: Duration = Duration::from_secs(3600);

/// Section `raft`.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct RaftSettings {
    #[serde(deserialize_with = "values::some_time", serialize_with = "values::time_text")]
    pub heartbeat: Option<Duration>,
    #[serde(deserialize_with = "values::some_time", serialize_with = "values::time_text")]
    pub election_timeout: Option<Duration>,
    #[serde(deserialize_with = "values::some_time", serialize_with = "values::time_text")]
    pub request_timeout: Option<Duration>,
}

impl RaftSettings {
    /// Makes these the settings of all groups that a node opens from now on.
    pub fn install(self, node: &Node) {
        node.metrics().shared(|_| self);
    }

    fn of(node: &Node) -> Self {
        *node.metrics().shared(|_| Self::default())
    }

    pub fn apply_to(self, options: &mut raft::Options) {
        let raft = &mut options.raft;
        raft.heartbeat = self.heartbeat.unwrap_or(raft.heartbeat);
        raft.election = self.election_timeout.unwrap_or(raft.election);
        // A request should outlast an election.
        options.timeout =
            self.request_timeout.unwrap_or(Duration::from_secs(5) + 2 * raft.election);
    }
}

/// Returns the options of a node's stores and sharded maps.
pub fn store_options(node: &Node) -> aether_kv::Options {
    let mut options = aether_kv::Options::default();
    RaftSettings::of(node).apply_to(&mut options.group);
    options
}

/// Returns the options of a node's broker.
pub fn broker_options(node: &Node) -> aether_queue::Options {
    let mut options = aether_queue::Options::default();
    RaftSettings::of(node).apply_to(&mut options.group);
    options
}

impl Section for RaftSettings {
    const NAME: &str = "raft";
    const KEYS: &[Key] = &[
        key(
            "raft.heartbeat",
            "Interval between the heartbeats of the leader of a store, a shard or the broker. Use \
             the same value on all members.",
            "\"100ms\"",
        ),
        key(
            "raft.election_timeout",
            "Silence after which a leader is replaced: at least five heartbeats, and several round \
             trips. Use the same value on all members.",
            "\"1s\"",
        ),
        key(
            "raft.request_timeout",
            "Time after which a read or write fails. Raise it if the link needs longer for a large \
             value. Default: 5s plus two election timeouts.",
            "\"7s\"",
        ),
    ];

    fn check(&self, sources: &Sources) -> Result<(), SettingsError> {
        let within = |key, value: Duration, least: Duration, most: Duration| {
            let why = format!("must be from {least:?} to {most:?}, not {value:?}");
            (least..=most).contains(&value).then_some(()).ok_or_else(|| sources.invalid(key, why))
        };
        let heartbeat = self.heartbeat.unwrap_or(Config::default().heartbeat);
        let election = self.election_timeout.unwrap_or(Config::default().election);
        within("raft.heartbeat", heartbeat, MIN_HEARTBEAT, MAX_ELECTION / 5)?;
        within("raft.election_timeout", election, 5 * heartbeat, MAX_ELECTION)?;
        within(
            "raft.request_timeout",
            self.request_timeout.unwrap_or(election),
            election,
            MAX_REQUEST,
        )
    }
}
