//! Arguments of `aether pmap`.

use std::time::Duration;

use aether_mesh::PeerId;
use aether_node_api::pmaps::{Level, client::PmapCall};
use aether_node_frame::{
    terminal::{self, Remote, list_limit, time},
    typed,
};
use clap::{Args, Subcommand};

/// Arguments that select a partitioned map.
#[derive(Debug, Args)]
pub struct PmapArgs {
    /// The map's id or name
    pub map: String,
    #[command(flatten)]
    pub remote: Remote,
}

/// Arguments that select a partitioned map, a consistency level and a deadline.
#[derive(Debug, Args)]
pub struct PmapCallArgs {
    #[command(flatten)]
    pub(crate) sheet: PmapArgs,
    /// How many owners of a key must respond
    #[arg(long, value_enum, default_value = "quorum")]
    level: Level,
    /// Time limit for an operation, at most a day; exits with 4 on timeout
    #[arg(long, value_name = "TIME", default_value = "10s", value_parser = time)]
    #[arg(visible_alias = "timeout")]
    deadline: Duration,
}

impl PmapCallArgs {
    pub const fn call(&self) -> PmapCall {
        PmapCall { level: self.level, deadline: self.deadline }
    }
}

/// Commands of `aether pmap`.
#[derive(Debug, Subcommand)]
pub enum Pmap {
    /// Create a partitioned map, to be stored by the nodes that serve it
    Create {
        /// The map's name
        name: String,
        /// Number of partitions, 1 to 1,024; can't be changed later [default: 64]
        #[arg(long, value_parser = typed::number::<u16>)]
        partitions: Option<u16>,
        /// Number of owners per partition, 1 to 16; can't be changed later [default: 3]
        #[arg(long, value_parser = typed::number::<u8>)]
        replicas: Option<u8>,
        #[command(flatten)]
        remote: Remote,
    },
    /// Join a map, to read and write it
    Join {
        /// The ticket; `-` reads it from stdin, which hides it from other users of this machine
        ticket: String,
        #[command(flatten)]
        remote: Remote,
    },
    /// List the node's partitioned maps
    List(Remote),
    /// Print the ticket that lets others read, write and serve a map
    Ticket(PmapArgs),
    /// Show the parts of a map that this node stores, is fetching and is handing off
    Status(PmapArgs),
    /// List the nodes that store a map
    Members(PmapArgs),
    /// Start storing this node's share of a map
    Serve(PmapArgs),
    /// Hand off this node's share of a map, and wait for the handoff to finish
    #[command(visible_alias = "leave")]
    Retire {
        #[command(flatten)]
        sheet: PmapArgs,
        /// How long to wait; on timeout, exits with 4 while the handoff continues
        #[arg(long, value_name = "TIME", default_value = "60s", value_parser = time)]
        #[arg(visible_alias = "timeout")]
        deadline: Duration,
    },
    /// Remove a permanently lost node from the members
    Expel {
        #[command(flatten)]
        sheet: PmapArgs,
        /// The node's peer id
        #[arg(value_parser = terminal::peer)]
        peer: PeerId,
    },
    /// Print the value of a key, as JSON
    Get {
        #[command(flatten)]
        used: PmapCallArgs,
        /// The key
        #[arg(id = "map-key", value_name = "KEY")]
        key: String,
        /// Print all concurrently written values, one per line, latest last
        #[arg(long = "all")]
        all: bool,
    },
    /// Set the value of a key
    Put {
        #[command(flatten)]
        used: PmapCallArgs,
        /// The key
        #[arg(id = "map-key", value_name = "KEY")]
        key: String,
        /// The value as JSON; `-` reads it from stdin
        #[arg(allow_negative_numbers = true)]
        value: String,
        /// Treat the value as plain text, not JSON
        #[arg(long)]
        text: bool,
    },
    /// Remove keys
    #[command(visible_alias = "delete")]
    Remove {
        #[command(flatten)]
        used: PmapCallArgs,
        /// The keys
        #[arg(required = true)]
        keys: Vec<String>,
    },
    /// List keys and values by partition, sorted within each; JSON output has one line per key
    Scan {
        #[command(flatten)]
        used: PmapCallArgs,
        /// Only keys that start with this; all keys are still read
        #[arg(long, default_value = "", value_name = "TEXT", hide_default_value = true)]
        prefix: String,
        /// Maximum number of keys
        #[arg(long, default_value_t = 1000, value_name = "KEYS")]
        #[arg(value_parser = list_limit::<usize>)]
        limit: usize,
    },
}
