//! Arguments of `aether kv`.

use std::{path::PathBuf, time::Duration};

use aether_mesh::PeerId;
use aether_node_api::kv::DEFAULT_STORE;
use aether_node_frame::{
    settings::Flags,
    terminal::{self, Remote, time},
    typed,
};
use clap::{Args, Subcommand};

use super::{maps::cli::KvMap, scan::ScanArgs};
use crate::raft::params::check_quota;

/// Arguments that select a store.
#[derive(Debug, Args)]
pub struct StoreArgs {
    /// The store's name
    #[arg(short, long, default_value = DEFAULT_STORE)]
    pub store: String,
    #[command(flatten)]
    pub remote: Remote,
}

/// Arguments that describe a new store.
#[derive(Debug, Args)]
pub struct NewStoreArgs {
    /// The store's name
    #[arg(default_value = DEFAULT_STORE)]
    name: String,
    /// The store's name, as an alternative to the positional argument
    #[arg(short, long, conflicts_with = "name")]
    store: Option<String>,
    /// Number of voting members: 3 tolerate one failure, 5 tolerate two
    #[arg(long, default_value_t = 3, value_parser = typed::number::<u8>)]
    pub members: u8,
    #[command(flatten)]
    pub remote: Remote,
}

impl NewStoreArgs {
    pub fn name(&self) -> &str {
        self.store.as_ref().unwrap_or(&self.name)
    }
}

/// Commands of `aether kv`.
#[derive(Debug, Subcommand)]
pub enum Kv {
    /// Create a store, and print the ticket that other nodes join with
    Create(NewStoreArgs),
    /// Join a store, as a voter if one is needed or else as a learner, and wait to catch up
    Join {
        /// The ticket that `aether kv create` or `aether kv ticket` printed; - is stdin
        ticket: String,
        /// After joining, remove this member; a learner is promoted to replace it
        #[arg(long, value_name = "PEER", value_parser = terminal::peer)]
        replace: Option<PeerId>,
        /// How long to wait; exits with 4 on timeout, and the node keeps trying
        #[arg(long, value_name = "TIME", default_value = "60s", value_parser = time)]
        timeout: Duration,
        #[command(flatten)]
        remote: Remote,
    },
    /// List the node's stores
    List(Remote),
    /// Show a store's size, listeners and member health, and which members are safe to stop
    #[command(visible_alias = "members")]
    Status(StoreArgs),
    /// Print a ticket for joining a store; its holder can read and change everything
    Ticket(StoreArgs),
    /// Print the value of a key; exits with 1 if the key is not found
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
    /// List keys and values in ascending order; JSON output has one line per key
    Scan {
        #[command(flatten)]
        keys: ScanArgs,
        #[command(flatten)]
        place: StoreArgs,
    },
    /// Remove a member; if it was a voter, a learner is promoted to replace it
    #[command(visible_alias = "expel")]
    Remove {
        /// The member's peer id
        #[arg(value_parser = member)]
        peer: PeerId,
        #[command(flatten)]
        place: StoreArgs,
    },
    /// Change the number of voters, at the leader; learners are promoted until it is reached
    Voters {
        /// 3 tolerate one failure, 5 tolerate two
        #[arg(value_parser = typed::number::<u8>)]
        members: u8,
        #[command(flatten)]
        place: StoreArgs,
    },
    /// Transfer leadership to another voter
    MoveLeader {
        /// The voter's peer id
        #[arg(value_parser = terminal::peer)]
        peer: PeerId,
        #[command(flatten)]
        place: StoreArgs,
    },
    /// Confirm that this node's clock is right after a large jump, for its stores, maps and broker
    ConfirmTime(Remote),
    /// Leave a store, and delete this node's copy
    Leave {
        /// Don't notify the other members, and delete the copy even if it is the last one
        #[arg(long)]
        force: bool,
        #[command(flatten)]
        place: StoreArgs,
    },
    /// Set a store's size limit, at which puts are rejected
    Quota {
        /// The size, such as 500MB or 16GiB; a new store's limit is 8 GiB
        #[arg(value_name = "SIZE", value_parser = quota)]
        bytes: u64,
        #[command(flatten)]
        place: StoreArgs,
    },
    /// Save all keys and leases to a file; an existing file is replaced only on success
    ///
    /// Without a quorum, saves this node's copy and warns that recent writes may be missing.
    Backup {
        /// The file; - is stdout
        file: PathBuf,
        #[command(flatten)]
        place: StoreArgs,
    },
    /// Verify a backup and summarize its contents; needs no running node
    Verify {
        /// The backup; - is stdin
        file: PathBuf,
    },
    /// Create a store from a backup, and print its ticket
    Restore {
        /// The backup, on the node's machine
        file: PathBuf,
        /// Replace the node's existing store of that name; its other members must rejoin
        #[arg(long)]
        replace: bool,
        #[command(flatten)]
        new: NewStoreArgs,
    },
    /// Recover from this node's copy after permanent loss of quorum, and print the new ticket
    ///
    /// Writes that had not reached this node are lost. The other members stop, and must rejoin.
    Recover {
        /// Recover even if another member has newer data, a majority is up but has no leader, or
        /// other members follow a leader that this node can't reach
        #[arg(long)]
        force: bool,
        #[command(flatten)]
        place: StoreArgs,
    },
    /// Create and use sharded maps, for more data or write load than one store can handle
    #[command(subcommand)]
    Map(KvMap),
}

/// The flag that this feature adds to `aether run`.
#[derive(Debug, Args)]
pub struct EtcdFlags {
    /// Serve the etcd-compatible API: 127.0.0.1:2379, or STORE=ADDR; may be repeated (kv.etcd)
    #[arg(long, value_name = "ADDR")]
    etcd: Vec<String>,
}

impl EtcdFlags {
    pub fn flags(&self) -> Flags {
        Flags::default().list("--etcd", "kv.etcd", &self.etcd)
    }
}

/// Parses the argument of `remove`, which the other kinds of map take for a key.
fn member(text: &str) -> Result<PeerId, String> {
    terminal::peer(text).map_err(|why| format!("{why}; to delete a key, use `aether kv delete`"))
}

fn quota(text: &str) -> Result<u64, String> {
    check_quota(typed::capacity(text)?).map_err(|problem| problem.detail)
}
