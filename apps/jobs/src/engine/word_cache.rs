//! Counts the short words that were seen last, so that most words never reach the hash table.
//!
//! The cache is small enough for the processor's own. A word of up to 15 bytes fits into two
//! numbers, so counting it takes no branch that depends on the text.

use std::{hint::select_unpredictable, mem};

use super::scan::{CHUNK, take_lowest};

const MAX_WORD_BYTES: usize = 15;
const SLOT_BITS: u32 = 14;
/// For each length, the bits of that many bytes. Looking them up is faster than a wide shift.
const MASKS: [u128; MAX_WORD_BYTES + 1] = {
    let mut masks = [0; MAX_WORD_BYTES + 1];
    let mut length = 1;
    while length < masks.len() {
        masks[length] = masks[length - 1] << 8 | 0xff;
        length += 1;
    }
    masks
};

/// A word's bytes, padded with zeros, and its length in the last byte. The empty word stands for
/// none, whatever its count.
#[derive(Clone, Copy, Default)]
struct Slot {
    word: [u64; 2],
    count: u64,
}

impl Slot {
    /// Takes the first `length` bytes, or none if they are too many.
    #[inline]
    fn new(bytes: &[u8], length: usize) -> Self {
        let length = select_unpredictable(length > MAX_WORD_BYTES, 0, length);
        let padded = bytes.first_chunk().copied().unwrap_or_else(|| pad(bytes));
        let bits = u128::from_le_bytes(padded) & MASKS[length];
        Self { word: [bits as u64, (bits >> 64) as u64 | (length as u64) << 56], count: 1 }
    }

    #[inline]
    const fn is_used(&self) -> bool {
        self.word[1] != 0
    }

    /// Input that is made to collide only misses the cache, so this needs no secret.
    #[inline]
    const fn place(&self) -> usize {
        let folded = self.word[0] ^ self.word[1].rotate_left(29);
        (folded.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> (u64::BITS - SLOT_BITS)) as usize
    }
}

#[cold]
fn pad(bytes: &[u8]) -> [u8; 16] {
    let mut padded = [0; 16];
    padded[..bytes.len()].copy_from_slice(bytes);
    padded
}

/// A word that has left the cache.
pub(super) struct Displaced {
    padded: [[u8; 8]; 2],
    pub(super) count: u64,
}

impl Displaced {
    #[inline]
    fn new(slot: Slot) -> Self {
        Self { padded: slot.word.map(u64::to_le_bytes), count: slot.count }
    }

    #[inline]
    pub(super) fn word(&self) -> &[u8] {
        let padded = self.padded.as_flattened();
        &padded[..padded[MAX_WORD_BYTES].into()]
    }
}

#[derive(Default)]
pub(super) struct WordCache {
    /// Allocated with the first word.
    slots: Vec<Slot>,
}

impl WordCache {
    /// Counts the short ones of up to 64 words of a block, and appends the words that they
    /// displace. Returns a bit for each word that is too long.
    pub(super) fn count(
        &mut self,
        block: &[u8],
        words: &[[u32; 2]],
        displaced: &mut Vec<Displaced>,
    ) -> u64 {
        self.slots.resize(1 << SLOT_BITS, Slot::default());
        let mut batch = [(Slot::default(), 0); CHUNK];
        let mut long = 0;
        for (&[start, end], entry) in words.iter().zip(&mut batch).rev() {
            let length = (end - start) as usize;
            let word = Slot::new(&block[start as usize..], length);
            *entry = (word, word.place());
            long = long << 1 | u64::from(length > MAX_WORD_BYTES);
        }
        // Marking the misses, and collecting them afterwards, lets the reads of slots overlap.
        let mut misses = 0;
        for (entry, place) in batch[..words.len()].iter_mut().rev() {
            let slot = &mut self.slots[*place];
            let is_miss = (slot.word[0] ^ entry.word[0]) | (slot.word[1] ^ entry.word[1]) != 0;
            misses = misses << 1 | u64::from(is_miss & slot.is_used());
            let count = select_unpredictable(is_miss, 0, slot.count) + 1;
            *entry = mem::replace(slot, Slot { word: entry.word, count });
        }
        let slots = (0..misses.count_ones()).map(|_| batch[take_lowest(&mut misses)].0);
        displaced.extend(slots.map(Displaced::new));
        long
    }

    /// Empties the cache, and returns its words.
    pub(super) fn take(&mut self) -> Vec<Displaced> {
        mem::take(&mut self.slots).into_iter().filter(Slot::is_used).map(Displaced::new).collect()
    }
}
