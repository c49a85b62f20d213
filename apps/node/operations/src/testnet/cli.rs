//! Arguments of `aether testnet`.

use std::{path::PathBuf, time::Duration};

use aether_node_frame::{terminal::time, typed};
use clap::{Args, Subcommand};

use super::{control::check_delay, layout::MAX_NODES, shell::Shell};

#[derive(Debug, Args)]
pub struct Testnet {
    /// The testnet's folder [default: $XDG_DATA_HOME/aether-testnet]
    #[arg(long, global = true, value_name = "FOLDER", env = "AETHER_TESTNET")]
    #[cfg_attr(
        windows,
        arg(help = r"The testnet's folder [default: %LOCALAPPDATA%\aether-testnet]")
    )]
    pub(super) dir: Option<PathBuf>,
    #[command(subcommand)]
    pub command: TestnetCommand,
}

#[derive(Debug, Subcommand)]
pub enum TestnetCommand {
    /// Start nodes with a ledger, a chain, a store, a broker, a space and a site, or resume them
    Up(Up),
    /// Check this installation in about a minute: take five nodes through faults
    ///
    /// Kills, cuts off, pauses and wipes nodes, and fails at the first answer that is wrong. It
    /// uses free ports and a temporary folder, whatever --dir says, so your own testnet is safe.
    Tour,
    /// Show the nodes, their ports and their faults
    Status,
    /// Print the shell commands that point aether, cast, etcdctl and nats at a node
    Env {
        /// The node's number
        #[arg(default_value_t = 1, value_parser = typed::number::<u8>)]
        node: u8,
        /// The shell's language [default: sh; on Windows, powershell outside Git Bash]
        #[arg(long)]
        shell: Option<Shell>,
    },
    /// Print the nodes' logs
    Logs {
        /// Only this node's
        #[arg(value_parser = typed::number::<u8>)]
        node: Option<u8>,
        /// Keep printing new lines
        #[arg(short, long)]
        follow: bool,
    },
    /// Start one more node, which joins everything but is no validator
    Add,
    /// Kill a node, as a power cut does
    Kill {
        /// The node's number
        #[arg(value_parser = typed::number::<u8>)]
        node: u8,
    },
    /// Start a node again, after stopping it if it runs
    Restart {
        /// The node's number
        #[arg(value_parser = typed::number::<u8>)]
        node: u8,
        /// Delete the node's data folder first, as if it had lost its disk
        #[arg(long)]
        wipe: bool,
    },
    /// Suspend a node's process, so that it keeps its connections but doesn't answer
    Pause {
        /// The node's number
        #[arg(value_parser = typed::number::<u8>)]
        node: u8,
    },
    /// Cut these nodes off from the others; they still reach each other, and clients reach them
    Cut {
        /// The nodes' numbers
        #[arg(required = true, value_parser = typed::number::<u8>)]
        nodes: Vec<u8>,
    },
    /// Cut links one way: a node no longer hears these others, while they still hear it
    Deafen {
        /// The node's number
        #[arg(value_parser = typed::number::<u8>)]
        node: u8,
        /// The numbers of the nodes that it no longer hears
        #[arg(long, required = true, num_args = 1.., value_name = "NODE")]
        #[arg(value_parser = typed::number::<u8>)]
        to: Vec<u8>,
    },
    /// Delay all that a node receives from other nodes
    Delay {
        /// The node's number
        #[arg(value_parser = typed::number::<u8>)]
        node: u8,
        /// The delay, such as 200ms; at most 10s
        #[arg(value_parser = delay)]
        time: Duration,
    },
    /// Make a node's disk seem full, so that its store refuses writes
    Fill {
        /// The node's number
        #[arg(value_parser = typed::number::<u8>)]
        node: u8,
    },
    /// Undo all faults, and wait until all nodes are ready
    Heal,
    /// Stop all nodes, and keep their data
    Down,
    /// Stop all nodes, and delete their data
    Reset,
    /// Run the supervisor of a detached testnet
    #[command(hide = true)]
    Supervise(Shape),
    /// Run a node, and take network faults from stdin
    #[command(hide = true)]
    Node,
}

#[derive(Debug, Args)]
pub struct Up {
    #[command(flatten)]
    pub(super) shape: Shape,
    /// Return when the nodes are ready, and leave them running until `aether testnet down`
    #[arg(short, long)]
    pub(super) detach: bool,
}

#[derive(Clone, Copy, Debug, Args)]
pub struct Shape {
    /// Number of nodes; of more than 30, only five are servers [default: 5, or as before]
    #[arg(short, long, value_parser = typed::within(1..=MAX_NODES))]
    pub(super) nodes: Option<u8>,
    /// Use ports from here up to 800 higher; 0 finds free ones [default: 7100, or as before]
    #[arg(long, value_parser = typed::within::<u16>(0..=64_000))]
    pub(super) port: Option<u16>,
}

fn delay(text: &str) -> Result<Duration, String> {
    check_delay(time(text)?)
}
