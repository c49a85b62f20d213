//! Requests and responses: the messages of etcd's v3 API, with its field names and numbers.
//!
//! Fields have the meaning given in [etcd's
//! documentation](https://etcd.io/docs/v3.6/learning/api/). A range covers the keys from `key` up
//! to but excluding `range_end`. An empty `range_end` selects only `key`, and a single zero byte
//! selects all keys from `key` on. A protobuf `oneof` is represented as a set of optional fields.

#![expect(missing_docs, reason = "the fields are etcd's")]

mod build;
#[cfg(feature = "door")]
pub(crate) mod json;
#[cfg(feature = "door")]
pub(crate) mod server;

pub(crate) use self::build::covers;
pub use self::build::prefix_end;
use bytes::Bytes;

/// Defines messages with their protobuf and JSON encodings. Field tags are sequential by default.
macro_rules! messages {
    ($(
        $(#[$doc:meta])* $vis:vis $name:ident {
            $($field:ident $(as $json:literal)?: $type:ty = [$($prost:tt)*] $(in $names:expr)?,)*
        }
    )*) => {$(
        $(#[$doc])*
        #[derive(Clone, PartialEq, prost::Message)]
        $vis struct $name {
            $(#[prost($($prost)*)] $vis $field: $type,)*
        }

        #[cfg(feature = "door")]
        impl crate::rpc::json::Json for $name {
            fn to_json(&self, _: &[&str]) -> Option<serde_json::Value> {
                Some(crate::rpc::json::object([$((
                    [$($json,)? stringify!($field)][0],
                    self.$field.to_json([$(&$names[..],)? &[]][0]),
                ),)*]))
            }

            fn from_json(value: &serde_json::Value, _: &[&str]) -> Result<Self, String> {
                let _fields = value.as_object().ok_or("expected an object")?;
                Ok(Self {$(
                    $field: crate::rpc::json::field(
                        _fields,
                        stringify!($field),
                        [$(&$names[..],)? &[]][0],
                    )?,
                )*})
            }
        }
    )*};
}
#[cfg(feature = "door")]
use messages;

messages! {
    /// The header of a response. `revision` is the store's latest revision.
    pub ResponseHeader {
        cluster_id: u64 = [uint64],
        member_id: u64 = [uint64],
        revision: i64 = [int64],
        raft_term: u64 = [uint64],
    }

    /// A key-value pair. `version` counts the puts since the key was created. `lease` is 0 if the
    /// key has no lease.
    pub KeyValue {
        key: Bytes = [bytes = "bytes"],
        create_revision: i64 = [int64],
        mod_revision: i64 = [int64],
        version: i64 = [int64],
        value: Bytes = [bytes = "bytes"],
        lease: i64 = [int64],
    }

    /// A change to a key. For a deletion, `kv` has only the key and `mod_revision`.
    pub Event {
        kind as "type": i32 = [enumeration = "EventType"] in ["PUT", "DELETE"],
        kv: Option<KeyValue> = [message, optional],
        prev_kv: Option<KeyValue> = [message, optional],
    }

    /// A read of a range, at `revision` if that is positive. Filters and sorting are applied before
    /// `limit`.
    pub RangeRequest {
        key: Bytes = [bytes = "bytes"],
        range_end: Bytes = [bytes = "bytes"],
        limit: i64 = [int64],
        revision: i64 = [int64],
        sort_order: i32 = [enumeration = "SortOrder"] in ["NONE", "ASCEND", "DESCEND"],
        sort_target: i32 = [enumeration = "SortTarget"]
            in ["KEY", "VERSION", "CREATE", "MOD", "VALUE"],
        serializable: bool = [bool],
        keys_only: bool = [bool],
        count_only: bool = [bool],
        min_mod_revision: i64 = [int64],
        max_mod_revision: i64 = [int64],
        min_create_revision: i64 = [int64],
        max_create_revision: i64 = [int64],
    }

    /// The keys of a range. `count` ignores the limit and the filters.
    pub RangeResponse {
        header: Option<ResponseHeader> = [message, optional],
        kvs: Vec<KeyValue> = [message, repeated],
        more: bool = [bool],
        count: i64 = [int64],
    }

    /// A write of one key.
    pub PutRequest {
        key: Bytes = [bytes = "bytes"],
        value: Bytes = [bytes = "bytes"],
        lease: i64 = [int64],
        prev_kv: bool = [bool],
        ignore_value: bool = [bool],
        ignore_lease: bool = [bool],
    }

    /// The result of a put.
    pub PutResponse {
        header: Option<ResponseHeader> = [message, optional],
        prev_kv: Option<KeyValue> = [message, optional],
    }

    /// A deletion of a range.
    pub DeleteRangeRequest {
        key: Bytes = [bytes = "bytes"],
        range_end: Bytes = [bytes = "bytes"],
        prev_kv: bool = [bool],
    }

    /// The result of a deletion.
    pub DeleteRangeResponse {
        header: Option<ResponseHeader> = [message, optional],
        deleted: i64 = [int64],
        prev_kvs: Vec<KeyValue> = [message, repeated],
    }

    /// An operation of a transaction: exactly one of the fields.
    pub RequestOp {
        request_range: Option<Box<RangeRequest>> = [message, optional, boxed],
        request_put: Option<Box<PutRequest>> = [message, optional, boxed],
        request_delete_range: Option<Box<DeleteRangeRequest>> = [message, optional, boxed],
        request_txn: Option<Box<TxnRequest>> = [message, optional, boxed],
    }

    /// The result of an operation: exactly one of the fields.
    pub ResponseOp {
        response_range: Option<Box<RangeResponse>> = [message, optional, boxed],
        response_put: Option<Box<PutResponse>> = [message, optional, boxed],
        response_delete_range: Option<Box<DeleteRangeResponse>> = [message, optional, boxed],
        response_txn: Option<Box<TxnResponse>> = [message, optional, boxed],
    }

    /// A condition that every key in a range must meet. For a missing key, numeric fields count as
    /// 0 and value comparisons fail.
    pub Compare {
        result: i32 = [enumeration = "CompareResult"] in ["EQUAL", "GREATER", "LESS", "NOT_EQUAL"],
        target: i32 = [enumeration = "CompareTarget"]
            in ["VERSION", "CREATE", "MOD", "VALUE", "LEASE"],
        key: Bytes = [bytes = "bytes"],
        version: i64 = [int64],
        create_revision: i64 = [int64],
        mod_revision: i64 = [int64],
        value: Bytes = [bytes = "bytes"],
        lease: i64 = [int64],
        range_end: Bytes = [bytes = "bytes", tag = "64"],
    }

    /// A transaction. Runs `success` if all comparisons hold and `failure` otherwise, in one
    /// revision. All comparisons, including nested ones, see the state before the transaction.
    pub TxnRequest {
        compare: Vec<Compare> = [message, repeated],
        success: Vec<RequestOp> = [message, repeated],
        failure: Vec<RequestOp> = [message, repeated],
    }

    /// The results of the branch that a transaction took.
    pub TxnResponse {
        header: Option<ResponseHeader> = [message, optional],
        succeeded: bool = [bool],
        responses: Vec<ResponseOp> = [message, repeated],
    }
}

/// The kind of an [`Event`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, prost::Enumeration)]
pub enum EventType {
    Put = 0,
    Delete = 1,
}

/// The sort order of a [`RangeRequest`]. `None` means ascending.
#[derive(Clone, Copy, Debug, PartialEq, Eq, prost::Enumeration)]
pub enum SortOrder {
    None = 0,
    Ascend = 1,
    Descend = 2,
}

/// The field by which a [`RangeRequest`] sorts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, prost::Enumeration)]
pub enum SortTarget {
    Key = 0,
    Version = 1,
    Create = 2,
    Mod = 3,
    Value = 4,
}

/// The operator of a [`Compare`]. The stored field is the left operand.
#[derive(Clone, Copy, Debug, PartialEq, Eq, prost::Enumeration)]
pub enum CompareResult {
    Equal = 0,
    Greater = 1,
    Less = 2,
    NotEqual = 3,
}

/// The field that a [`Compare`] tests.
#[derive(Clone, Copy, Debug, PartialEq, Eq, prost::Enumeration)]
pub enum CompareTarget {
    Version = 0,
    Create = 1,
    Mod = 2,
    Value = 3,
    Lease = 4,
}
