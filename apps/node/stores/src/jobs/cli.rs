//! Arguments of `aether job`, and the flags of `aether run` that allow jobs.

mod query;

use std::{path::PathBuf, time::Duration};

use aether_jobs::{Columns, Fold, Format, Input, JobId, Map, Program, Reduce};
use aether_mesh::PeerId;
use aether_node_frame::{
    settings::Flags,
    terminal::{Remote, lifetime, peer, size, time},
    typed,
};
use clap::{Args, Subcommand, ValueEnum};

use self::query::QueryArgs;
use super::key::KeyFlag;

const EXAMPLES: &str = "\
Examples:
  aether job run books/ --words --fold count
  aether job run flights.csv --by carrier --value arr_delay --fold count,mean,max
  aether job run flights.csv --where origin=JFK --by dest --value arr_delay --fold p95 --top 10
  aether job run --on 'logs/access.log*' --map \"cut -d' ' -f9\" --fold count
  aether job run books/ --with m.py --with r.py --map ./m.py --reduce ./r.py --out result/";

/// The length of a job's default name, in characters of up to four bytes.
const NAME_LENGTH: usize = 64;

/// Arguments of `aether job`.
#[derive(Debug, Args)]
#[command(mut_args = |arg| arg.global(true))]
pub struct Job {
    #[command(flatten)]
    pub(super) remote: Remote,
    #[command(flatten)]
    pub(super) key: KeyFlag,
    #[command(subcommand)]
    pub(super) command: JobCommand,
}

#[derive(Debug, Subcommand)]
pub(super) enum JobCommand {
    /// Print your public key, for --allow-commands and --allow-jobs; creates the key the first time
    Key,
    /// Run a job, and print its result
    ///
    /// A map reads a split of the input and prints lines, whose key ends at the first tab. A reduce
    /// reads those lines, sorted by bytes. Without --reduce and --fold, the result is what the maps
    /// print, in the order of the input.
    ///
    /// Ctrl-C cancels the job. If this command ends in any other way, the job goes on.
    #[command(after_help = EXAMPLES)]
    Run(Box<RunArgs>),
    /// List the newest jobs
    List,
    /// Show a job's progress, and what each task waits for
    Status {
        /// The job
        #[arg(value_parser = job_id)]
        id: JobId,
    },
    /// Show a job's failed attempts, and what its commands wrote to stderr
    Logs {
        /// The job
        #[arg(value_parser = job_id)]
        id: JobId,
    },
    /// Cancel a job, and stop its commands
    Cancel {
        /// The job
        #[arg(value_parser = job_id)]
        id: JobId,
    },
    /// Wait for a job, and print its result; Ctrl-C leaves the job running
    Result {
        /// The job
        #[arg(value_parser = job_id)]
        id: JobId,
        #[command(flatten)]
        out: OutArgs,
    },
    /// Delete a job's result before it expires
    Delete {
        /// The job
        #[arg(value_parser = job_id)]
        id: JobId,
    },
    /// List the workers, their shared folders, and what they allow your key
    Nodes,
    /// Forget the shared folders of a node that is gone for good, so that jobs don't wait for it
    Forget {
        /// The node's peer id
        #[arg(value_parser = peer)]
        node: PeerId,
    },
}

#[derive(Debug, Args)]
#[command(next_display_order = 10)]
pub(super) struct RunArgs {
    /// Files, folders, - for stdin, or the ids of blobs or of earlier jobs [default: piped stdin]
    pub(super) input: Vec<PathBuf>,
    /// Read the files that nodes share under this name, where they are
    #[arg(long, value_name = "NAME[/GLOB]", conflicts_with_all = ["input", "here"])]
    pub(super) on: Option<String>,
    #[command(flatten)]
    program: ProgramArgs,
    /// A script or other file that commands find in their folder; repeat for more
    #[arg(long, value_name = "FILE")]
    pub(super) with: Vec<PathBuf>,
    #[command(flatten)]
    pub(super) out: OutArgs,
    /// Run in this process, without a node or a key
    #[arg(long)]
    pub(super) here: bool,
    /// Print the job's id, as soon as the job no longer needs this machine
    #[arg(long, conflicts_with_all = ["here", "out", "out_format"])]
    pub(super) detach: bool,
    /// A label for `aether job list` [default: the input and the map]
    #[arg(long)]
    name: Option<String>,
    /// Accept a task's output only when this many nodes report the same
    #[arg(long, value_name = "COUNT", conflicts_with = "here")]
    #[arg(value_parser = typed::number::<u8>)]
    agree: Option<u8>,
    /// Have another node repeat this share of the tasks, such as 10%
    #[arg(long, value_name = "PERCENT", value_parser = percent, conflicts_with = "here")]
    check: Option<u8>,
    /// Use only these nodes, separated by commas
    #[arg(long, value_name = "PEERS", value_parser = peer, value_delimiter = ',')]
    #[arg(conflicts_with = "here")]
    nodes: Vec<PeerId>,
    /// Finish without the shared files of absent nodes, and name them
    #[arg(long, requires = "on", conflicts_with_all = ["input", "here"])]
    partial: bool,
    /// How long to wait for an absent node
    #[arg(long, value_name = "TIME", value_parser = time, default_value = "1m")]
    #[arg(conflicts_with = "here")]
    wait: Duration,
    /// Fail the job if it takes longer than this
    #[arg(long, value_name = "TIME", value_parser = time, default_value = "1day")]
    timeout: Duration,
    /// How long the nodes keep the result
    #[arg(long, value_name = "TIME", value_parser = lifetime, default_value = "1day")]
    #[arg(conflicts_with = "here")]
    keep: Duration,
}

#[derive(Debug, Args)]
pub(super) struct OutArgs {
    /// Write the result to this file, or its parts to a new FOLDER/, whole or not at all
    #[arg(long, value_name = "PATH")]
    pub(super) out: Option<PathBuf>,
    /// Write the result with named columns [default: lines with tabs, and no header]
    #[arg(long, value_name = "FORMAT", ignore_case = true)]
    pub(super) out_format: Option<OutFormat>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(super) enum OutFormat {
    /// With a header, and safe to open in a spreadsheet
    Csv,
    /// An object in each line
    #[value(alias = "ndjson")]
    Jsonl,
}

#[derive(Debug, Args)]
struct ProgramArgs {
    /// Map with a shell command, which reads a split on stdin
    #[arg(long, value_name = "COMMAND", conflicts_with_all = ["words", "grep", "by", "value"])]
    map: Option<String>,
    /// Map each line to its words
    #[arg(long, conflicts_with_all = ["grep", "by", "value"])]
    words: bool,
    /// Keep the lines that match a regular expression
    #[arg(long, value_name = "REGEX", conflicts_with_all = ["by", "value"])]
    grep: Option<String>,
    /// Group CSV or JSON Lines by these columns, separated by commas
    #[arg(long, value_name = "COLUMNS", value_delimiter = ',')]
    by: Vec<String>,
    /// Fold these columns, separated by commas
    #[arg(long, value_name = "COLUMNS", value_delimiter = ',')]
    value: Vec<String>,
    #[command(flatten)]
    query: QueryArgs,
    /// Start the map for each file, with its name in $mapreduce_map_input_file
    #[arg(long, requires = "map")]
    per_file: bool,
    /// Number of tab-separated fields of a map's line that are a fold's key [default: 1]
    #[arg(long, value_name = "COUNT", requires = "fold", conflicts_with_all = ["by", "value"])]
    #[arg(value_parser = typed::number::<u8>)]
    key_fields: Option<u8>,
    /// Reduce each key's values to these figures, separated by commas: count, sum, min, max, mean,
    /// distinct, median, or a percentile such as p95
    #[arg(long, value_name = "FOLDS", value_delimiter = ',', group = "reducer")]
    fold: Vec<Fold>,
    /// Reduce with a shell command, which reads sorted lines on stdin
    #[arg(long, value_name = "COMMAND", group = "reducer")]
    reduce: Option<String>,
    /// Shrink each map's sorted output with a shell command, before it is sent
    #[arg(long, value_name = "COMMAND", requires = "reducer")]
    combine: Option<String>,
    /// Number of reduce tasks [default: 4 for --fold, 1 for --reduce and --top]
    #[arg(long, value_name = "COUNT", requires = "reducer")]
    #[arg(value_parser = typed::number::<u32>)]
    reducers: Option<u32>,
    /// Exit statuses of commands that count as success besides 0, such as 1 for grep
    #[arg(long, value_name = "STATUSES", value_delimiter = ',')]
    #[arg(value_parser = typed::number::<u8>)]
    ok_status: Vec<u8>,
    /// Format of the input; `whole` gives each file to one map unchanged [default: detected]
    #[arg(long, ignore_case = true)]
    format: Option<FormatName>,
    /// Size at which files are cut into splits
    #[arg(long, value_name = "SIZE", value_parser = size, default_value = "32MiB")]
    split_size: u64,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum FormatName {
    Text,
    #[value(alias = "tsv")]
    Csv,
    #[value(alias = "ndjson")]
    Jsonl,
    Whole,
}

pub(super) fn job_id(text: &str) -> Result<JobId, aether_jobs::Error> {
    typed::hex_id(text).parse()
}

fn percent(text: &str) -> Result<u8, &'static str> {
    let number = typed::number::<u8>(typed::trim(text).trim_end_matches('%')).ok();
    number.filter(|number| (1..=100).contains(number)).ok_or("expected 1% to 100%, such as 10%")
}

impl ProgramArgs {
    fn to_map(&self) -> Map {
        if let Some(command) = &self.map {
            Map::Command(command.clone())
        } else if let Some(pattern) = &self.grep {
            Map::Grep(pattern.clone())
        } else if self.words {
            Map::Words
        } else if self.by.is_empty() && self.value.is_empty() && !self.query.names_columns() {
            Map::Lines
        } else {
            Map::Columns(Columns::new(self.by.clone(), self.value.clone()))
        }
    }

    fn to_program(&self) -> Program {
        let fold = (!self.fold.is_empty()).then(|| Reduce::Fold(self.fold.clone()));
        let reduce = self.reduce.clone().map(Reduce::Command).or(fold);
        let mut program = Program::new(self.to_map(), reduce);
        program.combine.clone_from(&self.combine);
        program.reducers = self.reducers.or(self.query.top.map(|_| 1)).unwrap_or(program.reducers);
        program.ok_statuses.clone_from(&self.ok_status);
        program.is_per_file = self.per_file;
        program.key_fields = self.key_fields.unwrap_or(program.key_fields);
        program.split_size = self.split_size;
        program.format = self.format.map(|name| match name {
            FormatName::Text => Format::Text,
            FormatName::Csv => Format::Csv,
            FormatName::Jsonl => Format::JsonLines,
            FormatName::Whole => Format::Whole,
        });
        self.query.apply(program)
    }
}

impl RunArgs {
    /// Returns the job, without the blobs that have yet to be staged.
    pub(super) fn to_job(&self) -> aether_jobs::Job {
        let input = self.on.clone().map_or(Input::Staged(Vec::new()), Input::Shared);
        let mut job = aether_jobs::Job::new(self.program.to_program(), input);
        job.name = self.name.clone().unwrap_or_else(|| self.default_name());
        job.nodes = self.nodes.iter().copied().map(Into::into).collect();
        job.agree = self.agree.unwrap_or(job.agree);
        job.check_percent = self.check.unwrap_or(job.check_percent);
        job.is_partial = self.partial;
        job.wait = self.wait;
        job.timeout = self.timeout;
        job.keep = self.keep;
        job
    }

    fn default_name(&self) -> String {
        let short =
            |path: &PathBuf| path.file_name().unwrap_or(path.as_ref()).display().to_string();
        let input = match &self.input[..] {
            [] => self.on.clone().unwrap_or_else(|| "stdin".to_owned()),
            [only] => short(only),
            [first, others @ ..] => format!("{} and {} more", short(first), others.len()),
        };
        let name = match self.program.to_map() {
            Map::Command(command) => format!("{input}: {command}"),
            Map::Grep(pattern) => format!("{input}: grep {pattern}"),
            Map::Words => format!("{input}: words"),
            Map::Columns(Columns { by, values, .. }) => {
                format!("{input}: {}", [by, values].concat().join(", "))
            }
            _ => input,
        };
        name.chars().take(NAME_LENGTH).collect()
    }
}

#[derive(Debug, Args)]
pub struct WorkerFlags {
    /// Let this key's jobs and pipelines run any command as this user (jobs.allow_commands)
    ///
    /// This is like a line in ssh's authorized_keys: commands can read the node's key and data.
    /// `aether job key` prints a person's key.
    #[arg(long, value_name = "KEY", num_args = 1.., value_delimiter = ',')]
    allow_commands: Vec<String>,
    /// Let this key's jobs and pipelines use only built-in maps and folds (jobs.allow_jobs)
    #[arg(long, value_name = "KEY", num_args = 1.., value_delimiter = ',')]
    allow_jobs: Vec<String>,
    /// Let jobs read a folder with --on NAME (jobs.shares)
    #[arg(long, value_name = "NAME=FOLDER", num_args = 1..)]
    share: Vec<String>,
}

impl WorkerFlags {
    pub fn flags(&self) -> Flags {
        Flags::default()
            .list("--allow-commands", "jobs.allow_commands", &self.allow_commands)
            .list("--allow-jobs", "jobs.allow_jobs", &self.allow_jobs)
            .list("--share", "jobs.shares", &self.share)
    }
}
