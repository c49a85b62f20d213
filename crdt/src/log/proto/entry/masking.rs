//! Masking the fields of a header that follow from its payload and from the entries before it, so
//! that they compress to almost nothing. A mask is an XOR, so it loses nothing even if the guess is
//! wrong, and masking twice gives the header back.

use aether_core::{Hash, wire::Reader};

use super::{Header, Payload};
use crate::log::proto::id::{EntryId, FeedId};

/// Offsets in an [encoded](Header::encode) header.
const FEED: usize = 1 + 1 + 32;
const NUMBER: usize = FEED + FeedId::LEN;
const PREVIOUS: usize = NUMBER + 8;
const TIME: usize = PREVIOUS + Hash::LEN;
const ROOT: usize = TIME + 8 + 4 + 2;
const FRONTIER: usize = ROOT + Hash::LEN + 1;

fn xor(bytes: &mut [u8], at: usize, mask: &[u8]) {
    bytes.iter_mut().skip(at).zip(mask).for_each(|(byte, mask)| *byte ^= mask);
}

/// Masks or unmasks an encoded header.
pub(crate) fn toggle_mask(header: &mut [u8], payload: &[u8], earlier: &[Header]) {
    let feed = header.get(FEED..).and_then(|bytes| FeedId::read(&mut Reader::new(bytes)).ok());
    if let Some(parent) = earlier.iter().rfind(|other| Some(other.feed()) == feed) {
        xor(header, NUMBER, &parent.number().wrapping_add(1).to_be_bytes());
        xor(header, PREVIOUS, parent.hash().as_bytes());
        xor(header, TIME, &parent.time().to_bits().to_be_bytes());
    }
    if let Ok(payload) = Payload::decode(payload.to_vec()) {
        xor(header, ROOT, payload.content().root.as_bytes());
    }
    let rows = header.get(FRONTIER - 1).copied().map_or(0, usize::from);
    for row in header.get_mut(FRONTIER..).unwrap_or_default().chunks_mut(EntryId::LEN).take(rows) {
        let Ok(cited) = EntryId::read(&mut Reader::new(row)) else { break };
        let is_cited =
            |other: &&Header| other.number() == cited.number && other.feed() == cited.feed;
        if let Some(other) = earlier.iter().rfind(is_cited) {
            xor(row, EntryId::LEN - Hash::LEN, other.hash().as_bytes());
        }
    }
}
