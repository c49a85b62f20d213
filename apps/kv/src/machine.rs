//! The state machine: a multi-version map with leases.

mod compaction;
mod leases;
pub(crate) mod meter;
pub(crate) mod range;
pub(crate) mod rows;
pub(crate) mod shard;
#[cfg(test)]
mod tests;
pub(crate) mod txn;
mod validate;

use std::sync::LazyLock;

use aether_consensus::{Context, State, StateMachine};
use aether_core::Domain;
use aether_mesh::memory::{Budget, Reservation};
use bytes::Bytes;
use prost::Message as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer, de::Error as _};

pub use self::validate::{MAX_KEY, MAX_OPS, MAX_REQUEST};
pub(crate) use self::{
    compaction::has_garbage,
    validate::{Extent, check_id, check_key, extent, validate},
};
use self::{
    meter::{Cost, Meter},
    range::Ties,
    rows::{Meta, Rows as _, Writer},
    shard::{Handoff, Points},
};
use crate::{
    error::Error,
    rpc::{DeleteRangeRequest, KeyValue, PutRequest, ResponseHeader, TxnRequest, TxnResponse},
};

const REQUEST: Domain = Domain::new("aether 2026-12 kv request v1");

/// The size beyond which no response is short enough to be remembered. The size of a key is less
/// than eight times the length of its encoding.
const MAX_REMEMBERED: u64 = 8 * MAX_REQUEST as u64;

/// The memory for the responses of commands, which every member builds. It is apart from the
/// process's budget, so that no read takes what the submitter of a write has counted on.
static RESPONSES: LazyLock<Budget> = LazyLock::new(|| Budget::new(Budget::global().capacity() / 2));

/// An entry of the store's log: protobuf, as a CBOR byte string.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Command {
    /// The id under which the result is remembered, if the client may repeat the request.
    #[prost(bytes = "bytes", tag = "1")]
    pub(crate) once: Bytes,
    #[prost(oneof = "Op", tags = "2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 15, 16, 17, 18, 19, 21")]
    pub(crate) op: Option<Op>,
    /// The point that the store must own, if it is a shard.
    #[prost(uint32, optional, tag = "14")]
    pub(crate) point: Option<u32>,
    /// Whether the leases that it starts note the log's time. No decision depends on that, so a
    /// member may ignore it.
    #[prost(bool, tag = "20")]
    pub(crate) is_timed: bool,
}

#[derive(Clone, PartialEq, prost::Oneof)]
pub(crate) enum Op {
    #[prost(message, tag = "2")]
    Txn(TxnRequest),
    /// Adds the value to the end of the key's.
    #[prost(message, tag = "3")]
    Append(PutRequest),
    #[prost(message, tag = "4")]
    Grant(Grant),
    #[prost(int64, tag = "5")]
    Renew(i64),
    #[prost(int64, tag = "6")]
    Revoke(i64),
    #[prost(message, tag = "7")]
    Expire(Expiry),
    #[prost(int64, tag = "8")]
    Compact(i64),
    /// Deletes some of what is compacted or forgotten.
    #[prost(message, tag = "9")]
    Purge(()),
    #[prost(uint64, tag = "10")]
    SetQuota(u64),
    /// Like `Advance`, to a revision of 16 digits. Only older logs have it.
    #[prost(int64, tag = "11")]
    Leap(i64),
    #[prost(message, tag = "12")]
    Import(Import),
    /// Makes a revision without changes, and compacts the one before, which a full store can't
    /// leave behind by a put.
    #[prost(message, tag = "13")]
    Skip(()),
    /// Makes a new store a shard with these points.
    #[prost(message, tag = "15")]
    Own(Points),
    /// Puts the keys of a sorted list, up to the first that the shard doesn't own.
    #[prost(message, tag = "16")]
    Load(Import),
    /// Gives up the shard's lowest points, but keeps their keys.
    #[prost(message, tag = "17")]
    Release(Points),
    #[prost(message, tag = "18")]
    Adopt(Handoff),
    /// Deletes keys that another shard has adopted.
    #[prost(message, tag = "19")]
    Discard(DeleteRangeRequest),
    /// Moves far beyond this revision and the store's own, and compacts all before.
    #[prost(int64, tag = "21")]
    Advance(i64),
}

#[derive(Clone, Copy, PartialEq, prost::Message)]
pub(crate) struct Grant {
    #[prost(int64)]
    pub(crate) id: i64,
    /// The time to live, in seconds.
    #[prost(int64)]
    pub(crate) ttl: i64,
}

/// A leader's finding that a lease was not renewed in time.
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub(crate) struct Expiry {
    #[prost(int64)]
    pub(crate) id: i64,
    /// The renewal that has run out.
    #[prost(uint64)]
    pub(crate) renewal: u64,
    /// The term in which the leader found that.
    #[prost(uint64)]
    pub(crate) term: u64,
}

/// A part of a backup.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Import {
    #[prost(message, repeated)]
    pub(crate) leases: Vec<Grant>,
    #[prost(message, repeated)]
    pub(crate) kvs: Vec<KeyValue>,
}

impl Serialize for Command {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_bytes(&self.encode_to_vec())
    }
}

impl<'de> Deserialize<'de> for Command {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Self::decode(Bytes::deserialize(deserializer)?).map_err(D::Error::custom)
    }
}

/// The result of a command that has taken effect.
#[derive(Debug)]
pub(crate) struct Outcome {
    pub(crate) response: TxnResponse,
    /// The log's time, in milliseconds since 1970.
    #[cfg_attr(not(any(test, feature = "door")), expect(dead_code, reason = "only for the door"))]
    pub(crate) time: u64,
    _memory: Reservation,
}

#[derive(Debug)]
pub(crate) struct Machine;

impl StateMachine for Machine {
    type Command = Command;
    type Reply = Result<Outcome, Error>;

    fn apply(&self, context: &Context<'_>, command: Command, state: &mut State<'_>) -> Self::Reply {
        // Skipping it would make this member's state differ from the others'.
        let op = command.op.expect("the log has a command of a later release: upgrade this node");
        let mut writer = Writer::new(state, if command.is_timed { context.time } else { 0 });
        command.point.map_or(Ok(()), |point| writer.meta.check_owner(point))?;
        let mut meter = Meter::within(&RESPONSES, Cost::UNENCODED, u64::MAX);
        let result = match command.once.is_empty() {
            true => run(context, op, &mut writer, (Ties::Ascending, &mut meter)),
            false => run_once(context, &command.once, op, &mut writer, &mut meter),
        };
        writer.finish();
        let response = result?;
        if meter.is_short() {
            return Err(Error::Unrecorded);
        }
        Ok(Outcome { response, time: context.time, _memory: meter.into_memory() })
    }
}

fn run(
    context: &Context<'_>,
    op: Op,
    writer: &mut Writer<'_, '_>,
    (ties, meter): (Ties, &mut Meter),
) -> Result<TxnResponse, Error> {
    match op {
        Op::Txn(request) => return txn::execute(writer, &request, ties, meter),
        Op::Append(request) => txn::append(writer, &request)?,
        Op::Grant(grant) => leases::grant(writer, grant)?,
        Op::Renew(id) => leases::renew(writer, id)?,
        Op::Revoke(id) => leases::revoke(writer, id)?,
        Op::Expire(expiry) => leases::expire(writer, expiry, context.epoch)?,
        Op::Compact(revision) => compaction::compact(writer, revision)?,
        Op::Purge(()) => compaction::purge(writer, context.time),
        Op::SetQuota(quota) => writer.meta.quota = quota,
        Op::Leap(past) => compaction::leap(writer, past, context.time),
        Op::Advance(past) => compaction::advance(writer, past, context.time),
        Op::Skip(()) => {
            writer.meta.revision += 1;
            writer.meta.compacted = writer.meta.revision;
        }
        Op::Own(points) => _ = writer.meta.points.get_or_insert(points),
        Op::Load(Import { kvs, .. }) => return shard::load(writer, kvs),
        Op::Release(points) => shard::release(writer, points),
        Op::Adopt(handoff) => shard::adopt(writer, handoff, context.time),
        Op::Discard(range) => shard::discard(writer, &range),
        Op::Import(Import { leases, kvs }) => {
            writer.meta.is_restoring = true;
            leases.into_iter().try_for_each(|grant| leases::grant(writer, grant))?;
            kvs.into_iter().for_each(|kv| writer.import(kv));
        }
    }
    let Meta { revision, .. } = writer.meta;
    Ok(TxnResponse { header: ResponseHeader::at(revision), succeeded: true, responses: Vec::new() })
}

/// Runs a request unless it has run before. A request that fails is not remembered.
fn run_once(
    context: &Context<'_>,
    id: &[u8],
    op: Op,
    writer: &mut Writer<'_, '_>,
    meter: &mut Meter,
) -> Result<TxnResponse, Error> {
    meter.assure(MAX_REMEMBERED);
    let mut bytes = Vec::new();
    op.encode(&mut bytes);
    let digest = REQUEST.hash(&bytes);
    if let Some(row) = writer.get(&rows::result_key(id)) {
        let response = row.strip_prefix(digest.as_bytes()).ok_or(Error::ReusedId)?;
        meter.add(response.len() as u64)?;
        let response = TxnResponse::decode(response).ok().filter(|it| it.header.is_some());
        return response.ok_or(Error::Unrecorded);
    }
    let response = run(context, op, writer, (Ties::Descending, meter))?;
    let is_small = meter.is_assured() && response.encoded_len() <= MAX_REQUEST;
    let kept = is_small.then(|| response.encode_to_vec());
    writer.remember(id, context.time, [digest.as_ref(), &kept.unwrap_or_default()].concat());
    Ok(response)
}
