//! Arguments of `aether health`.

use aether_node_frame::terminal::Remote;
use clap::Args;

#[derive(Debug, Args)]
pub struct Health {
    /// Check only that the node needs no restart (/health/live)
    #[arg(long, conflicts_with = "local")]
    pub(super) live: bool,
    /// Leave out the checks that need a majority (/health/ready?local=true)
    #[arg(long)]
    pub(super) local: bool,
    #[command(flatten)]
    pub(super) remote: Remote,
}
