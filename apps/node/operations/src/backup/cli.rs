//! Arguments of `aether backup`.

use std::path::PathBuf;

use aether_node_frame::{
    encryption::{Decrypt, Encrypt},
    terminal::Remote,
};
use clap::{Args, Subcommand};

#[derive(Debug, Args)]
pub struct Backup {
    #[command(subcommand)]
    pub(super) command: BackupCommand,
}

#[derive(Debug, Subcommand)]
pub(super) enum BackupCommand {
    /// Save the whole node, with its key; an existing file is replaced only on success
    Create {
        /// The file to write, or `-` for stdout
        file: PathBuf,
        /// Read the data folder of a node that isn't running; run this as the node's user
        #[arg(long)]
        stopped: bool,
        #[command(flatten)]
        encrypt: Encrypt,
        #[command(flatten)]
        remote: Box<Remote>,
    },
    /// Verify a backup and summarize its contents; needs no running node
    Verify {
        /// The backup, or `-` for stdin
        file: PathBuf,
        #[command(flatten)]
        decrypt: Decrypt,
    },
    /// Restore a backup into an empty or missing data folder; the old node must never run again
    Restore {
        /// The backup, or `-` for stdin
        file: PathBuf,
        /// Every other node is restored with this flag too, or gone for good
        ///
        /// Validators then go on from their backups, instead of waiting for the others to go on
        /// without them. If a validator with later votes ever runs again, its group can fork.
        #[arg(long)]
        whole_mesh: bool,
        #[command(flatten)]
        decrypt: Decrypt,
    },
}
