//! Events emitted by calls, indexed by tag.

use std::ops::Range;

use aether_consensus::View;
use aether_core::Hash;
use aether_ledger_client::TransactionId;
use serde::de::DeserializeOwned;

/// The maximum tag length, in bytes.
pub const MAX_TAG: usize = 64;

/// The key prefix of event rows.
const EVENTS: u8 = b'e';

/// The position of an event: its block height and its index within the block.
pub type EventPosition = (u64, u32);

/// An event that a call emitted with [`Host::emit`](crate::Host::emit), indexed by a tag.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Event {
    /// The event's position in the chain.
    pub place: EventPosition,
    /// The transaction that emitted the event.
    pub id: TransactionId,
    /// The payload, in CBOR.
    pub data: Vec<u8>,
}

impl Event {
    /// Decodes the payload, or returns `None` if it is not a `T`.
    pub fn read<T: DeserializeOwned>(&self) -> Option<T> {
        ciborium::from_reader(&self.data[..]).ok()
    }
}

/// | bytes | field |
/// |---|---|
/// | 1 | `e` |
/// | 1 | length of the tag |
/// | | the tag |
/// | 8, 4 | block height, index within the block |
pub(crate) fn key(tag: &[u8], (height, number): EventPosition) -> Vec<u8> {
    let len = u8::try_from(tag.len()).expect("a tag has at most 64 bytes");
    let place = (height.to_be_bytes(), number.to_be_bytes());
    [&[EVENTS, len], tag, &place.0[..], &place.1[..]].concat()
}

/// Returns the latest events with a tag, newest first, optionally before a position.
pub(crate) fn newest(
    view: &View<'_>,
    tag: &[u8],
    before: Option<EventPosition>,
    most: usize,
) -> Vec<Event> {
    let end = key(tag, before.unwrap_or((u64::MAX, u32::MAX)));
    let rows = view.last(&key(tag, (0, 0))[..]..&end[..], most);
    rows.into_iter().filter_map(|(key, value)| read(&key, &value)).collect()
}

/// Returns the first events with a tag after a position, oldest first.
pub(crate) fn since(view: &View<'_>, tag: &[u8], after: EventPosition, most: usize) -> Vec<Event> {
    let (height, number) = after;
    let begin = key(tag, (height, number.saturating_add(1)));
    let rows = view.first(&begin[..]..&key(tag, (u64::MAX, u32::MAX))[..], most);
    rows.into_iter().filter_map(|(key, value)| read(&key, &value)).collect()
}

/// Returns the events with a tag in a range of blocks, oldest first.
pub(crate) fn within(view: &View<'_>, tag: &[u8], heights: Range<u64>) -> Vec<Event> {
    let [start, end] = [heights.start, heights.end].map(|height| key(tag, (height, 0)));
    view.range(&start[..]..&end[..]).filter_map(|(key, value)| read(&key, &value)).collect()
}

fn read(key: &[u8], value: &[u8]) -> Option<Event> {
    let (rest, number) = key.split_last_chunk()?;
    let height = rest.last_chunk()?;
    let (id, data) = value.split_first_chunk()?;
    Some(Event {
        place: (u64::from_be_bytes(*height), u32::from_be_bytes(*number)),
        id: TransactionId(Hash::from_bytes(*id)),
        data: data.to_vec(),
    })
}
