//! Errors of using a store.

use aether_consensus::SubmitError;
use aether_mesh::memory::Exhausted;

use crate::machine::{MAX_KEY, MAX_OPS, MAX_REQUEST};

/// An error of a call to a store or a sharded map. Except for [`Group`](Self::Group),
/// [`Unavailable`](Self::Unavailable) and [`Unrecorded`](Self::Unrecorded), the call changed
/// nothing.
#[derive(Clone, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// A key is empty.
    #[error("a key has at least one byte")]
    EmptyKey,
    /// A key is too long.
    #[error("a key has at most {MAX_KEY} bytes")]
    LongKey,
    /// A request, or a value after an append, is too large.
    #[error("a request or value has at most {MAX_REQUEST} bytes")]
    TooLarge,
    /// A response would be too large.
    #[error("the response would be too large: read in pages, with a limit, and apart from writes")]
    LargeResponse,
    /// The node lacks the memory for the request or its response.
    #[error(transparent)]
    Memory(#[from] Exhausted),
    /// A transaction has too many comparisons or operations.
    #[error("a transaction has at most {MAX_OPS} comparisons, and as many operations per branch")]
    TooManyOps,
    /// A transaction puts a key and also puts or deletes it again.
    #[error("a transaction may change a key only once")]
    DuplicateKey,
    /// A request contradicts itself.
    #[error("{0}")]
    Invalid(&'static str),
    /// The key whose value or lease was to be kept doesn't exist.
    #[error("the key doesn't exist")]
    KeyNotFound,
    /// The revision is no longer retained.
    #[error("revisions before {revision} are compacted: read the current state again")]
    Compacted {
        /// The oldest revision that can be read or watched.
        revision: i64,
    },
    /// The revision doesn't exist yet.
    #[error("the revision lies in the future")]
    FutureRevision,
    /// The store has reached its quota.
    #[error("the store has reached its quota: delete keys, or raise it")]
    NoSpace,
    /// The lease has expired or was revoked.
    #[error("the lease has expired or was revoked")]
    LeaseNotFound,
    /// A lease with that id exists.
    #[error("a lease with that id exists")]
    LeaseExists,
    /// A lease's time to live is too long.
    #[error("a lease lives at most 9,000,000,000 seconds")]
    LongLease,
    /// The lock of a fence is no longer held.
    #[error("the lock was lost, so its token is stale")]
    Stale,
    /// The request id was already used for another request.
    #[error("that request id was used for a different request")]
    ReusedId,
    /// The request, or an earlier one with its id, took effect, but its response was too large to
    /// keep.
    #[error("the request has taken effect, but its response was too large to keep")]
    Unrecorded,
    /// The store holds only a part of a backup.
    #[error("restoring this store was interrupted: restore it again, in place of this one")]
    Incomplete,
    /// A setting's value isn't JSON of the expected type.
    #[error("the value doesn't fit the setting's type: {reason}")]
    Type {
        /// The reason.
        reason: String,
    },
    /// A shard doesn't own the key. Calls wait for the one that does, and never return this.
    #[error("the key is on its way to another shard")]
    Moving,
    /// No replica of a shard has answered in time. The outcome is unknown.
    #[error("the shard doesn't answer, and the outcome is unknown: {reason}")]
    Unavailable {
        /// The reason for which the last attempt failed.
        reason: String,
    },
    /// The group failed to answer. Unless the cause says otherwise, the outcome is unknown.
    #[error(transparent)]
    Group(#[from] SubmitError),
}
