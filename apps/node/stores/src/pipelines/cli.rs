//! Arguments of `aether pipeline`.

use std::{fs, path::PathBuf, time::Duration};

use aether_jobs::{
    Map,
    pipelines::{self, Condition, Window},
};
use aether_node_frame::terminal::{Remote, size, time};
use anyhow::{Context as _, ensure};
use clap::{Args, Subcommand};

use crate::jobs::{cli::FoldName, key::KeyFlag};

const EXAMPLES: &str = "\
Examples:
  aether pipeline create temps --from 'sensors.>' --time at --by device --value celsius \\
      --window 1m --delay 10s --fold mean,max --to stats.temps
  aether pipeline create alarm --from stats.temps --where 'max>30'
  aether pipeline create visits --from 'clicks.*' --by @subject --session 30m --parts 3
  aether pipeline create paths --from logs.web --map \"cut -d' ' -f7\"";

/// Arguments of `aether pipeline`.
#[derive(Debug, Args)]
#[command(mut_args = |arg| arg.global(true))]
pub struct Pipeline {
    #[command(flatten)]
    pub(super) remote: Remote,
    #[command(subcommand)]
    pub(super) command: PipelineCommand,
}

#[derive(Debug, Subcommand)]
pub(super) enum PipelineCommand {
    /// Create a pipeline: each line of each message goes through the map, filters and windows
    #[command(after_help = EXAMPLES)]
    Create(Box<Create>),
    /// List the pipelines
    List,
    /// Show who runs a pipeline, how far it is, and what has become of its events
    Status {
        /// The pipeline's name
        name: String,
    },
    /// Print a pipeline's newest result, and all that follow
    Tail(Tail),
    /// Delete a pipeline with its open windows and its results; its source stays
    Delete {
        /// The pipeline's name
        name: String,
    },
}

#[derive(Debug, Args)]
pub(super) struct Tail {
    /// The pipeline's name
    pub(super) name: String,
    /// Start with the oldest stored result
    #[arg(long)]
    pub(super) all: bool,
    /// Start after this sequence number, which `-o json` shows
    #[arg(long, value_name = "NUMBER", conflicts_with = "all")]
    pub(super) after: Option<u64>,
    /// Print the events that were set aside instead, with the reasons
    #[arg(long)]
    pub(super) rejected: bool,
    /// Exit after this many messages
    #[arg(long, value_name = "N")]
    pub(super) count: Option<u64>,
    /// Exit after this long; fails if --count messages haven't come by then
    #[arg(long, value_name = "TIME", value_parser = time)]
    pub(super) timeout: Option<Duration>,
}

#[derive(Debug, Args)]
pub(super) struct Create {
    /// The pipeline's name
    name: String,
    /// The subjects to read, such as 'sensors.>'; a stream is created if none stores them
    #[arg(long, value_name = "SUBJECTS")]
    from: String,
    /// The subject of the results [default: results.NAME]
    #[arg(long, value_name = "SUBJECT")]
    to: Option<String>,
    /// Skip messages stored longer ago than this; 0s reads only new ones [default: read all]
    #[arg(long, value_name = "TIME", value_parser = time)]
    since: Option<Duration>,
    /// Split the subjects into this many parts, which spread over the members
    #[arg(long, value_name = "N", default_value_t = 1)]
    parts: u32,
    /// A shell command that reads a batch of lines and prints events
    #[arg(long, value_name = "COMMAND")]
    map: Option<String>,
    /// A small text file that the command finds in its folder; repeatable
    #[arg(long, value_name = "FILE", requires = "map")]
    with: Vec<PathBuf>,
    /// Exit statuses of the command that count as success besides 0, such as grep's 1
    #[arg(long, value_name = "STATUS", value_delimiter = ',', requires = "map")]
    ok_status: Vec<u8>,
    /// Keep only the events that match a regular expression
    #[arg(long, value_name = "REGEX")]
    grep: Option<String>,
    /// Keep only the events whose JSON meets a condition such as 'celsius>30'; repeatable
    #[arg(long = "where", value_name = "CONDITION")]
    conditions: Vec<Condition>,
    #[command(flatten)]
    pub(super) key: KeyFlag,
    #[command(flatten)]
    windows: WindowFlags,
}

#[derive(Debug, Args)]
#[command(next_help_heading = "Windows")]
struct WindowFlags {
    /// Group events into windows of this length
    #[arg(long, value_name = "TIME", value_parser = time, group = "shape")]
    window: Option<Duration>,
    /// Start a window this often, so that windows overlap
    #[arg(long, value_name = "TIME", value_parser = time)]
    #[arg(requires = "window", conflicts_with = "session")]
    every: Option<Duration>,
    /// Group each key's events into sessions, which end after a pause of this length
    #[arg(long, value_name = "TIME", value_parser = time, group = "shape")]
    session: Option<Duration>,
    /// The field with the event's time: RFC 3339, or a number since 1970 [default: its arrival]
    #[arg(long, value_name = "FIELD", requires = "shape")]
    time: Option<String>,
    /// The fields to group by; a.b is a nested one, and @subject the message's subject
    #[arg(long, value_name = "FIELDS", value_delimiter = ',', requires = "shape")]
    by: Vec<String>,
    /// The fields to fold
    #[arg(long, value_name = "FIELDS", value_delimiter = ',', requires = "shape")]
    value: Vec<String>,
    /// What to compute of each value; a result always has the count
    #[arg(long, value_name = "FOLDS", value_delimiter = ',', requires = "shape")]
    fold: Vec<FoldName>,
    /// How long a window waits for events that are out of order [default: 1s]
    #[arg(long, value_name = "TIME", value_parser = time, requires = "shape")]
    delay: Option<Duration>,
    /// Close all windows of the past after this long without an event [default: 1m]
    #[arg(long, value_name = "TIME", value_parser = time, requires = "shape")]
    idle: Option<Duration>,
    /// The size of its open windows at which a part stops, up to 256MiB [default: 64MiB]
    #[arg(long, value_name = "SIZE", value_parser = size, requires = "shape")]
    memory: Option<u64>,
}

impl Create {
    /// Returns the settings, with the content of the files.
    pub(super) fn into_pipeline(self) -> anyhow::Result<pipelines::Pipeline> {
        let mut pipeline = pipelines::Pipeline::new(&self.name, &self.from);
        pipeline.to = self.to.unwrap_or(pipeline.to);
        pipeline.since = self.since;
        pipeline.parts = self.parts;
        pipeline.map = self.map.map(Map::Command);
        pipeline.ok_statuses = self.ok_status;
        pipeline.grep = self.grep;
        pipeline.conditions = self.conditions;
        for path in &self.with {
            let text = fs::read_to_string(path)
                .with_context(|| format!("can't read {} as text", path.display()))?;
            let name = path.file_name().unwrap_or_default().to_string_lossy();
            let is_new = pipeline.files.insert(name.to_string(), text).is_none();
            ensure!(is_new, "two files of --with are named {name}: rename one");
        }
        let flags = self.windows;
        pipeline.window = match (flags.window, flags.every) {
            (Some(length), Some(every)) => Some(Window::Sliding { length, every }),
            (Some(length), None) => Some(Window::Tumbling(length)),
            (None, _) => flags.session.map(Window::Session),
        };
        pipeline.time = flags.time;
        pipeline.by = flags.by;
        pipeline.values = flags.value;
        pipeline.folds = flags.fold.into_iter().map(Into::into).collect();
        pipeline.delay = flags.delay.unwrap_or(pipeline.delay);
        pipeline.idle = flags.idle.unwrap_or(pipeline.idle);
        pipeline.memory = flags.memory.unwrap_or(pipeline.memory);
        Ok(pipeline)
    }
}
