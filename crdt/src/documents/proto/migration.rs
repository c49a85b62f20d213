//! Migrations: the fields that later versions of an application add to its documents.
//!
//! ```
//! use aether_crdt::document::{Hydrate, Reconcile, Template, Text};
//!
//! #[derive(Default, Reconcile)]
//! struct NoteV1 {
//!     body: Text,
//! }
//!
//! #[derive(Default, Hydrate, Reconcile)]
//! struct Note {
//!     body: Text,
//!     tags: Vec<String>,
//! }
//!
//! let first = Template::of(&NoteV1::default())?;
//! let second = first.clone().migrate(&Note::default())?;
//! assert_eq!(first.document("diary"), second.document("diary"));
//! # Ok::<(), aether_crdt::document::EditError>(())
//! ```
//!
//! A field that a document lacks reads as its default, and isn't written until it is modified. So
//! upgrading writes nothing, and a default never overwrites a concurrent edit.
//!
//! If two replicas each created a new list, one list would hide the other. A list, text, map or
//! counter is therefore created by a [derived change](super::change::derived), a function of the
//! parent map, the key and the default. Replicas derive the same change, and so edit the same
//! object. A struct is created empty, and its fields one by one, so versions that give it different
//! fields agree too. The change travels with the first edit, and readers need no migration.
//!
//! Each derived change takes one of a document's 4,096 actors. In a document with 1,024 actors,
//! fields below a `*` are created by ordinary edits. So is a field that was created and deleted.

mod derive;
#[cfg(feature = "net")]
mod kinship;

use std::collections::{BTreeMap, BTreeSet};

use autosurgeon::Reconcile;

pub(super) use self::derive::derive;
use super::{
    Kind,
    content::{Content, Node, ObjId, Prop, Scalar},
    edit::EditError,
    template::Template,
    typed::{self, ShapeError},
    view::{View, ViewError},
};

/// The step of a path that stands for all items of a list or values of a map.
const EACH: &str = "*";

/// A key of a map.
pub(super) type Slot = (ObjId, String);

/// A field that a document lacks.
#[derive(Clone, Debug)]
pub(super) struct Gap {
    /// The value that the field reads as.
    pub(super) default: Content,
    /// The value that the field is created with.
    pub(super) initial: Content,
    pub(super) cause: Cause,
}

/// What says that a field should exist.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Cause {
    /// A migration, for one place in the document.
    Migration,
    /// A migration, for any number of items.
    ItemMigration,
    /// The application's type, which supplies a missing value.
    Type,
}

/// The fields that a document lacks.
pub(super) type Gaps = BTreeMap<Slot, Gap>;

/// Whether concurrent edits of a value are merged, provided that they edit the same one.
pub(super) const fn is_mergeable(content: &Content) -> bool {
    match content {
        Content::Scalar(value) => matches!(value, Scalar::Counter(_)),
        Content::Map(_) | Content::List(_) | Content::Text(_) => true,
    }
}

/// The migrations at and below one place in a document.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Fields {
    /// The value that this field is created with; `None` if it is only on the way to others.
    initial: Option<Content>,
    named: BTreeMap<String, Self>,
    each: Option<Box<Self>>,
}

// `Fields::add` refuses NaN, the only value that differs from itself.
impl Eq for Fields {}

impl Template {
    /// Adds the fields of a newer version of the type, at any depth, with the values in `defaults`.
    /// The template still opens the same documents. A field that a document lacks reads as its
    /// default, and isn't written until it is modified.
    ///
    /// Keep a counter's default the same in all versions. If several
    /// migrations have a field, the first one counts. Texts must be this crate's
    /// [`Text`](typed::Text).
    ///
    /// # Errors
    /// `defaults` isn't a struct, holds a NaN, or is too large.
    pub fn migrate(self, defaults: &impl Reconcile) -> Result<Self, EditError> {
        self.migrate_at("", defaults)
    }

    /// [Migrates](Self::migrate) structs that the document's default value doesn't contain, such as
    /// the items of a list. `path` is keys separated by slashes, where `*` is every item of a list
    /// or value of a map: `"columns/*/cards/*"`.
    ///
    /// # Errors
    /// As [`migrate`](Self::migrate).
    pub fn migrate_at(mut self, path: &str, defaults: &impl Reconcile) -> Result<Self, EditError> {
        let mut fields = &mut self.fields;
        for step in path.split('/').filter(|step| !step.is_empty()) {
            fields = match step {
                EACH => &mut **fields.each.get_or_insert_default(),
                key => fields.named.entry(key.to_owned()).or_default(),
            };
        }
        let (body, open_maps) = typed::sample(defaults)?;
        if open_maps.contains(&ObjId::Root) {
            return Err(refusal(path, "a migration needs a struct, not a map or an enum"));
        }
        fields.add(&body.view()?, ObjId::Root, &open_maps)?;
        Ok(self)
    }
}

fn refusal(place: &str, reason: &str) -> EditError {
    let place = if place.is_empty() { "the root" } else { place };
    ShapeError { place: place.to_owned(), reason: reason.to_owned() }.into()
}

fn has_nan(content: &Content) -> bool {
    match content {
        Content::Scalar(value) => matches!(value, Scalar::F64(number) if number.is_nan()),
        Content::Map(map) => map.values().any(has_nan),
        Content::List(items) => items.iter().any(has_nan),
        Content::Text(_) => false,
    }
}

impl Fields {
    pub(super) const fn none() -> Self {
        Self { initial: None, named: BTreeMap::new(), each: None }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.named.is_empty() && self.each.is_none()
    }

    /// Adds the fields of a struct. The keys of `open_maps` are data, not fields.
    fn add(
        &mut self,
        view: &View<'_>,
        map: ObjId,
        open_maps: &BTreeSet<ObjId>,
    ) -> Result<(), EditError> {
        for (key, node) in view.entries(map)? {
            let field = self.named.entry(key.clone()).or_default();
            let initial = match node {
                Node::Object(Kind::Map, inner) if !open_maps.contains(&inner) => {
                    field.add(view, inner, open_maps)?;
                    Content::map()
                }
                node => view.content_of(node)?,
            };
            if has_nan(&initial) {
                return Err(refusal(&key, "a default can't be NaN; use an `Option`"));
            }
            field.initial.get_or_insert(initial);
        }
        Ok(())
    }

    /// Adds the defaults that a value lacks.
    fn complete(&self, content: &mut Content) {
        if let Some(each) = &self.each {
            match content {
                Content::Map(map) => map.values_mut().for_each(|value| each.complete(value)),
                Content::List(items) => items.iter_mut().for_each(|item| each.complete(item)),
                Content::Scalar(_) | Content::Text(_) => {}
            }
        }
        let Content::Map(map) = content else { return };
        for (key, field) in &self.named {
            if let Some(mut value) = map.remove(key).or_else(|| field.initial.clone()) {
                field.complete(&mut value);
                map.insert(key.clone(), value);
            }
        }
    }

    /// Finds the fields that a document lacks. Visits only the migrated places.
    pub(super) fn gaps(&self, view: &View<'_>) -> Result<Gaps, ViewError> {
        self.gaps_at(view, &[], &[ObjId::Root])
    }

    /// Finds the fields that are absent in and below the objects at a path.
    pub(super) fn gaps_at(
        &self,
        view: &View<'_>,
        path: &[Prop],
        objects: &[ObjId],
    ) -> Result<Gaps, ViewError> {
        let mut all = vec![(self, Cause::Migration)];
        for step in path {
            let below = all.into_iter().flat_map(|(fields, cause)| {
                let named = if let Prop::Key(key) = step { fields.named.get(key) } else { None };
                let each = fields.each.as_deref().map(|each| (each, Cause::ItemMigration));
                each.into_iter().chain(named.map(|named| (named, cause)))
            });
            all = below.collect();
        }
        let mut gaps = Gaps::new();
        for (fields, cause) in all {
            objects.iter().try_for_each(|object| fields.find(view, *object, cause, &mut gaps))?;
        }
        Ok(gaps)
    }

    fn find(
        &self,
        view: &View<'_>,
        id: ObjId,
        cause: Cause,
        gaps: &mut Gaps,
    ) -> Result<(), ViewError> {
        if self.is_empty() {
            return Ok(());
        }
        let object = view.object(id)?;
        if let Some(each) = &self.each {
            for item in object.values().flatten().filter_map(|(node, _)| node.object()) {
                each.find(view, item, Cause::ItemMigration, gaps)?;
            }
        }
        for (key, field) in self.named.iter().filter(|_| object.kind() == Kind::Map) {
            if let Some(values) = object.at_key(key) {
                let mut inner = values.iter().filter_map(|(node, _)| node.object());
                inner.try_for_each(|inner| field.find(view, inner, cause, gaps))?;
            } else if let Some(initial) = field.initial.clone() {
                let mut default = initial.clone();
                field.complete(&mut default);
                gaps.insert((id, key.clone()), Gap { default, initial, cause });
            }
        }
        Ok(())
    }
}
