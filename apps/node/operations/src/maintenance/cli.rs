//! Arguments of `aether key`, `aether config`, `aether drain` and `aether doctor`.

use std::{path::PathBuf, time::Duration};

use aether_node_frame::{
    settings::{Flags, Override},
    terminal::{Remote, time},
};
use clap::{Args, Subcommand};

#[derive(Debug, Subcommand)]
pub enum Key {
    /// Generate a new identity; never overwrites an existing one
    New {
        /// The key file [default: identity.key in the data folder]
        file: Option<PathBuf>,
    },
    /// Show the peer id of an identity
    Show {
        /// The key file [default: identity.key in the data folder]
        file: Option<PathBuf>,
    },
}

#[derive(Debug, Subcommand)]
pub enum Config {
    /// Validate the settings that `aether run` would use
    Check,
    /// Show every setting and where it comes from
    Show,
    /// Print a config file with every key and its meaning
    Default,
}

#[derive(Debug, Args)]
pub struct Drain {
    /// Leave every store, map and broker for good, and wait until no data is only on this node
    #[arg(long)]
    pub(super) leave: bool,
    /// How long to wait before exiting with 4
    #[arg(long, value_name = "TIME", default_value = "5m", value_parser = time)]
    pub(super) timeout: Duration,
    #[command(flatten)]
    pub(super) remote: Remote,
}

/// Flags of `aether doctor`. Flags shared with `aether run` apply only if no node is running.
#[derive(Debug, Args)]
pub struct Doctor {
    #[command(flatten)]
    pub remote: Remote,
    /// Network environment: local, lan, internet or closed (preset)
    #[arg(long)]
    preset: Option<String>,
    /// Name of the mesh (mesh)
    #[arg(long, value_name = "NAME")]
    mesh: Option<String>,
    /// Nodes to bootstrap from (network.seeds)
    #[arg(long, value_name = "ADDR", num_args = 1..)]
    seed: Vec<String>,
    /// How long to probe the network if no node is running
    #[arg(long, value_name = "TIME", default_value = "15s", value_parser = time)]
    pub time: Duration,
}

impl Doctor {
    pub fn overrides(&self) -> Vec<Override> {
        Flags::default()
            .text("--preset", "preset", &self.preset)
            .text("--mesh", "mesh", &self.mesh)
            .list("--seed", "network.seeds", &self.seed)
            .into_overrides()
    }
}
