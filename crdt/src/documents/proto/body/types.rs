//! Settings, outputs and errors of an in-memory document.

use crate::documents::proto::{
    ActorId, ChangeHash, DecodeError, Rule, VoidReason, content::TextUnit,
};

/// Automerge panicked, so its state can no longer be trusted.
///
/// Every later call on this in-memory document returns this error. The document's changes remain
/// valid.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the in-memory document is corrupt")]
pub struct Broken;

/// The reason why a change was rejected.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refused {
    /// The change's encoding is invalid, so no replica accepts the entry that carries it.
    #[error("the change is malformed")]
    Malformed(#[source] DecodeError),
    /// The change is well-formed but invalid given its dependencies, so it is never applied.
    #[error("the change is invalid for this document")]
    Void(#[source] VoidReason),
    /// The change can't be validated because the in-memory document is broken.
    #[error(transparent)]
    Broken(#[from] Broken),
}

impl Refused {
    /// Returns the violated rule, if known.
    pub const fn rule(&self) -> Option<Rule> {
        match self {
            Self::Malformed(error) => Some(error.rule()),
            Self::Void(why) => Some(why.rule()),
            Self::Broken(Broken) => None,
        }
    }
}

/// An error committing pending edits. The edits are lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum CommitError {
    /// The change is invalid, and every replica would reject it.
    #[error("other replicas would reject the change")]
    Refused(#[source] Refused),
    /// See [`Broken`].
    #[error(transparent)]
    Broken(#[from] Broken),
}

/// Automerge failed to load a saved document.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the saved document is corrupt")]
pub struct LoadError;

/// A committed local change, encoded for replication.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Committed {
    /// The hash that identifies the change.
    pub hash: ChangeHash,
    /// The chunk.
    pub bytes: Vec<u8>,
}

/// The settings of an in-memory document.
#[derive(Clone, Copy, Debug)]
pub struct Settings {
    /// The actor for local edits. See [`ActorId::of`].
    pub actor: ActorId,
    /// The unit of text positions.
    pub unit: TextUnit,
    /// The maximum weight of the document, a measure of its size including history (rule B9).
    pub limit: u64,
}
