//! Configuration, outputs and results of a document.

use std::time::Duration;

use crate::documents::proto::{
    ActorId, ChangeHash, VoidReason,
    body::{Committed, Refused, Settings},
    patch::Patch,
};

/// The configuration of a document.
#[derive(Clone, Copy, Debug)]
pub struct Config {
    /// The settings of the in-memory document.
    pub settings: Settings,
    /// How long edits are coalesced into one change. Automerge uses 150 to 270 bytes of memory per
    /// change. Zero makes every edit a separate change.
    pub coalesce: Duration,
    /// How long remote changes are collected into one batch, which delays their visibility.
    pub gather: Duration,
    /// Maximum gap between edits to one object that are undone together.
    pub undo_pause: Duration,
    /// Maximum total size of the changes waiting for dependencies, in bytes.
    pub max_waiting: usize,
}

impl Config {
    /// Returns the defaults: coalesce edits for 100 ms, batch remote changes for 20 ms, group undo
    /// within 500 ms, and buffer at most 16 MiB of waiting changes.
    pub const fn new(settings: Settings) -> Self {
        Self {
            settings,
            coalesce: Duration::from_millis(100),
            gather: Duration::from_millis(20),
            undo_pause: Duration::from_millis(500),
            max_waiting: 16 << 20,
        }
    }
}

/// The cause of an update to the visible content.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Origin {
    /// A local edit.
    Local,
    /// Undo or redo.
    Undo,
    /// Remote changes.
    Remote,
    /// The document was rebuilt without changes that were invalidated.
    Rebuilt,
}

/// An action for the driver.
#[derive(Clone, Debug, PartialEq)]
pub enum Output {
    /// Append this local change, written by this actor, to this node's feed.
    Append(ActorId, Committed),
    /// Send these patches to subscribers.
    Patches(Origin, Vec<Patch>),
    /// A change failed validation: flag it in the history, and retain its log entry.
    Void(ChangeHash, VoidReason),
    /// Pending edits were rolled back because every replica would reject them: notify the user.
    Lost(Refused),
    /// Automerge panicked and the document was unloaded: [reload](super::Document::wake) it from
    /// its last snapshot and its entries. If the same changes cause another panic, leave it closed.
    /// Pending edits are lost.
    Broken,
}

/// The outcome of receiving a change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Received {
    /// The change is applied, or will be with the next batch.
    Taken,
    /// The change is waiting for its dependencies, or for a log entry that carries it and has those
    /// dependencies in its causal past.
    Waiting,
    /// The change failed validation and will never be applied.
    Void(VoidReason),
    /// The buffer of waiting changes is full. Retry after other changes have arrived.
    Full,
    /// The document is unloaded. Retry once it is loaded.
    Asleep,
}

/// The saved state of an unloaded document.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SavedDocument {
    /// The snapshot for [`Document::wake`](super::Document::wake).
    pub file: Vec<u8>,
    /// The changes that no other depends on.
    pub heads: Vec<ChangeHash>,
    /// Received changes that aren't in the snapshot and must be received again after loading it.
    pub missing: Vec<ChangeHash>,
}
