//! The types for reading and editing a document.
//!
//! An [`Edit`] writes a document and a [`View`] reads it. A [`Template`] is its initial content,
//! and a [`Patch`] describes an update.
//!
//! ```
//! use aether_crdt::document::{Kind, ObjId, Template};
//!
//! let template = Template::new(|edit| {
//!     let title = edit.put_object(ObjId::Root, "title", Kind::Text)?;
//!     edit.splice_text(title, 0, 0, "Untitled")
//! })?;
//! # Ok::<(), aether_crdt::document::EditError>(())
//! ```
//!
//! # Your own types
//!
//! Derive [`Hydrate`](trait@Hydrate) and [`Reconcile`](trait@Reconcile), and pass the initial value
//! to [`Template::of`] to get the document's template. [`Template::migrate`] adds fields in later
//! versions. The derived code refers to two crates, so depend on these releases:
//!
//! ```toml
//! [dependencies]
//! automerge = "0.12"
//! autosurgeon = "0.14"
//! ```
//!
//! # Writing and merging
//!
//! Only differences are written, through an [`Edit`] with its usual checks:
//!
//! | in the type | in the document | result of concurrent writes |
//! |---|---|---|
//! | a struct, a map with string keys | a map | merged field by field; fields unknown to the type are left unchanged |
//! | a `Vec` of a type with a `#[key]` | a list | merged: items are matched by key, and merge field by field |
//! | a `Vec` of a type without | a list | merged: items are matched by content, and merge field by field |
//! | [`MovableList`] | a list of ranks and values | merged: items merge field by field, also while they are moved |
//! | [`Text`] | a text | merged character by character |
//! | [`Counter`] | a counter | the sum |
//! | any other value, including `String` | a value | one wins; the other is retained as a [conflict](View::conflicts) until the field is written again |
//!
//! Lists, texts, maps and structs that two writers each create at the same key are read as one.
//! Structs stay apart if they began with different values, and so do tuples, counters and
//! replacements of another object. What is then left out is a [`HiddenEdit`].
//!
//! A `Vec` has no move: an item that changes its place is deleted and recreated, so concurrent
//! writes to it are hidden too. Use a [`MovableList`] for what users reorder.

#[doc(no_inline)]
pub use autosurgeon::{Hydrate, Reconcile};

#[cfg(feature = "net")]
#[doc(hidden)]
pub use crate::documents::diff_tokens;
pub use crate::documents::proto::{
    ActorId, ChangeHash, Kind,
    anchor::{Anchor, Bias},
    body::{Broken, Refused},
    content::{
        Content, Expand, Mark, Node, ObjId, OpRef, PLACEHOLDER, Prop, Scalar, Span, TextUnit,
    },
    copy::Source,
    edit::{Edit, EditError},
    hidden::{HiddenCause, HiddenEdit},
    patch::{Patch, PatchAction, PatchMismatch},
    state::Origin,
    template::{TEXT, Template},
    typed::{Counter, MovableList, ShapeError, Text, TypedError},
    view::{View, ViewError},
};
