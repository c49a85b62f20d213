//! The commands of a store that is a shard of a [sharded map](crate::sharded).
//!
//! In a shard, keys and request ids start with a four-byte *hash prefix* that encodes their *hash
//! slot*, so a range of slots is a contiguous range of rows. The shard's own state, not the map's
//! table, decides which slots it owns.
//!
//! Slots move to another shard in three steps: the source releases the slots, the target adopts
//! their rows, and the source discards those rows. Each step is safe to repeat or to apply late.

use aether_consensus::ReadRows as _;
use bytes::Bytes;

use super::{
    range::live,
    rows::{Rows, Writer, result_key},
};
use crate::{
    error::Error,
    rpc::{DeleteRangeRequest, KeyValue, ResponseHeader, ResponseOp, TxnResponse},
};

/// The number of hash slots.
pub(crate) const SLOTS: u64 = 1 << 32;

/// The length of the hash prefix of a stored key, in bytes.
pub(crate) const HASH_PREFIX_LEN: usize = 4;

/// A half-open range of hash slots.
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub(crate) struct Slots {
    #[prost(uint64)]
    pub(crate) start: u64,
    #[prost(uint64)]
    pub(crate) end: u64,
}

impl Slots {
    pub(crate) fn contains(&self, slot: u32) -> bool {
        (self.start..self.end).contains(&slot.into())
    }
}

/// Returns the lowest stored key in a hash slot. Past the last slot, returns a zero byte, which is
/// etcd's notation for no upper bound.
pub(crate) fn first_key(slot: u64) -> Vec<u8> {
    u32::try_from(slot).map_or_else(|_| vec![0], |slot| slot.to_be_bytes().to_vec())
}

/// Reads the hash slot from the prefix of a stored key or request id.
pub(crate) fn slot_of(key: &[u8]) -> u32 {
    key.first_chunk().map_or(0, |bytes| u32::from_be_bytes(*bytes))
}

/// A batch of rows from released hash slots, for the target shard to adopt.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Handoff {
    /// The hash slots that the target gains. Empty in all but the last batch.
    #[prost(message, required)]
    pub(crate) slots: Slots,
    /// The source shard's revision.
    #[prost(int64)]
    pub(crate) revision: i64,
    #[prost(message, repeated)]
    pub(crate) kvs: Vec<KeyValue>,
    /// The responses that are stored for retries, keyed by request id.
    #[prost(message, repeated)]
    pub(crate) results: Vec<KeyValue>,
}

/// Iterates over the stored responses in a range of hash slots. The range must not include the
/// highest slot.
pub(crate) fn results(rows: &impl Rows, slots: Slots) -> impl Iterator<Item = KeyValue> {
    let [start, end] = [slots.start, slots.end].map(|slot| result_key(&first_key(slot)));
    rows.range(&start..&end).map(|(key, row)| KeyValue {
        key: Bytes::from(key).slice(1..),
        value: row.into(),
        ..KeyValue::default()
    })
}

/// Puts keys up to the first one that the shard doesn't own. The response has one empty entry per
/// key that was put.
pub(super) fn load(writer: &mut Writer<'_, '_>, kvs: Vec<KeyValue>) -> Result<TxnResponse, Error> {
    let meta = writer.meta;
    let mut responses = Vec::new();
    meta.admit(kvs.iter().map(|kv| (kv.key.len() + kv.value.len()) as u64).sum())?;
    for kv in kvs.into_iter().take_while(|kv| meta.check_owner(slot_of(&kv.key)).is_ok()) {
        let previous = writer.version(&kv.key);
        writer.put(kv.key, kv.value, 0, previous);
        responses.push(ResponseOp::default());
    }
    Ok(TxnResponse { header: ResponseHeader::at(writer.meta.revision), succeeded: true, responses })
}

pub(super) fn release(writer: &mut Writer<'_, '_>, slots: Slots) {
    if let Some(owned) = writer.meta.slots.as_mut().filter(|owned| owned.start == slots.start) {
        owned.start = slots.end.min(owned.end);
    }
}

pub(super) fn adopt(writer: &mut Writer<'_, '_>, handoff: Handoff, time: u64) {
    let Handoff { slots, revision, kvs, results } = handoff;
    let Some(owned) = writer.meta.slots.as_mut().filter(|owned| owned.end == slots.start) else {
        return;
    };
    owned.end = slots.end;
    // A key's revision must never decrease, and watches must be able to tell events before the move
    // from events after it.
    writer.meta.revision = writer.meta.revision.max(revision) + 1;
    writer.meta.inherited = writer.meta.inherited.max(revision);
    for kv in kvs {
        if writer.version(&kv.key).is_none() {
            writer.import(kv);
        }
    }
    for result in results {
        if writer.get(&result_key(&result.key)).is_none() {
            writer.remember(&result.key, time, result.value.into());
        }
    }
}

pub(super) fn discard(writer: &mut Writer<'_, '_>, range: &DeleteRangeRequest) {
    let found: Vec<_> = live(writer, &range.key, &range.range_end, 0).collect();
    for (key, version) in found {
        if writer.meta.check_owner(slot_of(&key)).is_err() {
            writer.discard(key, version);
        }
    }
}
