//! Arguments of `aether join`, `aether mesh` and `aether api`.

use std::{path::PathBuf, time::Duration};

use aether_mesh::access::Role;
use aether_node_frame::{
    terminal::{Remote, Secret, lifetime, ticket},
    typed,
};
use clap::{Args, Subcommand};

pub(super) const INVITE_LIFETIME: &str = "7d";
pub(super) const TERM: &str = "30d";

/// Commands of `aether api`.
#[derive(Debug, Subcommand)]
pub enum Api {
    /// Print an API token signed with this node's key; the node need not be running
    Token {
        /// Role to grant: reader, writer, validator or admin
        #[arg(long, default_value = "reader")]
        #[arg(value_parser = typed::lowercase::<Role>)]
        role: Role,
        /// How long the token is valid, at most 366d
        #[arg(long, value_name = "TIME", default_value = "90d", value_parser = lifetime)]
        expires: Duration,
    },
    /// Permanently revoke an API token of this node
    Revoke {
        /// The token, or its id
        what: Secret,
        #[command(flatten)]
        remote: Remote,
    },
}

/// Arguments of `aether join`.
#[derive(Debug, Args)]
pub struct Join {
    /// The line that `aether mesh invite` printed on a member, or - to read it from stdin
    #[arg(value_parser = ticket)]
    pub(crate) line: String,
}

/// Commands of `aether mesh`.
#[derive(Debug, Subcommand)]
pub enum Mesh {
    /// Create a closed mesh: generate its genesis and an admin key
    New {
        /// The mesh's name
        name: String,
        #[command(flatten)]
        admin: AdminFolder,
        /// Peer ids of additional admin keys, as printed by `aether key new FILE`
        #[arg(long, value_name = "PEER", num_args = 1..)]
        also: Vec<String>,
        /// Folder for a spare admin key, to be stored elsewhere [default: next to the admin folder]
        #[arg(long, value_name = "FOLDER")]
        spare: Option<PathBuf>,
    },
    /// Print a line by which another machine joins this private mesh, or a closed mesh's invite
    ///
    /// The line works once, within an hour, while this node runs. With an admin key, this prints an
    /// invite instead, which lets anyone who has it join until it expires.
    Invite {
        #[command(flatten)]
        admin: AdminFolder,
        #[command(flatten)]
        granted: GrantArgs,
        /// How long a closed mesh's invite is valid
        #[arg(long, value_name = "TIME", default_value = INVITE_LIFETIME, value_parser = lifetime)]
        expires: Duration,
        /// Nodes to bootstrap from [default: the local node and members known to it]
        #[arg(long, value_name = "ADDR", num_args = 1..)]
        seed: Vec<String>,
        /// Derive a more restricted invite from this one; needs no admin key
        #[arg(long, value_name = "INVITE", conflicts_with_all = ["admin", "seed"])]
        #[arg(value_parser = ticket)]
        from: Option<String>,
        #[command(flatten)]
        remote: Remote,
    },
    /// Admit only peers that know the private mesh's current secret
    ///
    /// After an upgrade, a node also admits the peers that it remembered. After a change of
    /// cluster.secret, it also admits the previous secret. This ends both, on this node.
    Close {
        /// Close it even if that cuts peers off
        #[arg(long)]
        force: bool,
        #[command(flatten)]
        remote: Remote,
    },
    /// Give this machine a new secret, which shuts out every other machine until it joins again
    Rekey {
        #[command(flatten)]
        remote: Remote,
    },
    /// Print a signed membership for one node, with which it can join or renew without contacting
    /// an admin node
    Admit {
        /// The node's peer id, as printed by `aether key show` on that node
        peer: String,
        #[command(flatten)]
        admin: AdminFolder,
        #[command(flatten)]
        granted: GrantArgs,
    },
    /// Renew the running node's membership with one issued by an admin
    Accept {
        /// The membership
        #[arg(value_parser = ticket)]
        membership: String,
        #[command(flatten)]
        remote: Remote,
    },
    /// Permanently revoke a node, or all nodes that joined with an invite
    Revoke {
        /// A peer id, an invite or its id, or a revocation that was printed elsewhere
        #[arg(value_parser = ticket)]
        what: String,
        #[command(flatten)]
        admin: AdminFolder,
        /// Print the revocation instead of sending it to the running node
        #[arg(long)]
        print: bool,
        /// Revoke even if the id is unknown
        #[arg(long)]
        unknown: bool,
        #[command(flatten)]
        remote: Remote,
    },
    /// List the members connected to the running node, and when their memberships expire
    Members {
        /// Include previously seen members and revocations
        #[arg(long)]
        all: bool,
        #[command(flatten)]
        remote: Remote,
    },
    /// Show the closed mesh that this node is a member or an admin of
    Show {
        #[command(flatten)]
        admin: AdminFolder,
    },
}

/// The location of an admin key.
#[derive(Debug, Args)]
pub struct AdminFolder {
    /// Folder with the admin key and the genesis [default: admin in the data folder]
    #[arg(long = "admin", id = "admin", value_name = "FOLDER")]
    pub folder: Option<PathBuf>,
}

/// The role and validity period that an invite or membership grants.
#[derive(Debug, Args)]
pub struct GrantArgs {
    /// Role to grant in a closed mesh: reader, writer, validator or admin
    #[arg(long, default_value = "writer")]
    #[arg(value_parser = typed::lowercase::<Role>)]
    pub role: Role,
    /// How long a membership, and each renewal of it, is valid
    #[arg(long, value_name = "TIME", default_value = TERM, value_parser = lifetime)]
    pub(crate) term: Duration,
}
