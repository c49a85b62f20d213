//! Merges sorted lines, in as many passes as the memory requires.

use std::{
    io::{self, BufRead, Read, Write},
    mem,
};

use super::{
    BUFFER_BYTES, CancellationToken, Engine, ReadAt, Result, excerpt,
    lines::{LineReader, LineWriter},
    partitions::{PartitionWriter, Run},
    scratch::ScratchFile,
    sort::prefix,
};
use crate::program::TaskError;

/// Writes the partitions of a result as one text, which is sorted if each of them is.
///
/// # Errors
/// Reading or writing fails, or a line is longer than 128 MiB.
pub fn merge(parts: Vec<Box<dyn BufRead + Send>>, out: &mut dyn Write) -> io::Result<()> {
    let readers = parts.into_iter().map(LineReader::new).collect();
    let mut lines = Tournament::new(readers).map_err(io::Error::other)?;
    let mut out = LineWriter::new(out);
    while let Some(line) = lines.peek() {
        out.write(line)?;
        lines.advance().map_err(io::Error::other)?;
    }
    out.finish().map(drop)
}

/// A reader's current line.
#[derive(Clone, Copy, Default)]
struct Head {
    prefix: u64,
    reader: u32,
    has_line: bool,
}

/// Finds the least of several readers' lines, with one comparison for each level of a tree.
struct Tournament<R> {
    readers: Vec<LineReader<R>>,
    /// The loser at each inner node. Node 1 is the root, and the readers follow as leaves.
    losers: Vec<Head>,
    winner: Head,
}

impl<R: Read> Tournament<R> {
    fn new(readers: Vec<LineReader<R>>) -> Result<Self> {
        let losers = vec![Head::default(); readers.len()];
        let mut tournament = Self { readers, losers, winner: Head::default() };
        if !tournament.readers.is_empty() {
            tournament.winner = tournament.play(1)?;
        }
        Ok(tournament)
    }

    /// Reads the first lines below a node, and returns the least.
    fn play(&mut self, node: usize) -> Result<Head> {
        if let Some(reader) = node.checked_sub(self.readers.len()) {
            return self.read(reader as u32);
        }
        self.losers[node] = self.play(2 * node)?;
        let other = self.play(2 * node + 1)?;
        Ok(self.challenge(node, other))
    }

    #[inline]
    fn read(&mut self, reader: u32) -> Result<Head> {
        let lines = &mut self.readers[reader as usize];
        let has_line = lines.advance()?;
        Ok(Head {
            prefix: if has_line { prefix(lines.line()) } else { u64::MAX },
            reader,
            has_line,
        })
    }

    /// Leaves the greater line at a node, and returns the lesser.
    #[inline]
    fn challenge(&mut self, node: usize, challenger: Head) -> Head {
        let holder = self.losers[node];
        let holder_wins = match holder.prefix == challenger.prefix {
            true if holder.has_line && challenger.has_line => {
                self.line(holder) < self.line(challenger)
            }
            true => holder.has_line,
            false => holder.prefix < challenger.prefix,
        };
        if holder_wins { mem::replace(&mut self.losers[node], challenger) } else { challenger }
    }

    #[inline]
    fn line(&self, head: Head) -> &[u8] {
        self.readers[head.reader as usize].line()
    }

    #[inline]
    fn peek(&self) -> Option<&[u8]> {
        self.winner.has_line.then(|| self.line(self.winner))
    }

    #[inline]
    fn advance(&mut self) -> Result<()> {
        let mut winner = self.read(self.winner.reader)?;
        let mut node = self.readers.len() + winner.reader as usize;
        while node > 1 {
            node /= 2;
            winner = self.challenge(node, winner);
        }
        self.winner = winner;
        Ok(())
    }
}

/// The lines of several runs in order. Fails if a run isn't sorted or lacks lines.
pub(super) struct Merger<'a> {
    lines: Tournament<Run<'a>>,
    current: Vec<u8>,
    read: u64,
    expected: u64,
}

pub(super) fn malformed(why: impl std::fmt::Display) -> TaskError {
    TaskError::new(format!("malformed output of a map: {why}"))
}

impl<'a> Merger<'a> {
    fn new(runs: &[Run<'a>]) -> Result<Self> {
        let expected = runs.iter().map(|run| run.entry.lines).fold(0, u64::saturating_add);
        let readers = runs.iter().map(|run| LineReader::with_limit(run.clone(), run.entry.longest));
        Ok(Self {
            lines: Tournament::new(readers.collect())?,
            current: Vec::new(),
            read: 0,
            expected,
        })
    }

    /// Returns the line that comes next.
    #[inline]
    pub(super) fn peek(&self) -> Option<&[u8]> {
        self.lines.peek()
    }

    #[inline]
    pub(super) fn next(&mut self) -> Result<Option<&[u8]>> {
        let Some(line) = self.lines.peek() else {
            return match self.read == self.expected {
                true => Ok(None),
                false => {
                    Err(malformed(format!("{} lines instead of {}", self.read, self.expected)))
                }
            };
        };
        if *line < *self.current {
            return Err(malformed(format!("line {} is out of order", excerpt(line))));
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
            memory += run.entry.longest.max(BUFFER_BYTES);
            memory <= self.memory()
        });
        fitting.count().max(2).min(runs.len())
    }
}
