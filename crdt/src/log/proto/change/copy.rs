//! Copies: an entry of another feed, carried in a document's operations.
//!
//! A change can't be applied without the changes that it depends on. When a removal revokes an
//! entry that others have built on, a remaining writer therefore copies that entry into its own
//! feed. The copied entry's changes of that document take effect as long as the copy does. Nothing
//! else in the copied entry has an effect.
//!
//! A copy includes the signed header, so a writer can't invent a change in another author's name.
//! It consists of the header's length (2 bytes), the header, the payload and, if that is encrypted,
//! its key. That may exceed one entry, so it is cut into pieces, which are written in order to one
//! feed:
//!
//! | bytes | field |
//! |---|---|
//! | 1 | version: 2 |
//! | 1 | flags: 1 the first piece, 2 the last piece |
//! | rest | the piece |
//!
//! An invalid or incomplete copy has no effect, and doesn't invalidate the entries that carry it.

use std::collections::BTreeMap;

use aether_core::wire::{Reader, Writer};

use super::op;
use crate::log::proto::{
    entry::{ContentKey, Entry, Header, MAX_HEADER, MAX_PAYLOAD, Payload},
    id::{FeedId, SpaceId},
};

const VERSION: u8 = 2;
const FIRST: u8 = 1;
const LAST: u8 = 2;
const PIECE_BYTES: usize = MAX_PAYLOAD / 2;
const MAX_COPY: usize = 2 + MAX_HEADER + MAX_PAYLOAD + ContentKey::LEN;

/// Returns the operations that carry a copy of an entry.
pub fn ops(entry: &Entry) -> Vec<Vec<u8>> {
    let bytes = encode(entry);
    let count = bytes.len().div_ceil(PIECE_BYTES);
    let op = |(index, piece): (usize, &[u8])| {
        let first = if index == 0 { FIRST } else { 0 };
        let last = if index + 1 == count { LAST } else { 0 };
        [&[VERSION, first | last], piece].concat()
    };
    bytes.chunks(PIECE_BYTES).enumerate().map(op).collect()
}

/// Whether a document's operation is a piece of a copy.
pub(crate) const fn is_piece(op: &[u8]) -> bool {
    matches!(op, [VERSION, _, ..])
}

pub(crate) fn encode(entry: &Entry) -> Vec<u8> {
    let mut writer = Writer::default();
    writer.bytes16(&entry.header().encode()).slice(entry.payload().as_bytes());
    if let Some(opened) = entry.opened() {
        writer.array(opened.key.as_bytes());
    }
    writer.finish()
}

/// Decodes the output of [`encode`], if it is a valid and authentic entry of the space.
pub(crate) fn decode(space: &SpaceId, bytes: &[u8]) -> Option<Entry> {
    let mut reader = Reader::new(bytes);
    let header = Header::decode(reader.bytes16(MAX_HEADER).ok()?).ok()?;
    let payload = reader.slice(header.content().bytes.try_into().ok()?).ok()?;
    let entry = verify(space, header, Payload::decode(payload.to_vec()).ok()?)?;
    match reader.rest() {
        [] => Some(entry),
        key => op::open(&entry, &ContentKey::from_bytes(key.try_into().ok()?)),
    }
}

/// Checks everything about an entry that doesn't depend on other entries.
pub(crate) fn verify(space: &SpaceId, header: Header, payload: Payload) -> Option<Entry> {
    if header.space() != *space {
        return None;
    }
    let entry = Entry::new(header.verify().ok()?, payload).ok()?;
    op::check(space, &entry).is_ok().then_some(entry)
}

/// Joins the pieces of one document's copies. Holds at most one incomplete copy per feed.
#[derive(Debug, Default)]
pub struct Assembler {
    incomplete: BTreeMap<FeedId, Vec<u8>>,
}

impl Assembler {
    /// Takes a feed's next operation on the document. Returns the copied entry if the operation
    /// completes a valid copy.
    pub fn push(&mut self, space: &SpaceId, carrier: FeedId, op: &[u8]) -> Option<Entry> {
        let [VERSION, flags, piece @ ..] = op else { return None };
        let earlier = self.incomplete.remove(&carrier);
        let mut bytes = if flags & FIRST == 0 { earlier? } else { Vec::new() };
        if bytes.len() + piece.len() > MAX_COPY {
            return None;
        }
        bytes.extend_from_slice(piece);
        if flags & LAST != 0 {
            return decode(space, &bytes);
        }
        self.incomplete.insert(carrier, bytes);
        None
    }
}

#[cfg(test)]
mod tests {
    use aether_core::SecretKey;

    use super::*;
    use crate::log::proto::{
        entry::{Authority, Collection, Draft, Kind, Place},
        space::{Genesis, Mode},
        time::Wall,
    };

    fn key() -> SecretKey {
        SecretKey::from_bytes([1; 32])
    }

    fn space(name: &str) -> SpaceId {
        Genesis::new(Mode::Open, [7; 16], name, [key().public()]).unwrap().space_id()
    }

    fn feed(incarnation: u64) -> FeedId {
        FeedId { author: key().public(), incarnation }
    }

    fn entry(op: Vec<u8>) -> Entry {
        let mut draft = Draft::new();
        draft.op(Collection::new(Kind::Document, "book"), op).unwrap();
        let place = Place::first(space("notes"), feed(1), Authority::Genesis);
        draft.sign(&key(), place, Wall::from_millis(1_800_000_000_000)).unwrap()
    }

    fn read(name: &str, op: &[u8]) -> Option<Entry> {
        Assembler::default().push(&space(name), feed(2), op)
    }

    #[test]
    fn the_layout_is_stable() {
        let entry = entry(vec![9]);
        let header = entry.header().encode();
        let len = u16::try_from(header.len()).unwrap().to_be_bytes();
        assert_eq!(
            ops(&entry),
            [[&[2, 3], &len[..], &header, entry.payload().as_bytes()].concat()]
        );
    }

    #[test]
    fn the_largest_entry_is_joined_for_each_carrier() {
        let entry = entry(vec![9; MAX_PAYLOAD - 25]);
        let mut assembler = Assembler::default();
        let mut joined = Vec::new();
        for (index, op) in ops(&entry).iter().enumerate() {
            // The feeds 0, 1 and 2 each lack one of the three pieces.
            for carrier in (0..5).filter(|carrier| *carrier != index as u64) {
                let copy = assembler.push(&space("notes"), feed(carrier), op);
                joined.extend(copy.map(|copy| (carrier, copy == entry)));
            }
        }
        assert_eq!(joined, [(3, true), (4, true)]);
    }

    #[test]
    fn altered_foreign_and_malformed_entries_are_ignored() {
        let op = ops(&entry(vec![9])).remove(0);
        assert!(read("notes", &op).is_some());
        assert_eq!(read("other", &op), None);
        for at in 0..op.len() {
            let mut altered = op.clone();
            altered[at] ^= 1;
            assert_eq!(read("notes", &altered), None, "byte {at}");
        }
        let malformed = entry(op::write_op(0, b"not a change"));
        assert_eq!(read("notes", &ops(&malformed)[0]), None);
    }
}
