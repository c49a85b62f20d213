//! Arguments of `aether doctor`.

use std::time::Duration;

use clap::Args;

use super::{Remote, time};
use crate::config::Override;

/// Flags of `aether doctor`. Flags shared with `aether run` apply only if no node is running.
#[derive(Debug, Args)]
pub(crate) struct Doctor {
    #[command(flatten)]
    pub(crate) remote: Remote,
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
    pub(crate) time: Duration,
}

impl Doctor {
    pub(crate) fn overrides(&self) -> Vec<Override> {
        let texts = [("--preset", "preset", &self.preset), ("--mesh", "mesh", &self.mesh)];
        let texts = texts.into_iter().filter_map(|(flag, key, text)| {
            text.as_ref().map(|text| Override::flag(flag, key, text.clone()))
        });
        let seeds = (!self.seed.is_empty())
            .then(|| Override::flag("--seed", "network.seeds", self.seed.clone()));
        texts.chain(seeds).collect()
    }
}
