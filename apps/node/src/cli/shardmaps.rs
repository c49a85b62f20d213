//! Arguments of `aether kv map`.

use std::{path::PathBuf, time::Duration};

use aether_mesh::PeerId;
use clap::{Args, Subcommand};

use super::{Remote, size, time};

/// Arguments that select a sharded map.
#[derive(Debug, Args)]
pub(crate) struct KvMapArgs {
    /// The map's name
    pub(crate) map: String,
    #[command(flatten)]
    pub(crate) remote: Remote,
}

/// The time limit of a command that waits for shards to move.
#[derive(Debug, Args)]
pub(crate) struct Patience {
    /// How long to wait; exits with 4 on timeout, and the map goes on
    #[arg(long, value_name = "TIME", default_value = "10m", value_parser = time)]
    pub(crate) timeout: Duration,
}

/// Commands of `aether kv map`.
#[derive(Debug, Subcommand)]
pub(crate) enum KvMap {
    /// Create a map, and print the ticket with which other nodes join it
    Create {
        #[command(flatten)]
        place: KvMapArgs,
        /// Number of shards at the start [default: 16]
        #[arg(long)]
        shards: Option<u32>,
        /// Number of nodes that hold each shard [default: 3]
        #[arg(long)]
        replicas: Option<u8>,
        /// Size at which a shard splits by itself [default: 1 GiB]
        #[arg(long, value_name = "SIZE", value_parser = size)]
        split_size: Option<u64>,
    },
    /// Join a map, and wait until this node has its share; it goes on if you stop waiting
    Join {
        /// The ticket that `aether kv map create` or `aether kv map ticket` printed; - is stdin
        ticket: String,
        #[command(flatten)]
        patience: Patience,
        #[command(flatten)]
        remote: Remote,
    },
    /// List the node's maps
    List(Remote),
    /// Show how a map's nodes are doing, which may be stopped, and where its shards are
    Status(KvMapArgs),
    /// Print a ticket for joining a map; its holder can read and change everything
    Ticket(KvMapArgs),
    /// Print the value of a key; exits with 1 if there is none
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
    Delete {
        #[command(flatten)]
        place: KvMapArgs,
        /// The key
        #[arg(id = "item", value_name = "KEY")]
        key: String,
    },
    /// List the keys with a prefix
    Keys {
        #[command(flatten)]
        place: KvMapArgs,
        /// The prefix; unless it has a whole {tag}, all keys are visited
        #[arg(default_value = "")]
        prefix: String,
    },
    /// Move all shards off a node, dead or alive, and wait until it has left the map
    Drain {
        #[command(flatten)]
        place: KvMapArgs,
        /// The node's peer id
        peer: PeerId,
        #[command(flatten)]
        patience: Patience,
    },
    /// Split a shard in halves, and wait until that is done
    Split {
        #[command(flatten)]
        place: KvMapArgs,
        /// The shard's number
        shard: usize,
        #[command(flatten)]
        patience: Patience,
    },
    /// Save all keys to a file, which is replaced only by a complete backup
    ///
    /// Without a majority it saves any copy of each shard, and warns that the latest writes may be
    /// missing.
    Backup {
        #[command(flatten)]
        place: KvMapArgs,
        /// The file; - is stdout
        file: PathBuf,
        /// Leave out the shards of which no copy is found
        #[arg(long)]
        partial: bool,
    },
    /// Check a backup, and show what it holds; needs no node
    Verify {
        /// The backup
        file: PathBuf,
    },
    /// Create a map from a backup, and print its ticket
    Restore {
        #[command(flatten)]
        place: KvMapArgs,
        /// The backup, on the node's machine
        file: PathBuf,
        /// Take the place of the node's map of that name; its other nodes must join again
        #[arg(long)]
        replace: bool,
    },
    /// Go on from the surviving copies after a majority is lost for good, and print the ticket
    ///
    /// Start all nodes that still have data first. Writes that had not reached them are lost. If
    /// the ticket is new, the other nodes must join again.
    Recover {
        #[command(flatten)]
        place: KvMapArgs,
        /// Let shards of which no copy is found start empty, and go on from an older table
        #[arg(long)]
        force: bool,
        #[command(flatten)]
        patience: Patience,
    },
    /// Delete this node's part of a map without telling the others, even if they lack it
    Forget(KvMapArgs),
}

impl KvMap {
    /// Returns the node to ask, unless the command needs none.
    pub(crate) const fn remote(&self) -> Option<&Remote> {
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
            | Self::Drain { place, .. }
            | Self::Split { place, .. }
            | Self::Backup { place, .. }
            | Self::Restore { place, .. }
            | Self::Recover { place, .. } => Some(&place.remote),
        }
    }
}
