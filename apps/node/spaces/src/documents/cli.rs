//! Arguments of `aether doc`.

use std::{path::PathBuf, time::Duration};

use aether_node_frame::{
    terminal::{Remote, time},
    typed,
};
use clap::{Args, Subcommand};

/// Arguments that select a document.
#[derive(Debug, Args)]
pub struct DocArgs {
    /// The space's id or name
    pub space: String,
    /// The document's name; the first write creates the document
    pub name: String,
    #[command(flatten)]
    pub remote: Remote,
}

/// Commands of `aether doc`.
#[derive(Debug, Subcommand)]
pub enum Doc {
    /// Print the text; JSON output has the version and the document's full content
    ///
    /// An app's document that has no text at the key `text` is printed as JSON.
    Show {
        #[command(flatten)]
        paper: DocArgs,
        /// Show this version: a hash from `aether doc history`, or a prefix of one
        #[arg(long, value_name = "VERSION")]
        at: Option<String>,
    },
    /// Edit the text in $VISUAL or $EDITOR, and merge the result with concurrent edits
    Edit(DocArgs),
    /// Replace the text with a file's content, applying only the differences
    Write {
        #[command(flatten)]
        paper: DocArgs,
        /// The file; `-` is stdin
        #[arg(default_value = "-")]
        file: PathBuf,
    },
    /// Print changes as they arrive; control characters are escaped
    Watch(DocWatchArgs),
    /// List all changes, newest last
    History(DocArgs),
    /// Show a diff between two versions of the text; JSON output has both texts
    Diff {
        #[command(flatten)]
        paper: DocArgs,
        /// The old version: a hash from `aether doc history`, or a prefix of one
        from: String,
        /// The new version [default: the current text]
        to: Option<String>,
    },
    /// Undo the last edit made on this node
    ///
    /// Edits by others are preserved. The undo history is dropped once the document has been unused
    /// for a minute.
    Undo(DocArgs),
    /// Redo the last undone edit
    Redo(DocArgs),
    /// Copy the current content to a new document, without the history
    ///
    /// Later edits to the old document don't reach the copy.
    Copy {
        #[command(flatten)]
        paper: DocArgs,
        /// The name of the new document
        to: String,
    },
    /// Continue a document under its name, without the history that fills it
    ///
    /// The earlier document goes to the space's trash, and so do edits of nodes that are away.
    Renew(DocArgs),
    /// Delete a document with its history, on all nodes
    ///
    /// The deletion wins over concurrent edits, and can't be undone. The bytes leave the disks when
    /// an owner runs `aether space compact`.
    Delete {
        #[command(flatten)]
        paper: DocArgs,
        /// Don't ask for confirmation
        #[arg(long)]
        yes: bool,
    },
    /// Print presence events as nodes join, update their state, and leave
    ///
    /// JSON output has one event per line. Control characters are escaped.
    Presence(PresenceArgs),
}

#[derive(Debug, Args)]
pub struct DocWatchArgs {
    #[command(flatten)]
    pub(crate) paper: DocArgs,
    /// Stop after this many changes
    #[arg(long, value_name = "CHANGES", value_parser = typed::number::<u64>)]
    pub count: Option<u64>,
    /// Stop after this long; exits with 4 if --count was not reached
    #[arg(long, value_name = "TIME", value_parser = time)]
    pub timeout: Option<Duration>,
}

#[derive(Debug, Args)]
pub struct PresenceArgs {
    #[command(flatten)]
    pub(crate) paper: DocArgs,
    /// Presence state to announce while the command runs: JSON, or else plain text
    #[arg(long, value_name = "VALUE")]
    pub say: Option<String>,
    /// Stop after this many lines
    #[arg(long, value_name = "LINES", value_parser = typed::number::<u64>)]
    pub count: Option<u64>,
    /// Stop after this long; exits with 4 if --count was not reached
    #[arg(long, value_name = "TIME", value_parser = time)]
    pub timeout: Option<Duration>,
}
