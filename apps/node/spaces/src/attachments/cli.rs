//! Arguments of `aether attachment`.

use std::{path::PathBuf, time::Duration};

use aether_node_frame::terminal::{Remote, hex_id, time};
use clap::{Args, Subcommand};

#[derive(Debug, Subcommand)]
pub enum Attachment {
    /// Add a file to a space, or replace the one of that name
    Put {
        #[command(flatten)]
        target: Target,
        /// The file to read; `-` is stdin
        file: PathBuf,
        /// The media type; by default it is guessed from the attachment's name
        #[arg(long, value_name = "TYPE")]
        media_type: Option<String>,
    },
    /// Write an attachment to stdout or to a file, fetching it if necessary
    Get {
        #[command(flatten)]
        target: Target,
        /// The file to write; `-` is stdout
        #[arg(default_value = "-")]
        file: PathBuf,
        /// Replace the file if it exists
        #[arg(long)]
        force: bool,
        /// Choose among files that were put under this name concurrently
        #[arg(long, value_parser = hex_id)]
        id: Option<String>,
        /// How long to wait for a node that has the content; 10s by default
        #[arg(long, value_name = "TIME", value_parser = time)]
        timeout: Option<Duration>,
    },
    /// List the attachments of a space, and whether this node has their content
    List {
        /// The space's id, or its name
        space: String,
        /// Only names that start with this
        #[arg(long)]
        prefix: Option<String>,
        #[command(flatten)]
        remote: Remote,
    },
    /// Delete an attachment on all nodes
    #[command(visible_alias = "remove")]
    Delete {
        #[command(flatten)]
        target: Target,
    },
    /// Fetch an attachment, and protect it from eviction on a node that fetches on demand
    Keep {
        #[command(flatten)]
        target: Target,
        /// How long to wait for a node that has the content; 10s by default
        #[arg(long, value_name = "TIME", value_parser = time)]
        timeout: Option<Duration>,
    },
    /// Free an attachment's content on a node that fetches on demand, if another node keeps it
    Release {
        #[command(flatten)]
        target: Target,
    },
}

#[derive(Debug, Args)]
pub struct Target {
    /// The space's id, or its name
    pub(super) space: String,
    /// The attachment's name, such as trips/rome.jpg
    pub(super) name: String,
    #[command(flatten)]
    pub(super) remote: Remote,
}
