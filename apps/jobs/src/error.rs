//! Errors of jobs and pipelines.

use minicbor::{Decode, Encode};

/// An error of a call. The call had no effect, unless the error is [`Error::Unavailable`].
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error, Encode, Decode)]
#[non_exhaustive]
#[rustfmt::skip]
pub enum Error {
    /// The request is invalid.
    #[error("{0}")]
    #[n(0)] Invalid(#[n(0)] String),
    /// The signature is wrong, or its key isn't allowed.
    #[error("{0}")]
    #[n(1)] Forbidden(#[n(0)] String),
    /// There is no such job or pipeline.
    #[error("{0}")]
    #[n(2)] NotFound(#[n(0)] String),
    /// The request doesn't fit the current state.
    #[error("{0}")]
    #[n(3)] Conflict(#[n(0)] String),
    /// A disk failed or is full, or the broker has reached its quota.
    #[error("{0}")]
    #[n(4)] Storage(#[n(0)] String),
    /// The broker or a node didn't answer. **The outcome of a write is unknown.**
    #[error("{0}")]
    #[n(5)] Unavailable(#[n(0)] String),
}

impl From<aether_queue::Error> for Error {
    fn from(error: aether_queue::Error) -> Self {
        use aether_queue::Error::{Exists, NoSpace, NotFound, Stale, WrongLastSequence};
        let message = error.to_string();
        match error {
            NotFound(..) => Self::NotFound(message),
            Exists(..) | Stale(_) | WrongLastSequence(_) => Self::Conflict(message),
            NoSpace => Self::Storage(message),
            _ if error.is_transient() => Self::Unavailable(message),
            _ => Self::Invalid(message),
        }
    }
}

/// Fails with [`Error::Invalid`] unless a condition holds.
pub(crate) fn require(holds: bool, reason: impl FnOnce() -> String) -> Result<(), Error> {
    if holds { Ok(()) } else { Err(Error::Invalid(reason())) }
}
