//! Rust functions as maps and reduces.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    panic::{AssertUnwindSafe, catch_unwind},
    sync::Arc,
};

use super::{
    Emit, Result, excerpt,
    lines::{MAX_LINE_BYTES, key_of, too_long},
    merging::Merger,
};
use crate::program::{Function, TaskError};

/// What a function returns. An error or a panic fails the task.
pub type FunctionResult = Result<(), Box<dyn std::error::Error + Send + Sync>>;

type MapFunction = dyn Fn(&str, &[u8], &mut Emitter) -> FunctionResult + Send + Sync;
type ReduceFunction = dyn Fn(&[u8], &mut Values, &mut Emitter) -> FunctionResult + Send + Sync;

/// The functions that a worker offers. A task may run more than once, so they should have no other
/// effect than what they emit.
#[derive(Clone, Default)]
pub struct Functions {
    maps: BTreeMap<Function, Arc<MapFunction>>,
    reduces: BTreeMap<Function, Arc<ReduceFunction>>,
}

impl Functions {
    /// Registers a map. It is called with a file's name and each of its lines, without the line
    /// feed. If the program's format is CSV, it gets each row below the header instead, and if it
    /// is [`Whole`](crate::Format::Whole), the whole file.
    #[must_use]
    pub fn map(
        mut self,
        name: Function,
        map: impl Fn(&str, &[u8], &mut Emitter) -> FunctionResult + Send + Sync + 'static,
    ) -> Self {
        self.maps.insert(name, Arc::new(map));
        self
    }

    /// Registers a reduce. It is called once with each key and its values.
    #[must_use]
    pub fn reduce(
        mut self,
        name: Function,
        reduce: impl Fn(&[u8], &mut Values, &mut Emitter) -> FunctionResult + Send + Sync + 'static,
    ) -> Self {
        self.reduces.insert(name, Arc::new(reduce));
        self
    }

    /// Returns the names of all maps and reduces.
    pub fn names(&self) -> BTreeSet<Function> {
        self.maps.keys().chain(self.reduces.keys()).cloned().collect()
    }

    /// Returns a closure that maps each record of a file.
    pub(super) fn start_map<'a>(
        &'a self,
        name: &'a Function,
        file: &'a str,
        emit: Emit<'a>,
    ) -> Result<impl FnMut(&[u8]) -> Result<()> + 'a> {
        let map = self.maps.get(name).ok_or_else(|| unregistered(name, "map"))?;
        let mut out = Emitter::new(emit);
        Ok(move |record: &[u8]| out.call(name, |out| map(file, record, out)))
    }

    pub(super) fn run_reduce(&self, name: &Function, lines: &mut Merger, emit: Emit) -> Result<()> {
        let reduce = self.reduces.get(name).ok_or_else(|| unregistered(name, "reduce"))?;
        let mut out = Emitter::new(emit);
        while let Some(first) = lines.peek() {
            let key = key_of(first).to_vec();
            let mut failure = None;
            let mut next = || {
                lines.peek().filter(|line| failure.is_none() && key_of(line) == key)?;
                let line = lines.next().map_err(|error| failure = Some(error)).ok()??;
                Some(line.get(key.len() + 1..).unwrap_or_default().to_vec())
            };
            let mut values = Values(&mut next);
            let outcome = out.call(name, |out| reduce(&key, &mut values, out));
            // Skip the values that the function didn't read.
            let outcome = outcome.map(|()| values.for_each(drop));
            failure
                .map_or(outcome, Err)
                .map_err(|error| error.at(format!("key {}", excerpt(&key))))?;
        }
        // Reading the end checks the number of lines.
        lines.next().map(drop)
    }
}

fn unregistered(name: &Function, role: &str) -> TaskError {
    TaskError::permanent(format!("function {name} isn't registered as a {role}"))
}

/// The values of one key, sorted by bytes. They are read as they are needed, so there may be more
/// than fit in memory.
pub struct Values<'a>(&'a mut dyn FnMut() -> Option<Vec<u8>>);

impl Iterator for Values<'_> {
    type Item = Vec<u8>;

    fn next(&mut self) -> Option<Vec<u8>> {
        (self.0)()
    }
}

/// Takes what a function prints.
pub struct Emitter<'a> {
    emit: Emit<'a>,
    line: Vec<u8>,
    failure: Option<TaskError>,
}

impl<'a> Emitter<'a> {
    fn new(emit: Emit<'a>) -> Self {
        Self { emit, line: Vec::new(), failure: None }
    }

    /// Prints a key, a tab and a value. Tabs in the value separate further fields.
    ///
    /// # Errors
    /// The key has a tab, either has a line feed, or the line can't be folded or stored. The task
    /// then fails, even if the function ignores the error.
    pub fn emit(&mut self, key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) -> Result<()> {
        if self.failure.is_none() {
            self.failure = self.print(key.as_ref(), value.as_ref()).err();
        }
        self.failure.clone().map_or(Ok(()), Err)
    }

    fn print(&mut self, key: &[u8], value: &[u8]) -> Result<()> {
        if key.len() + value.len() >= MAX_LINE_BYTES {
            return Err(too_long(MAX_LINE_BYTES));
        }
        self.line.clear();
        for part in [key, b"\t", value] {
            self.line.extend_from_slice(part);
        }
        if key.contains(&b'\t') || self.line.contains(&b'\n') {
            return Err(TaskError::permanent(format!(
                "can't emit {}: escape line feeds, and tabs in the key",
                excerpt(&self.line)
            )));
        }
        (self.emit)(&self.line)
    }

    fn call(
        &mut self,
        name: &Function,
        function: impl FnOnce(&mut Self) -> FunctionResult,
    ) -> Result<()> {
        let outcome = catch_unwind(AssertUnwindSafe(|| function(self)));
        self.failure.take().map_or(Ok(()), Err)?;
        let why = match outcome {
            Ok(Ok(())) => return Ok(()),
            Ok(Err(error)) => format!("failed: {error}"),
            Err(panic) => {
                let text = panic.downcast_ref::<String>().map(String::as_str);
                let text = text.or_else(|| panic.downcast_ref::<&str>().copied());
                format!("panicked: {}", text.unwrap_or("no message"))
            }
        };
        Err(TaskError::new(format!("function {name} {why:.500}")))
    }
}

impl fmt::Debug for Functions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Functions").field(&self.names()).finish()
    }
}

impl fmt::Debug for Values<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Values").finish_non_exhaustive()
    }
}

impl fmt::Debug for Emitter<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Emitter").finish_non_exhaustive()
    }
}
