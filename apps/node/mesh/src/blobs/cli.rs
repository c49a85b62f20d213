//! Arguments of `aether blob`.

use std::{path::PathBuf, time::Duration};

use aether_node_frame::terminal::{Remote, hex_id, time};
use clap::Subcommand;

#[derive(Debug, Subcommand)]
pub enum Blob {
    /// Add a file or folder from the node's machine, and print its id; it stays until removed
    Add {
        /// The file or folder; `-` is stdin
        path: PathBuf,
        /// Also protect the blob from removal, with a pin of this name
        #[arg(long, value_name = "NAME")]
        pin: Option<String>,
        #[command(flatten)]
        remote: Remote,
    },
    /// Fetch a blob, or a folder with its files, to the node, and optionally write it to a path
    Get {
        /// The blob's id
        #[arg(value_parser = hex_id)]
        id: String,
        /// Destination path on the node's machine; must not exist
        path: Option<PathBuf>,
        /// Try this peer first
        #[arg(long, value_name = "PEER")]
        from: Option<String>,
        /// How long to search for a provider; 10s by default, 1h at most
        #[arg(long, value_name = "TIME", value_parser = time)]
        timeout: Option<Duration>,
        #[command(flatten)]
        remote: Remote,
    },
    /// Stream a blob's content to stdout while it is fetched
    Cat {
        /// The blob's id
        #[arg(value_parser = hex_id)]
        id: String,
        /// How long to search for a provider; 10s by default, 1h at most
        #[arg(long, value_name = "TIME", value_parser = time)]
        timeout: Option<Duration>,
        #[command(flatten)]
        remote: Remote,
    },
    /// List the blobs that the node stores, complete or partial
    List {
        #[command(flatten)]
        remote: Remote,
    },
    /// Protect a blob, or a folder with its files, from eviction
    Pin {
        /// The blob's id
        #[arg(value_parser = hex_id)]
        id: String,
        /// The pin's name: 1 to 64 characters from a-z, 0-9, _ and -
        #[arg(long, default_value = "cli")]
        name: String,
        /// The blob is a folder: pin its files too, even if the node doesn't hold it yet
        #[arg(long)]
        content: bool,
        #[command(flatten)]
        remote: Remote,
    },
    /// Remove a pin
    Unpin {
        /// The blob's id
        #[arg(value_parser = hex_id)]
        id: String,
        /// The pin's name
        #[arg(long, default_value = "cli")]
        name: String,
        #[command(flatten)]
        remote: Remote,
    },
    /// Remove a blob that isn't in use, and has no pin except `added`
    Remove {
        /// The blob's id
        #[arg(value_parser = hex_id)]
        id: String,
        #[command(flatten)]
        remote: Remote,
    },
}
