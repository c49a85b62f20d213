//! Mapping documents to application types with [autosurgeon](https://docs.rs/autosurgeon/0.14). A
//! [`Hydrate`] type can be read from a document and a [`Reconcile`] type written to it. Both traits
//! can be derived.
//!
//! ```
//! use aether_crdt::proto::document::{
//!     body::Body,
//!     edit::EditError,
//!     typed::{Counter, Text},
//! };
//! use autosurgeon::{Hydrate, Reconcile};
//!
//! #[derive(Default, Hydrate, Reconcile)]
//! struct Board {
//!     title: String,
//!     cards: Vec<Card>,
//! }
//!
//! #[derive(Hydrate, Reconcile)]
//! struct Card {
//!     #[key]
//!     id: u64,
//!     text: Text,
//!     votes: Counter,
//! }
//!
//! # use aether_crdt::proto::document::{ActorId, body::Settings, weight::DEFAULT_LIMIT};
//! # let unit = Default::default();
//! # let settings = Settings { actor: ActorId([1; 16]), unit, limit: DEFAULT_LIMIT };
//! # let mut body = Body::new(settings);
//! body.edit::<_, EditError>(|edit| {
//!     let card = Card { id: 7, text: "groceries".into(), votes: Counter::default() };
//!     edit.reconcile(&Board { title: "to do".into(), cards: vec![card] })
//! })?;
//! body.edit::<_, EditError>(|edit| {
//!     let mut board: Board = edit.hydrate()?;
//!     board.cards[0].text.insert_str(0, "more ");
//!     board.cards[0].votes.add(1);
//!     edit.reconcile(&board)
//! })?;
//! let board: Board = body.view()?.hydrate()?;
//! assert_eq!(*board.cards[0].text, "more groceries");
//! assert_eq!(board.cards[0].votes.value(), 1);
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```
//!
//! [`document`](crate::document#writing-and-merging) says how such values merge.
//!
//! A document's [`update`](super::state::Document::update) does more than reading and reconciling.
//! It applies [migrations](super::migration), writes no default that wasn't modified, and moves the
//! fields that the type doesn't know along with their struct.
//!
//! The derived code refers to the crates `autosurgeon` and `automerge`, so the application must
//! depend on both: `automerge = "0.12"` and `autosurgeon = "0.14"`.
//!
//! `autosurgeon::Text` works too, but a hydrated one can't be moved elsewhere in the document
//! (autosurgeon panics). A moved `autosurgeon::Counter` loses its previous value.

mod defaults;
mod doc;
mod movable;
mod types;
mod unknown;
mod update;

use std::collections::BTreeSet;

use autosurgeon::{Hydrate, HydrateError, Reconcile, ReconcileError};

pub(super) use self::update::{Unwritten, Update};
use self::{defaults::Defaults, doc::Doc};
pub use self::{
    movable::MovableList,
    types::{Counter, Text},
};
use super::{
    body::Body,
    content::{ObjId, Prop},
    edit::{Edit, EditError},
    template::Template,
    view::{View, ViewError},
};

/// An error reading a typed value.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum TypedError {
    /// The content doesn't match the requested type.
    #[error(transparent)]
    Shape(#[from] ShapeError),
    /// The document can't be read, or there is no such object.
    #[error(transparent)]
    View(#[from] ViewError),
}

/// A mismatch between a document's content and the requested type.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the document does not match the expected type at {place}: {reason}")]
pub struct ShapeError {
    /// The path from the root: keys and indices separated by slashes.
    pub place: String,
    /// A description of the mismatch.
    pub reason: String,
}

impl ShapeError {
    fn empty() -> Self {
        let reason = "the document is empty; open it with `Space::document_from` and a \
                      `Template::of` the initial value, the same on every node";
        Self { place: "the root".to_owned(), reason: reason.to_owned() }
    }
}

impl From<TypedError> for EditError {
    fn from(error: TypedError) -> Self {
        match error {
            TypedError::Shape(mismatch) => Self::Shape(mismatch),
            TypedError::View(error) => error.into(),
        }
    }
}

impl View<'_> {
    /// Reads the document as a typed value. See [`document`](crate::document).
    ///
    /// # Errors
    /// The document doesn't match the type, or can't be read.
    pub fn hydrate<T: Hydrate>(&self) -> Result<T, TypedError> {
        Doc::new(self).read(|doc| autosurgeon::hydrate(doc))
    }

    /// Reads the document as a typed value, with the defaults of a template's
    /// [migrations](crate::document::Template::migrate) for the fields that it lacks.
    ///
    /// # Errors
    /// The document doesn't match the type, or can't be read.
    pub fn hydrate_with<T: Hydrate>(&self, template: &Template) -> Result<T, TypedError> {
        let mut doc = Doc::new(self);
        doc.defaults = Defaults::of(&template.fields.gaps(self)?)
            .map_err(|error| doc.shape_error(self, &error))?;
        doc.read(|doc| autosurgeon::hydrate(doc))
    }

    /// Reads the content at a key or index as a typed value. The type decides how to treat a
    /// missing value; `autosurgeon::MaybeMissing` accepts it.
    ///
    /// # Errors
    /// There is no such object, or the content doesn't match the type.
    pub fn hydrate_at<T: Hydrate>(
        &self,
        object: ObjId,
        prop: impl Into<Prop>,
    ) -> Result<T, TypedError> {
        self.kind(object)?;
        let (object, prop) = (object.to_automerge(), prop.into().to_automerge());
        Doc::new(self).read(|doc| autosurgeon::hydrate_prop(doc, &object, &prop))
    }
}

impl Edit<'_> {
    /// Reads the document, including this edit, as a typed value.
    ///
    /// # Errors
    /// The document doesn't match the type, or can't be read.
    pub fn hydrate<T: Hydrate>(&self) -> Result<T, EditError> {
        Ok(self.view()?.hydrate()?)
    }

    /// Updates the document to match a value. See [`document`](crate::document).
    ///
    /// # Errors
    /// The value isn't a struct or map, or an underlying [`Edit`] write fails.
    pub fn reconcile(&mut self, value: &impl Reconcile) -> Result<(), EditError> {
        Doc::new(self).write(|doc| autosurgeon::reconcile(doc, value))
    }

    /// Updates the content at a key or index to match a value.
    ///
    /// # Errors
    /// An underlying [`Edit`] write fails.
    pub fn reconcile_at(
        &mut self,
        object: ObjId,
        prop: impl Into<Prop>,
        value: &impl Reconcile,
    ) -> Result<(), EditError> {
        self.view()?.kind(object)?;
        let (object, prop) = (object.to_automerge(), prop.into().to_automerge());
        Doc::new(self).write(|doc| autosurgeon::reconcile_prop(doc, &object, &prop, value))
    }
}

impl Template {
    /// Creates a template from an initial value, which must be the same on every node and in every
    /// version of the application. Later versions [migrate](Self::migrate) it.
    ///
    /// # Errors
    /// The errors of [`Edit::reconcile`], or [`EditError::TooLarge`] if the value doesn't fit in
    /// one change.
    pub fn of(value: &impl Reconcile) -> Result<Self, EditError> {
        Self::new(|edit| edit.reconcile(value))
    }
}

/// Writes a value to a scratch document. Also returns the maps that aren't structs.
pub(super) fn sample(value: &impl Reconcile) -> Result<(Body, BTreeSet<ObjId>), EditError> {
    let mut body = defaults::scratch();
    let (trace, _) = body.edit(|edit| {
        edit.reconcile(value)?;
        // Only writing over existing content shows which maps have their keys listed.
        let mut doc = Doc::new(edit).traced();
        doc.write(|doc| autosurgeon::reconcile(doc, value))?;
        Ok::<_, EditError>(doc.into_trace())
    })?;
    Ok((body, trace.open_maps))
}

impl<'a> Doc<&'a View<'a>> {
    fn read<T>(
        &self,
        read: impl FnOnce(&Self) -> Result<T, HydrateError>,
    ) -> Result<T, TypedError> {
        let result = read(self);
        // The application type's trait implementation may have ignored the error.
        match (self.error.take(), result) {
            (Some(EditError::Broken(broken)), _) => Err(ViewError::Broken(broken).into()),
            (_, Ok(value)) => Ok(value),
            (_, Err(_)) if self.defaults.is_none() && self.inner.keys(ObjId::Root)?.is_empty() => {
                Err(ShapeError::empty().into())
            }
            (_, Err(error)) => Err(self.shape_error(self.inner, &error).into()),
        }
    }
}

impl<'a, 'b> Doc<&'a mut Edit<'b>> {
    fn write(
        &mut self,
        write: impl FnOnce(&mut Self) -> Result<(), ReconcileError>,
    ) -> Result<(), EditError> {
        let result = write(self);
        match (self.error.take(), result) {
            (Some(failure), _) => Err(failure),
            (None, Ok(())) => Ok(()),
            (None, Err(error)) => Err(self.shape_error(&self.inner.view()?, &error).into()),
        }
    }
}
