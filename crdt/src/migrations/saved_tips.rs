//! The log in which the first releases saved the tips of their feeds, at a clean shutdown.
//!
//! The first commit that saves a tip moves all of them into rows, and empties the log.

use std::collections::BTreeMap;

use aether_core::{Hash, PublicKey, wire::Reader};
use aether_store::{Store, files};

use crate::log::proto::id::{EntryId, SpaceId};

pub(crate) const LOG: &str = "space-ends";
pub(crate) const MARKER: &str = "spaces-ended";

/// Reads the log's tips, if the node shut down cleanly in this same folder. `None` if a record
/// is malformed.
pub(crate) fn read(
    store: &Store,
    records: &[Vec<u8>],
) -> Option<BTreeMap<(SpaceId, PublicKey), EntryId>> {
    let stamp = files::change_stamp(&store.path().join(MARKER)).ok();
    match records.split_first() {
        Some((first, ends)) if stamp.as_ref() == Some(first) => {
            ends.iter().map(|record| read_tip(record)).collect()
        }
        _ => Some(BTreeMap::new()),
    }
}

fn read_tip(record: &[u8]) -> Option<((SpaceId, PublicKey), EntryId)> {
    let mut reader = Reader::new(record);
    let space = SpaceId::from_hash(Hash::from_bytes(reader.array().ok()?));
    let tip = EntryId::read(&mut reader).ok()?;
    Some(((space, tip.feed.author), tip))
}
