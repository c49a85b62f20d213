//! What a store does as a shard of a [sharded map](crate::sharded).
//!
//! A shard's keys and request ids begin with their *point*, in four bytes, so that everything of a
//! range of points is one range of rows. The shard's own state says which points it owns; no table
//! does. Points pass to another shard in three steps, each of which may be repeated or come late:
//! the source releases them, the target adopts their rows, and the source discards those.

use bytes::Bytes;

use super::{
    range::live,
    rows::{Rows, Writer, result_key},
};
use crate::{
    error::Error,
    rpc::{DeleteRangeRequest, KeyValue, ResponseHeader, ResponseOp, TxnResponse},
};

/// The number of points.
pub(crate) const POINTS: u64 = 1 << 32;
/// The length of a point in a key.
pub(crate) const POINT_LEN: usize = 4;

/// A range of points.
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub(crate) struct Points {
    #[prost(uint64)]
    pub(crate) start: u64,
    #[prost(uint64)]
    pub(crate) end: u64,
}

impl Points {
    pub(crate) fn contains(&self, point: u32) -> bool {
        (self.start..self.end).contains(&point.into())
    }
}

/// Returns the lowest key at a point. Beyond the last point, that is etcd's end of all ranges.
pub(crate) fn first_key(point: u64) -> Vec<u8> {
    u32::try_from(point).map_or_else(|_| vec![0], |point| point.to_be_bytes().to_vec())
}

/// Returns the point with which a shard's key or request id begins.
pub(crate) fn point_in(key: &[u8]) -> u32 {
    key.first_chunk().map_or(0, |bytes| u32::from_be_bytes(*bytes))
}

/// A part of the rows of some released points.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Handoff {
    /// The points that the target owns afterwards, beyond those it has: none until the last part.
    #[prost(message, required)]
    pub(crate) points: Points,
    /// The source's revision.
    #[prost(int64)]
    pub(crate) revision: i64,
    #[prost(message, repeated)]
    pub(crate) kvs: Vec<KeyValue>,
    /// The remembered responses, by request id.
    #[prost(message, repeated)]
    pub(crate) results: Vec<KeyValue>,
}

/// Iterates over the remembered responses of some points, none of which is the very last.
pub(crate) fn results(rows: &impl Rows, points: Points) -> impl Iterator<Item = KeyValue> {
    let [start, end] = [points.start, points.end].map(|point| result_key(&first_key(point)));
    rows.range(&start..&end).map(|(key, row)| KeyValue {
        key: Bytes::from(key).slice(1..),
        value: row.into(),
        ..KeyValue::default()
    })
}

/// The response has an empty result for each key that was put.
pub(super) fn load(writer: &mut Writer<'_, '_>, kvs: Vec<KeyValue>) -> Result<TxnResponse, Error> {
    let (meta, mut responses) = (writer.meta, Vec::new());
    meta.admit(kvs.iter().map(|kv| (kv.key.len() + kv.value.len()) as u64).sum())?;
    for kv in kvs.into_iter().take_while(|kv| meta.check_owner(point_in(&kv.key)).is_ok()) {
        let previous = writer.version(&kv.key);
        writer.put(kv.key, kv.value, 0, previous);
        responses.push(ResponseOp::default());
    }
    Ok(TxnResponse { header: ResponseHeader::at(writer.meta.revision), succeeded: true, responses })
}

pub(super) fn release(writer: &mut Writer<'_, '_>, points: Points) {
    if let Some(owned) = writer.meta.points.as_mut().filter(|it| it.start == points.start) {
        owned.start = points.end.min(owned.end);
    }
}

pub(super) fn adopt(writer: &mut Writer<'_, '_>, handoff: Handoff, time: u64) {
    let Handoff { points, revision, kvs, results } = handoff;
    let Some(owned) = writer.meta.points.as_mut().filter(|it| it.end == points.start) else {
        return;
    };
    owned.end = points.end;
    // No key's revision may fall, and a watch must be able to tell before from after.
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
    let found: Vec<_> = live(writer, (&range.key, &range.range_end), 0).collect();
    for (key, version) in found {
        if writer.meta.check_owner(point_in(&key)).is_err() {
            writer.discard(key, version);
        }
    }
}
