//! Fuzzing of the log's operations.

use std::collections::BTreeMap;

use minicbor::{Decode, Encode};

use super::{
    op::{Op, Reply, TaskOp},
    rows::{RowsMut, decode, encode},
};
use crate::error::Error;

/// A time in 2027, in milliseconds.
const NOW: u64 = 1_800_000_000_000;

impl RowsMut for BTreeMap<Vec<u8>, Vec<u8>> {
    fn set(&mut self, key: &[u8], value: Option<Vec<u8>>) {
        match value {
            Some(value) => self.insert(key.to_vec(), value),
            None => self.remove(key),
        };
    }
}

/// Applies operations to an empty broker.
pub(crate) fn apply_to_empty(ops: Vec<TaskOp>) -> Vec<Result<Reply, Error>> {
    let ops = ops.into_iter().map(Op::Task).collect();
    super::apply(&mut BTreeMap::new(), NOW, ops, &mut |_| {})
}

/// Decodes values up to the first error, and checks that each survives being encoded again.
pub(crate) fn round_trip<T: Encode<()> + for<'a> Decode<'a, ()>>(data: &[u8]) -> Vec<T> {
    let mut decoder = minicbor::Decoder::new(data);
    let values: Vec<T> = std::iter::from_fn(|| decoder.decode().ok()).collect();
    for bytes in values.iter().map(encode) {
        assert_eq!(encode(&decode::<T>(&bytes)), bytes);
    }
    values
}

/// Decodes an entry of the broker's log.
pub fn entry(data: &[u8]) {
    round_trip::<Op>(data);
}
