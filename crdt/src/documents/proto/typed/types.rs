//! Field types whose concurrent writes are merged.

use std::ops::{Deref, DerefMut};

use automerge::ObjId;
use autosurgeon::{
    Hydrate, HydrateError, ReadDoc, Reconcile, Reconciler,
    reconcile::{CounterReconciler as _, NoKey, TextReconciler as _},
};

/// A text field. Concurrent edits are merged character by character.
///
/// Use it like a `String`. Only the difference from the document's text is written, as with
/// [`Edit::update_text`](super::Edit::update_text), so unchanged text keeps its marks.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Text(String);

impl From<&str> for Text {
    fn from(text: &str) -> Self {
        Self(text.into())
    }
}

impl From<String> for Text {
    fn from(text: String) -> Self {
        Self(text)
    }
}

impl From<Text> for String {
    fn from(text: Text) -> Self {
        text.0
    }
}

impl Deref for Text {
    type Target = String;

    fn deref(&self) -> &String {
        &self.0
    }
}

impl DerefMut for Text {
    fn deref_mut(&mut self) -> &mut String {
        &mut self.0
    }
}

impl Hydrate for Text {
    fn hydrate_text<D: ReadDoc>(doc: &D, text: &ObjId) -> Result<Self, HydrateError> {
        Ok(Self(doc.text(text)?))
    }
}

impl Reconcile for Text {
    type Key<'a> = NoKey;

    fn reconcile<R: Reconciler>(&self, mut reconciler: R) -> Result<(), R::Error> {
        reconciler.text()?.update(&self.0)
    }
}

/// A counter field. Concurrent increments are summed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Counter(i64);

impl Counter {
    /// Creates a counter with an initial value.
    pub const fn new(value: i64) -> Self {
        Self(value)
    }

    /// Returns the current value.
    pub const fn value(self) -> i64 {
        self.0
    }

    /// Adds to the counter, saturating at the bounds of `i64`. A document accepts increments of up
    /// to about 4 billion at a time.
    pub const fn add(&mut self, by: i64) {
        self.0 = self.0.saturating_add(by);
    }
}

impl Hydrate for Counter {
    fn hydrate_counter(value: i64) -> Result<Self, HydrateError> {
        Ok(Self(value))
    }
}

impl Reconcile for Counter {
    type Key<'a> = NoKey;

    fn reconcile<R: Reconciler>(&self, mut reconciler: R) -> Result<(), R::Error> {
        // Setting an existing counter increments it by the difference.
        reconciler.counter()?.set(self.0)
    }
}
