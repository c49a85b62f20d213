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

mod align;
mod defaults;
mod merged;
mod movable;
mod part;
mod reader;
mod shape;
mod types;
mod unknown;
mod update;
mod writer;

use std::{collections::BTreeSet, fmt};

use autosurgeon::{Hydrate, Reconcile};

use self::{
    defaults::Defaults,
    part::Part,
    reader::{Context, Reader},
    writer::{Place, Writer},
};
pub(super) use self::{
    merged::choose,
    movable::RANK,
    update::{Unwritten, Update},
};
pub use self::{
    movable::MovableList,
    types::{Counter, Text},
};
use super::{
    body::Body,
    content::{ObjId, Prop},
    edit::{Edit, EditError},
    hidden::HiddenEdit,
    template::Template,
    view::{View, ViewError},
};

/// Implements a `Reconciler`'s methods for plain values by its own method `scalar`.
macro_rules! scalar_methods {
    () => {
        super::scalar_methods!(boolean: bool, u64: u64, i64: i64, f64: f64);

        fn none(&mut self) -> std::result::Result<(), Self::Error> {
            self.scalar(Scalar::Null)
        }

        fn bytes<B: AsRef<[u8]>>(&mut self, value: B) -> std::result::Result<(), Self::Error> {
            self.scalar(value.as_ref().to_vec())
        }

        fn timestamp(&mut self, value: i64) -> std::result::Result<(), Self::Error> {
            self.scalar(Scalar::Timestamp(value))
        }

        fn str<S: AsRef<str>>(&mut self, value: S) -> std::result::Result<(), Self::Error> {
            self.scalar(value.as_ref())
        }
    };
    ($($method:ident: $type:ty),+) => {$(
        fn $method(&mut self, value: $type) -> std::result::Result<(), Self::Error> {
            self.scalar(value)
        }
    )+};
}
use scalar_methods;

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

/// Returns the keys and indices of a path, separated by slashes.
pub(super) fn path_text(steps: &[(ObjId, Prop)]) -> String {
    let step = |(_, prop): &(ObjId, Prop)| match prop {
        Prop::Key(key) => key.clone(),
        Prop::Index(index) => index.to_string(),
    };
    steps.iter().map(step).collect::<Vec<_>>().join("/")
}

impl ShapeError {
    /// Describes a mismatch at a key or index, or else at the root.
    fn at(view: &View<'_>, place: Option<(ObjId, Prop)>, reason: &dyn fmt::Display) -> Self {
        let path = place.and_then(|last| Some([view.ancestry(last.0).ok()?, vec![last]].concat()));
        let place = path.map_or_else(|| "the root".to_owned(), |path| path_text(&path));
        Self { place, reason: reason.to_string() }
    }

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
        self.hydrate_with(&Template::empty())
    }

    /// Reads the document as a typed value, with the defaults of a template's
    /// [migrations](crate::document::Template::migrate) for the fields that it lacks.
    ///
    /// # Errors
    /// The document doesn't match the type, or can't be read.
    pub fn hydrate_with<T: Hydrate>(&self, template: &Template) -> Result<T, TypedError> {
        self.read_typed(template, |reader| reader.hydrate())
    }

    /// Like [`hydrate_with`](Self::hydrate_with), but also returns what people wrote and the value
    /// doesn't show, because of a merge.
    ///
    /// # Errors
    /// The document doesn't match the type, or can't be read.
    pub fn hidden_from<T: Hydrate>(
        &self,
        template: &Template,
    ) -> Result<(T, Vec<HiddenEdit>), TypedError> {
        self.read_typed(template, |reader| {
            Ok((reader.hydrate()?, self.hidden_beside(Some(&reader.joined()))?))
        })
    }

    fn read_typed<T>(
        &self,
        template: &Template,
        read: impl FnOnce(&Reader<'_>) -> Result<T, TypedError>,
    ) -> Result<T, TypedError> {
        let whole = Part::find(self, ObjId::Root)?;
        let defaults = Defaults::of(&whole.gaps(self, template)?);
        let defaults = defaults.map_err(|error| ShapeError::at(self, None, &error))?;
        read(&whole.reader(self, &Context::new(self, defaults)))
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
        let place = Place::in_object(self, object, prop.into())?;
        let context = Context::new(self, None);
        Reader::new(self, &context, place.shown.as_ref()).at(object, &place.prop).hydrate()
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
        let context = Context::new(&self.view()?, None);
        Part::find(&self.view()?, ObjId::Root)?.write(self, &context, value)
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
        let place = Place::in_object(&self.view()?, object, prop.into())?;
        let context = Context::new(&self.view()?, None);
        let written = Writer { edit: self, context: &context }.write_in_order(place, value);
        written.map_err(|error| error.0)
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
        let context = Context::new(&edit.view()?, None).traced();
        Part::find(&edit.view()?, ObjId::Root)?.write(edit, &context, value)?;
        Ok::<_, EditError>(context.into_trace())
    })?;
    Ok((body, trace.open_maps))
}
