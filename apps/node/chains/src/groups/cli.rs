//! Arguments of `aether group`.

use std::{path::PathBuf, time::Duration};

use aether_mesh::PeerId;
use aether_node_api::groups::{NewGroup, client::GroupCall};
use aether_node_frame::{
    terminal::{self, Remote, list_limit, time},
    typed,
};
use clap::{Args, Subcommand};

/// Arguments that select a group.
#[derive(Debug, Args)]
pub struct GroupArgs {
    /// The group's id or name
    pub group: String,
    #[command(flatten)]
    pub remote: Remote,
}

/// What a proof is verified against.
#[derive(Debug, Args)]
pub struct TrustArgs {
    /// The ticket, which is the root of trust; `-` reads it from stdin
    #[arg(long)]
    pub(crate) ticket: String,
    /// Accept a proof from before a change of validators that nothing links to the ticket
    ///
    /// Whoever has the keys of a former quorum can forge such a proof.
    #[arg(long)]
    pub(crate) trust_former_validators: bool,
}

/// Arguments that select a group and set a deadline for the call.
#[derive(Debug, Args)]
pub struct GroupCallArgs {
    #[command(flatten)]
    pub target: GroupArgs,
    /// How long to wait for the members to agree, at most a day; exits with 4 on timeout
    #[arg(long, value_name = "TIME", default_value = "10s", value_parser = time)]
    #[arg(visible_alias = "timeout")]
    pub(crate) deadline: Duration,
}

impl GroupCallArgs {
    pub const fn call(&self, local: bool) -> GroupCall {
        GroupCall { deadline: self.deadline, local }
    }
}

/// Arguments that describe a new group.
#[derive(Debug, Args)]
pub struct NewGroupArgs {
    /// The group's name
    name: String,
    /// Number of validators, including this node; 4 tolerate one failed or malicious node
    #[arg(long, value_name = "NODES", default_value_t = 4)]
    #[arg(value_parser = typed::number::<u16>)]
    validators: u16,
    /// Peer that may join as a validator; may be repeated. Default: anyone with the ticket
    #[arg(long, value_name = "PEER", value_parser = terminal::peer)]
    allow: Vec<PeerId>,
    #[command(flatten)]
    pub remote: Remote,
}

impl NewGroupArgs {
    pub fn group(&self) -> NewGroup {
        let Self { name, validators, allow, .. } = self;
        NewGroup { name: name.clone(), validators: *validators, allow: allow.clone() }
    }
}

/// The precondition of a compare-and-swap.
#[derive(Debug, Args)]
#[group(required = true, multiple = false)]
pub struct CasCondition {
    /// Require this current value, as JSON
    #[arg(long, value_name = "JSON", allow_negative_numbers = true)]
    pub(super) is: Option<String>,
    /// Require this current version, as printed by `get -o json`
    #[arg(long = "at", id = "at", value_name = "VERSION")]
    #[arg(value_parser = typed::number::<u64>)]
    pub(super) version: Option<u64>,
    /// Require that the name has no value
    #[arg(long)]
    pub(super) absent: bool,
}

/// The position of a finalized command: block height and index within the block.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Position {
    pub height: u64,
    pub index: u32,
}

pub fn position(text: &str) -> Result<Position, String> {
    let wrong = |_: String| "expected BLOCK/INDEX as printed by a write, such as 12/0";
    let (height, index) = text.split_once('/').unwrap_or((text, "0"));
    let height = typed::number(height).map_err(wrong)?;
    Ok(Position { height, index: typed::number(index).map_err(wrong)? })
}

/// Arguments for joining a group.
#[derive(Debug, Args)]
pub struct JoinArgs {
    /// The ticket; `-` reads it from stdin, which hides it from other users of this machine
    pub(super) ticket: String,
    /// Join as a non-voting follower
    #[arg(long)]
    pub(super) follow: bool,
    /// Discard this node's copy if it has blocks that the ticket's history lacks
    #[arg(long)]
    pub(super) force: bool,
    #[command(flatten)]
    pub(super) remote: Remote,
}

/// Arguments for voting a validator out.
#[derive(Debug, Args)]
pub struct ExpelArgs {
    #[command(flatten)]
    pub(super) asked: GroupCallArgs,
    /// The validator's peer id
    #[arg(value_parser = terminal::peer)]
    pub(super) peer: PeerId,
}

/// Arguments for leaving a group.
#[derive(Debug, Args)]
pub struct LeaveArgs {
    #[command(flatten)]
    pub(super) target: GroupArgs,
    /// Leave even if the other members depend on this node's vote, or it has the last copy of old
    /// blocks
    #[arg(long)]
    pub(super) force: bool,
}

// The ways back that groups, ledgers and chains share. Clap would show a doc comment as their help.
#[derive(Debug, Subcommand)]
pub enum Recovery {
    /// Go on from this node's copy after the quorum is lost, and print the new ticket
    ///
    /// State, history and id are kept; blocks that had not reached this node are lost. Every other
    /// member must `join` with the new ticket.
    Recover {
        #[command(flatten)]
        target: GroupArgs,
        /// A validator from now on; may be repeated. Default: this node, and those that answer
        #[arg(long, value_name = "PEER", value_parser = terminal::peer)]
        validator: Vec<PeerId>,
        /// Only compare the members' copies, and say what would be lost
        #[arg(long)]
        dry_run: bool,
        /// Recover despite objections, such as a quorum that still votes or a later copy
        #[arg(long)]
        force: bool,
    },
    /// Discard this node's copy after it has halted, and fetch the other members'
    Resync {
        #[command(flatten)]
        target: GroupArgs,
        /// Discard the copy even if it has not halted
        #[arg(long)]
        force: bool,
    },
    /// Let this validator vote after a lost disk or a restore, without the other members' word
    ///
    /// If a later history exists anywhere, this can fork the group.
    Admit(GroupArgs),
    /// Confirm that this node's clock is right after a large jump; block time never goes back
    ConfirmTime(GroupArgs),
}

/// Commands of `aether group`.
#[derive(Debug, Subcommand)]
pub enum Group {
    /// Create a group, and print the ticket that others join with
    Create(NewGroupArgs),
    /// Join a group; the node becomes a validator if a slot is free when the group starts, or once
    /// it is elected
    Join(JoinArgs),
    /// List the groups that the node belongs to
    List(Remote),
    /// Print the ticket, which is used to join the group and to verify proofs
    Ticket(GroupArgs),
    /// Show a group's validators, its candidates, and the votes for the next validator set
    Members(GroupArgs),
    /// Vote, as a validator, to add a validator; takes effect once a quorum casts the same vote
    Elect {
        #[command(flatten)]
        asked: GroupCallArgs,
        /// The node's peer id; the node must have joined the group
        #[arg(value_parser = terminal::peer)]
        peer: PeerId,
        /// The new validator's voting weight
        #[arg(long, default_value_t = 1, value_parser = typed::number::<u64>)]
        stake: u64,
        /// A validator to remove in exchange, such as one that is permanently lost
        #[arg(long, value_name = "PEER", value_parser = terminal::peer)]
        replace: Option<PeerId>,
    },
    /// Vote, as a validator, to remove a validator; takes effect once a quorum casts the same vote
    Expel(ExpelArgs),
    /// Show a group's progress and which members are missing
    Status {
        #[command(flatten)]
        target: GroupArgs,
        /// Wait this long for the group to start; exits with 4 on timeout
        #[arg(long, value_name = "TIME", value_parser = time)]
        wait: Option<Duration>,
    },
    /// Leave a group; if it has not started yet, this abandons it
    Leave(LeaveArgs),
    #[command(flatten)]
    Recovery(Recovery),
    /// Print the value of a name, as JSON
    Get {
        #[command(flatten)]
        asked: GroupCallArgs,
        /// The name
        name: String,
        /// Read this node's state without consulting the group; it may be stale
        #[arg(long)]
        local: bool,
    },
    /// Set the value of a name, and print the position at which the write was finalized
    Put {
        #[command(flatten)]
        asked: GroupCallArgs,
        /// The name
        name: String,
        /// The value as JSON; `-` reads it from stdin
        #[arg(allow_negative_numbers = true)]
        value: String,
        /// Treat the value as plain text, not JSON
        #[arg(long)]
        text: bool,
    },
    /// Remove names
    #[command(visible_alias = "delete")]
    Remove {
        #[command(flatten)]
        asked: GroupCallArgs,
        /// The names
        #[arg(required = true)]
        names: Vec<String>,
    },
    /// Set the value of a name if a condition holds (compare-and-swap); otherwise exit with 1
    Cas {
        #[command(flatten)]
        asked: GroupCallArgs,
        /// The name
        name: String,
        /// The new value as JSON; omit it to remove the name
        #[arg(allow_negative_numbers = true)]
        value: Option<String>,
        #[command(flatten)]
        expecting: CasCondition,
    },
    /// Add to the integer stored under a name, and print the sum
    Add {
        #[command(flatten)]
        asked: GroupCallArgs,
        /// The name
        name: String,
        /// The amount to add
        #[arg(default_value_t = 1, allow_negative_numbers = true)]
        #[arg(value_parser = typed::number::<i64>)]
        number: i64,
    },
    /// List names and their values, sorted; JSON output has one line per name
    Scan {
        #[command(flatten)]
        asked: GroupCallArgs,
        /// Only names with this prefix
        #[arg(long, default_value = "")]
        prefix: String,
        /// Maximum number of names
        #[arg(long, default_value_t = 1000, value_name = "NAMES")]
        #[arg(value_parser = list_limit::<usize>)]
        limit: usize,
        /// Read this node's state without consulting the group; it may be stale
        #[arg(long)]
        local: bool,
    },
    /// Print changes as they are finalized
    Watch {
        #[command(flatten)]
        target: GroupArgs,
        /// Only names with this prefix
        #[arg(long, default_value = "")]
        prefix: String,
        /// Stop after this many changes
        #[arg(long, value_name = "CHANGES", value_parser = typed::number::<u64>)]
        count: Option<u64>,
        /// Stop after this long; exits with 4 if --count was not reached
        #[arg(long, value_name = "TIME", value_parser = time)]
        timeout: Option<Duration>,
    },
    /// Write a proof that a command is final, which anyone can verify without a node
    Prove {
        #[command(flatten)]
        target: GroupArgs,
        /// The position that the command printed: BLOCK/INDEX
        #[arg(value_parser = position, value_name = "PLACE")]
        place: Position,
        /// The output file; must not exist
        file: PathBuf,
    },
    /// Verify a proof written by `prove`, without a node
    Verify {
        /// The proof file
        file: PathBuf,
        #[command(flatten)]
        trust: TrustArgs,
    },
    /// Write the agreed state to a snapshot file, from which a new group can start
    Snapshot {
        #[command(flatten)]
        asked: GroupCallArgs,
        /// The output file; must not exist
        file: PathBuf,
        /// Use this node's local state, to recover when the quorum is permanently lost
        #[arg(long)]
        local: bool,
    },
    /// Create a group from a snapshot file, and print its ticket
    Restore {
        /// The snapshot file
        file: PathBuf,
        #[command(flatten)]
        founded: NewGroupArgs,
    },
}
