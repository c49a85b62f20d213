//! Errors returned by stores and sharded maps.

use aether_consensus::SubmitError;
use aether_mesh::memory::Exhausted;

use crate::limits::{MAX_KEY, MAX_OPS, MAX_REQUEST};

/// An error from a call to a store or a sharded map. The call changed nothing, unless the error is
/// [`Group`](Self::Group), [`Unavailable`](Self::Unavailable) or [`Unrecorded`](Self::Unrecorded).
#[derive(Clone, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// A key is empty.
    #[error("invalid key: must not be empty")]
    EmptyKey,
    /// A key is too long.
    #[error("key too long: the limit is {MAX_KEY} bytes")]
    LongKey,
    /// A request, or a value after an append, is too large.
    #[error("request or value too large: the limit is {MAX_REQUEST} bytes")]
    TooLarge,
    /// A response would be too large.
    #[error("response too large: set a limit to read in pages, and separate reads from writes")]
    LargeResponse,
    /// The node lacks the memory for the request or its response.
    #[error(transparent)]
    Memory(#[from] Exhausted),
    /// A transaction has too many comparisons or operations.
    #[error(
        "transaction too large: the limit is {MAX_OPS} comparisons and {MAX_OPS} operations per \
         branch"
    )]
    TooManyOps,
    /// A transaction puts the same key twice, or both puts and deletes it.
    #[error("duplicate key in transaction: each key can be changed only once")]
    DuplicateKey,
    /// A request is invalid, for the given reason.
    #[error("{0}")]
    Invalid(&'static str),
    /// A put has `ignore_value` or `ignore_lease` set, but the key doesn't exist.
    #[error("key not found")]
    KeyNotFound,
    /// The revision is no longer retained.
    #[error("revisions before {revision} have been compacted: read the current state again")]
    Compacted {
        /// The oldest revision that can be read or watched.
        revision: i64,
    },
    /// The revision doesn't exist yet.
    #[error("the requested revision is newer than the current revision")]
    FutureRevision,
    /// The store has reached its quota.
    #[error("storage quota exceeded: delete keys or raise the quota")]
    NoSpace,
    /// The lease has expired or was revoked.
    #[error("lease not found: it has expired or was revoked")]
    LeaseNotFound,
    /// A lease with the requested id already exists.
    #[error("a lease with this id already exists")]
    LeaseExists,
    /// A lease's time to live is too long.
    #[error("lease TTL too large: the limit is 9,000,000,000 seconds")]
    LongLease,
    /// The lock that a fence refers to is no longer held.
    #[error("stale fencing token: the lock is no longer held")]
    Stale,
    /// The request id was already used for another request.
    #[error("request id was already used for a different request")]
    ReusedId,
    /// The request, or an earlier request with the same id, was applied, but its response was too
    /// large to keep.
    #[error("the request was applied, but its response was too large to keep")]
    Unrecorded,
    /// A restore was interrupted, so the store holds only part of the backup.
    #[error("incomplete store: a restore was interrupted; restore the backup again to replace it")]
    Incomplete,
    /// A setting's value isn't JSON of the expected type.
    #[error("invalid value for the setting's type: {reason}")]
    Type {
        /// The error from the JSON encoder or decoder.
        reason: String,
    },
    /// The shard doesn't own the key. Public calls never return this error: they retry until they
    /// reach the owner.
    #[error("the key is being moved to another shard")]
    Moving,
    /// No replica of the shard responded in time. The outcome is unknown.
    #[error("shard unavailable, the request may or may not have been applied: {reason}")]
    Unavailable {
        /// Why the last attempt failed.
        reason: String,
    },
    /// The Raft group failed to handle the call. The outcome is unknown unless the cause says
    /// otherwise.
    #[error(transparent)]
    Group(#[from] SubmitError),
}
