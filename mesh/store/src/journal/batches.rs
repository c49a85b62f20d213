//! Finding the whole batches of a journal.
//!
//! The engine's own reader is private, truncates what it reads, and doesn't say where it failed.
//! The engine's version is pinned, and it writes a batch as follows, in little endian:
//!
//! | part | bytes |
//! |---|---|
//! | start | 1, the number of items (4), a sequence number (8) |
//! | each item | 2, its type, compression and keyspace (10), three lengths, key, stored value |
//! | end | 3, the XXH3 of the items (8), [`MAGIC`] |
//!
//! The lengths are those of the key (2), the value (4) and the value as it is stored (4).

use std::ops::Range;

use aether_core::wire::{Reader, WireError};
use xxhash_rust::xxh3::xxh3_64;

use crate::damage::{self, SECTOR};

/// The end of each batch, and the content of the engine's `version` file.
pub(crate) const MAGIC: [u8; 4] = *b"FJL\x03";

const START: u8 = 1;
const ITEM: u8 = 2;
const END: u8 = 3;
/// The length of a batch's start, and of its end.
const FRAME: usize = 13;
/// The longest batch that is searched for a flipped bit. The work grows with the square.
const MAX_MENDED: usize = 16 << 10;

/// The whole batches at the start of a journal.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Prefix {
    /// Their length in bytes.
    pub(super) len: usize,
    /// The sequence number after that of the last one, or 0.
    pub(super) next_seqno: u64,
    /// Whether something follows that no interrupted write can have left.
    pub(super) is_before_damage: bool,
}

/// Reads a journal, which is given without its trailing zeros.
pub(super) fn prefix(journal: &[u8]) -> Prefix {
    let mut before = Prefix::default();
    let mut whole = Prefix::default();
    loop {
        let mut reader = Reader::new(&journal[whole.len..]);
        let Ok(seqno) = read_batch(&mut reader) else { return whole };
        let len = journal.len() - reader.rest().len();
        let Some(next_seqno) = seqno.and_then(|seqno| seqno.checked_add(1)) else {
            let is_before_damage = !damage::has_gap(journal, whole.len..len, SECTOR);
            return Prefix { is_before_damage, ..whole };
        };
        // No checksum covers the sequence numbers, so either of two that are out of order is wrong.
        if next_seqno < whole.next_seqno {
            return Prefix { is_before_damage: true, ..before };
        }
        before = whole;
        whole = Prefix { len, next_seqno, is_before_damage: false };
    }
}

/// Returns all whole batches of a journal, also those after damage, with their sequence numbers.
fn readable(journal: &[u8]) -> Vec<(u64, Range<usize>)> {
    let mut batches: Vec<(u64, Range<usize>)> = Vec::new();
    let mut start = 0;
    while start < journal.len() {
        let mut reader = Reader::new(&journal[start..]);
        let seqno = read_batch(&mut reader).ok().flatten();
        let Some(seqno) = seqno.filter(|seqno| *seqno < u64::MAX) else {
            start += 1;
            continue;
        };
        let end = journal.len() - reader.rest().len();
        // Of two batches that are out of order, neither is kept.
        if batches.pop_if(|(before, _)| *before > seqno).is_none() {
            batches.push((seqno, start..end));
        }
        start = end;
    }
    batches
}

/// Appends all that is readable in a part of a journal to `out`, and advances `next_seqno`. Returns
/// the number of whole batches.
pub(super) fn salvage(part: &[u8], next_seqno: &mut u64, out: &mut Vec<u8>) -> usize {
    let mut batches = readable(part);
    batches.retain(|(seqno, _)| *seqno >= *next_seqno);
    let mut end = 0;
    for (seqno, batch) in &batches {
        salvage_rows(&part[end..batch.start], (*next_seqno).min(*seqno), out);
        out.extend_from_slice(&part[batch.clone()]);
        *next_seqno = seqno + 1;
        end = batch.end;
    }
    salvage_rows(&part[end..], *next_seqno, out);
    batches.len()
}

/// Appends a batch for each uncompressed row among damaged bytes. Its own checksum is verified when
/// it is read.
fn salvage_rows(mut damaged: &[u8], seqno: u64, out: &mut Vec<u8>) {
    while !damaged.is_empty() {
        let row = plain_row(damaged);
        if let Some(row) = row {
            out.push(START);
            out.extend(1_u32.to_le_bytes());
            out.extend(seqno.to_le_bytes());
            out.extend_from_slice(row);
            out.push(END);
            out.extend(xxh3_64(row).to_le_bytes());
            out.extend(MAGIC);
        }
        damaged = &damaged[row.map_or(1, <[u8]>::len)..];
    }
}

/// Returns the first and last bytes of a batch of `len` bytes that has zeros between them, unless
/// no batch has that length. Its one row is for keyspace 0, which the engine never replays.
pub(super) fn filler(len: u64) -> Option<(Vec<u8>, Vec<u8>)> {
    // The item has a header of 21 bytes and a key of one.
    let value_len = u32::try_from(len.checked_sub(2 * FRAME as u64 + 22)?).ok()?;
    let stated = value_len.to_le_bytes();
    let header = [&[ITEM][..], &[0; 10], &1_u16.to_le_bytes(), &stated, &stated].concat();
    let mut item = vec![0; header.len() + 1 + value_len as usize];
    item[..header.len()].copy_from_slice(&header);
    let head = [&[START][..], &1_u32.to_le_bytes(), &0_u64.to_le_bytes(), &header].concat();
    Some((head, [&[END][..], &xxh3_64(&item).to_le_bytes(), &MAGIC].concat()))
}

/// Returns the item at the start of `bytes`, if it looks like one that puts an uncompressed value.
fn plain_row(bytes: &[u8]) -> Option<&[u8]> {
    let mut reader = Reader::new(bytes.strip_prefix(&[ITEM, 0, 0])?);
    let keyspace = u64::from_le_bytes(reader.array().ok()?);
    let key_len = u16::from_le_bytes(reader.array().ok()?);
    let len = u32::from_le_bytes(reader.array().ok()?);
    let stored_len = u32::from_le_bytes(reader.array().ok()?);
    reader.slice(key_len.into()).ok()?;
    reader.slice(len as usize).ok()?;
    let is_plausible = (1..1 << 16).contains(&keyspace) && key_len > 0 && len > 0;
    (is_plausible && len == stored_len).then(|| &bytes[..bytes.len() - reader.rest().len()])
}

/// Returns a batch's sequence number, or `None` if it is invalid. Fails if the bytes end early.
fn read_batch(reader: &mut Reader<'_>) -> Result<Option<u64>, WireError> {
    let bytes = reader.clone().rest();
    if reader.u8()? != START {
        return Ok(None);
    }
    let items = u32::from_le_bytes(reader.array()?);
    let seqno = u64::from_le_bytes(reader.array()?);
    for _ in 0..items {
        if reader.u8()? != ITEM {
            return Ok(None);
        }
        reader.slice(10)?;
        let key_len = u16::from_le_bytes(reader.array()?);
        reader.slice(4)?;
        let stored_len = u32::from_le_bytes(reader.array()?);
        reader.slice(key_len.into())?;
        reader.slice(stored_len as usize)?;
    }
    let end = reader.slice(FRAME)?;
    let batch = &bytes[..bytes.len() - reader.clone().rest().len()];
    Ok((end[0] == END && end.ends_with(&MAGIC) && matches_checksum(batch)).then_some(seqno))
}

fn matches_checksum(batch: &[u8]) -> bool {
    let (items, end) = batch[FRAME..].split_at(batch.len() - 2 * FRAME);
    end[1..].starts_with(&xxh3_64(items).to_le_bytes())
}

/// Mends the batch at the start of `bytes`, if it is invalid because of one flipped bit.
pub(super) fn mend(bytes: &mut [u8]) -> bool {
    let is_whole = |batch: &[u8]| matches!(read_batch(&mut Reader::new(batch)), Ok(Some(_)));
    // The bit may be in a length, or in the end itself.
    let is_end = |end: &usize| {
        let pairs = bytes[end - MAGIC.len()..].iter().zip(MAGIC);
        pairs.map(|(found, expected)| (found ^ expected).count_ones()).sum::<u32>() <= 1
    };
    let Some(end) = (2 * FRAME..=bytes.len().min(MAX_MENDED)).find(is_end) else { return false };
    let is_valid = |batch: &[u8]| matches_checksum(batch) && is_whole(batch);
    !is_whole(bytes) && damage::mend_bit(&mut bytes[..end], 0..end, is_valid).is_some()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::{Batch, Durability, Options, Store, journal};

    /// Returns a journal of three batches, as the engine writes it.
    fn written() -> Vec<u8> {
        let store = Store::temporary(Options::default()).unwrap();
        let rows = store.keyspace("rows").unwrap();
        for len in [0, 9, 5000] {
            let mut batch = Batch::new();
            batch.put(&rows, b"new", &vec![7; len]).remove(&rows, b"old");
            store.commit(batch, Durability::Buffered).wait().unwrap();
        }
        journal::read(&store.path().join("engine/0.jnl")).unwrap()
    }

    #[test]
    fn no_cut_is_damage_and_every_checked_bit_is_mended() {
        let whole = written();
        assert_eq!(prefix(&whole).len, whole.len());
        for offset in 0..whole.len() {
            let before = prefix(&whole[..offset]);
            assert!(!before.is_before_damage, "byte {offset}");
            let mut flipped = whole.clone();
            flipped[offset] ^= 1 << (offset % 8);
            let is_seqno = (5..FRAME).contains(&(offset - before.len));
            assert_eq!(mend(&mut flipped[before.len..]), !is_seqno, "byte {offset}");
            assert!(is_seqno || flipped == whole, "byte {offset}");
        }
    }

    #[test]
    fn a_damaged_byte_hides_only_its_own_batch() {
        let whole = written();
        let all = readable(&whole);
        assert_eq!(all.len(), 3);
        for (index, (_, batch)) in all.iter().enumerate() {
            let mut others = all.clone();
            others.remove(index);
            for offset in (0..5).chain(FRAME..batch.len()) {
                let mut damaged = whole.clone();
                damaged[batch.start + offset] ^= 0xff;
                assert_eq!(readable(&damaged), others, "byte {offset} of batch {index}");
                let mut salvaged = Vec::new();
                assert_eq!(salvage(&damaged, &mut 0, &mut salvaged), 2);
                assert_eq!(prefix(&salvaged).len, salvaged.len());
            }
        }
    }

    #[test]
    fn batches_that_are_out_of_order_are_damage() {
        let mut journal = written();
        journal[FRAME - 2] ^= 1;
        assert_eq!(prefix(&journal), Prefix { is_before_damage: true, ..Prefix::default() });
        assert_eq!(readable(&journal).len(), 1);
    }

    proptest! {
        #[test]
        fn no_bytes_make_it_panic(tail in proptest::collection::vec(0..4_u8, 0..100)) {
            let mut journal = [&[START][..], &tail, &MAGIC].concat();
            prop_assert_eq!(prefix(&journal).len, 0);
            prop_assert_eq!(salvage(&journal, &mut 0, &mut Vec::new()), 0);
            prop_assert!(!mend(&mut journal));
        }
    }
}
