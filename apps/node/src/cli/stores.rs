//! Arguments of `aether kv`.

use std::{path::PathBuf, time::Duration};

use aether_mesh::PeerId;
use clap::{Args, Subcommand};

use super::{KvMap, Remote, size, time};
use crate::config::DEFAULT_STORE;

/// Arguments that select a store.
#[derive(Debug, Args)]
pub(crate) struct StoreArgs {
    /// The store's name
    #[arg(short, long, default_value = DEFAULT_STORE)]
    pub(crate) store: String,
    #[command(flatten)]
    pub(crate) remote: Remote,
}

/// Arguments that describe a new store.
#[derive(Debug, Args)]
pub(crate) struct NewStoreArgs {
    /// The store's name
    #[arg(default_value = DEFAULT_STORE)]
    name: String,
    /// The store's name, as for other commands
    #[arg(short, long, conflicts_with = "name")]
    store: Option<String>,
    /// Number of voters: 3 survive the loss of one, and 5 that of two
    #[arg(long, default_value_t = 3)]
    pub(crate) members: u8,
    #[command(flatten)]
    pub(crate) remote: Remote,
}

impl NewStoreArgs {
    pub(crate) fn name(&self) -> &str {
        self.store.as_ref().unwrap_or(&self.name)
    }
}

/// Commands of `aether kv`.
#[derive(Debug, Subcommand)]
pub(crate) enum Kv {
    /// Create a store, and print the ticket with which other nodes join it
    Create(NewStoreArgs),
    /// Join a store, as a voter if it lacks one and else as a learner, and wait to catch up
    Join {
        /// The ticket that `aether kv create` or `aether kv ticket` printed; - is stdin
        ticket: String,
        /// Then remove this member, whose place a learner takes
        #[arg(long, value_name = "PEER")]
        replace: Option<PeerId>,
        /// How long to wait; exits with 4 on timeout, and the node keeps trying
        #[arg(long, value_name = "TIME", default_value = "60s", value_parser = time)]
        timeout: Duration,
        #[command(flatten)]
        remote: Remote,
    },
    /// List the node's stores
    List(Remote),
    /// Show a store's size and doors, how each member is doing, and which may be stopped
    Status(StoreArgs),
    /// Print a ticket for joining a store; its holder can read and change everything
    Ticket(StoreArgs),
    /// Print the value of a key; exits with 1 if there is none
    Get {
        /// The key
        #[arg(id = "item", value_name = "KEY")]
        key: String,
        #[command(flatten)]
        place: StoreArgs,
    },
    /// Set a key
    Put {
        /// The key
        #[arg(id = "item", value_name = "KEY")]
        key: String,
        /// The value [default: stdin]
        #[arg(allow_negative_numbers = true)]
        value: Option<String>,
        #[command(flatten)]
        place: StoreArgs,
    },
    /// Delete a key
    Delete {
        /// The key
        #[arg(id = "item", value_name = "KEY")]
        key: String,
        #[command(flatten)]
        place: StoreArgs,
    },
    /// Remove a member; a learner takes a voter's place
    Remove {
        /// The member's peer id
        peer: PeerId,
        #[command(flatten)]
        place: StoreArgs,
    },
    /// Hand the leadership to a voter
    MoveLeader {
        /// The voter's peer id
        peer: PeerId,
        #[command(flatten)]
        place: StoreArgs,
    },
    /// Leave a store, and delete this node's copy
    Leave {
        /// Don't tell the others, and delete the copy even if it is the last
        #[arg(long)]
        force: bool,
        #[command(flatten)]
        place: StoreArgs,
    },
    /// Set the size at which a store refuses puts
    Quota {
        /// The size, such as 500MB or 16GiB; a new store has 8 GiB
        #[arg(value_name = "SIZE", value_parser = size)]
        bytes: u64,
        #[command(flatten)]
        place: StoreArgs,
    },
    /// Save all keys and leases to a file, which is replaced only by a complete backup
    ///
    /// Without a majority it saves this node's copy, and warns that it may lack the latest writes.
    Backup {
        /// The file; - is stdout
        file: PathBuf,
        #[command(flatten)]
        place: StoreArgs,
    },
    /// Check a backup, and show what it holds; needs no node
    Verify {
        /// The backup
        file: PathBuf,
    },
    /// Create a store from a backup, and print its ticket
    Restore {
        /// The backup, on the node's machine
        file: PathBuf,
        /// Take the place of the node's store of that name; its other members must join again
        #[arg(long)]
        replace: bool,
        #[command(flatten)]
        new: NewStoreArgs,
    },
    /// Go on from this node's copy after most voters are lost for good, and print the new ticket
    ///
    /// Writes that had not reached this node are lost. The other members stop, and must join again.
    Recover {
        /// Go on although another survivor has more, or a majority is up without a leader
        #[arg(long)]
        force: bool,
        #[command(flatten)]
        place: StoreArgs,
    },
    /// Create and use maps in shards, for more data than one store holds or writes
    #[command(subcommand)]
    Map(KvMap),
}
