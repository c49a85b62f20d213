//! Writing a document.
//!
//! An [`Edit`] is atomic: if its closure fails, nothing changes. Its writes are visible
//! immediately, become part of the next local change, and are reported as patches. Writes that
//! other replicas would reject as invalid are refused before they reach Automerge:
//!
//! | rejected | reason |
//! |---|---|
//! | values put or inserted into texts | a text holds characters, marks and blocks (B4) |
//! | incrementing a non-counter, or a counter in conflict with one | B7 |
//! | counters beyond ±2^53, increments beyond ±2^32 | A8: no sum overflows |
//! | keys over 1 KiB; mark names that are empty or over 128 bytes; mark values over 4 KiB | A7 |
//! | objects nested more than 64 deep | B4 |
//! | positions within a character | the operation would apply at another position |
//! | exceeding the size of a change | A2, A3; pending edits can be committed first |
//! | exceeding the weight of a document | B9 |
//!
//! A write to a location with conflicting values overwrites them all.

mod revert;
mod text;
mod write;

use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};

use super::{
    ActorId, Kind, MAX_COUNTER, MAX_INCREMENT, MAX_KEY,
    body::{Body, Broken, Call, Usage},
    content::{Content, Node, ObjId, OpRef, Prop, Scalar},
    patch::{Patch, PatchAction},
    rules::MAX_DEPTH,
    typed::ShapeError,
    undo::{DeletedItem, Inverse, Neighbours, Place},
    view::{View, ViewError},
};

/// An error editing a document.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum EditError {
    /// There is no such object.
    #[error("object not found")]
    NotFound,
    /// The object is of another kind, or doesn't support this kind of key or index.
    #[error("wrong object type for this operation")]
    WrongType,
    /// The value isn't a counter, or one of its concurrent values isn't.
    #[error("the value is not a counter")]
    NotACounter,
    /// An index is past the end or within a character, or a mark's range is empty.
    #[error("the position is out of range")]
    OutOfRange,
    /// A key, a value, the change or the document exceeds its limit.
    #[error("the key, value, change or document is too large")]
    TooLarge,
    /// Other replicas would reject the edit.
    #[error("unsupported edit: other replicas would reject it")]
    Unsupported,
    /// The document doesn't match the requested type.
    #[error(transparent)]
    Shape(#[from] ShapeError),
    /// An application error returned by the closure.
    #[error("{0}")]
    Custom(String),
    /// See [`Broken`].
    #[error(transparent)]
    Broken(#[from] Broken),
}

impl From<ViewError> for EditError {
    fn from(error: ViewError) -> Self {
        match error {
            ViewError::NotFound => Self::NotFound,
            ViewError::WrongType => Self::WrongType,
            ViewError::Broken(broken) => Self::Broken(broken),
        }
    }
}

/// The effects of an edit.
#[derive(Clone, Debug, Default)]
pub struct Edited {
    /// The patches to the visible content.
    pub patches: Vec<Patch>,
    /// The steps that revert the edit, for [`History`](super::undo::History).
    pub(super) inverse: Vec<Inverse>,
}

/// Write access to a document.
///
/// An edit is atomic: if its closure fails, nothing changes. Its writes are visible immediately.
/// Writes that other replicas would reject fail with an [`EditError`].
#[derive(Debug)]
pub struct Edit<'a> {
    body: &'a mut Body,
    done: Edited,
}

impl Body {
    /// Edits the document atomically. The edit is pending until the next [`commit`](Self::commit).
    ///
    /// If `edit` fails or panics, it is rolled back and the earlier pending edits are replayed,
    /// which takes as long as they originally did. A panic is propagated to the caller.
    pub fn edit<T, E: From<EditError>>(
        &mut self,
        edit: impl FnOnce(&mut Edit<'_>) -> Result<T, E>,
    ) -> Result<(T, Edited), E> {
        if self.is_broken() {
            return Err(EditError::Broken(Broken).into());
        }
        let before = self.savepoint();
        let mut writer = Edit { body: self, done: Edited::default() };
        let result = catch_unwind(AssertUnwindSafe(|| edit(&mut writer)));
        let done = writer.done;
        // The closure may have ignored an error that broke the document.
        if self.is_broken() {
            return match result {
                Err(panic) => resume_unwind(panic),
                Ok(_) => Err(EditError::Broken(Broken).into()),
            };
        }
        match result {
            Ok(Ok(value)) => Ok((value, done)),
            Ok(Err(error)) => {
                self.roll_back(&before).map_err(EditError::Broken)?;
                Err(error)
            }
            Err(panic) => {
                // The panic takes precedence over a failed rollback.
                let _ = self.roll_back(&before);
                resume_unwind(panic)
            }
        }
    }
}

impl Edit<'_> {
    pub(super) const fn body(&self) -> &Body {
        self.body
    }

    /// Returns the actor of this edit, which appears in the ids of everything it inserts.
    pub const fn actor(&self) -> ActorId {
        self.body.settings().actor
    }

    /// Returns a view of the current state, including this edit.
    pub fn view(&self) -> Result<View<'_>, Broken> {
        self.body.view()
    }

    /// Sets the value at a map key or list index.
    pub fn put(
        &mut self,
        object: ObjId,
        prop: impl Into<Prop>,
        value: impl Into<Scalar>,
    ) -> Result<(), EditError> {
        let (prop, value) = (prop.into(), value.into());
        check(&value)?;
        let before = self.values_at(object, &prop)?;
        if let [(Node::Scalar(current), _)] = &before[..]
            && *current == value
        {
            return Ok(());
        }
        let usage = Usage { values: value.bytes(), ..Usage::default() };
        self.set(object, prop.clone(), usage, before, Call::Put(object, prop, value))
    }

    /// Puts a new, empty object at a map key or list index, replacing any value there.
    pub fn put_object(
        &mut self,
        object: ObjId,
        prop: impl Into<Prop>,
        kind: Kind,
    ) -> Result<ObjId, EditError> {
        let prop = prop.into();
        let before = self.values_at(object, &prop)?;
        let depth = self.child_depth(object)?;
        let made = self.body.next_op();
        let usage = Usage { objects: 1, ..Usage::default() };
        self.set(object, prop.clone(), usage, before, Call::PutObject(object, prop, kind))?;
        self.body.pending_mut().record_object(made.counter, depth);
        Ok(ObjId::Made(made))
    }

    /// Inserts a value into a list, before the element at `index` or at the end.
    pub fn insert(
        &mut self,
        list: ObjId,
        index: usize,
        value: impl Into<Scalar>,
    ) -> Result<(), EditError> {
        let value = value.into();
        check(&value)?;
        let usage = Usage { values: value.bytes(), ..Usage::default() };
        let node = Node::Scalar(value.clone());
        self.insert_node(list, index, usage, node, Call::Insert(list, index, value))
    }

    /// Inserts a new, empty object into a list.
    pub fn insert_object(
        &mut self,
        list: ObjId,
        index: usize,
        kind: Kind,
    ) -> Result<ObjId, EditError> {
        let depth = self.child_depth(list)?;
        let made = ObjId::Made(self.body.next_op());
        let counter = self.body.next_op().counter;
        let usage = Usage { objects: 1, ..Usage::default() };
        let node = Node::Object(kind, made);
        self.insert_node(list, index, usage, node, Call::InsertObject(list, index, kind))?;
        self.body.pending_mut().record_object(counter, depth);
        Ok(made)
    }

    /// Puts a scalar or a whole tree at a key or index. Returns the created object, if any.
    pub fn put_content(
        &mut self,
        object: ObjId,
        prop: impl Into<Prop>,
        content: &Content,
    ) -> Result<Option<ObjId>, EditError> {
        let prop = prop.into();
        let made = match (content, content.kind()) {
            (Content::Scalar(value), _) => {
                self.put(object, prop, value.clone())?;
                None
            }
            (_, None) => None,
            (_, Some(kind)) => Some(self.put_object(object, prop, kind)?),
        };
        if let Some(made) = made {
            self.fill(made, content)?;
        }
        Ok(made)
    }

    /// Inserts a scalar or a whole tree into a list. Returns the created object, if any.
    pub fn insert_content(
        &mut self,
        list: ObjId,
        index: usize,
        content: &Content,
    ) -> Result<Option<ObjId>, EditError> {
        let made = match (content, content.kind()) {
            (Content::Scalar(value), _) => {
                self.insert(list, index, value.clone())?;
                None
            }
            (_, None) => None,
            (_, Some(kind)) => Some(self.insert_object(list, index, kind)?),
        };
        if let Some(made) = made {
            self.fill(made, content)?;
        }
        Ok(made)
    }

    /// Fills a new object. Recursion is bounded by the nesting limit.
    pub(super) fn fill(&mut self, object: ObjId, content: &Content) -> Result<(), EditError> {
        match content {
            Content::Scalar(_) => Ok(()),
            Content::Map(map) => map.iter().try_for_each(|(key, value)| {
                self.put_content(object, key.as_str(), value).map(drop)
            }),
            Content::List(list) => list
                .iter()
                .enumerate()
                .try_for_each(|(index, value)| self.insert_content(object, index, value).map(drop)),
            Content::Text(text) => self.splice_text(object, 0, 0, text),
        }
    }

    /// Deletes a map key if it exists, or the element at an index of a list or text.
    pub fn delete(&mut self, object: ObjId, prop: impl Into<Prop>) -> Result<(), EditError> {
        let prop = prop.into();
        match (self.view()?.kind(object)?, &prop) {
            (Kind::Map, Prop::Key(_)) => self.delete_at(object, &prop),
            (Kind::List, Prop::Index(index)) => self.delete_element(object, *index),
            (Kind::Text, Prop::Index(index)) => {
                let width = self.view()?.width(object, *index)?;
                self.splice_text(object, *index, width, "")
            }
            _ => Err(EditError::WrongType),
        }
    }

    /// Adds to a counter. Concurrent increments are summed.
    pub fn increment(
        &mut self,
        object: ObjId,
        prop: impl Into<Prop>,
        by: i64,
    ) -> Result<(), EditError> {
        let prop = prop.into();
        if by.unsigned_abs() > MAX_INCREMENT.unsigned_abs() {
            return Err(EditError::TooLarge);
        }
        let before = self.values_at(object, &prop)?;
        let counter = |node: &Node| matches!(node, Node::Scalar(Scalar::Counter(_)));
        let Some((_, winner)) = before.last().filter(|_| before.iter().all(|(n, _)| counter(n)))
        else {
            return Err(EditError::NotACounter);
        };
        let place = self.place(object, &prop, *winner)?;
        let inverse = Inverse::Added { object, place, counter: *winner, by };
        let more = Usage { values: 1, ..self.op_usage(&prop, before.len()) };
        self.write(more, Call::Increment(object, prop.clone(), by))?;
        if before.len() == 1 {
            self.emit(object, PatchAction::Increment { prop, by })?;
        } else {
            self.emit_put(object, prop)?;
        }
        self.done.inverse.push(inverse);
        Ok(())
    }
}

/// Checks that a counter's initial value is within the allowed range (rule A8).
fn check(value: &Scalar) -> Result<(), EditError> {
    match value {
        Scalar::Counter(start) if start.unsigned_abs() > MAX_COUNTER.unsigned_abs() => {
            Err(EditError::TooLarge)
        }
        _ => Ok(()),
    }
}
