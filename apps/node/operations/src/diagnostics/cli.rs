//! Arguments of `aether debug`.

use std::{path::PathBuf, time::Duration};

use aether_node_api::diagnostics::AuditKind;
use aether_node_frame::{
    terminal::{Remote, time},
    typed,
};
use clap::{Args, Subcommand};

use super::audit::MAX_ENTRIES;

#[derive(Debug, Args)]
#[command(mut_args = |arg| arg.global(true))]
pub struct DebugArgs {
    #[command(flatten)]
    pub(super) remote: Remote,
    #[command(subcommand)]
    pub(super) command: DebugCommand,
}

#[derive(Debug, Subcommand)]
pub(super) enum DebugCommand {
    /// Write an archive for a bug report: the node's state and log, without secrets or stored data
    ///
    /// What can't be had is noted in the archive's README. If the node is down, the archive has its
    /// settings, its audit log and the sizes in its data folder.
    Bundle(BundleArgs),
    /// Show what the node logs, or change it until SIGHUP or a restart
    Log {
        /// A level, and levels for modules, such as warn,aether=debug
        filter: Option<String>,
        /// Return to the filter of the settings after this time, e.g. 10m
        #[arg(long = "for", value_name = "TIME", value_parser = time, requires = "filter")]
        time: Option<Duration>,
        /// Return to the filter of the settings now
        #[arg(long, conflicts_with_all = ["filter", "time"])]
        reset: bool,
    },
    /// Show who changed what through the node's API, oldest first; also if the node is down
    Audit {
        /// Show only this kind of entry
        #[arg(long, value_enum)]
        kind: Option<AuditKind>,
        /// Show this many of the newest entries
        #[arg(long, default_value_t = 50)]
        #[arg(value_parser = typed::within::<u16>(1..=MAX_ENTRIES as u16))]
        limit: u16,
    },
}

#[derive(Debug, Args)]
pub(super) struct BundleArgs {
    /// The archive [default: aether-debug-TIME.tar.gz]
    pub(super) file: Option<PathBuf>,
    /// Replace the file if it exists
    #[arg(long)]
    pub(super) force: bool,
    /// How long to wait for the node's answers
    #[arg(long, value_name = "TIME", default_value = "15s", value_parser = time)]
    pub(super) timeout: Duration,
}
