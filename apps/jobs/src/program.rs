//! What a job computes: its map and its reduce, and what a task reports about them.
//!
//! A job's counters are these:
//!
//! - `input bytes`, `input lines`: what the maps read, as stored bytes and as lines below headers.
//! - `mapped lines`: what the maps printed for a reduce, before combining.
//! - `output lines`: the result.
//! - `missing values`: values that folds skipped.
//! - `missing fields`: named fields that JSON objects lack.
//! - `filtered rows`: rows that `--where` left out.
//! - `bad lines`, `empty rows`, `repeated headers`, `rows above headers`, `unfinished lines`: input
//!   that was skipped.

mod heading;
pub(crate) mod query;

use std::{collections::BTreeMap, fmt, io, str::FromStr};

use minicbor::{Decode, Encode};
use regex::bytes::Regex;

pub use self::{
    heading::Heading,
    query::{BadLines, Query},
};
use crate::{
    error::{Error, require},
    fold::Fold,
};

/// The maximum number of reduce tasks.
const MAX_REDUCERS: u32 = 256;
/// The maximum number of a key's columns, and of the columns that are folded.
pub(crate) const MAX_COLUMNS: usize = 64;

/// A map and a reduce, by the contract of Hadoop streaming: a map reads a split and prints lines
/// whose key ends at the first tab, and a reduce reads one partition's lines, sorted by bytes.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[non_exhaustive]
#[rustfmt::skip]
pub struct Program {
    /// What is applied to each split.
    #[n(0)] pub map: Map,
    /// A command that is applied to each map's sorted output, before it is stored.
    #[n(1)] pub combine: Option<String>,
    /// What is applied to each partition. Without it, the output is the maps' in input order.
    #[n(2)] pub reduce: Option<Reduce>,
    /// The number of partitions, up to 256. Default: 4 for folds, and otherwise 1.
    #[n(3)] pub reducers: u32,
    /// The format of the input. By default, it is detected for each file.
    #[n(4)] pub format: Option<Format>,
    /// The size at which files are cut, in bytes. Default: 32 MiB.
    #[n(5)] pub split_size: u64,
    /// The exit statuses of commands that count as success, besides 0.
    #[n(6)] pub ok_statuses: Vec<u8>,
    /// Whether a map command is started for each file of a split, with the file's name in the
    /// variable `mapreduce_map_input_file`. A command that mentions that variable always is.
    #[n(7)] pub is_per_file: bool,
    /// The number of leading tab-separated fields that a fold takes as the key of a map's line.
    /// Default: 1. [`Map::Columns`] has its own.
    #[n(8)] pub key_fields: u8,
    /// How tables are read, and which rows and keys are wanted.
    #[cbor(n(9), default, skip_if = "Query::is_none")] pub query: Query,
}

/// A map.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[non_exhaustive]
#[rustfmt::skip]
pub enum Map {
    /// Prints each line as it is.
    #[n(0)] Lines,
    /// Prints each run of bytes between ASCII white space.
    #[n(1)] Words,
    /// Prints the lines that match a regular expression.
    #[n(2)] Grep(#[n(0)] String),
    /// Prints columns of CSV, or fields of JSON Lines.
    #[n(3)] Columns(#[n(0)] Columns),
    /// Runs a shell command.
    #[n(4)] Command(#[n(0)] String),
    /// Calls a function that each worker has registered.
    #[n(5)] Function(#[n(0)] Function),
}

/// The columns that a map selects.
#[derive(Clone, Debug, Default, PartialEq, Eq, Encode, Decode)]
#[non_exhaustive]
#[rustfmt::skip]
pub struct Columns {
    /// The columns to group by.
    #[n(0)] pub by: Vec<String>,
    /// The columns to fold.
    #[n(1)] pub values: Vec<String>,
    /// The decimal separator in CSV and in JSON's strings, `.` or `,`. By default, each table's
    /// first rows decide.
    #[n(2)] pub decimal: Option<char>,
}

impl Columns {
    /// Selects columns by name.
    pub const fn new(by: Vec<String>, values: Vec<String>) -> Self {
        Self { by, values, decimal: None }
    }

    fn check(&self, program: &Program) -> Result<(), Error> {
        let names = program.wanted_columns();
        let counts_rows = !names.is_empty() && !program.reading_folds().is_empty();
        let count = self.by.len().max(self.values.len());
        require(count > 0 || counts_rows || names.is_empty(), || {
            "nothing to print: name columns with --by, or count the rows with --fold count".into()
        })?;
        require((count > 0 || counts_rows) && count <= MAX_COLUMNS, || {
            format!("invalid number of columns {count}: give 1 to {MAX_COLUMNS} to --by or --value")
        })?;
        for name in names {
            require(!name.trim().is_empty() && name.len() <= 256, || {
                format!("invalid column name {name:?}: use 1 to 256 bytes")
            })?;
        }
        let decimal = self.decimal.unwrap_or('.');
        require(matches!(decimal, '.' | ','), || {
            format!("invalid decimal separator {decimal:?}: use a point or a comma")
        })
    }
}

/// A reduce.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[non_exhaustive]
#[rustfmt::skip]
pub enum Reduce {
    /// Prints each key with these folds of its values.
    #[n(0)] Fold(#[n(0)] Vec<Fold>),
    /// Runs a shell command.
    #[n(1)] Command(#[n(0)] String),
    /// Calls a function that each worker has registered.
    #[n(2)] Function(#[n(0)] Function),
}

/// The format of input files, which decides where they may be cut.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(index_only)]
#[non_exhaustive]
#[rustfmt::skip]
pub enum Format {
    /// Lines of bytes.
    #[n(0)] Text,
    /// A table with a header, which each split gets.
    #[n(1)] Csv,
    /// One JSON object in each line.
    #[n(2)] JsonLines,
    /// Each file is one split, unchanged.
    #[n(3)] Whole,
}

/// Implements `Display` and `FromStr` for an enum, from the names of its variants.
macro_rules! named {
    ($type:ident, $what:literal: $($variant:ident = $name:literal),*) => {
        impl $type {
            pub(crate) const ALL: [Self; [$($name),*].len()] = [$(Self::$variant),*];
        }

        impl fmt::Display for $type {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.pad(match self { $(Self::$variant => $name),* })
            }
        }

        impl FromStr for $type {
            type Err = Error;

            fn from_str(name: &str) -> Result<Self, Error> {
                let is_named = |one: &Self| one.to_string().eq_ignore_ascii_case(name.trim());
                Self::ALL.into_iter().find(is_named).ok_or_else(|| {
                    let names = [$($name),*].join(", ");
                    Error::Invalid(format!("unknown {} {name:?}: use one of {names}", $what))
                })
            }
        }
    };
}

named!(Format, "format": Text = "text", Csv = "csv", JsonLines = "jsonl", Whole = "whole");

/// The name and version under which workers register a Rust function.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Encode, Decode)]
#[rustfmt::skip]
pub struct Function {
    #[n(0)] name: String,
    #[n(1)] version: u32,
}

impl Function {
    /// Names a function. Raise the version whenever its output changes.
    pub fn new(name: impl Into<String>, version: u32) -> Self {
        Self { name: name.into(), version }
    }
}

/// What the parts of a result are.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(index_only)]
#[rustfmt::skip]
pub(crate) enum Layout {
    /// The maps' texts, which are joined, or the one text of the top keys.
    #[n(0)] Pieces,
    /// The reduces' texts, which are merged as by `sort -m`.
    #[n(1)] Partitions,
    /// The folds' lines. They are known to be sorted, so they are stored like a map's output, in
    /// less than half the bytes that two nodes would otherwise have to fetch.
    #[n(2)] Runs,
}

impl Layout {
    pub(crate) const fn of(program: &Program) -> Self {
        match program.reduce {
            None => Self::Pieces,
            Some(_) if program.query.top.is_some() => Self::Pieces,
            Some(Reduce::Fold(_)) => Self::Runs,
            Some(_) => Self::Partitions,
        }
    }
}

impl fmt::Display for Function {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}@{}", self.name, self.version)
    }
}

impl Program {
    /// Returns a program with default settings.
    pub const fn new(map: Map, reduce: Option<Reduce>) -> Self {
        let reducers = if matches!(reduce, Some(Reduce::Fold(_))) { 4 } else { 1 };
        Self {
            map,
            combine: None,
            reduce,
            reducers,
            format: None,
            split_size: 32 << 20,
            ok_statuses: Vec::new(),
            is_per_file: false,
            key_fields: 1,
            query: Query::NONE,
        }
    }

    /// Checks the settings.
    ///
    /// # Errors
    /// One is invalid.
    pub fn check(&self) -> Result<(), Error> {
        require((1..=MAX_REDUCERS).contains(&self.reducers), || {
            format!("invalid number of reducers {}: use 1 to {MAX_REDUCERS}", self.reducers)
        })?;
        require(self.split_size > 0, || "invalid --split-size 0: use a size like 32MiB".into())?;
        for function in self.functions() {
            require((1..=128).contains(&function.name.len()), || {
                format!("invalid function name {:?}: use 1 to 128 bytes", function.name)
            })?;
        }
        self.check_commands()?;
        self.check_map()?;
        self.check_query()?;
        self.check_folds()
    }

    fn check_commands(&self) -> Result<(), Error> {
        let map = if let Map::Command(command) = &self.map { Some(command) } else { None };
        let reduce = match &self.reduce {
            Some(Reduce::Command(command)) => Some(command),
            _ => None,
        };
        for command in [map, self.combine.as_ref(), reduce].into_iter().flatten() {
            require(!command.trim().is_empty() && !command.contains('\0'), || {
                format!("invalid command {command:?}: give a line for a shell, such as cat")
            })?;
        }
        require(self.has_commands() || self.ok_statuses.is_empty(), || {
            "--ok-status applies only to commands: leave it out".into()
        })?;
        require(map.is_some() || !self.is_per_file, || "--per-file needs --map".into())?;
        let may_combine = matches!(self.reduce, Some(Reduce::Command(_) | Reduce::Function(_)));
        require(may_combine || self.combine.is_none(), || {
            "--combine needs --reduce; --fold combines by itself".into()
        })
    }

    fn check_map(&self) -> Result<(), Error> {
        match (&self.map, self.format) {
            (Map::Lines | Map::Words | Map::Grep(_), Some(Format::Csv)) => {
                Err(Error::Invalid("--format csv needs --by, --value or --map".into()))
            }
            (Map::Columns(_), Some(format @ (Format::Text | Format::Whole))) => {
                Err(Error::Invalid(format!("--format {format} has no columns: use csv or jsonl")))
            }
            (Map::Grep(pattern), _) => Regex::new(pattern)
                .map(drop)
                .map_err(|error| Error::Invalid(format!("invalid --grep {pattern:?}: {error}"))),
            (Map::Columns(columns), _) => columns.check(self),
            _ => Ok(()),
        }
    }

    fn check_folds(&self) -> Result<(), Error> {
        let has_fields = !matches!(self.map, Map::Words | Map::Columns(_));
        require(self.key_fields == 1 || (has_fields && self.folds().is_some()), || {
            "--key-fields needs --fold, and doesn't apply to --words, --by or --value".into()
        })?;
        let Some(folds) = self.folds() else { return Ok(()) };
        require(!folds.is_empty(), || "no fold given: use one such as --fold count".into())?;
        let has_values = match &self.map {
            Map::Columns(columns) => !columns.values.is_empty(),
            _ => has_fields,
        };
        for (at, fold) in folds.iter().enumerate() {
            require(!folds[..at].contains(fold), || format!("--fold names {fold} twice"))?;
            require(has_values || *fold == Fold::Count, || {
                format!("--fold {fold} needs numbers: name a column by --value, or use count")
            })?;
        }
        Ok(())
    }

    /// Returns the folds, if the reduce is made of them.
    pub(crate) fn folds(&self) -> Option<&[Fold]> {
        if let Some(Reduce::Fold(folds)) = &self.reduce { Some(folds) } else { None }
    }

    /// Whether the program runs shell commands.
    pub const fn has_commands(&self) -> bool {
        matches!(self.map, Map::Command(_))
            || matches!(self.reduce, Some(Reduce::Command(_)))
            || self.combine.is_some()
    }

    /// Returns the functions that a worker must have.
    pub(crate) fn functions(&self) -> Vec<&Function> {
        let mut functions = Vec::new();
        if let Map::Function(function) = &self.map {
            functions.push(function);
        }
        if let Some(Reduce::Function(function)) = &self.reduce {
            functions.push(function);
        }
        functions
    }
}

/// What tasks have counted, by name. A job's counters are the sums over its accepted tasks.
pub type Counters = BTreeMap<String, u64>;

/// Why a task failed.
#[derive(Clone, Debug, Default, PartialEq, Eq, thiserror::Error, Encode, Decode)]
#[error("{message}")]
#[non_exhaustive]
#[rustfmt::skip]
pub struct TaskError {
    /// What failed.
    #[n(0)] pub message: String,
    /// The files and byte ranges that the task read.
    #[n(1)] pub split: Option<String>,
    /// The end of the command's stderr.
    #[n(2)] pub stderr: String,
    /// A line for a shell that repeats the task.
    #[n(3)] pub repeat: Option<String>,
    /// Whether another attempt would fail alike, as with malformed input or a missing program.
    #[n(4)] pub is_permanent: bool,
}

impl TaskError {
    /// Returns a failure that another attempt may not have.
    pub(crate) fn new(message: impl fmt::Display) -> Self {
        Self { message: message.to_string(), ..Self::default() }
    }

    pub(crate) fn permanent(message: impl fmt::Display) -> Self {
        Self { is_permanent: true, ..Self::new(message) }
    }

    /// Puts the place of the failure before the message.
    pub(crate) fn at(self, place: impl fmt::Display) -> Self {
        Self { message: format!("{place}: {}", self.message), ..self }
    }
}

/// Unwraps a task's error that has passed through a reader or a writer.
impl From<io::Error> for TaskError {
    fn from(error: io::Error) -> Self {
        error.downcast().unwrap_or_else(|other| Self::new(other.to_string()))
    }
}

impl From<aether_tables::Error> for TaskError {
    fn from(error: aether_tables::Error) -> Self {
        match error {
            aether_tables::Error::Io(error) => error.into(),
            malformed => Self::permanent(malformed),
        }
    }
}
