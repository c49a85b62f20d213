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
//! to [`Template::of`] to get the document's template. [`typed`](crate::proto::document::typed)
//! describes how such values merge, and [`Template::migrate`] adds fields in later versions. The
//! derived code refers to two crates, so depend on these releases:
//!
//! ```toml
//! [dependencies]
//! automerge = "0.12"
//! autosurgeon = "0.14"
//! ```

#[doc(no_inline)]
pub use autosurgeon::{Hydrate, Reconcile};

#[cfg(feature = "net")]
#[doc(hidden)]
pub use crate::documents::diff_tokens;
pub use crate::documents::proto::{
    ChangeHash, Kind,
    anchor::{Anchor, Bias},
    content::{Content, Expand, Mark, Node, ObjId, OpRef, PLACEHOLDER, Prop, Scalar, Span},
    copy::Source,
    edit::{Edit, EditError},
    patch::{Patch, PatchAction, PatchMismatch},
    state::Origin,
    template::{TEXT, Template},
    typed::{Counter, MovableList, ShapeError, Text, TypedError},
    view::{View, ViewError},
};
