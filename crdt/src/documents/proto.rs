//! Automerge documents that untrusted authors may write to.
//!
//! In reading order: the format of a [`change`]; validation against its causal past,
//! [`rules`] and [`weight`]; the in-memory document, [`body`]; reading and writing, [`content`],
//! [`view`], [`edit`], [`typed`], [`hidden`], [`patch`] and [`anchor`]; undoing local edits,
//! [`undo`]; branches, [`draft`]; the lifecycle, [`state`]; initial content, [`template`]; added
//! fields, [`migration`]; and copying, [`copy`]. [`op`] describes how entries carry changes.

pub mod anchor;
pub mod body;
pub mod content;
pub mod copy;
mod creation;
mod diff;
pub mod draft;
pub mod edit;
pub mod hidden;
mod index;
pub mod migration;
mod order;
pub mod patch;
pub mod rules;
pub mod state;
pub mod template;
pub mod typed;
pub mod undo;
pub mod view;
pub mod weight;

pub use self::{
    index::{Accepted, Index},
    rules::VoidReason,
};
pub use crate::log::proto::change::{
    self, Action, ActorId, Change, ChangeHash, Column, ColumnError, DecodeError, Key, Kind,
    MAX_CHUNK, MAX_COUNTER, MAX_DEPS, MAX_INCREMENT, MAX_KEY, MAX_MARK_NAME, MAX_MARK_VALUE,
    MAX_MARKS, MAX_MESSAGE, MAX_OP, MAX_OPERATIONS, MAX_TIME, ObjectId, OpId, Row, Rule, SLACK,
    Value, op,
};
