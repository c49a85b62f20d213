//! Arguments of `aether space` and `aether map`.

use std::{
    num::NonZeroUsize,
    path::{Path, PathBuf},
    time::{Duration, UNIX_EPOCH},
};

use aether_mesh::PeerId;
use aether_node_api::spaces::{SpaceGrant, SpaceMode, SpaceRole};
use aether_node_frame::{
    encryption::{Decrypt, Encrypt},
    terminal::{
        self, Remote, hex_id, lifetime, list_limit,
        table::{BadLineFlags, FormFlags},
        time,
    },
    typed,
};
use clap::{Args, Subcommand, ValueEnum};

use super::words::OwnerArgs;

/// Commands of `aether space`.
#[derive(Debug, Subcommand)]
pub enum Space {
    /// Create a space
    Create {
        /// The space's name
        name: String,
        /// Access for nodes that have not been granted a role. Default: granted, with a ticket that
        /// makes its holders writers until the first removal
        #[arg(long, value_enum)]
        access: Option<SpaceMode>,
        #[command(flatten)]
        remote: Remote,
    },
    /// Join a space, and wait while its entries arrive
    Join {
        /// The ticket or invite; `-` reads it from stdin, which hides it from other local users
        ticket: String,
        /// Return after this long, even if entries are still arriving
        #[arg(long, value_name = "TIME", default_value = "1m", value_parser = time)]
        timeout: Duration,
        #[command(flatten)]
        remote: Remote,
    },
    /// List the node's spaces
    List(Remote),
    /// List the maps and documents of a space
    Contents {
        /// The space's id or name
        space: String,
        #[command(flatten)]
        remote: Remote,
    },
    /// Show a space, with a hash that matches on nodes that have the same state
    #[command(visible_alias = "status")]
    Show {
        /// The space's id or name
        space: String,
        #[command(flatten)]
        remote: Remote,
    },
    /// Wait until other nodes hold all that this node has written, attachments included
    ///
    /// Exits with 4 after the timeout, and with 1 if it can't happen, as after an expulsion.
    Wait {
        /// The space's id or name
        space: String,
        /// How many other nodes must hold the writes
        #[arg(long, default_value = "1")]
        #[arg(value_parser = typed::number::<NonZeroUsize>)]
        nodes: NonZeroUsize,
        /// Give up after this long; at most a day
        #[arg(long, value_name = "TIME", default_value = "30s", value_parser = time)]
        timeout: Duration,
        #[command(flatten)]
        remote: Remote,
    },
    /// Print this node's role and problems, and each map or document that changes
    Watch(SpaceWatchArgs),
    /// Print the ticket that others join with
    Ticket {
        /// The space's id or name
        space: String,
        #[command(flatten)]
        remote: Remote,
    },
    /// List the people and nodes that have a role in a space
    Members {
        /// The space's id or name
        space: String,
        #[command(flatten)]
        remote: Remote,
    },
    /// Print a link that gives a role to whoever joins with it first
    Invite {
        /// The space's id or name
        space: String,
        /// The role to give
        #[arg(value_enum)]
        role: SpaceRole,
        /// How long the link works; at most 366d
        #[arg(long, value_name = "TIME", default_value = "7d", value_parser = lifetime)]
        expires: Duration,
        #[command(flatten)]
        remote: Remote,
    },
    /// List this node's invites that are neither used nor expired
    Invites {
        /// The space's id or name
        space: String,
        #[command(flatten)]
        remote: Remote,
    },
    /// Revoke an invite
    Uninvite {
        /// The space's id or name
        space: String,
        /// The invite's id, as `invites` lists it
        #[arg(value_parser = hex_id)]
        invite: String,
        #[command(flatten)]
        remote: Remote,
    },
    /// Grant a node a role in a space
    Grant {
        /// The space's id or name
        space: String,
        /// The id of the node or person
        #[arg(value_parser = terminal::peer)]
        peer: PeerId,
        /// The role to grant
        #[arg(value_enum)]
        role: SpaceGrant,
        #[command(flatten)]
        owner: OwnerArgs,
        #[command(flatten)]
        remote: Remote,
    },
    /// Remove a member from a space; its writes stay if a remaining writer already has them
    Expel {
        /// The space's id or name
        space: String,
        /// The id of the node or person, or the person's name
        #[arg(value_parser = member)]
        peer: Member,
        #[command(flatten)]
        owner: OwnerArgs,
        #[command(flatten)]
        remote: Remote,
    },
    /// List what was deleted, replaced or revoked, and can be restored
    Trash(TrashArgs),
    /// Restore an item from the trash, or all that a device has deleted or changed since a time
    Restore(RestoreArgs),
    /// Copy a space's content into a new one, without its members and history
    Copy {
        /// The space's id or name
        space: String,
        /// The copy's name
        name: String,
        /// Access to the copy for nodes that have not been granted a role
        #[arg(long, value_enum)]
        access: SpaceMode,
        #[command(flatten)]
        remote: Remote,
    },
    /// Export a whole space to a file, as a backup or to move it to another node
    Export {
        /// The space's id or name
        space: String,
        /// The output file; must not exist, and appears under this name only once complete
        file: PathBuf,
        /// Overwrite an existing file
        #[arg(long)]
        force: bool,
        #[command(flatten)]
        encrypt: Encrypt,
        #[command(flatten)]
        remote: Remote,
    },
    /// Import a file written by `export` on any node; safe to repeat
    Import {
        /// The file; `-` is stdin
        file: PathBuf,
        #[command(flatten)]
        decrypt: Decrypt,
        #[command(flatten)]
        remote: Remote,
    },
    /// Drop old values on all nodes, now and whenever it pays; owners only
    ///
    /// A new space does this by itself.
    Checkpoint {
        /// The space's id or name
        space: String,
        #[command(flatten)]
        owner: OwnerArgs,
        #[command(flatten)]
        remote: Remote,
    },
    /// Reclaim the storage of overwritten and removed data on all nodes; owners only
    ///
    /// Readable data is unaffected, as are the histories of documents that weren't deleted.
    /// Compaction can't be undone.
    Compact {
        /// The space's id or name
        space: String,
        /// Only report what would be removed
        #[arg(long)]
        dry_run: bool,
        #[command(flatten)]
        owner: OwnerArgs,
        #[command(flatten)]
        remote: Remote,
    },
    /// Stop participating in a space, but keep its stored data
    Close {
        /// The space's id or name
        space: String,
        #[command(flatten)]
        remote: Remote,
    },
    /// Reopen a closed space
    Open {
        /// The space's id or name
        space: String,
        #[command(flatten)]
        remote: Remote,
    },
    /// Delete this node's copy of a space, open or closed; other nodes keep theirs
    #[command(visible_alias = "leave")]
    Delete {
        /// The space's id or name
        space: String,
        /// Don't ask for confirmation
        #[arg(long)]
        yes: bool,
        #[command(flatten)]
        remote: Remote,
    },
}

/// Arguments that select a map.
#[derive(Debug, Args)]
pub struct MapArgs {
    /// The space's id or name
    pub space: String,
    /// The map's name; the first write creates the map
    pub map: String,
    #[command(flatten)]
    pub remote: Remote,
}

#[derive(Debug, Args)]
pub struct SpaceWatchArgs {
    /// The space's id or name
    pub space: String,
    /// Stop after this many changes
    #[arg(long, value_name = "CHANGES", value_parser = typed::number::<u64>)]
    pub count: Option<u64>,
    /// Stop after this long; exits with 4 if --count was not reached
    #[arg(long, value_name = "TIME", value_parser = time)]
    pub timeout: Option<Duration>,
    #[command(flatten)]
    pub remote: Remote,
}

/// Commands of `aether map`.
#[derive(Debug, Subcommand)]
pub enum Map {
    /// Print the value of a key, as JSON
    Get {
        #[command(flatten)]
        place: MapArgs,
        /// The key
        #[arg(id = "map-key", value_name = "KEY")]
        key: String,
        /// Print all concurrently written values, one per line, latest last
        #[arg(long)]
        all: bool,
    },
    /// Set the value of a key
    Put {
        #[command(flatten)]
        place: MapArgs,
        /// The key
        #[arg(id = "map-key", value_name = "KEY")]
        key: String,
        /// The value as JSON; `-` reads it from stdin
        #[arg(allow_negative_numbers = true)]
        value: String,
        /// Treat the value as plain text, not JSON
        #[arg(long)]
        text: bool,
    },
    /// Remove keys
    #[command(visible_alias = "delete")]
    Remove {
        #[command(flatten)]
        place: MapArgs,
        /// The keys
        #[arg(required = true)]
        keys: Vec<String>,
    },
    /// List keys and their values, sorted; JSON output has one line per key
    Scan(ScanArgs),
    /// Print changes as they arrive; control characters are escaped
    Watch(MapWatchArgs),
    /// Import a CSV table, JSON lines or a JSON array; safe to repeat
    ///
    /// A table's columns are `key` and `value`, unless flags name others. The whole file is
    /// validated before anything is written.
    Import(ImportArgs),
    /// Write all keys and values to a file
    Export(ExportArgs),
}

#[derive(Debug, Args)]
pub struct ScanArgs {
    #[command(flatten)]
    pub place: MapArgs,
    /// Only keys with this prefix
    #[arg(long, default_value = "", value_name = "TEXT", hide_default_value = true)]
    pub prefix: String,
    /// Maximum number of keys
    #[arg(long, default_value_t = 1000, value_name = "KEYS")]
    #[arg(value_parser = list_limit::<usize>)]
    pub limit: usize,
}

#[derive(Debug, Args)]
pub struct MapWatchArgs {
    #[command(flatten)]
    pub place: MapArgs,
    /// Resume after the event at this position instead of starting now
    #[arg(long, value_name = "POSITION", value_parser = typed::number::<u64>)]
    pub after: Option<u64>,
    /// Stop after this many changes
    #[arg(long, value_name = "CHANGES", value_parser = typed::number::<u64>)]
    pub count: Option<u64>,
    /// Stop after this long; exits with 4 if --count was not reached
    #[arg(long, value_name = "TIME", value_parser = time)]
    pub timeout: Option<Duration>,
}

#[derive(Debug, Args)]
pub struct ImportArgs {
    #[command(flatten)]
    pub place: MapArgs,
    /// The file; `-` is stdin
    pub file: PathBuf,
    #[command(flatten)]
    pub table: FormatArgs,
    #[command(flatten)]
    pub(crate) columns: Columns,
}

/// Import options that can't be inferred from the table.
#[derive(Debug, Default, Args)]
pub(crate) struct Columns {
    /// The key column; the value is then the whole row, unless --value-column is given [default:
    /// key]
    #[arg(long, value_name = "NAME")]
    pub(crate) key_column: Option<String>,
    /// The value column [default: value, or the whole row with --key-column]
    #[arg(long, value_name = "NAME")]
    pub(crate) value_column: Option<String>,
    #[command(flatten)]
    pub(crate) form: FormFlags,
    #[command(flatten)]
    pub(crate) bad_lines: BadLineFlags,
}

impl Columns {
    pub(crate) fn to_options(&self, is_text: bool) -> aether_tables::Options {
        let mut options = aether_tables::Options::default();
        options.key_column.clone_from(&self.key_column);
        options.value_column.clone_from(&self.value_column);
        options.hints = self.form.to_hints();
        options.skips_bad_lines = self.bad_lines.skip_bad_lines || self.bad_lines.list_bad_lines;
        options.is_text = is_text;
        options
    }
}

#[derive(Debug, Args)]
pub struct ExportArgs {
    #[command(flatten)]
    pub place: MapArgs,
    /// The output file, which must not exist; `-` is stdout
    #[arg(default_value = "-")]
    pub file: PathBuf,
    #[command(flatten)]
    pub table: FormatArgs,
}

/// File format options for import and export.
#[derive(Clone, Copy, Debug, Args)]
pub struct FormatArgs {
    /// File format [default: csv for .csv; otherwise jsonl, unless an import detects a table]
    #[arg(long, value_enum)]
    pub(crate) format: Option<Format>,
    /// Treat CSV values as plain text, not JSON
    #[arg(long)]
    pub(crate) text: bool,
}

/// The format of a file of keys and values.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Format {
    /// `{"key": "...", "value": ...}` on each line.
    Jsonl,
    /// A table: a header with the columns `key` and `value`, then a row for each key (RFC 4180).
    Csv,
}

impl FormatArgs {
    /// Returns the format given by the flag or else by the file's extension, if any.
    pub(crate) fn format_of(self, file: &Path) -> Option<Format> {
        let is =
            |known: &str| file.extension().is_some_and(|ending| ending.eq_ignore_ascii_case(known));
        let csv = is("csv").then_some(Format::Csv);
        self.format.or(csv).or(is("jsonl").then_some(Format::Jsonl))
    }
}

/// Arguments of `aether space trash`.
#[derive(Debug, Args)]
pub struct TrashArgs {
    /// The space's id or name
    pub space: String,
    /// List only what this device did; its name or id
    #[arg(long, value_parser = member)]
    pub device: Option<Member>,
    /// List only from this time on: how long ago, such as 2d, or 2027-01-03T14:00Z
    #[arg(long, value_name = "TIME", value_parser = since)]
    pub since: Option<String>,
    /// The number of items to list
    #[arg(long, value_name = "COUNT", default_value = "100", value_parser = typed::count::<usize>)]
    pub limit: usize,
    /// Free the deleted files and revoked writes on this node; this cannot be undone
    #[arg(long, conflicts_with_all = ["device", "since", "limit"])]
    pub empty: bool,
    /// Don't ask for confirmation
    #[arg(long, requires = "empty")]
    pub yes: bool,
    #[command(flatten)]
    pub remote: Remote,
}

/// Arguments of `aether space restore`.
#[derive(Debug, Args)]
pub struct RestoreArgs {
    /// The space's id or name
    pub space: String,
    /// The item's id, as `trash` lists it
    #[arg(value_parser = hex_id, required_unless_present_any = ["device", "since"])]
    #[arg(conflicts_with_all = ["device", "since"])]
    pub item: Option<String>,
    /// Undo what this device did; its name or id
    #[arg(long, value_parser = member, requires = "since")]
    pub device: Option<Member>,
    /// From when on: how long ago, such as 2d, or 2027-01-03T14:00Z
    #[arg(long, value_name = "TIME", value_parser = since, requires = "device")]
    pub since: Option<String>,
    #[command(flatten)]
    pub remote: Remote,
}

/// Reads a moment, or how long ago it was, and returns it as in RFC 3339.
fn since(text: &str) -> Result<String, String> {
    if let Ok(moment) = text.trim().parse::<jiff::Timestamp>() {
        return Ok(moment.to_string());
    }
    if text.matches(['-', '/']).count() > 1 {
        return Err("expected a time with its zone, such as 2027-01-03T14:00+01:00, or how long \
                    ago, such as 2d"
            .to_owned());
    }
    let moment = Duration::from_secs((aether_mesh::access::wall_now() - time(text)?).as_secs());
    Ok(humantime::format_rfc3339_millis(UNIX_EPOCH + moment).to_string())
}

/// A member of a space, as a user names it.
#[derive(Clone, Debug)]
pub enum Member {
    /// The id of a node or a person.
    Id(PeerId),
    /// The name of a person or a device.
    Name(String),
}

/// Takes what isn't meant as an id for a name.
fn member(text: &str) -> Result<Member, &'static str> {
    let name = text.trim();
    let is_name = !name.is_empty() && !name.to_lowercase().contains("12d3koo");
    let id = terminal::peer(text).map(Member::Id);
    id.or_else(|error| is_name.then(|| Member::Name(name.to_owned())).ok_or(error))
}
