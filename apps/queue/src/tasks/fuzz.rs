//! Fuzzing of the gateway's messages.

use bytes::Bytes;

use super::gateway::Request;
use crate::{
    error::Error,
    machine::{
        fuzz::{apply_to_empty, round_trip},
        op::{TaskOp, TaskReply},
    },
};

/// Decodes the gateway's requests and replies, and applies the requests to a broker.
pub fn gateway(data: &[u8]) {
    let _ = ciborium::from_reader::<Result<Bytes, Error>, _>(data);
    round_trip::<TaskReply>(data);
    let ops = round_trip::<Request>(data).into_iter().filter_map(|request| match request {
        Request::Run(op) => Some(op),
        Request::Lease(demand, _) => Some(TaskOp::Lease(demand)),
        Request::Get(..) => None,
    });
    apply_to_empty(ops.collect());
}
