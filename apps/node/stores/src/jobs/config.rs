//! Section `jobs`: who may run what on this machine, and on which files.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::RangeInclusive,
    path::{self, PathBuf},
    time::Duration,
};

use aether_jobs::Config;
use aether_node_frame::{
    settings::{Key, Section, SettingsError, Sources, cluster::ClusterSettings, key, values},
    typed,
};
use serde::{Deserialize, Serialize};

/// The folder for the files of running tasks, in the data folder.
const SCRATCH: &str = "job-scratch";
const SLOTS: RangeInclusive<usize> = 1..=256;
const MIN_MEMORY: u64 = 1 << 20;
const LEASE: RangeInclusive<Duration> = Duration::from_secs(1)..=Duration::from_secs(3600);

/// Section `jobs`.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct JobsSettings {
    #[serde(deserialize_with = "values::words")]
    allow_commands: Vec<String>,
    #[serde(deserialize_with = "values::words")]
    allow_jobs: Vec<String>,
    #[serde(deserialize_with = "values::words")]
    shares: Vec<String>,
    #[serde(deserialize_with = "values::words")]
    wrapper: Vec<String>,
    #[serde(deserialize_with = "values::some_word")]
    slots: Option<usize>,
    #[serde(deserialize_with = "values::some_size")]
    memory: Option<u64>,
    #[serde(deserialize_with = "values::some_time", serialize_with = "values::time_text")]
    lease: Option<Duration>,
    #[serde(deserialize_with = "values::some_word")]
    name: Option<String>,
}

fn is_name(name: &str) -> bool {
    let mut config = Config::default();
    config.name = Some(name.to_owned());
    config.check().is_ok()
}

fn parse_shares(entries: &[String]) -> Result<BTreeMap<String, PathBuf>, String> {
    let is_letter = |c: char| c.is_alphanumeric() || "-_".contains(c);
    let mut shares = BTreeMap::new();
    for entry in entries {
        let (name, folder) = entry.split_once('=').unwrap_or_default();
        if folder.is_empty() || !(1..=64).contains(&name.len()) || !name.chars().all(is_letter) {
            return Err(format!(
                "invalid entry {entry:?}: expected NAME=FOLDER, such as logs=/var/log/nginx, with \
                 a name of up to 64 letters, digits, - and _"
            ));
        }
        let folder = path::absolute(values::expand_home(folder.into()));
        let folder = folder.map_err(|error| format!("invalid entry {entry:?}: {error}"))?;
        if shares.insert(name.to_owned(), folder).is_some() {
            return Err(format!("{name} is listed twice: remove one entry"));
        }
    }
    Ok(shares)
}

impl JobsSettings {
    /// Returns the library's settings, without a scratch folder.
    pub(super) fn to_config(&self, sources: &Sources) -> Result<Config, SettingsError> {
        let keys = |name, texts: &[String]| {
            let keys: Result<BTreeSet<aether_jobs::Key>, _> =
                texts.iter().map(|text| typed::hex_id(text).parse()).collect();
            keys.map_err(|error| sources.invalid(name, error))
        };
        let mut config = Config::default();
        config.allowed.commands = keys("jobs.allow_commands", &self.allow_commands)?;
        config.allowed.jobs = keys("jobs.allow_jobs", &self.allow_jobs)?;
        config.shares =
            parse_shares(&self.shares).map_err(|why| sources.invalid("jobs.shares", why))?;
        config.slots = self.slots.unwrap_or(config.slots);
        config.lease = self.lease.unwrap_or(config.lease);
        config.engine.memory = self.memory.unwrap_or(config.engine.memory);
        config.engine.wrapper.clone_from(&self.wrapper);
        Ok(config)
    }

    /// Returns the settings of a node whose data folder exists.
    pub(super) fn for_node(&self, sources: &Sources) -> anyhow::Result<Config> {
        let mut config = self.to_config(sources)?;
        config.name = self
            .name
            .clone()
            .or(sources.section::<ClusterSettings>()?.node.filter(|name| is_name(name)));
        config.engine.scratch = path::absolute(sources.node.data.join(SCRATCH))?;
        let data = sources.node.data.canonicalize()?;
        for folder in config.shares.values().filter_map(|folder| folder.canonicalize().ok()) {
            if data.starts_with(&folder) {
                let why = format!(
                    "{} contains the data folder, so jobs would read the node's key: share a \
                     smaller folder",
                    folder.display()
                );
                return Err(sources.invalid("jobs.shares", why).into());
            }
        }
        Ok(config)
    }
}

impl Section for JobsSettings {
    const NAME: &str = "jobs";
    const KEYS: &[Key] = &[
        key(
            "jobs.allow_commands",
            "Keys, as printed by `aether job key`, whose jobs and pipelines may run any command \
             as this node's user, who can read the node's key.",
            "[]",
        ),
        key("jobs.allow_jobs", "Keys that may use only the built-in maps and folds.", "[]"),
        key(
            "jobs.shares",
            "Folders that jobs may read with --on, each as NAME=FOLDER. Default: none.",
            "[\"logs=/var/log/nginx\"]",
        ),
        key(
            "jobs.wrapper",
            "A program with arguments that is put before each command, such as a sandbox. \
             Default: none.",
            "[\"nice\", \"-n\", \"19\"]",
        ),
        key(
            "jobs.name",
            "This node's name for --by-node. Default: `cluster.node`, or else the peer id.",
            "\"berlin-1\"",
        ),
        key("jobs.slots", "Number of tasks that run at once. Default: one for each core.", "4"),
        key(
            "jobs.memory",
            "Memory in which one task sorts and folds before it uses the disk. It doesn't limit \
             commands.",
            "\"48MiB\"",
        ),
        key(
            "jobs.lease",
            "Time after which another node takes over from one that has stopped answering. Only \
             members of the broker use it.",
            "\"3s\"",
        ),
    ];

    fn check(&self, sources: &Sources) -> Result<(), SettingsError> {
        if let Some(slots) = self.slots.filter(|slots| !SLOTS.contains(slots)) {
            let why = format!("invalid number {slots}: use 1 to {}", SLOTS.end());
            return Err(sources.invalid("jobs.slots", why));
        }
        if let Some(bytes) = self.memory.filter(|bytes| *bytes < MIN_MEMORY) {
            let why = format!("{bytes} bytes are too few: use at least 1MiB");
            return Err(sources.invalid("jobs.memory", why));
        }
        if let Some(lease) = self.lease.filter(|lease| !LEASE.contains(lease)) {
            let why = format!("invalid time {lease:?}: use 1s to 1h");
            return Err(sources.invalid("jobs.lease", why));
        }
        if let Some(name) = self.name.as_ref().filter(|name| !is_name(name)) {
            let why = format!("invalid name {name:?}: use 1 to 256 printable bytes, no backslash");
            return Err(sources.invalid("jobs.name", why));
        }
        self.to_config(sources).map(drop)
    }
}
