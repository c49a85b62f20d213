//! Arguments of `aether pipeline`.

use std::{fs, path::PathBuf, time::Duration};

use aether_jobs::{
    Fold, Map,
    pipelines::{self, Condition, EventFormat, Hints, Period, Window},
};
use aether_node_frame::{
    terminal::{Remote, exit::Usage, lifetime, size, table::FormFlags, time},
    typed,
};
use anyhow::{Context as _, ensure};
use clap::{Args, Subcommand, ValueEnum};

use crate::jobs::key::KeyFlag;

const EXAMPLES: &str = "\
Examples:
  aether pipeline create temps --from 'sensors.>' --time at --by device --value celsius \\
      --window 1m --delay 10s --fold mean,max --to stats.temps
  aether pipeline create alarm --from stats.temps --where 'max>30'
  aether pipeline create visits --from 'clicks.*' --by @subject --session 30m --parts 3
  aether pipeline create pages --from logs.web --format access-log --time time --by path \\
      --window day --time-zone Europe/Berlin --value client --fold distinct --top 10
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
    #[arg(long, value_name = "NUMBER", value_parser = typed::number::<u64>, conflicts_with = "all")]
    pub(super) after: Option<u64>,
    /// Print the events that were set aside instead, with the reasons
    #[arg(long)]
    pub(super) rejected: bool,
    /// Exit after this many messages
    #[arg(long, value_name = "N", value_parser = typed::number::<u64>)]
    pub(super) count: Option<u64>,
    /// Exit after this long; fails if --count messages haven't come by then
    #[arg(long, value_name = "TIME", value_parser = time)]
    pub(super) timeout: Option<Duration>,
    /// How to print the messages [default: as they are stored]
    #[arg(long, value_enum, ignore_case = true, value_name = "FORMAT")]
    pub(super) out_format: Option<OutFormat>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(super) enum OutFormat {
    /// A table with a header, which is safe to open in a spreadsheet
    Csv,
    /// JSON in each line; a message that isn't JSON becomes a string
    Jsonl,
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
    #[arg(long, value_name = "TIME", value_parser = lifetime)]
    since: Option<Duration>,
    /// Split the subjects into this many parts, which spread over the members
    #[arg(long, value_name = "N", value_parser = typed::count::<u32>, default_value_t = 1)]
    parts: u32,
    /// A shell command that reads a batch of lines and prints events
    #[arg(long, value_name = "COMMAND")]
    map: Option<String>,
    /// A small text file that the command finds in its folder; repeatable
    #[arg(long, value_name = "FILE", requires = "map")]
    with: Vec<PathBuf>,
    /// Exit statuses of the command that count as success besides 0, such as grep's 1
    #[arg(long, value_name = "STATUS", value_delimiter = ',', requires = "map")]
    #[arg(value_parser = typed::number::<u8>)]
    ok_status: Vec<u8>,
    /// Reject a line on which the command fails, instead of trying it until it succeeds
    #[arg(long)]
    skip_bad_lines: bool,
    /// Keep only the events that match a regular expression
    #[arg(long, value_name = "REGEX")]
    grep: Option<String>,
    /// Keep only the events that meet a condition such as 'celsius>30'; repeatable
    #[arg(long = "where", value_name = "CONDITION")]
    conditions: Vec<Condition>,
    #[command(flatten)]
    pub(super) key: KeyFlag,
    #[command(flatten)]
    windows: WindowFlags,
    #[command(flatten)]
    events: EventFlags,
}

#[derive(Debug, Args)]
#[command(next_help_heading = "How events are written")]
struct EventFlags {
    /// The format of events [default: jsonl, or csv with a flag for tables]
    #[arg(long, value_enum, ignore_case = true)]
    format: Option<FormatName>,
    /// How times are written: a pattern such as '%d.%m.%Y %H:%M', unix, unix-ms, unix-us, unix-ns
    /// or excel [default: any form with only one meaning]
    #[arg(long, value_name = "FORMAT")]
    time_format: Option<String>,
    /// The zone of windows, and of times without an offset, such as Europe/Berlin [default: UTC]
    #[arg(long, value_name = "ZONE", allow_hyphen_values = true)]
    time_zone: Option<String>,
    #[command(flatten)]
    form: FormFlags,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum FormatName {
    /// A JSON object in each line
    #[value(alias = "json")]
    Jsonl,
    /// A table in each message, with a header unless --columns is given
    #[value(alias = "tsv")]
    Csv,
    /// The common or combined log of Apache, nginx and Aether's edges
    #[value(alias = "combined")]
    AccessLog,
}

impl EventFlags {
    fn format(&self) -> Result<Option<EventFormat>, Usage> {
        let hints = self.form.to_hints();
        match (self.format, hints == Hints::NONE) {
            (Some(FormatName::Csv), _) | (None, false) => Ok(Some(EventFormat::Csv(hints))),
            (Some(FormatName::AccessLog), true) => Ok(Some(EventFormat::AccessLog)),
            (_, true) => Ok(None),
            (_, false) => {
                Err(Usage("flags such as --separator and --decimal need --format csv".into()))
            }
        }
    }
}

/// Parses a length, or else a period of the calendar.
fn window(text: &str) -> Result<Window, String> {
    lifetime(text).map(Window::Tumbling).or_else(|error| {
        let period = typed::trimmed::<Period>(text);
        period.map(Window::Calendar).map_err(|_| format!("{error}; or use day, week or month"))
    })
}

fn idle(text: &str) -> Result<Duration, String> {
    match &*typed::trim(text).to_lowercase() {
        "never" | "none" => Ok(pipelines::Pipeline::NEVER),
        _ => time(text),
    }
}

#[derive(Debug, Args)]
#[command(next_help_heading = "Windows")]
struct WindowFlags {
    /// Group events into windows of this length, or by calendar day, week, month, quarter or year
    #[arg(long, value_name = "TIME", value_parser = window, group = "shape")]
    window: Option<Window>,
    /// Start a window this often, so that windows overlap
    #[arg(long, value_name = "TIME", value_parser = time)]
    #[arg(requires = "window", conflicts_with = "session")]
    every: Option<Duration>,
    /// Group each key's events into sessions, which end after a pause of this length
    #[arg(long, value_name = "TIME", value_parser = time, group = "shape")]
    session: Option<Duration>,
    /// The field with the event's time [default: its arrival]
    #[arg(long, value_name = "FIELD", requires = "shape")]
    time: Option<String>,
    /// The fields to group by; a.b is a nested one, and @subject the message's subject
    #[arg(long, value_name = "FIELDS", value_delimiter = ',', requires = "shape")]
    by: Vec<String>,
    /// The fields to fold
    #[arg(long, value_name = "FIELDS", value_delimiter = ',', requires = "shape")]
    value: Vec<String>,
    /// What to compute of each value: sum, min, max, mean, distinct, median, or a percentile such
    /// as p95; a result always has the count
    #[arg(long, value_name = "FOLDS", value_delimiter = ',', requires = "shape")]
    fold: Vec<Fold>,
    /// Keep only the N keys of each window that are greatest by the first --fold, or by the count
    #[arg(long, value_name = "N", value_parser = typed::count::<u32>, requires = "shape")]
    top: Option<u32>,
    /// How long a window waits for events that are out of order [default: 1s]
    #[arg(long, value_name = "TIME", value_parser = time, requires = "shape")]
    delay: Option<Duration>,
    /// Close all windows of the past after this long without an event, or never [default: 1m]
    #[arg(long, value_name = "TIME", value_parser = idle, requires = "shape")]
    idle: Option<Duration>,
    /// The size of its open windows at which a part stops, up to 256MiB [default: 64MiB]
    #[arg(long, value_name = "SIZE", value_parser = size, requires = "shape")]
    memory: Option<u64>,
}

/// Returns the period of the calendar whose average length this is.
pub(super) fn period_like(length: Duration) -> Option<Period> {
    humantime::format_duration(length).to_string().parse().ok()
}

impl WindowFlags {
    fn window(&self, has_zone: bool) -> Result<Option<Window>, Usage> {
        Ok(match (self.window, self.every) {
            (None, _) => self.session.map(Window::Session),
            (Some(Window::Tumbling(length)), Some(every)) => {
                Some(Window::Sliding { length, every })
            }
            (_, Some(_)) => return Err(Usage("--every needs a length, as in --window 7d".into())),
            (Some(Window::Tumbling(length)), None) if has_zone => {
                period_like(length).map(Window::Calendar).or(self.window)
            }
            (window, None) => window,
        })
    }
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
        pipeline.skips_bad_lines = self.skip_bad_lines;
        pipeline.format = self.events.format()?;
        pipeline.time_format = self.events.time_format;
        pipeline.time_zone = self.events.time_zone;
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
        pipeline.window = flags.window(pipeline.time_zone.is_some())?;
        pipeline.top = flags.top;
        pipeline.time = flags.time;
        pipeline.by = flags.by;
        pipeline.values = flags.value;
        pipeline.folds = flags.fold;
        pipeline.delay = flags.delay.unwrap_or(pipeline.delay);
        pipeline.idle = flags.idle.unwrap_or(pipeline.idle);
        pipeline.memory = flags.memory.unwrap_or(pipeline.memory);
        Ok(pipeline)
    }
}
