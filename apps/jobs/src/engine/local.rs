//! Runs a whole job on this machine, with the tasks that workers would run.

use std::{
    collections::BTreeMap,
    io::{self, Write},
    sync::{
        atomic::{AtomicU32, Ordering},
        mpsc,
    },
    thread,
};

use super::{
    Engine, MapInput, Report, Result, SourceFile, Task, merging::as_outputs, scratch::ScratchFile,
    split,
};
use crate::program::{Counters, Layout, TaskError};

/// How many tasks a job has, and how many have finished.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
#[expect(missing_docs, reason = "the names are self-explanatory")]
pub struct Progress {
    pub maps: u32,
    pub maps_done: u32,
    pub reduces: u32,
    pub reduces_done: u32,
}

/// The result of a job. Its files are removed when this is dropped.
#[derive(Debug)]
#[non_exhaustive]
pub struct Output {
    /// The sums over all tasks.
    pub counters: Counters,
    /// The last 2 KiB of warnings, and of what commands wrote to stderr.
    pub stderr: String,
    /// What the maps assumed about the input, and what they set aside.
    pub notes: Vec<String>,
    files: Vec<ScratchFile>,
    layout: Layout,
}

impl Output {
    /// Writes the result as one text: partitions are merged, and maps' outputs joined.
    ///
    /// # Errors
    /// Reading or writing fails.
    pub fn write_to(&self, out: &mut dyn Write) -> io::Result<()> {
        self.layout.write(&as_outputs(&self.files), out)
    }

    /// Returns the number of parts: one for each reduce, or for each map if there is no reduce.
    pub const fn parts(&self) -> usize {
        self.files.len()
    }

    /// Writes one part as text.
    ///
    /// # Errors
    /// There is no such part, or reading or writing fails.
    pub fn write_part(&self, part: usize, out: &mut dyn Write) -> io::Result<()> {
        self.layout.write(&[self.files.get(part).ok_or(io::ErrorKind::NotFound)?], out)
    }
}

impl Engine {
    /// Runs a whole job on up to `threads` threads. No task is tried twice.
    ///
    /// # Errors
    /// The first failure of a task, which stops the others.
    pub fn run(
        &self,
        task: &Task,
        input: &[SourceFile],
        threads: usize,
        progress: &(dyn Fn(Progress) + Sync),
    ) -> Result<Output> {
        let cancel = task.cancel.child_token();
        let task = &Task { cancel: &cancel, ..*task };
        let splits = split(task.program, input, false, &cancel)?;
        let paths: BTreeMap<_, _> = input.iter().map(|file| (&*file.name, &file.path)).collect();
        let locate = |name: &str| Ok(paths[name].clone());
        let is_partitioned = task.program.reduce.is_some();
        let maps = splits.len() as u32;
        let reduces = if is_partitioned { task.program.reducers } else { 0 };
        let mut pool = Pool { engine: self, task, threads, total: Report::default() };
        let mut files = pool.run(
            maps,
            |index, out| self.map(task, MapInput::Files(&splits[index as usize], &locate), out),
            |maps_done| progress(Progress { maps, maps_done, reduces, reduces_done: 0 }),
        )?;
        if let Some(why) = pool.total.findings.contradiction(task.program) {
            return Err(TaskError::permanent(why));
        }
        if is_partitioned {
            files = pool.run(
                reduces,
                |index, out| self.reduce(task, index, &as_outputs(&files), out),
                |reduces_done| progress(Progress { maps, maps_done: maps, reduces, reduces_done }),
            )?;
        }
        let Report { counters, stderr, findings, .. } = pool.total;
        let notes = findings.notes(task.program);
        Ok(Output { counters, stderr, notes, files, layout: Layout::of(task.program) })
    }
}

/// Runs the tasks of one phase after another, and sums their reports.
struct Pool<'a> {
    engine: &'a Engine,
    task: &'a Task<'a>,
    threads: usize,
    total: Report,
}

impl Pool<'_> {
    fn run(
        &mut self,
        count: u32,
        work: impl Fn(u32, &mut dyn Write) -> Result<Report> + Sync,
        progress: impl Fn(u32),
    ) -> Result<Vec<ScratchFile>> {
        let next = &AtomicU32::new(0);
        let run_one = &|index| -> Result<_> {
            let mut file = self.engine.scratch_file()?;
            let report = work(index, &mut file)?;
            Ok((index, file.finish()?, report))
        };
        progress(0);
        thread::scope(|scope| {
            let (sender, outcomes) = mpsc::sync_channel(0);
            for sender in vec![sender; self.threads.max(1).min(count as usize)] {
                scope.spawn(move || {
                    let indices = std::iter::repeat_with(|| next.fetch_add(1, Ordering::Relaxed));
                    // Sending fails once a task has failed.
                    indices
                        .take_while(|index| *index < count)
                        .all(|index| sender.send(run_one(index)).is_ok())
                });
            }
            let mut files = BTreeMap::new();
            for outcome in outcomes {
                let (index, file, report) = outcome.inspect_err(|_| self.task.cancel.cancel())?;
                report.counters.iter().for_each(|(name, amount)| self.total.count(name, *amount));
                self.total.log(&report.stderr);
                self.total.findings.merge(&report.findings);
                files.insert(index, file);
                progress(files.len() as u32);
            }
            Ok(files.into_values().collect())
        })
    }
}
