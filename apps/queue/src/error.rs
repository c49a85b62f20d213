//! Errors returned by broker calls.

use std::fmt;

use aether_consensus::SubmitError;
use aether_mesh::memory::Exhausted;
use serde::{Deserialize, Serialize};

/// An error from a broker call. The call had no effect, unless the error is [`Error::Unavailable`].
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Error {
    /// No object of this kind has this name.
    #[error("{0} {1} not found")]
    NotFound(Kind, String),
    /// An object of this kind and name already exists with different settings.
    #[error("{0} {1} already exists with different settings: update it, or choose another name")]
    Exists(Kind, String),
    /// The request is invalid, for the given reason.
    #[error("{0}")]
    Invalid(String),
    /// A stream's settings forbid the request.
    #[error(transparent)]
    Stream(#[from] Rule),
    /// The expected last sequence number didn't match. Contains the actual number.
    #[error("wrong last sequence: {0}")]
    WrongLastSequence(u64),
    /// The expected last message id didn't match. Contains the actual id.
    #[error("wrong last msg ID: {0}")]
    WrongLastId(String),
    /// The lease has ended, or the task is not in the state that the request needs.
    #[error("{0}")]
    Stale(String),
    /// The named queue has reached its `max_depth`.
    #[error("queue {0} is full: try again later, or raise its max_depth")]
    Full(String),
    /// The broker has reached its quota.
    #[error("the broker is full: delete messages or dead tasks, or raise its quota")]
    NoSpace,
    /// Too many requests are pending on this node.
    #[error("the broker is busy, too many pending requests: try again in a second")]
    Busy,
    /// The broker didn't answer, for the given reason. **The outcome of a write is unknown.**
    #[error("the broker is unavailable: {0}")]
    Unavailable(String),
}

impl From<Exhausted> for Error {
    fn from(refusal: Exhausted) -> Self {
        match refusal {
            Exhausted::TooLarge { .. } => Self::Invalid(refusal.to_string()),
            _ => Self::Busy,
        }
    }
}

/// The kinds of objects in a broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
#[expect(missing_docs, reason = "the names are self-explanatory")]
pub enum Kind {
    Stream,
    Consumer,
    Message,
    Queue,
    Task,
    Worker,
    Schedule,
}

impl fmt::Display for Kind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&format!("{self:?}").to_lowercase())
    }
}

/// A stream limit or setting that a request violates.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error, Serialize, Deserialize)]
#[non_exhaustive]
#[expect(missing_docs, reason = "the messages describe the variants")]
pub enum Rule {
    #[error("subjects overlap with an existing stream")]
    Overlap,
    #[error("maximum messages exceeded")]
    MaxMessages,
    #[error("maximum bytes exceeded")]
    MaxBytes,
    #[error("maximum messages per subject exceeded")]
    MaxPerSubject,
    #[error("message size exceeds maximum allowed")]
    MaxMessageSize,
    #[error("maximum consumers limit reached")]
    MaxConsumers,
    #[error("invalid operation on sealed stream")]
    Sealed,
    #[error("message delete not permitted")]
    DenyDelete,
    #[error("stream purge not permitted")]
    DenyPurge,
    #[error("rollup not permitted")]
    DenyRollup,
    #[error("per-message TTL is disabled")]
    DenyTtl,
    #[error("a consumer of a work queue stream must use the explicit ack policy")]
    WorkQueueAck,
    #[error("a consumer of a work queue stream must use the deliver policy all")]
    WorkQueueStart,
    #[error("filters overlap with another consumer of this work queue stream: share that consumer")]
    WorkQueueOverlap,
}

impl Error {
    /// Whether the same request may succeed a little later.
    pub const fn is_transient(&self) -> bool {
        matches!(self, Self::Busy | Self::Unavailable(_) | Self::Full(_))
    }

    /// Marks the error as coming from a write. If the broker didn't answer, the message then adds
    /// that the outcome is unknown.
    pub(crate) fn of_write(self) -> Self {
        match self {
            Self::Unavailable(why) => Self::Unavailable(format!("{why}; the outcome is unknown")),
            error => error,
        }
    }
}

impl From<SubmitError> for Error {
    fn from(error: SubmitError) -> Self {
        match error {
            SubmitError::Busy => Self::Busy,
            SubmitError::Refused { reason } => Self::Invalid(reason),
            SubmitError::Expired => {
                Self::Unavailable("timed out waiting for a majority of its voters".into())
            }
            SubmitError::Store(cause) => Self::Unavailable(cause.to_string()),
            error => Self::Unavailable(error.to_string()),
        }
    }
}

/// Fails with [`Error::Invalid`] unless a condition holds.
pub(crate) fn require(holds: bool, reason: &str) -> Result<(), Error> {
    if holds { Ok(()) } else { Err(Error::Invalid(reason.to_owned())) }
}

/// Like [`require`], but builds the message only on failure.
pub(crate) fn require_with(holds: bool, reason: impl FnOnce() -> String) -> Result<(), Error> {
    if holds { Ok(()) } else { Err(Error::Invalid(reason())) }
}

pub(crate) fn missing(kind: Kind, name: &(impl ToString + ?Sized)) -> Error {
    Error::NotFound(kind, name.to_string())
}
