//! A node's settings for jobs and pipelines.

use std::{collections::BTreeMap, num::NonZero, path::PathBuf, thread, time::Duration};

use crate::{
    engine::Engine,
    error::{Error, require},
    permission::Allowed,
    proto::Presence,
    shares,
};

/// A node's settings for jobs and pipelines. By default it runs none, and shares nothing.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Config {
    /// The keys whose jobs and pipelines the node runs.
    pub allowed: Allowed,
    /// The folders that those jobs may read, by name.
    pub shares: BTreeMap<String, PathBuf>,
    /// The number of maps and reduces that run at once, up to 256. Default: one for each core.
    pub slots: usize,
    /// How long a coordinator or worker may be silent before its work goes to another. Only
    /// members of the broker use this. Default: 3 seconds.
    pub lease: Duration,
    /// The node's name in results that are grouped by node. Default: its peer id.
    pub name: Option<String>,
    /// How tasks run.
    pub engine: Engine,
}

impl Default for Config {
    fn default() -> Self {
        let cores = thread::available_parallelism().map_or(1, NonZero::get);
        Self {
            allowed: Allowed::default(),
            shares: BTreeMap::new(),
            slots: cores.min(Presence::MAX_SLOTS as usize),
            lease: Duration::from_secs(3),
            name: None,
            engine: Engine::default(),
        }
    }
}

impl Config {
    /// Checks the settings.
    ///
    /// # Errors
    /// One is invalid.
    pub fn check(&self) -> Result<(), Error> {
        require((1..=Presence::MAX_SLOTS as usize).contains(&self.slots), || {
            format!("invalid jobs.slots {}: use 1 to {}", self.slots, Presence::MAX_SLOTS)
        })?;
        require((1..=3600).contains(&self.lease.as_secs()), || {
            format!("invalid jobs.lease {}: use 1s to 1h", humantime::format_duration(self.lease))
        })?;
        if let Some(name) = &self.name {
            let is_plain = !name.contains(|c: char| c.is_control() || c == '\\');
            require(is_plain && (1..=256).contains(&name.len()), || {
                format!("invalid jobs.name {name:?}: use 1 to 256 printable bytes, no backslash")
            })?;
        }
        shares::check_names(self.shares.keys())
    }
}
