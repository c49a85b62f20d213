//! Constructors for common requests, and helpers for key ranges.

use bytes::Bytes;

use super::{
    Compare, CompareTarget, DeleteRangeRequest, PutRequest, RangeRequest, RequestOp,
    ResponseHeader, TxnRequest, TxnResponse,
};

fn bytes(bytes: impl AsRef<[u8]>) -> Bytes {
    Bytes::copy_from_slice(bytes.as_ref())
}

/// Returns the `range_end` that selects all keys with a prefix.
pub fn prefix_end(prefix: impl AsRef<[u8]>) -> Bytes {
    let prefix = prefix.as_ref();
    match prefix.iter().rposition(|byte| *byte < u8::MAX) {
        Some(last) => [&prefix[..last], &[prefix[last] + 1]].concat().into(),
        None => Bytes::from_static(&[0]),
    }
}

/// Whether the range from `start` to `end`, in etcd's notation, contains `key`.
pub(crate) fn covers(start: &[u8], end: &[u8], key: &[u8]) -> bool {
    match end {
        [] => key == start,
        [0] => key >= start,
        end => (start..end).contains(&key),
    }
}

impl RangeRequest {
    /// Reads one key.
    pub fn key(key: impl AsRef<[u8]>) -> Self {
        Self { key: bytes(key), ..Self::default() }
    }

    /// Reads the keys with a prefix, which may be empty.
    pub fn prefix(prefix: impl AsRef<[u8]>) -> Self {
        let prefix = prefix.as_ref();
        let range_end = prefix_end(prefix);
        // A key can't be empty, so the range of all keys starts at a zero byte.
        Self { range_end, ..Self::key(prefix.max(&[0])) }
    }
}

impl RequestOp {
    /// Reads one key.
    pub fn get(key: impl AsRef<[u8]>) -> Self {
        RangeRequest::key(key).into()
    }

    /// Writes a key.
    pub fn put(key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) -> Self {
        Self::put_leased(key, value, 0)
    }

    /// Writes a key that is deleted when a lease ends.
    pub fn put_leased(key: impl AsRef<[u8]>, value: impl AsRef<[u8]>, lease: i64) -> Self {
        PutRequest { key: bytes(key), value: bytes(value), lease, ..PutRequest::default() }.into()
    }

    /// Deletes one key.
    pub fn delete(key: impl AsRef<[u8]>) -> Self {
        DeleteRangeRequest { key: bytes(key), ..DeleteRangeRequest::default() }.into()
    }
}

macro_rules! op_from {
    ($($field:ident: $type:ty,)*) => {$(
        impl From<$type> for RequestOp {
            fn from(request: $type) -> Self {
                Self { $field: Some(Box::new(request)), ..Self::default() }
            }
        }
    )*};
}

op_from! {
    request_range: RangeRequest,
    request_put: PutRequest,
    request_delete_range: DeleteRangeRequest,
    request_txn: TxnRequest,
}

impl Compare {
    fn on(key: impl AsRef<[u8]>, target: CompareTarget) -> Self {
        Self { key: bytes(key), target: target.into(), ..Self::default() }
    }

    /// Holds if the key was last modified at this revision. With 0, holds if the key doesn't exist.
    pub fn modified_at(key: impl AsRef<[u8]>, mod_revision: i64) -> Self {
        Self { mod_revision, ..Self::on(key, CompareTarget::Mod) }
    }

    /// Holds if the key was created at this revision. With 0, holds if the key doesn't exist.
    pub fn created_at(key: impl AsRef<[u8]>, create_revision: i64) -> Self {
        Self { create_revision, ..Self::on(key, CompareTarget::Create) }
    }

    /// Holds if the key exists with this value.
    pub fn has_value(key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) -> Self {
        Self { value: bytes(value), ..Self::on(key, CompareTarget::Value) }
    }
}

impl TxnRequest {
    /// Creates a transaction that runs `success` if all comparisons hold, and nothing otherwise.
    pub fn new(
        compare: impl IntoIterator<Item = Compare>,
        success: impl IntoIterator<Item = RequestOp>,
    ) -> Self {
        let compare = compare.into_iter().collect();
        let success = success.into_iter().collect();
        Self { compare, success, failure: Vec::new() }
    }
}

impl TxnResponse {
    /// Returns the store's revision after the transaction.
    pub fn revision(&self) -> i64 {
        self.header.as_ref().map_or(0, |header| header.revision)
    }
}

impl ResponseHeader {
    pub(crate) fn at(revision: i64) -> Option<Self> {
        Some(Self { revision, ..Self::default() })
    }
}
