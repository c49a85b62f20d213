//! The output of a map before a reduce: a [run](super::runs) for each partition, then an index.
//!
//! For each partition, the index has its end, its number of lines and the length of its longest
//! line, in 8 bytes each, little-endian. It ends with [`MAGIC`]. Spills have the same format,
//! and so has the output of a fold, with one partition.

use std::{
    io::{self, BufWriter, Read, Write},
    ops::Range,
};

use xxhash_rust::xxh3::xxh3_64;

use super::{
    BUFFER_BYTES, CancellationToken, Result, check_cancel,
    lines::{LineWriter, MAX_LINE_BYTES, too_long},
    runs::{RunReader, RunWriter},
};
use crate::program::TaskError;

/// The end of an index, with the version of the format.
const MAGIC: &[u8] = b"AJM2\n";
const ENTRY_BYTES: usize = 24;

/// Bytes that can be read at any offset.
pub trait ReadAt {
    /// Returns the number of bytes.
    fn size(&self) -> u64;

    /// Fills the buffer with the bytes at an offset.
    ///
    /// # Errors
    /// The bytes can't be read, or there are too few.
    fn read_exact_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()>;
}

/// Returns a key's partition. All workers of a job must agree on this, whatever their release.
pub(super) fn partition_of(key: &[u8], partitions: u32) -> u32 {
    if partitions == 1 { 0 } else { (((xxh3_64(key) >> 32) * u64::from(partitions)) >> 32) as u32 }
}

/// Returns where the index is in an output of `size` bytes.
pub(crate) fn index_range(size: u64, reducers: u32) -> Range<u64> {
    size.saturating_sub(u64::from(reducers) * ENTRY_BYTES as u64 + MAGIC.len() as u64)..size
}

/// Returns where a partition is in an output of `size` bytes.
pub(crate) fn partition_range(index: &[u8], size: u64, partition: u32) -> Result<Range<u64>> {
    Ok(Entry::find(index, size, partition)?.range)
}

/// What the index says about one partition.
#[derive(Clone, Default)]
pub(super) struct Entry {
    range: Range<u64>,
    pub(super) lines: u64,
    pub(super) longest: usize,
}

impl Entry {
    fn find(index: &[u8], size: u64, partition: u32) -> Result<Self> {
        let entries = Self::decode_all(index, size).unwrap_or_default();
        entries.into_iter().nth(partition as usize).ok_or_else(|| {
            TaskError::new("malformed index in a map's output: was it written by a newer release?")
        })
    }

    fn decode_all(index: &[u8], size: u64) -> Option<Vec<Self>> {
        let (encoded, []) = index.strip_suffix(MAGIC)?.as_chunks::<ENTRY_BYTES>() else {
            return None;
        };
        let mut entries = Vec::new();
        let mut start = 0;
        for entry in encoded {
            let [end, lines, longest] =
                [0, 1, 2].map(|at| u64::from_le_bytes(entry.as_chunks().0[at]));
            if longest > end.checked_sub(start)?.min(MAX_LINE_BYTES as u64) {
                return None;
            }
            entries.push(Self { range: start..end, lines, longest: longest as usize });
            start = end;
        }
        (size.checked_sub(start)? == index.len() as u64).then_some(entries)
    }
}

/// Writes lines that come in the order of their partitions.
pub(super) struct PartitionWriter<'a> {
    out: BufWriter<&'a mut dyn Write>,
    run: RunWriter,
    /// Each range starts at 0 here.
    entries: Vec<Entry>,
}

impl<'a> PartitionWriter<'a> {
    pub(super) fn new(out: &'a mut dyn Write, partitions: u32) -> Self {
        Self {
            out: BufWriter::with_capacity(BUFFER_BYTES, out),
            run: RunWriter::default(),
            entries: vec![Entry::default(); partitions as usize],
        }
    }

    #[inline]
    pub(super) fn write(&mut self, partition: u32, line: &[u8]) -> Result<()> {
        if line.len() > MAX_LINE_BYTES {
            return Err(too_long(MAX_LINE_BYTES));
        }
        let entry = &mut self.entries[partition as usize];
        if entry.lines == 0 {
            self.run = RunWriter::default();
        }
        entry.range.end += self.run.write(line, &mut self.out)? as u64;
        entry.lines += 1;
        entry.longest = entry.longest.max(line.len());
        Ok(())
    }

    pub(super) fn finish(mut self) -> Result<()> {
        let mut end = 0;
        for entry in self.entries {
            end += entry.range.end;
            let fields = [end, entry.lines, entry.longest as u64].map(u64::to_le_bytes);
            self.out.write_all(fields.as_flattened())?;
        }
        self.out.write_all(MAGIC)?;
        Ok(self.out.flush()?)
    }
}

/// The unread part of one partition of one output.
#[derive(Clone)]
pub(super) struct Run<'a> {
    output: &'a dyn ReadAt,
    pub(super) entry: Entry,
    cancel: &'a CancellationToken,
}

impl<'a> Run<'a> {
    pub(super) fn open(
        output: &'a dyn ReadAt,
        partition: u32,
        partitions: u32,
        cancel: &'a CancellationToken,
    ) -> Result<Self> {
        check_cancel(cancel)?;
        let range = index_range(output.size(), partitions);
        let mut index = vec![0; (range.end - range.start) as usize];
        output.read_exact_at(&mut index, range.start)?;
        Ok(Self { output, entry: Entry::find(&index, output.size(), partition)?, cancel })
    }

    /// Reads all bytes of an output that has no index.
    pub(super) fn whole(output: &'a dyn ReadAt, cancel: &'a CancellationToken) -> Self {
        Self { output, entry: Entry { range: 0..output.size(), ..Entry::default() }, cancel }
    }

    pub(super) fn lines(self) -> RunReader<Self> {
        let longest = self.entry.longest;
        RunReader::new(self, longest)
    }
}

/// Writes the lines of all partitions of an output as text.
pub(super) fn write_lines(
    output: &dyn ReadAt,
    partitions: u32,
    cancel: &CancellationToken,
    out: &mut dyn Write,
) -> Result<()> {
    let mut out = LineWriter::new(out);
    for partition in 0..partitions {
        let mut lines = Run::open(output, partition, partitions, cancel)?.lines();
        while lines.advance()?.is_some() {
            out.write(lines.line())?;
        }
    }
    Ok(out.finish().map(drop)?)
}

impl Read for Run<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        check_cancel(self.cancel).map_err(io::Error::other)?;
        let range = &mut self.entry.range;
        let count = (range.end - range.start).min(buffer.len() as u64) as usize;
        if count > 0 {
            self.output.read_exact_at(&mut buffer[..count], range.start)?;
            range.start += count as u64;
        }
        Ok(count)
    }
}

/// Returns the first line that differs between two outputs. Fails unless both are in this format.
pub(crate) fn first_difference(
    outputs: [&dyn ReadAt; 2],
    partitions: u32,
) -> Result<Option<[Vec<u8>; 2]>> {
    let cancel = CancellationToken::new();
    for partition in 0..partitions {
        let mut left = Run::open(outputs[0], partition, partitions, &cancel)?.lines();
        let mut right = Run::open(outputs[1], partition, partitions, &cancel)?.lines();
        loop {
            let one = left.advance()?.map(|_| left.line());
            let other = right.advance()?.map(|_| right.line());
            if one != other {
                return Ok(Some([one, other].map(|line| line.unwrap_or_default().to_vec())));
            } else if one.is_none() {
                break;
            }
        }
    }
    Ok(None)
}
