//! Takes the lines that a map prints, spills them when memory is full, and writes the output.

use std::{io::Write, mem};

use memchr::memchr_iter;

use super::{
    Engine, Report, Result, Task, excerpt,
    fold_table::FoldTable,
    folding::{Group, Needs},
    lines::LineWriter,
    merging::{as_outputs, open_runs},
    partitions::PartitionWriter,
    scratch::ScratchFile,
    sort::SortBuffer,
    tallies,
};
use crate::{
    fold::{Decimal, is_missing},
    program::{MAX_COLUMNS, Reduce, TaskError},
};

/// Where a map prints.
pub(super) trait Sink {
    fn line(&mut self, line: &[u8]) -> Result<()>;

    /// Takes a line that is already divided. There are values only if the program
    /// [needs](Needs) them.
    fn record(&mut self, key: &[u8], _values: &[Option<Decimal>]) -> Result<()> {
        self.line(key)
    }

    /// Takes a value's text for a distinct count, before its record.
    fn distinct(&mut self, _key: &[u8], _column: usize, _text: &[u8]) {}

    /// Takes a [batch](super::sort::BATCH) of lines without tabs, by their places in a block.
    fn words(&mut self, block: &[u8], words: &[[u32; 2]]) -> Result<()> {
        words_as_lines(self, block, words)
    }
}

fn words_as_lines(sink: &mut (impl Sink + ?Sized), block: &[u8], words: &[[u32; 2]]) -> Result<()> {
    words.iter().try_for_each(|[start, end]| sink.line(&block[*start as usize..*end as usize]))
}

impl Sink for LineWriter<'_> {
    fn line(&mut self, line: &[u8]) -> Result<()> {
        Ok(self.write(line)?)
    }
}

/// Puts a field before each line.
pub(super) struct Labelled<'a> {
    sink: &'a mut dyn Sink,
    line: Vec<u8>,
    label_length: usize,
}

impl<'a> Labelled<'a> {
    pub(super) fn new(label: &str, sink: &'a mut dyn Sink) -> Self {
        Self { sink, line: format!("{label}\t").into_bytes(), label_length: label.len() + 1 }
    }
}

impl Sink for Labelled<'_> {
    fn line(&mut self, line: &[u8]) -> Result<()> {
        self.line.truncate(self.label_length);
        self.line.extend_from_slice(line);
        self.sink.line(&self.line)
    }
}

enum Buffer {
    Lines(SortBuffer),
    Folds(FoldTable),
}

/// Sorts or folds any number of lines into partitions.
pub(super) struct Sorter<'a> {
    engine: &'a Engine,
    task: &'a Task<'a>,
    partitions: u32,
    buffer: Buffer,
    spills: Vec<ScratchFile>,
    /// The values of the current line, kept for their allocation.
    values: Vec<Option<Decimal>>,
    /// Likewise the current tally.
    tally: Vec<u8>,
    needs: Needs,
    pub(super) lines: u64,
}

impl<'a> Sorter<'a> {
    pub(super) fn new(engine: &'a Engine, task: &'a Task<'a>, partitions: u32) -> Self {
        // The line that fills the buffer shouldn't make it grow.
        let capacity = engine.memory() + super::BUFFER_BYTES;
        let buffer = match task.program.reduce {
            Some(Reduce::Fold(_)) => Buffer::Folds(FoldTable::new(capacity, partitions)),
            Some(Reduce::Function(_)) => Buffer::Lines(SortBuffer::new(capacity, partitions, true)),
            _ => Buffer::Lines(SortBuffer::new(capacity, partitions, false)),
        };
        Self {
            engine,
            task,
            partitions,
            buffer,
            spills: Vec::new(),
            values: Vec::new(),
            tally: Vec::new(),
            needs: Needs::of(task.program),
            lines: 0,
        }
    }

    fn fold_line(&mut self, line: &[u8]) -> Result<()> {
        let fields = self.task.program.fields_in_key();
        let mut key = &line[..0];
        let mut rest = Some(line);
        if fields > 0 {
            let end = memchr_iter(b'\t', line).chain([line.len()]).nth(fields - 1);
            let end = end.ok_or_else(|| {
                TaskError::permanent(format!("expected a key of {fields} tab-separated fields"))
            })?;
            key = &line[..end];
            rest = line.get(end + 1..);
        }
        if !self.needs.values() {
            return self.record(key, &[]);
        }
        let rest =
            rest.ok_or_else(|| TaskError::permanent("expected a key, a tab and a number"))?;
        let mut values = mem::take(&mut self.values);
        values.clear();
        for cell in rest.split(|byte| *byte == b'\t') {
            if values.len() == MAX_COLUMNS {
                return Err(TaskError::permanent(format!("more than {MAX_COLUMNS} values")));
            }
            if self.needs.texts {
                self.distinct(key, values.len(), cell.strip_suffix(b"\r").unwrap_or(cell));
            }
            values.push(self.needs.value(cell, Decimal::parse)?);
        }
        self.record(key, &values)?;
        self.values = values;
        Ok(())
    }

    fn drain(&mut self, out: &mut dyn Write) -> Result<()> {
        let mut out = PartitionWriter::new(out, self.partitions);
        match &mut self.buffer {
            Buffer::Lines(lines) => lines.drain(&mut out)?,
            Buffer::Folds(table) => table.drain(&mut out)?,
        }
        out.finish()
    }

    #[cold]
    fn spill(&mut self) -> Result<()> {
        let mut file = self.engine.scratch_file()?;
        self.drain(&mut file)?;
        self.spills.push(file.finish()?);
        Ok(())
    }

    /// Writes the output, which doesn't depend on when the buffer was spilled.
    pub(super) fn finish(mut self, out: &mut dyn Write, report: &mut Report) -> Result<()> {
        match self.spills.is_empty() {
            true => self.drain(out)?,
            false => self.spill()?,
        }
        if let Buffer::Folds(table) = &self.buffer {
            report.count("missing values", table.missing);
        }
        if self.spills.is_empty() {
            return Ok(());
        }
        drop(self.buffer);
        let Task { program, cancel, .. } = self.task;
        let mut out = PartitionWriter::new(out, self.partitions);
        for partition in 0..self.partitions {
            let runs = open_runs(&as_outputs(&self.spills), partition, self.partitions, cancel)?;
            self.engine.merge_runs(&runs, cancel, |lines| match program.folds() {
                Some(_) => {
                    Group::for_each(program, lines, |group| out.write(partition, group.state()?))
                }
                None => lines.for_each(|line| out.write(partition, line)),
            })?;
        }
        out.finish()
    }
}

fn tally_numbers(
    table: &mut FoldTable,
    tally: &mut Vec<u8>,
    key: &[u8],
    values: &[Option<Decimal>],
) {
    for (column, value) in values.iter().enumerate() {
        if let Some(number) = value {
            tallies::of_number(tally, key, column, *number);
            table.add_tally(tally);
        }
    }
}

impl Sink for Sorter<'_> {
    fn line(&mut self, line: &[u8]) -> Result<()> {
        match self.buffer {
            Buffer::Lines(_) => self.record(line, &[]),
            Buffer::Folds(_) => self
                .fold_line(line)
                .map_err(|error| error.at(format!("can't fold {}", excerpt(line)))),
        }
    }

    fn distinct(&mut self, key: &[u8], column: usize, text: &[u8]) {
        if let Buffer::Folds(table) = &mut self.buffer
            && !is_missing(text)
        {
            tallies::of_text(&mut self.tally, key, column, text);
            table.add_tally(&self.tally);
        }
    }

    #[inline]
    fn record(&mut self, key: &[u8], values: &[Option<Decimal>]) -> Result<()> {
        self.lines += 1;
        let is_full = match &mut self.buffer {
            Buffer::Lines(lines) => {
                lines.push(key);
                lines.memory() > self.engine.memory()
            }
            Buffer::Folds(table) => {
                table.add(key, values)?;
                if self.needs.ranks {
                    tally_numbers(table, &mut self.tally, key, values);
                }
                table.memory() > self.engine.memory()
            }
        };
        if is_full { self.spill() } else { Ok(()) }
    }

    fn words(&mut self, block: &[u8], words: &[[u32; 2]]) -> Result<()> {
        let Buffer::Folds(table) = &mut self.buffer else {
            return words_as_lines(self, block, words);
        };
        self.lines += words.len() as u64;
        table.count_words(block, words);
        if table.memory() > self.engine.memory() { self.spill() } else { Ok(()) }
    }
}
