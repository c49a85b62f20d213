//! Arguments of `aether kv map`.

use aether_mesh::PeerId;
use clap::{Args, Subcommand};

use super::{Remote, size};

/// Arguments that select a sharded map.
#[derive(Debug, Args)]
pub(crate) struct KvMapArgs {
    /// The map's name
    pub(crate) map: String,
    #[command(flatten)]
    pub(crate) remote: Remote,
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
        remote: Remote,
    },
    /// List the node's maps
    List(Remote),
    /// Show a map's nodes, and where its shards are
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
    },
    /// Split a shard in halves, and wait until that is done
    Split {
        #[command(flatten)]
        place: KvMapArgs,
        /// The shard's number
        shard: usize,
    },
    /// Delete this node's part of a map without telling the others, even if they lack it
    Forget(KvMapArgs),
}

impl KvMap {
    pub(crate) const fn remote(&self) -> &Remote {
        match self {
            Self::Join { remote, .. } | Self::List(remote) => remote,
            Self::Status(place)
            | Self::Ticket(place)
            | Self::Forget(place)
            | Self::Create { place, .. }
            | Self::Get { place, .. }
            | Self::Put { place, .. }
            | Self::Delete { place, .. }
            | Self::Keys { place, .. }
            | Self::Drain { place, .. }
            | Self::Split { place, .. } => &place.remote,
        }
    }
}
