//! Templates: the initial content of documents.
//!
//! Two users who both initialize an empty document would each create its lists and texts, and one
//! user's object would hide the other's under the same key. The initial content is therefore part
//! of a document's identity: every replica derives the same first change from a template, so that
//! change is never sent as one. Later versions of an application keep the template, and add fields
//! with [migrations](super::migration).

use super::{
    ActorId, ChangeHash, Kind as Object,
    body::{Body, CommitError, Refused, Settings},
    content::{ObjId, TextUnit},
    edit::{Edit, EditError},
    migration::Fields,
    weight::DEFAULT_LIMIT,
};
use crate::log::proto::{directory::Record, entry::Collection};

/// The actor id of every template. It can't collide with an author's actor id, which is a hash.
pub const ACTOR: ActorId = ActorId([0; 16]);

/// The key of the text in the [text template](Template::text).
pub const TEXT: &str = "text";

/// The initial content of a document, which is part of its identity.
///
/// Every replica derives the same objects from it. Later versions of an application keep the
/// template, and add fields with [`migrate`](Self::migrate).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Template {
    change: Option<(ChangeHash, Vec<u8>)>,
    pub(super) fields: Fields,
}

impl Template {
    /// Returns the template of an empty document.
    pub const fn empty() -> Self {
        Self { change: None, fields: Fields::none() }
    }

    /// Returns a template with one text, under the key [`TEXT`].
    pub fn text() -> Self {
        let made = Self::new(|edit| edit.put_object(ObjId::Root, TEXT, Object::Text).map(drop));
        made.expect("an empty text is within the document limits")
    }

    /// Creates a template by editing an empty document. The edit must be the same on every node: a
    /// different template yields a different document, even under the same name. To add fields,
    /// [migrate](Self::migrate) the first template.
    ///
    /// # Errors
    /// The edit fails, or doesn't fit in one change ([`EditError::TooLarge`]).
    pub fn new(
        edit: impl FnOnce(&mut Edit<'_>) -> Result<(), EditError>,
    ) -> Result<Self, EditError> {
        let settings = Settings { actor: ACTOR, unit: TextUnit::default(), limit: DEFAULT_LIMIT };
        let mut body = Body::new(settings);
        body.edit(edit)?;
        match body.commit(0) {
            Ok(change) => Ok(Self {
                change: change.map(|change| (change.hash, change.bytes)),
                fields: Fields::none(),
            }),
            Err(CommitError::Refused(_)) => Err(EditError::TooLarge),
            Err(CommitError::Broken(broken)) => Err(broken.into()),
        }
    }

    /// Creates a template from its first change, which another Automerge wrote as the actor 0.
    ///
    /// # Errors
    /// The change is invalid, has dependencies, or has another actor.
    pub fn from_change(change: &[u8]) -> Result<Self, Refused> {
        let settings = Settings { actor: ACTOR, unit: TextUnit::default(), limit: DEFAULT_LIMIT };
        let hash = Body::new(settings).take(change, &ACTOR, |_| true)?;
        Ok(Self { change: Some((hash, change.to_vec())), fields: Fields::none() })
    }

    /// Returns the collection id of the first document with this name and template.
    pub fn document(&self, name: &str) -> Collection {
        Record::new(name, self.change()).collection()
    }

    /// Returns the document's first change, or `None` for the empty template.
    pub fn change(&self) -> Option<(&ChangeHash, &[u8])> {
        self.change.as_ref().map(|(hash, bytes)| (hash, &bytes[..]))
    }
}
