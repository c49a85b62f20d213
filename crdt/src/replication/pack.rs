//! Packs: small entries of one session in one frame. Integers are big endian.
//!
//! | bytes | field |
//! |---|---|
//! | 8 | the first entry's number in the session |
//! | 1 | number of entries |
//! | 64 each | their signatures |
//! | rest | deflated, for each entry: its masked header without the signature, and its payload, each after its length (2) |

use std::{num::NonZero, sync::LazyLock, thread::available_parallelism};

use aether_core::{
    Signature,
    wire::{Reader, Writer},
};
use aether_task::spawn_blocking;
use futures::future::try_join_all;

use super::deflate;
use crate::log::proto::entry::{Checked, Header, toggle_mask};

/// Half a session's window, so that one pack is verified while another is stored.
pub(super) const MAX_ENTRIES: usize = 128;
/// Larger entries have little to gain.
const MAX_ENTRY_BYTES: usize = 4096;
/// The fewest signatures that are worth a thread.
const MIN_SHARE: usize = 16;

static CORES: LazyLock<usize> = LazyLock::new(|| available_parallelism().map_or(1, NonZero::get));

/// Consecutive entries of a session.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Pack {
    pub(crate) first: u64,
    /// Each one's encoded header and payload.
    pub(crate) entries: Vec<(Vec<u8>, Vec<u8>)>,
    /// On the receiver, the headers that have proved authentic.
    pub(crate) checked: Vec<Option<Checked<Header>>>,
}

pub(super) const fn is_small(header: &[u8], payload: &[u8]) -> bool {
    header.len() + payload.len() <= MAX_ENTRY_BYTES
}

impl Pack {
    pub(super) fn content_len(&self) -> usize {
        self.entries.iter().map(|(header, payload)| header.len() + payload.len()).sum()
    }

    /// Encodes up to [`MAX_ENTRIES`] valid and small entries.
    pub(super) fn encode(&self) -> Vec<u8> {
        let mut front = Writer::default();
        front.u64(self.first).u8(u8::try_from(self.entries.len()).expect("a pack is small"));
        let mut rest = Writer::with_capacity(self.content_len());
        let mut earlier = Vec::new();
        for (header, payload) in &self.entries {
            let (signed, signature) = header.split_at(header.len() - Signature::LEN);
            let mut masked = signed.to_vec();
            toggle_mask(&mut masked, payload, &earlier);
            front.slice(signature);
            rest.bytes16(&masked).bytes16(payload);
            earlier.extend(Header::decode(header));
        }
        front.slice(&deflate::deflate_quickly(&rest.finish()));
        front.finish()
    }

    pub(super) fn decode(bytes: &[u8]) -> Option<Self> {
        let mut front = Reader::new(bytes);
        let first = front.u64().ok()?;
        let count = Some(usize::from(front.u8().ok()?)).filter(|count| *count <= MAX_ENTRIES)?;
        let signatures = front.slice(count * Signature::LEN).ok()?;
        let inflated = deflate::inflate(front.rest(), count * MAX_ENTRY_BYTES)?;
        let mut rest = Reader::new(&inflated);
        let mut entries = Vec::with_capacity(count);
        let mut earlier = Vec::new();
        for signature in signatures.chunks(Signature::LEN) {
            let mut header = rest.bytes16(MAX_ENTRY_BYTES).ok()?.to_vec();
            let payload = rest.bytes16(MAX_ENTRY_BYTES).ok()?.to_vec();
            toggle_mask(&mut header, &payload, &earlier);
            header.extend_from_slice(signature);
            earlier.extend(Header::decode(&header));
            entries.push((header, payload));
        }
        rest.end().ok().map(|()| Self { first, entries, checked: Vec::new() })
    }

    /// Verifies the signatures on all cores. Those that fail are left to the replica to judge.
    pub(super) async fn verify(&mut self) {
        let share = self.entries.len().div_ceil(*CORES).max(MIN_SHARE);
        let shares = self.entries.chunks(share).map(|entries| {
            let headers: Vec<_> =
                entries.iter().map(|(header, _)| Header::decode(header)).collect();
            let verify = |header: Result<Header, _>| header.ok()?.verify().ok();
            spawn_blocking(move || headers.into_iter().map(verify).collect::<Vec<_>>())
        });
        self.checked = try_join_all(shares).await.unwrap_or_default().concat();
    }
}

#[cfg(test)]
mod tests {
    use aether_core::SecretKey;
    use proptest::prelude::*;

    use super::*;
    use crate::log::proto::{
        entry::{Authority, Collection, Draft, Entry, Kind, Place},
        id::FeedId,
        space::{Genesis, Mode},
        time::Wall,
    };

    /// Returns a pack in which these authors take turns, and each cites the entry before.
    fn pack(authors: &[u8]) -> Pack {
        let key = |author: u8| SecretKey::from_bytes([author; 32]);
        let space = Genesis::new(Mode::Open, [7; 16], "s", [key(9).public()]).unwrap().space_id();
        let mut all: Vec<Entry> = Vec::new();
        for (author, millis) in authors.iter().zip(1_800_000_000_000..) {
            let feed = FeedId { author: key(*author).public(), incarnation: 1 };
            let place = match all.iter().rfind(|entry| entry.header().feed() == feed) {
                Some(parent) => Place::after(parent.header(), Authority::Genesis).unwrap(),
                None => Place::first(space, feed, Authority::Genesis),
            };
            let mut draft = Draft::new();
            draft.op(Collection::new(Kind::Map, "m"), vec![7; 20]).unwrap();
            if let Some(last) = all.last().map(Entry::header).filter(|last| last.feed() != feed) {
                draft.cite(last.id(), last.time()).unwrap();
            }
            all.push(draft.sign(&key(*author), place, Wall::from_millis(millis)).unwrap());
        }
        let encode = |entry: &Entry| (entry.header().encode(), entry.payload().as_bytes().to_vec());
        Pack { first: 5, entries: all.iter().map(encode).collect(), checked: Vec::new() }
    }

    #[test]
    fn an_entry_takes_little_more_than_its_signature() {
        for authors in [[1; MAX_ENTRIES], std::array::from_fn(|at| at as u8 % 3)] {
            assert!(pack(&authors).encode().len() < MAX_ENTRIES * 80);
        }
    }

    #[tokio::test]
    async fn only_authentic_headers_pass_as_checked() {
        let mut pack = pack(&[1; 40]);
        *pack.entries[17].0.last_mut().unwrap() ^= 1;
        pack.verify().await;
        let failed = (0..40).filter(|at| pack.checked[*at].is_none());
        assert_eq!(failed.collect::<Vec<_>>(), [17]);
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(32))]

        #[test]
        fn packs_round_trip_and_altered_ones_are_read_safely(
            authors in prop::collection::vec(0..4_u8, 1..12),
            at: prop::sample::Index,
            byte: u8,
        ) {
            let mut pack = pack(&authors);
            // A payload that was discarded doesn't match its root.
            pack.entries[0].1.clear();
            let mut bytes = pack.encode();
            prop_assert_eq!(Pack::decode(&bytes), Some(pack));
            *at.get_mut(&mut bytes) = byte;
            Pack::decode(&bytes);
        }
    }
}
