//! What the targets in `fuzz/` call. It is compiled only by `testnet/fuzz.sh`.

use std::{fmt::Debug, io::Cursor};

use aether_consensus::raft::backup::Encoder;
use prost::Message;

use crate::{
    backup::Backup,
    machine::{Command, extent, validate},
    rpc::{self, json::Json, server},
    sharded,
};
pub use crate::{server::fuzz::framing, sharded::fuzz::shard};

fn protobuf<T: Message + Default + PartialEq + Debug>(data: &[u8]) -> Option<T> {
    let value = T::decode(data).ok()?;
    assert_eq!(T::decode(&value.encode_to_vec()[..]).as_ref(), Ok(&value));
    Some(value)
}

fn json<T: Json + PartialEq + Debug>(data: &[u8]) -> Option<T> {
    let value = T::from_json(&serde_json::from_slice(data).ok()?, &[]).ok()?;
    // Lists are written without their zeros, so only the second trip must change nothing.
    let again = |value: &T| {
        let written = value.to_json(&[]).expect("a message is an object");
        T::from_json(&written, &[]).expect("what is written can be read")
    };
    let written = again(&value);
    assert_eq!(again(&written), written);
    Some(value)
}

fn both<T: Message + Json + PartialEq + Debug>(data: &[u8]) -> Vec<T> {
    protobuf(data).into_iter().chain(json(data)).collect()
}

/// Decodes each request of etcd's API, from protobuf and from JSON, and validates transactions.
pub fn request(data: &[u8]) {
    for txn in both::<rpc::TxnRequest>(data) {
        let _ = validate(&txn);
        extent(&txn);
    }
    both::<rpc::RangeRequest>(data);
    both::<rpc::PutRequest>(data);
    both::<rpc::DeleteRangeRequest>(data);
    both::<server::AlarmRequest>(data);
    both::<server::CampaignRequest>(data);
    both::<server::Empty>(data);
    both::<server::HealthRequest>(data);
    both::<server::LeaseGrantRequest>(data);
    both::<server::LeaseRequest>(data);
    both::<server::MemberRemoveRequest>(data);
    both::<server::MoveLeaderRequest>(data);
    both::<server::ProclaimRequest>(data);
    both::<server::RevisionRequest>(data);
    both::<server::UnlockRequest>(data);
    both::<server::WatchRequest>(data);
}

/// Decodes an entry of a store's log.
pub fn entry(data: &[u8]) {
    protobuf::<Command>(data);
}

/// Checks backups of a store and a sharded map: the input as it is, and with the right checksum.
pub fn backup(data: &[u8]) {
    let file = |line, header_len: usize| {
        let (header, part) = data.split_at(header_len.min(data.len()));
        let (mut encoder, start) = Encoder::start(line, header);
        let part = if part.is_empty() { Vec::new() } else { encoder.part(part) };
        [start, part, encoder.finish()].concat()
    };
    for bytes in [data, &file("aether kv backup 1", 16), &file("aether map backup 1", 13)] {
        let _ = Backup::check(Cursor::new(bytes));
        let _ = sharded::Backup::check(Cursor::new(bytes));
    }
}
