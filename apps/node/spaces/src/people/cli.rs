//! Arguments of `aether person` and `aether keeper`.

use aether_mesh::Multiaddr;
use aether_node_frame::{terminal::Remote, typed};
use clap::{Args, Subcommand};

use crate::spaces::words::WordsArgs;

/// Commands of `aether person`.
#[derive(Debug, Subcommand)]
pub enum Person {
    /// Create a person with this node as the first device, and print their recovery words
    Create {
        /// The name that other members see
        person: String,
        #[command(flatten)]
        node: NodeArgs,
    },
    /// Show this node's person, with their devices, keepers and spaces
    #[command(visible_alias = "status")]
    Show(Remote),
    /// Print a code by which one new device or keeper joins, within ten minutes
    Link {
        /// Make the code for a keeper, which stores the spaces and can't read them
        #[arg(long)]
        keeper: bool,
        #[command(flatten)]
        words: WordsArgs,
        #[command(flatten)]
        remote: Remote,
    },
    /// Make this node a device of the person who made a code, and fetch their spaces
    Join(JoinArgs),
    /// Remove a lost device or a keeper for good, from the person and from all their spaces
    Remove {
        /// Its name or peer id
        node: String,
        /// Don't sync with a keeper first; the device's writes that only a keeper has then go to
        /// the trash
        #[arg(long)]
        force: bool,
        #[command(flatten)]
        words: WordsArgs,
        #[command(flatten)]
        remote: Remote,
    },
    /// Bring a person and their spaces back onto this node, by the recovery words; safe to repeat
    Recover {
        /// The address of a keeper or device, unless it is in this node's mesh
        #[arg(value_parser = typed::multiaddress)]
        address: Vec<Multiaddr>,
        #[command(flatten)]
        words: WordsArgs,
        #[command(flatten)]
        node: NodeArgs,
    },
    /// Take a space off the person's list for good, so that their keepers delete it
    Forget {
        /// The space's id or name
        space: String,
        #[command(flatten)]
        words: WordsArgs,
        #[command(flatten)]
        remote: Remote,
    },
}

/// Commands of `aether keeper`.
#[derive(Debug, Subcommand)]
pub enum Keeper {
    /// Keep all private spaces of the person who made a code, now and in future
    Add(JoinArgs),
    /// List the people whose spaces this node keeps
    List(Remote),
    /// Stop keeping a person's spaces, and delete them from this node
    Remove {
        /// The person's name or id
        person: String,
        /// Don't ask for confirmation
        #[arg(long)]
        yes: bool,
        #[command(flatten)]
        remote: Remote,
    },
}

#[derive(Debug, Args)]
pub struct NodeArgs {
    /// What this node is called in lists [default: the machine's name]
    #[arg(long)]
    pub(super) name: Option<String>,
    #[command(flatten)]
    pub(super) remote: Remote,
}

#[derive(Debug, Args)]
pub struct JoinArgs {
    /// The code from `aether person link`; `-` reads it from stdin
    pub(super) code: String,
    #[command(flatten)]
    pub(super) node: NodeArgs,
}
