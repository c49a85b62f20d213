//! Folds by key: in a hash table during the map, and over sorted lines afterwards.
//!
//! Between the two, a key has one line: the key, a tab, the count, and for each column a space and
//! its [`Partial`]. All keys have equally many tabs, so a key's lines sort next to each other.

use std::{
    hash::{BuildHasher as _, Hasher as _},
    io::Write as _,
};

use hashbrown::{DefaultHashBuilder, HashTable};

use super::{
    Result, excerpt,
    merging::{Merger, malformed},
    partitions::{PartitionWriter, partition_of},
    sort::{Item, in_order},
};
use crate::{
    fold::{Decimal, FoldError, Partial},
    program::{Fold, MAX_COLUMNS, Map, Program, TaskError},
};

impl From<FoldError> for TaskError {
    fn from(error: FoldError) -> Self {
        Self::permanent(error)
    }
}

/// Returns the number of fields in a fold's key.
pub(super) fn key_fields(program: &Program) -> usize {
    match &program.map {
        Map::Columns(columns) => columns.by.len(),
        _ => program.key_fields.into(),
    }
}

/// Whether a program folds values, and doesn't only count.
pub(super) fn needs_numbers(program: &Program) -> bool {
    program.folds().is_some_and(|folds| folds != [Fold::Count])
}

/// Checks that all lines have as many values as the first.
#[inline]
fn check_width(width: &mut Option<usize>, values: usize) -> Result<()> {
    match *width.get_or_insert(values) {
        expected if expected == values => Ok(()),
        expected => Err(TaskError::permanent(format!(
            "lines have {expected} and {values} values: print NA for a missing value"
        ))),
    }
}

/// The bytes before each key: its count (8), its length (4), and its first partial's index (4).
const HEADER: usize = 16;

/// A key's place in the hash table.
#[derive(Clone, Copy)]
struct Slot {
    hash: u32,
    /// Where the key starts in the entries.
    start: u32,
}

/// The folds of the keys that a map has printed since the last spill.
pub(super) struct FoldTable {
    slots: HashTable<Slot>,
    hasher: DefaultHashBuilder,
    /// For each key a [header](HEADER), the key and a tab, so that a lookup touches one place.
    entries: Vec<u8>,
    partials: Vec<Partial>,
    width: Option<usize>,
    partitions: u32,
    /// The number of missing values in all that was drained.
    pub(super) missing: u64,
}

#[inline]
fn field<const N: usize>(entries: &[u8], at: usize) -> [u8; N] {
    *entries[at..].first_chunk().expect("each key has a header")
}

#[inline]
fn key_at(entries: &[u8], start: usize) -> &[u8] {
    &entries[start..][..u32::from_le_bytes(field(entries, start - 8)) as usize]
}

/// Spreads a short hash over the bits that the table uses: the highest and the lowest.
const fn widen(hash: u32) -> u64 {
    (hash as u64) << 32 | hash as u64
}

impl FoldTable {
    pub(super) fn new(memory: usize, partitions: u32) -> Self {
        Self {
            slots: HashTable::new(),
            hasher: DefaultHashBuilder::default(),
            entries: Vec::with_capacity(memory),
            partials: Vec::new(),
            width: None,
            partitions,
            missing: 0,
        }
    }

    /// Counts a key and folds its values. Returns whether the key is new.
    #[inline]
    pub(super) fn add(&mut self, key: &[u8], values: &[Option<Decimal>]) -> Result<bool> {
        let mut hasher = self.hasher.build_hasher();
        hasher.write(key);
        let hash = hasher.finish() as u32;
        let found =
            self.slots.find(widen(hash), |slot| key_at(&self.entries, slot.start as usize) == key);
        let start = match found {
            Some(slot) => slot.start as usize,
            None => self.insert(hash, key, values.len()),
        };
        let count = self.count(start) + 1;
        self.entries[start - HEADER..][..8].copy_from_slice(&count.to_le_bytes());
        if !values.is_empty() {
            self.fold(start, values)?;
        }
        Ok(count == 1)
    }

    fn fold(&mut self, start: usize, values: &[Option<Decimal>]) -> Result<()> {
        check_width(&mut self.width, values.len())?;
        let first = self.first_partial(start);
        for (partial, value) in self.partials[first..].iter_mut().zip(values) {
            partial.add(*value)?;
        }
        Ok(())
    }

    fn insert(&mut self, hash: u32, key: &[u8], width: usize) -> usize {
        self.entries.extend(0_u64.to_le_bytes());
        self.entries.extend((key.len() as u32).to_le_bytes());
        self.entries.extend((self.partials.len() as u32).to_le_bytes());
        let start = self.entries.len();
        self.entries.extend_from_slice(key);
        self.entries.push(b'\t');
        self.partials.resize(self.partials.len() + width, Partial::default());
        let slot = Slot { hash, start: start as u32 };
        self.slots.insert_unique(widen(hash), slot, |slot| widen(slot.hash));
        start
    }

    #[inline]
    fn count(&self, start: usize) -> u64 {
        u64::from_le_bytes(field(&self.entries, start - HEADER))
    }

    fn first_partial(&self, start: usize) -> usize {
        u32::from_le_bytes(field(&self.entries, start - 4)) as usize
    }

    /// Returns the memory in use. What grows by doubling counts more than once. For sorting, items
    /// take the place of the slots.
    pub(super) fn memory(&self) -> usize {
        self.entries.len()
            + 3 * self.slots.len() * size_of::<Slot>()
            + 2 * self.partials.len() * size_of::<Partial>()
    }

    pub(super) fn drain(&mut self, out: &mut PartitionWriter) -> Result<()> {
        let keys = std::mem::take(&mut self.slots).len();
        let mut items = Vec::with_capacity(keys);
        let mut start = HEADER;
        while start < self.entries.len() {
            let key = key_at(&self.entries, start);
            items.push(Item::new(partition_of(key, self.partitions), start, key.len() + 1));
            start += key.len() + 1 + HEADER;
        }
        let mut line = Vec::new();
        in_order(&self.entries, &mut items, |partition, item| {
            let start = item.start as usize;
            let partials = &self.partials[self.first_partial(start)..][..self.width.unwrap_or(0)];
            line.clear();
            line.extend_from_slice(item.line(&self.entries));
            push_state(&mut line, self.count(start), partials)?;
            out.write(partition, &line)
        })?;
        self.missing += self.partials.drain(..).map(|partial| partial.missing()).sum::<u64>();
        self.entries.clear();
        Ok(())
    }
}

/// Appends a count. Most are a single digit, for which `write!` is slow.
#[inline]
fn push_count(line: &mut Vec<u8>, count: u64) {
    if count >= 10 {
        push_count(line, count / 10);
    }
    line.push(b'0' + (count % 10) as u8);
}

fn parse_count(digits: &[u8]) -> Option<u64> {
    digits.iter().try_fold(0_u64, |count, digit| {
        count.checked_mul(10)?.checked_add(char::from(*digit).to_digit(10)?.into())
    })
}

#[inline]
fn push_state(line: &mut Vec<u8>, count: u64, partials: &[Partial]) -> Result<()> {
    push_count(line, count);
    Ok(partials.iter().try_for_each(|partial| write!(line, " {partial}"))?)
}

/// The folds of one key over several sorted runs.
#[derive(Default)]
pub(super) struct Group {
    /// The key with its tab. The rest of an output line is appended to it.
    line: Vec<u8>,
    count: u64,
    partials: Vec<Partial>,
    width: Option<usize>,
}

impl Group {
    /// Merges the lines of each key, and passes them on.
    pub(super) fn for_each(
        lines: &mut Merger,
        mut each: impl FnMut(&mut Self) -> Result<()>,
    ) -> Result<()> {
        let mut group = Self::default();
        while let Some(line) = lines.next()? {
            if group.line.is_empty() {
                let tab = line.iter().rposition(|byte| *byte == b'\t');
                group
                    .line
                    .extend_from_slice(&line[..=tab.ok_or_else(|| malformed(excerpt(line)))?]);
            }
            group.merge(&line[group.line.len()..]).map_err(|error| {
                error.at(format!("key {}", excerpt(group.line.trim_ascii_end())))
            })?;
            if !lines.peek().is_some_and(|next| next.starts_with(&group.line)) {
                each(&mut group)?;
                group.line.clear();
                group.partials.clear();
                group.count = 0;
            }
        }
        Ok(())
    }

    #[inline]
    fn merge(&mut self, state: &[u8]) -> Result<()> {
        let invalid = || malformed(excerpt(state));
        let mut fields = state.splitn(1 + MAX_COLUMNS, |byte| *byte == b' ');
        let count =
            fields.next().and_then(parse_count).and_then(|count| self.count.checked_add(count));
        self.count = count.ok_or_else(invalid)?;
        let mut width = 0;
        for field in fields {
            let partial = Partial::parse(field).ok_or_else(invalid)?;
            match self.partials.get_mut(width) {
                Some(merged) => merged.merge(&partial)?,
                None => self.partials.push(partial),
            }
            width += 1;
        }
        check_width(&mut self.width, width)
    }

    /// Returns the key's line in a map's output.
    pub(super) fn state(&mut self) -> Result<&[u8]> {
        push_state(&mut self.line, self.count, &self.partials)?;
        Ok(&self.line)
    }

    /// Returns the key's line in the job's result.
    pub(super) fn result(&mut self, folds: &[Fold], has_key: bool) -> Result<&[u8]> {
        if !has_key {
            self.line.clear();
        }
        for fold in folds {
            if *fold == Fold::Count {
                push_count(&mut self.line, self.count);
                self.line.push(b'\t');
                continue;
            }
            for partial in &self.partials {
                match partial.result(*fold) {
                    Some(number) => write!(self.line, "{number}\t")?,
                    None => self.line.extend(b"NA\t"),
                }
            }
        }
        self.line.pop();
        Ok(&self.line)
    }
}
