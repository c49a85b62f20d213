//! Arguments of `aether kv map`.

use std::{path::PathBuf, time::Duration};

use aether_mesh::PeerId;
use aether_node_frame::{
    terminal::{self, Remote, time},
    typed,
};
use clap::{Args, Subcommand};

use crate::kv::scan::ScanArgs;

/// Arguments that select a sharded map.
#[derive(Debug, Args)]
pub struct KvMapArgs {
    /// The map's name
    pub map: String,
    #[command(flatten)]
    pub remote: Remote,
}

/// The time limit of a command that waits for shards to move.
#[derive(Debug, Args)]
pub struct WaitArgs {
    /// How long to wait; on timeout, exits with 4 while the operation continues
    #[arg(long, value_name = "TIME", default_value = "10m", value_parser = time)]
    pub timeout: Duration,
}

/// Commands of `aether kv map`.
#[derive(Debug, Subcommand)]
pub enum KvMap {
    /// Create a map, and print the ticket that other nodes join with
    Create {
        #[command(flatten)]
        place: KvMapArgs,
        /// Initial number of shards [default: 16]
        #[arg(long, value_parser = typed::number::<u32>)]
        shards: Option<u32>,
        /// Number of nodes that hold each shard [default: 3]
        #[arg(long, value_parser = typed::number::<u8>)]
        replicas: Option<u8>,
        /// Size at which a shard splits automatically [default: 1 GiB]
        #[arg(long, value_name = "SIZE", value_parser = terminal::size_limit)]
        split_size: Option<u64>,
    },
    /// Join a map, and wait for this node's shards; joining continues if interrupted
    Join {
        /// The ticket that `aether kv map create` or `aether kv map ticket` printed; - is stdin
        ticket: String,
        #[command(flatten)]
        wait: WaitArgs,
        #[command(flatten)]
        remote: Remote,
    },
    /// List the node's maps
    List(Remote),
    /// Show a map's node health and shard placement, and which nodes are safe to stop
    #[command(visible_alias = "members")]
    Status(KvMapArgs),
    /// Print a ticket for joining a map; its holder can read and change everything
    Ticket(KvMapArgs),
    /// Print the value of a key; exits with 1 if the key is not found
    Get {
        #[command(flatten)]
        place: KvMapArgs,
        /// The key
        #[arg(id = "item", value_name = "KEY")]
        key: String,
    },
    /// Set a key
    Put {
        #[command(flatten)]
        place: KvMapArgs,
        /// The key
        #[arg(id = "item", value_name = "KEY")]
        key: String,
        /// The value [default: stdin]
        #[arg(allow_negative_numbers = true)]
        value: Option<String>,
    },
    /// Delete a key
    #[command(visible_alias = "remove")]
    Delete {
        #[command(flatten)]
        place: KvMapArgs,
        /// The key
        #[arg(id = "item", value_name = "KEY")]
        key: String,
    },
    /// List keys and values, by tag and sorted within each; JSON output has one line per key
    Scan {
        #[command(flatten)]
        place: KvMapArgs,
        #[command(flatten)]
        keys: ScanArgs,
    },
    /// List the keys with a prefix
    Keys {
        #[command(flatten)]
        place: KvMapArgs,
        /// The prefix; all keys are scanned unless it contains a complete {tag}
        #[arg(default_value = "")]
        prefix: String,
    },
    /// Move all shards off a node, dead or alive, and wait until it has left the map
    #[command(visible_alias = "expel")]
    Drain {
        #[command(flatten)]
        place: KvMapArgs,
        /// The node's peer id
        #[arg(value_parser = terminal::peer)]
        peer: PeerId,
        #[command(flatten)]
        wait: WaitArgs,
    },
    /// Move all shards off this node, and wait until it has left the map
    Leave {
        #[command(flatten)]
        place: KvMapArgs,
        #[command(flatten)]
        wait: WaitArgs,
    },
    /// Raise the number of nodes that hold each shard; the copies are made in the background
    Replicas {
        #[command(flatten)]
        place: KvMapArgs,
        /// 3 tolerate one failure, 5 tolerate two
        #[arg(value_parser = typed::number::<u8>)]
        replicas: u8,
    },
    /// Split a shard in two, and wait for the split to finish
    Split {
        #[command(flatten)]
        place: KvMapArgs,
        /// The shard's number
        #[arg(value_parser = typed::number::<usize>)]
        shard: usize,
        #[command(flatten)]
        wait: WaitArgs,
    },
    /// Save all keys to a file; an existing file is replaced only on success
    ///
    /// Without a quorum, saves any available copy of each shard and warns that recent writes may be
    /// missing.
    Backup {
        #[command(flatten)]
        place: KvMapArgs,
        /// The file; - is stdout
        file: PathBuf,
        /// Skip shards that have no reachable copy
        #[arg(long)]
        partial: bool,
    },
    /// Verify a backup and summarize its contents; needs no running node
    Verify {
        /// The backup; - is stdin
        file: PathBuf,
    },
    /// Create a map from a backup, and print its ticket
    Restore {
        #[command(flatten)]
        place: KvMapArgs,
        /// The backup, on the node's machine
        file: PathBuf,
        /// Replace the node's existing map of that name; its other nodes must rejoin
        #[arg(long)]
        replace: bool,
    },
    /// Recover from the surviving copies after permanent loss of quorum, and print the ticket
    ///
    /// Start all nodes that still have data first. Writes that had not reached them are lost. If
    /// the ticket is new, the other nodes must rejoin.
    Recover {
        #[command(flatten)]
        place: KvMapArgs,
        /// Recreate shards that have no surviving copy as empty, accept an outdated shard table,
        /// and ignore a leader that this node can't reach
        #[arg(long)]
        force: bool,
        #[command(flatten)]
        wait: WaitArgs,
    },
    /// Delete this node's part of a map without notifying other nodes, even if it is the last copy
    Forget(KvMapArgs),
}

impl KvMap {
    /// Returns the node to connect to, or `None` if the command works offline.
    pub const fn remote(&self) -> Option<&Remote> {
        match self {
            Self::Verify { .. } => None,
            Self::Join { remote, .. } | Self::List(remote) => Some(remote),
            Self::Status(place)
            | Self::Ticket(place)
            | Self::Forget(place)
            | Self::Create { place, .. }
            | Self::Get { place, .. }
            | Self::Put { place, .. }
            | Self::Delete { place, .. }
            | Self::Keys { place, .. }
            | Self::Scan { place, .. }
            | Self::Drain { place, .. }
            | Self::Leave { place, .. }
            | Self::Replicas { place, .. }
            | Self::Split { place, .. }
            | Self::Backup { place, .. }
            | Self::Restore { place, .. }
            | Self::Recover { place, .. } => Some(&place.remote),
        }
    }
}
