//! One machine's work: splitting files, running maps, sorting, running reduces.
//!
//! Everything here blocks: in asynchronous code, call it from `spawn_blocking`. Nothing is synced
//! to disk, since a task that is lost runs again.
//!
//! ```
//! use aether_jobs::{Fold, Map, Program, Reduce, engine::*};
//!
//! # let folder = tempfile::tempdir()?;
//! # let path = folder.path().join("hamlet.txt");
//! std::fs::write(&path, "to be or not to be")?;
//! let program = Program::new(Map::Words, Some(Reduce::Fold(vec![Fold::Count])));
//! let cancel = CancellationToken::new();
//! let task = Task::new(&program, &[], &cancel);
//! let output = Engine::default().run(&task, &find_files(&[path])?, 2, &|_| {})?;
//!
//! let mut text = Vec::new();
//! output.write_to(&mut text)?;
//! assert_eq!(text, b"be\t2\nnot\t1\nor\t1\nto\t2\n");
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```
//!
//! | step | modules |
//! |---|---|
//! | finding and cutting input | `files`, `sniff`, `splitter`, `splits`, `piece` |
//! | reading it | `lines`, `scan`, `columns`, `selector`, `numbers` |
//! | running maps and reduces | `map`, `reduce`, `tallies`, `top`, `command`, `repeat`, `functions` |
//! | from a map to a reduce | `sink`, `word_cache`, `fold_table`, `folding`, `sort`, `runs`, `partitions`, `tournament`, `merging`, `scratch` |
//! | reading the result | `result` |
//! | all of it, without a node | `local` |

mod columns;
mod command;
mod files;
mod fold_table;
mod folding;
mod functions;
#[cfg(fuzzing)]
pub(crate) mod fuzz;
mod lines;
mod local;
mod map;
mod merging;
mod numbers;
mod partitions;
mod piece;
mod reduce;
mod repeat;
mod result;
mod runs;
mod scan;
mod scratch;
mod selector;
mod sink;
mod sniff;
mod sort;
mod splits;
mod splitter;
mod tallies;
mod top;
mod tournament;
mod word_cache;

use std::path::PathBuf;

pub use tokio_util::sync::CancellationToken;

pub(crate) use self::partitions::{first_difference, index_range, partition_range};
pub use self::{
    files::{SourceFile, find_files},
    functions::{Emitter, FunctionResult, Functions, Values},
    local::{Output, Progress},
    partitions::ReadAt,
    splits::{Locate, MAX_SPLITS, MapInput, Split},
    splitter::split,
};
use crate::{
    findings::Findings,
    program::{Counters, Program, TaskError},
};

/// The size of each buffer for reading or writing.
const BUFFER_BYTES: usize = 128 << 10;
/// How much of the end of stderr is kept.
const MAX_STDERR_BYTES: usize = 2 << 10;

type Result<T, E = TaskError> = std::result::Result<T, E>;

/// Takes lines, without their line feeds.
type Emit<'a> = &'a mut dyn FnMut(&[u8]) -> Result<()>;

/// A machine's settings for running tasks. They don't affect what a task prints.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Engine {
    /// The folder for temporary files, which is created if needed. Default: the system's.
    pub scratch: PathBuf,
    /// The bytes that one task sorts or folds in memory, up to 1 GiB. Default: 48 MiB.
    pub memory: u64,
    /// A program and its arguments that are put before each command's shell, such as `bwrap`.
    pub wrapper: Vec<String>,
    /// The Rust functions that programs may name.
    pub functions: Functions,
}

impl Default for Engine {
    fn default() -> Self {
        Self {
            scratch: std::env::temp_dir(),
            memory: 48 << 20,
            wrapper: Vec::new(),
            functions: Functions::default(),
        }
    }
}

impl Engine {
    /// Returns a task's memory, limited so that offsets into it fit 32 bits.
    fn memory(&self) -> usize {
        self.memory.min(1 << 30) as usize
    }
}

/// What all tasks of a job have in common.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct Task<'a> {
    /// The map and the reduce.
    pub program: &'a Program,
    /// The files that each command finds in its folder, under the last part of their names.
    pub files: &'a [SourceFile],
    /// Makes the task fail, and kills its command.
    pub cancel: &'a CancellationToken,
    /// The name of the node whose shared files a map reads.
    pub node: Option<&'a str>,
}

impl<'a> Task<'a> {
    /// Returns a task.
    pub const fn new(
        program: &'a Program,
        files: &'a [SourceFile],
        cancel: &'a CancellationToken,
    ) -> Self {
        Self { program, files, cancel, node: None }
    }

    /// Returns the name with which each key starts, if the program groups by node.
    fn node_in_key(&self) -> Result<Option<&str>> {
        let name = || self.node.ok_or_else(|| TaskError::permanent("--by-node needs shared files"));
        self.program.query.is_by_node.then(name).transpose()
    }
}

/// What a task that succeeded has to tell.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Report {
    /// At most 32 counters, which depend only on the program and the input. None of them is 0.
    pub counters: Counters,
    /// The last 2 KiB of warnings, and of what commands wrote to stderr.
    pub stderr: String,
    /// The size of a fold's output as text.
    pub(crate) text_bytes: Option<u64>,
    pub(crate) findings: Findings,
}

impl Report {
    fn count(&mut self, name: &str, amount: u64) {
        if amount > 0 {
            let counter = self.counters.entry(name.to_owned()).or_default();
            *counter = counter.saturating_add(amount);
        }
    }

    fn log(&mut self, text: &str) {
        self.stderr.push_str(text);
        let mut excess = self.stderr.len().saturating_sub(MAX_STDERR_BYTES);
        while !self.stderr.is_char_boundary(excess) {
            excess += 1;
        }
        self.stderr.drain(..excess);
    }

    /// Returns this report if the task succeeded, or else the error with the end of stderr.
    fn conclude(self, outcome: Result<()>) -> Result<Self> {
        match outcome {
            Ok(()) => Ok(self),
            Err(error) => Err(TaskError { stderr: self.stderr, ..error }),
        }
    }
}

fn cancelled() -> TaskError {
    TaskError::new("task was cancelled")
}

fn check_cancel(cancel: &CancellationToken) -> Result<()> {
    if cancel.is_cancelled() { Err(cancelled()) } else { Ok(()) }
}

/// Quotes the start of some input for a message.
fn excerpt(bytes: &[u8]) -> String {
    let start = &bytes[..bytes.len().min(100)];
    let more = if start.len() < bytes.len() { "…" } else { "" };
    format!("{:?}{more}", String::from_utf8_lossy(start))
}

#[cfg(test)]
mod tests;
