//! Merges sorted lines, in as many passes as the memory requires.

use super::{
    BUFFER_BYTES, CancellationToken, Engine, ReadAt, Result,
    partitions::{PartitionWriter, Run},
    runs::{MAX_SHARED, malformed, out_of_order},
    scratch::ScratchFile,
    tournament::Tournament,
};

/// The lines of several runs in order. Fails if a run isn't sorted or lacks lines.
pub(super) struct Merger<'a> {
    lines: Tournament<Run<'a>>,
    current: Vec<u8>,
    read: u64,
    expected: u64,
}

impl<'a> Merger<'a> {
    pub(super) fn new(runs: &[Run<'a>]) -> Result<Self> {
        Ok(Self {
            lines: Tournament::new(runs.iter().cloned().map(Run::lines).collect())?,
            current: Vec::new(),
            read: 0,
            expected: runs.iter().map(|run| run.entry.lines).fold(0, u64::saturating_add),
        })
    }

    /// Returns the line that comes next.
    #[inline]
    pub(super) fn peek(&self) -> Option<&[u8]> {
        self.lines.peek().map(|(line, _)| line)
    }

    /// Whether the next line starts with this prefix of the line before.
    #[inline]
    pub(super) fn continues(&self, prefix: &[u8]) -> bool {
        self.lines.peek().is_some_and(|(line, shared)| {
            shared >= prefix.len() || (shared == MAX_SHARED && line.starts_with(prefix))
        })
    }

    #[inline]
    pub(super) fn next(&mut self) -> Result<Option<&[u8]>> {
        let Some((line, shared)) = self.lines.peek() else {
            return match self.read == self.expected {
                true => Ok(None),
                false => {
                    Err(malformed(format!("{} lines instead of {}", self.read, self.expected)))
                }
            };
        };
        if shared == MAX_SHARED && *line < *self.current {
            return Err(out_of_order(line));
        }
        self.current.clear();
        self.current.extend_from_slice(line);
        self.read += 1;
        self.lines.advance()?;
        Ok(Some(&self.current))
    }

    pub(super) fn for_each(&mut self, mut each: impl FnMut(&[u8]) -> Result<()>) -> Result<()> {
        while let Some(line) = self.next()? {
            each(line)?;
        }
        Ok(())
    }
}

/// Opens one partition of each output.
pub(super) fn open_runs<'a>(
    outputs: &[&'a dyn ReadAt],
    partition: u32,
    partitions: u32,
    cancel: &'a CancellationToken,
) -> Result<Vec<Run<'a>>> {
    outputs.iter().map(|output| Run::open(*output, partition, partitions, cancel)).collect()
}

pub(super) fn as_outputs(files: &[ScratchFile]) -> Vec<&dyn ReadAt> {
    files.iter().map(|file| file as &dyn ReadAt).collect()
}

impl Engine {
    /// Merges runs into fewer ones until their buffers fit in memory, and passes on the last merge.
    pub(super) fn merge_runs<T>(
        &self,
        runs: &[Run],
        cancel: &CancellationToken,
        consume: impl FnOnce(&mut Merger) -> Result<T>,
    ) -> Result<T> {
        if self.fan_in(runs) == runs.len() {
            return consume(&mut Merger::new(runs)?);
        }
        let mut files = self.merge_pass(runs)?;
        loop {
            let runs = open_runs(&as_outputs(&files), 0, 1, cancel)?;
            if self.fan_in(&runs) == runs.len() {
                return consume(&mut Merger::new(&runs)?);
            }
            files = self.merge_pass(&runs)?;
        }
    }

    fn merge_pass(&self, mut runs: &[Run]) -> Result<Vec<ScratchFile>> {
        let mut files = Vec::new();
        while !runs.is_empty() {
            let (group, rest) = runs.split_at(self.fan_in(runs));
            let mut file = self.scratch_file()?;
            let mut out = PartitionWriter::new(&mut file, 1);
            Merger::new(group)?.for_each(|line| out.write(0, line))?;
            out.finish()?;
            files.push(file.finish()?);
            runs = rest;
        }
        Ok(files)
    }

    /// Returns how many of the first runs are merged at once.
    fn fan_in(&self, runs: &[Run]) -> usize {
        let mut memory = 0;
        let fitting = runs.iter().take_while(|run| {
            memory += run.entry.longest + BUFFER_BYTES;
            memory <= self.memory()
        });
        fitting.count().max(2).min(runs.len())
    }
}
