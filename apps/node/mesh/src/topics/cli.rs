//! Arguments of `aether topic`.

use std::time::Duration;

use aether_node_frame::{
    terminal::{Remote, time},
    typed,
};
use clap::Subcommand;

#[derive(Debug, Subcommand)]
pub enum Topic {
    /// Publish each line of stdin as a message
    Publish {
        /// The topic's name
        name: String,
        #[command(flatten)]
        remote: Remote,
        /// Wait until this many connected nodes subscribe to the topic
        #[arg(long, value_name = "NODES", default_value_t = 0)]
        #[arg(value_parser = typed::number::<usize>)]
        wait: usize,
        /// How long to wait for the subscribers
        #[arg(long, value_name = "TIME", default_value = "30s", value_parser = time)]
        timeout: Duration,
        /// Client id: `subscribe` with the same id on this node skips these messages
        #[arg(long, value_name = "ID")]
        client_id: Option<String>,
    },
    /// Print messages as they arrive, one per line; control characters are escaped
    Subscribe {
        /// The topic's name
        name: String,
        #[command(flatten)]
        remote: Remote,
        /// Stop after this many messages
        #[arg(long, value_name = "MESSAGES", value_parser = typed::number::<u64>)]
        count: Option<u64>,
        /// Stop after this long; exits with 4 if --count was not reached
        #[arg(long, value_name = "TIME", value_parser = time)]
        timeout: Option<Duration>,
        /// Client id: skip messages published on this node with the same id
        #[arg(long, value_name = "ID")]
        client_id: Option<String>,
    },
}
