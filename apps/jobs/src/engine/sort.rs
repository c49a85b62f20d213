//! Sorts lines in memory, by partition and then by bytes.

use std::ops::Range;

use super::{
    Result,
    lines::key_of,
    partitions::{PartitionWriter, partition_of},
};

/// The number of lines whose memory is fetched at once.
pub(super) const BATCH: usize = 256;
/// Groups up to this size are sorted by comparing whole lines.
const SMALL_GROUP: usize = 4;
/// Lines that share this many bytes are compared whole, which bounds the recursion.
const MAX_DEPTH: usize = 256;

/// A line in a buffer.
#[derive(Clone, Copy)]
pub(super) struct Item {
    /// At first the partition and seven bytes, later the eight bytes that are being sorted by.
    /// Keeping them here saves a cache miss for each comparison.
    rank: u64,
    pub(super) start: u32,
    length: u32,
}

impl Item {
    #[inline]
    pub(super) fn new(partition: u32, buffer: &[u8], line: Range<usize>) -> Self {
        let item = Self { rank: 0, start: line.start as u32, length: line.len() as u32 };
        Self { rank: u64::from(partition) << 56 | item.bytes_from(buffer, 0) >> 8, ..item }
    }

    /// Returns the [`prefix`] of the line without its first `depth` bytes.
    #[inline]
    fn bytes_from(&self, buffer: &[u8], depth: usize) -> u64 {
        // Reading past the line's end and masking that out saves a branch that is hard to predict.
        let bytes = prefix(buffer.get(self.start as usize + depth..).unwrap_or_default());
        let length = self.length.saturating_sub(depth as u32).min(8);
        bytes & !u64::MAX.unbounded_shr(8 * length)
    }

    #[inline]
    pub(super) fn line<'a>(&self, buffer: &'a [u8]) -> &'a [u8] {
        &buffer[self.start as usize..][..self.length as usize]
    }
}

/// Returns the first eight bytes as a number, padded with zeros. Lines whose prefixes differ are
/// ordered like them.
#[inline]
fn prefix(bytes: &[u8]) -> u64 {
    match bytes.first_chunk() {
        Some(first) => u64::from_be_bytes(*first),
        None => bytes.iter().rev().fold(0, |prefix, byte| prefix >> 8 | u64::from(*byte) << 56),
    }
}

/// Brings the bytes around some offsets into the cache.
#[inline]
pub(super) fn touch(buffer: &[u8], offsets: impl Iterator<Item = u32>) {
    let Some(last) = buffer.len().checked_sub(1) else { return };
    let byte = |offset: u32| buffer[last.min(offset as usize)];
    let around = |offset: u32| byte(offset.wrapping_sub(16)) ^ byte(offset.wrapping_add(32));
    std::hint::black_box(offsets.fold(0, |all, offset| all ^ around(offset)));
}

/// Sorts items, and passes each on with its partition.
pub(super) fn in_order(
    buffer: &[u8],
    items: &mut [Item],
    mut each: impl FnMut(u32, &Item) -> Result<()>,
) -> Result<()> {
    items.sort_unstable_by_key(|item| item.rank);
    // Each line is fetched once, for both its further sorting and its output.
    let mut fetched = 0;
    let mut start = 0;
    while let Some(&Item { rank, .. }) = items.get(start) {
        let end = start + items[start..].iter().take_while(|item| item.rank == rank).count();
        if end > fetched {
            let ahead = &items[fetched..items.len().min(end + BATCH)];
            touch(buffer, ahead.iter().map(|item| item.start));
            fetched += ahead.len();
        }
        let group = &mut items[start..end];
        if group.len() > 1 {
            sort_from(buffer, group, 7);
        }
        group.iter().try_for_each(|item| each((rank >> 56) as u32, item))?;
        start = end;
    }
    Ok(())
}

/// Sorts lines whose first `depth` bytes are equal, eight bytes at a time.
fn sort_from(buffer: &[u8], items: &mut [Item], depth: usize) {
    let has_ended = |item: &Item| item.length as usize <= depth;
    if items.len() <= SMALL_GROUP || depth >= MAX_DEPTH {
        return items.sort_unstable_by_key(|item| item.line(buffer));
    }
    if items.iter().all(has_ended) {
        // The lines differ at most in the number of zeros at their ends.
        return items.sort_unstable_by_key(|item| item.length);
    }
    for item in &mut *items {
        item.rank = item.bytes_from(buffer, depth);
    }
    items.sort_unstable_by_key(|item| item.rank);
    for group in items.chunk_by_mut(|one, next| one.rank == next.rank) {
        if group.len() > 1 {
            sort_from(buffer, group, depth + 8);
        }
    }
}

/// Lines that wait to be sorted.
pub(super) struct SortBuffer {
    bytes: Vec<u8>,
    items: Vec<Item>,
    partitions: u32,
    /// Whether a line without a tab gets one, so that no other key sorts between a key's lines.
    adds_tabs: bool,
}

impl SortBuffer {
    pub(super) fn new(memory: usize, partitions: u32, adds_tabs: bool) -> Self {
        Self { bytes: Vec::with_capacity(memory), items: Vec::new(), partitions, adds_tabs }
    }

    pub(super) fn push(&mut self, line: &[u8]) {
        let key = key_of(line);
        let start = self.bytes.len();
        self.bytes.extend_from_slice(line);
        if self.adds_tabs && key.len() == line.len() {
            self.bytes.push(b'\t');
        }
        let partition = partition_of(key, self.partitions);
        self.items.push(Item::new(partition, &self.bytes, start..self.bytes.len()));
    }

    /// Returns the memory in use. Items count twice, since their vector grows by doubling.
    pub(super) const fn memory(&self) -> usize {
        self.bytes.len() + 2 * self.items.len() * size_of::<Item>()
    }

    pub(super) fn drain(&mut self, out: &mut PartitionWriter) -> Result<()> {
        in_order(&self.bytes, &mut self.items, |partition, item| {
            out.write(partition, item.line(&self.bytes))
        })?;
        self.bytes.clear();
        self.items.clear();
        Ok(())
    }
}
