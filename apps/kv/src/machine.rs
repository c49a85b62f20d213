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

use aether_consensus::{Context, ReadRows as _, State, StateMachine};
use aether_core::Domain;
use aether_mesh::memory::{Budget, Reservation};
use bytes::Bytes;
use prost::Message as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer, de::Error as _};

pub(crate) use self::{
    compaction::has_garbage,
    validate::{Extent, check_id, check_key, extent, validate},
};
use self::{
    meter::{Cost, Meter},
    range::Ties,
    rows::{Meta, Writer},
    shard::{Handoff, Slots},
};
use crate::{
    error::Error,
    limits::MAX_REQUEST,
    rpc::{DeleteRangeRequest, KeyValue, PutRequest, ResponseHeader, TxnRequest, TxnResponse},
};

const REQUEST: Domain = Domain::new("aether 2026-12 kv request v1");

/// The size, as counted by `Meter`, above which a response is certainly too large to store for
/// retries. `Meter` counts less than eight times a key's encoded length.
const MAX_REMEMBERED: u64 = 8 * MAX_REQUEST as u64;

/// The memory budget for the responses that every member builds when it applies commands. It is
/// separate from the global budget, so that reads can't use up memory that a submitted write relies
/// on.
static RESPONSES: LazyLock<Budget> = LazyLock::new(|| Budget::new(Budget::global().capacity() / 2));

/// An entry in the Raft log: protobuf, wrapped in a CBOR byte string.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Command {
    /// The request id under which the response is stored for retries. Empty if there is none.
    #[prost(bytes = "bytes", tag = "1")]
    pub(crate) once: Bytes,
    #[prost(oneof = "Op", tags = "2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 15, 16, 17, 18, 19, 21")]
    pub(crate) op: Option<Op>,
    /// If the store is a shard, the hash slot that it must own for the command to apply.
    #[prost(uint32, optional, tag = "14")]
    pub(crate) slot: Option<u32>,
    /// Whether to record the log timestamp in a lease that this command grants or renews. No
    /// decision depends on the timestamp, so a member may ignore this flag.
    #[prost(bool, tag = "20")]
    pub(crate) is_timed: bool,
}

#[derive(Clone, PartialEq, prost::Oneof)]
pub(crate) enum Op {
    #[prost(message, tag = "2")]
    Txn(TxnRequest),
    /// Appends to a key's value.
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
    /// Deletes a batch of compacted records and of expired stored responses.
    #[prost(message, tag = "9")]
    Purge(()),
    #[prost(uint64, tag = "10")]
    SetQuota(u64),
    /// Like `Advance`, but raises the revision to a 16-digit number. Only occurs in logs of older
    /// releases.
    #[prost(int64, tag = "11")]
    Leap(i64),
    #[prost(message, tag = "12")]
    Import(Import),
    /// Creates an empty revision and compacts the history before it. A full store needs this to
    /// compact its last revision, because it rejects the put that would otherwise create a newer
    /// revision.
    #[prost(message, tag = "13")]
    Skip(()),
    /// Turns a new store into a shard that owns these hash slots.
    #[prost(message, tag = "15")]
    Own(Slots),
    /// Puts keys from a sorted list, stopping at the first key that the shard doesn't own.
    #[prost(message, tag = "16")]
    Load(Import),
    /// Gives up ownership of the shard's lowest hash slots, but keeps their keys.
    #[prost(message, tag = "17")]
    Release(Slots),
    #[prost(message, tag = "18")]
    Adopt(Handoff),
    /// Deletes keys that another shard has adopted.
    #[prost(message, tag = "19")]
    Discard(DeleteRangeRequest),
    /// Raises the store's revision far past both the given revision and the current one, and
    /// compacts all history.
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

/// A leader's claim that a lease was not renewed in time.
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub(crate) struct Expiry {
    #[prost(int64)]
    pub(crate) id: i64,
    /// The serial number of the last renewal that the leader had seen.
    #[prost(uint64)]
    pub(crate) renewal: u64,
    /// The Raft term in which the leader detected the expiry.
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

/// The result of a command that was applied.
#[derive(Debug)]
pub(crate) struct Outcome {
    pub(crate) response: TxnResponse,
    /// The command's log timestamp, in milliseconds since the Unix epoch.
    #[cfg_attr(
        not(any(test, feature = "door")),
        expect(dead_code, reason = "only the server reads it")
    )]
    pub(crate) time: u64,
    _memory: Reservation,
}

#[derive(Debug)]
pub(crate) struct Machine;

impl StateMachine for Machine {
    type Command = Command;
    type Reply = Result<Outcome, Error>;

    fn apply(&self, context: &Context<'_>, command: Command, state: &mut State<'_>) -> Self::Reply {
        // Skipping an unknown command would make this member's state diverge.
        let op = command
            .op
            .expect("unknown command in the log, written by a newer release: upgrade this node");
        let mut writer = Writer::new(state, if command.is_timed { context.time } else { 0 });
        command.slot.map_or(Ok(()), |slot| writer.meta.check_owner(slot))?;
        let mut meter = Meter::within(&RESPONSES, Cost::UNENCODED, u64::MAX);
        let result = match command.once.is_empty() {
            true => run(context, op, &mut writer, Ties::Ascending, &mut meter),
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
    ties: Ties,
    meter: &mut Meter,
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
        Op::Own(slots) => _ = writer.meta.slots.get_or_insert(slots),
        Op::Load(Import { kvs, .. }) => return shard::load(writer, kvs),
        Op::Release(slots) => shard::release(writer, slots),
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

/// Runs a request and stores its response, or returns the stored response if the id was seen
/// before. Errors are not stored.
fn run_once(
    context: &Context<'_>,
    id: &[u8],
    op: Op,
    writer: &mut Writer<'_, '_>,
    meter: &mut Meter,
) -> Result<TxnResponse, Error> {
    // The stored response is replicated state, so it must not depend on this member's free memory.
    meter.assure(MAX_REMEMBERED);
    let mut bytes = Vec::new();
    op.encode(&mut bytes);
    let digest = REQUEST.hash(&bytes);
    if let Some(row) = writer.get(&rows::result_key(id)) {
        let response = row.strip_prefix(digest.as_bytes()).ok_or(Error::ReusedId)?;
        meter.add(response.len() as u64)?;
        // A response that was too large is stored as an empty value, and so has no header.
        let response = TxnResponse::decode(response).ok().filter(|stored| stored.header.is_some());
        return response.ok_or(Error::Unrecorded);
    }
    let response = run(context, op, writer, Ties::Descending, meter)?;
    let is_small = meter.is_assured() && response.encoded_len() <= MAX_REQUEST;
    let kept = is_small.then(|| response.encode_to_vec());
    writer.remember(id, context.time, [digest.as_ref(), &kept.unwrap_or_default()].concat());
    Ok(response)
}
