//! API types for documents.

mod client;
pub mod presence;

use aether_mesh::PeerId;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use utoipa::ToSchema;

/// A document, at a version.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct Document {
    /// The version, as the hex hashes of the heads (the changes that no other change depends on).
    /// Equal versions mean equal documents.
    pub version: Vec<String>,
    /// The full content. Counters and timestamps are numbers, and bytes are unpadded base64url.
    /// Concurrent values resolve to the same winner on all nodes.
    pub content: Value,
}

/// A document's state after a write.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct DocumentVersion {
    /// The new version, which is durable on this node.
    pub version: Vec<String>,
    /// Percentage of the size limit used, counting everything ever written. At 100 the document
    /// rejects writes; a copy starts without the history.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub full: Option<u8>,
}

/// The destination of a document copy.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct DocumentCopy {
    /// The copy's name, which must not have been written to yet.
    pub to: String,
}

/// A deletion and insertion at one position in a text.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct DocumentSplice {
    /// The position, in code points from the start.
    pub at: usize,
    /// Number of code points to delete at that position.
    #[serde(default)]
    pub delete: usize,
    /// The text to insert.
    #[serde(default)]
    pub insert: String,
}

/// The result of an undo or redo.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct DocumentTurn {
    /// Whether there was anything to undo or redo.
    pub done: bool,
}

/// A change in a document's history.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct DocumentChange {
    /// The change's hash, as used in versions.
    pub change: String,
    /// The author.
    #[schema(value_type = String)]
    pub author: PeerId,
    /// The time according to the author (RFC 3339).
    #[schema(example = "2026-11-22T01:05:46.000Z")]
    pub time: String,
    /// Number of operations.
    pub operations: usize,
    /// Hashes of the change's dependencies.
    pub deps: Vec<String>,
    /// Whether the change is in effect. Changes may be excluded if their author forked, that is,
    /// published conflicting histories, or while an earlier change is missing.
    pub counts: bool,
}

/// A change with the person or guest who made it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct AuthoredChange {
    /// The change.
    #[serde(flatten)]
    pub change: DocumentChange,
    /// Who made it, if that is known.
    pub user: Option<crate::spaces::SpaceUser>,
}

/// A document update. Each variant is sent as a server-sent event named after the variant.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(tag = "event", rename_all = "lowercase")]
pub enum DocumentEvent {
    /// The document changed.
    Patches {
        /// The cause of the change.
        origin: DocumentOrigin,
        /// Patches to apply, in order, to the previous content.
        patches: Vec<DocumentPatch>,
    },
    /// The subscriber lagged, or edits were rolled back. Read the document again.
    Missed,
}

impl DocumentEvent {
    /// Returns the event's name.
    #[doc(hidden)]
    pub const fn name(&self) -> &'static str {
        match self {
            Self::Patches { .. } => "patches",
            Self::Missed => "missed",
        }
    }
}

/// The cause of a change to a document.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum DocumentOrigin {
    /// An edit at this node.
    Local,
    /// An undo or redo at this node.
    Undo,
    /// Edits by other nodes.
    Remote,
    /// Changes were excluded because their author forked (published conflicting histories).
    Rebuilt,
}

/// A change to one object of a document.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct DocumentPatch {
    /// Keys and indices that lead to the object from the root.
    pub path: Vec<Value>,
    /// The operation on the object.
    #[serde(flatten)]
    pub action: DocumentAction,
}

/// An operation on an object. New objects are empty; their content follows in separate patches.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(tag = "action", rename_all = "snake_case")]
pub enum DocumentAction {
    /// A value was set at a key, or replaced at an index.
    Put {
        /// The key or index.
        at: Value,
        /// The new value.
        value: Value,
    },
    /// Elements were inserted into a list.
    Insert {
        /// Index of the first inserted element.
        at: usize,
        /// The inserted elements.
        values: Vec<Value>,
    },
    /// Characters were inserted into a text.
    Splice {
        /// Index of the first inserted character, in code points.
        at: usize,
        /// The inserted text.
        text: String,
    },
    /// A key was deleted.
    DeleteKey {
        /// The key.
        key: String,
    },
    /// Elements of a list, or code points of a text, were deleted.
    Delete {
        /// Index of the first deleted item.
        at: usize,
        /// Number of deleted items.
        length: usize,
    },
    /// A counter was incremented.
    Increment {
        /// The key or index.
        at: Value,
        /// The amount added.
        by: i64,
    },
}
