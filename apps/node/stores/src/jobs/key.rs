//! The key with which a person signs jobs and pipelines. Only commands read it.

use std::{env, path::PathBuf};

use aether_core::SecretKey;
use aether_mesh::identity::{self, IdentityError};
use aether_node_frame::{settings::values::expand_home, system};
use anyhow::Context as _;
use clap::Args;

const VARIABLE: &str = "AETHER_JOB_KEY";

/// The flag that selects the key.
#[derive(Debug, Args)]
pub struct KeyFlag {
    /// File of your key for jobs [default: aether/job.key in $XDG_CONFIG_HOME]
    #[arg(long, value_name = "FILE", env = VARIABLE, display_order = 899)]
    #[cfg_attr(
        windows,
        arg(help = r"File of your key for jobs [default: aether\job.key in %APPDATA%]")
    )]
    job_key: Option<PathBuf>,
}

impl KeyFlag {
    /// Selects the key that commands use when the flag isn't given.
    pub fn usual() -> Self {
        Self { job_key: env::var_os(VARIABLE).map(PathBuf::from) }
    }

    pub(super) fn path(&self) -> anyhow::Result<PathBuf> {
        let default = || Some(system::config_home()?.join("aether").join("job.key"));
        let path = self.job_key.clone().map(expand_home).or_else(default);
        path.context("no default key file: your home folder is unknown; choose one with --job-key")
    }

    /// Reads the key, if there is one.
    pub fn find(&self) -> anyhow::Result<Option<SecretKey>> {
        let Ok(path) = self.path() else { return Ok(None) };
        match identity::load(&path) {
            Err(IdentityError::Missing { .. }) => Ok(None),
            loaded => Ok(Some(loaded?)),
        }
    }

    pub fn load(&self) -> anyhow::Result<SecretKey> {
        let path = self.path()?;
        self.find()?.with_context(|| {
            format!(
                "key file {} not found: create it with `aether job key`, and start the nodes with \
                 --allow-commands KEY",
                path.display()
            )
        })
    }

    pub fn load_or_create(&self) -> anyhow::Result<SecretKey> {
        match identity::load_or_create(&self.path()?) {
            // Another command created it at the same moment.
            Err(IdentityError::Exists { .. }) => self.load(),
            key => Ok(key?),
        }
    }
}
