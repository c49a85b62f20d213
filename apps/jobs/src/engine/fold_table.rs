//! The hash table in which a map's lines are folded.
//!
//! With many keys, a lookup mostly waits for memory. Unlike a library's table, this one can fetch
//! the memory of many lookups at once.

use std::{
    hash::{BuildHasher as _, Hasher as _},
    mem,
};

use hashbrown::DefaultHashBuilder;

use super::{
    Result,
    folding::{check_width, push_state},
    partitions::{PartitionWriter, partition_of},
    scan::{CHUNK, take_lowest},
    sort::{BATCH, Item, in_order, touch},
    tallies,
    word_cache::{Displaced, WordCache},
};
use crate::fold::{Decimal, Partial};

/// The bytes before each key: its count (8), its length (4), and its first partial's index (4).
const HEADER: usize = 16;
/// Stands in place of the first partial's index for a [tally](tallies), which has none.
const TALLY: u32 = u32::MAX;

/// A key's place in the hash table.
#[derive(Clone, Copy, Default)]
struct Slot {
    hash: u32,
    /// Where the key starts in the entries, or 0 if the slot is free.
    start: u32,
}

/// The folds of the keys that a map has printed since the last spill.
pub(super) struct FoldTable {
    /// A power of two of them, probed one after the other.
    slots: Vec<Slot>,
    keys: usize,
    hasher: DefaultHashBuilder,
    /// For each key a [header](HEADER), the key and a tab, so that a lookup touches one place.
    entries: Vec<u8>,
    /// Counts that have yet to be added to the entries.
    cache: WordCache,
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

impl FoldTable {
    pub(super) fn new(memory: usize, partitions: u32) -> Self {
        Self {
            slots: vec![Slot::default()],
            keys: 0,
            hasher: DefaultHashBuilder::default(),
            entries: Vec::with_capacity(memory),
            cache: WordCache::default(),
            partials: Vec::new(),
            width: None,
            partitions,
            missing: 0,
        }
    }

    /// Counts a key and folds its values.
    #[inline]
    pub(super) fn add(&mut self, key: &[u8], values: &[Option<Decimal>]) -> Result<()> {
        let start = self.increase(self.hash(key), key, 1, values.len());
        if values.is_empty() { Ok(()) } else { self.fold(start, values) }
    }

    pub(super) fn add_tally(&mut self, tally: &[u8]) {
        let start = self.increase(self.hash(tally), tally, 1, 0);
        self.entries[start - 4..start].copy_from_slice(&TALLY.to_le_bytes());
    }

    fn is_tally(&self, start: usize) -> bool {
        self.first_partial(start) == TALLY as usize
    }

    /// Counts up to [`BATCH`] words of a block.
    pub(super) fn count_words(&mut self, block: &[u8], words: &[[u32; 2]]) {
        let mut long = Vec::with_capacity(BATCH);
        let mut displaced = Vec::with_capacity(BATCH);
        for words in words.chunks(CHUNK) {
            let mut bits = self.cache.count(block, words, &mut displaced);
            long.extend((0..bits.count_ones()).map(|_| words[take_lowest(&mut bits)]));
        }
        self.count_all(long.iter().map(|[start, end]| (&block[*start as usize..*end as usize], 1)));
        self.count_short(&displaced);
    }

    fn count_short(&mut self, words: &[Displaced]) {
        self.count_all(words.iter().map(|short| (short.word(), short.count)));
    }

    /// Adds to the counts of up to [`BATCH`] keys. Touching their slots and entries first, in loops
    /// without branches, lets the cache misses overlap.
    #[inline]
    fn count_all<'a>(&mut self, keys: impl ExactSizeIterator<Item = (&'a [u8], u64)> + Clone) {
        let hashes = &mut [0; BATCH][..keys.len()];
        for (hash, (key, _)) in hashes.iter_mut().zip(keys.clone()) {
            *hash = self.hash(key);
        }
        let starts = &mut [0; BATCH][..keys.len()];
        for (start, hash) in starts.iter_mut().zip(&*hashes) {
            *start = self.slots[self.wrap(*hash as usize)].start;
        }
        touch(&self.entries, starts.iter().copied());
        for (hash, (key, count)) in hashes.iter().zip(keys) {
            self.increase(*hash, key, count, 0);
        }
    }

    #[inline]
    fn hash(&self, key: &[u8]) -> u32 {
        let mut hasher = self.hasher.build_hasher();
        hasher.write(key);
        // Linear probing needs well-mixed low bits.
        (hasher.finish().wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 32) as u32
    }

    #[inline]
    const fn wrap(&self, index: usize) -> usize {
        index & (self.slots.len() - 1)
    }

    /// Adds to a key's count, and returns where it starts in the entries.
    #[inline]
    fn increase(&mut self, hash: u32, key: &[u8], count: u64, width: usize) -> usize {
        let mut index = self.wrap(hash as usize);
        loop {
            let slot = self.slots[index];
            let start = slot.start as usize;
            if start == 0 {
                return self.insert(index, hash, key, count, width);
            }
            if slot.hash == hash && key_at(&self.entries, start) == key {
                let count = self.count(start) + count;
                self.entries[start - HEADER..][..8].copy_from_slice(&count.to_le_bytes());
                return start;
            }
            index = self.wrap(index + 1);
        }
    }

    fn fold(&mut self, start: usize, values: &[Option<Decimal>]) -> Result<()> {
        check_width(&mut self.width, values.len())?;
        let first = self.first_partial(start);
        for (partial, value) in self.partials[first..].iter_mut().zip(values) {
            partial.add(*value);
        }
        Ok(())
    }

    fn insert(&mut self, index: usize, hash: u32, key: &[u8], count: u64, width: usize) -> usize {
        self.entries.extend_from_slice(&count.to_le_bytes());
        self.entries.extend_from_slice(&(key.len() as u32).to_le_bytes());
        self.entries.extend_from_slice(&(self.partials.len() as u32).to_le_bytes());
        let start = self.entries.len();
        self.entries.extend_from_slice(key);
        self.entries.push(b'\t');
        self.partials.resize(self.partials.len() + width, Partial::default());
        self.slots[index] = Slot { hash, start: start as u32 };
        self.keys += 1;
        if 2 * self.keys > self.slots.len() {
            self.grow();
        }
        start
    }

    #[cold]
    fn grow(&mut self) {
        let larger = vec![Slot::default(); 2 * self.slots.len()];
        for slot in mem::replace(&mut self.slots, larger).into_iter().filter(|slot| slot.start > 0)
        {
            let mut index = self.wrap(slot.hash as usize);
            while self.slots[index].start > 0 {
                index = self.wrap(index + 1);
            }
            self.slots[index] = slot;
        }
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
            + 4 * self.keys * size_of::<Slot>()
            + 2 * self.partials.len() * size_of::<Partial>()
    }

    pub(super) fn drain(&mut self, out: &mut PartitionWriter) -> Result<()> {
        self.cache.take().chunks(BATCH).for_each(|words| self.count_short(words));
        self.slots = vec![Slot::default()];
        let mut items = Vec::with_capacity(mem::take(&mut self.keys));
        let mut start = HEADER;
        while start < self.entries.len() {
            let key = key_at(&self.entries, start);
            let owner = if self.is_tally(start) { tallies::key_of(key) } else { key };
            let partition = partition_of(owner, self.partitions);
            items.push(Item::new(partition, &self.entries, start..start + key.len() + 1));
            start += key.len() + 1 + HEADER;
        }
        let mut line = Vec::new();
        in_order(&self.entries, &mut items, |partition, item| {
            let start = item.start as usize;
            let partials = match self.is_tally(start) {
                true => &[],
                false => &self.partials[self.first_partial(start)..][..self.width.unwrap_or(0)],
            };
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
