//! Writing the fields of a struct, or the entries of a map.

use std::{borrow::Cow, vec};

use automerge as am;
use autosurgeon::{
    Reconcile,
    reconcile::{LoadKey, MapReconciler},
};

use super::{Place, Result, WriteError, Writer};
use crate::documents::proto::{
    content::{Content, Scalar},
    typed::{
        merged::{JoinedMap, Shown, Twins},
        reader::to_automerge,
        shape::Shape,
    },
};

pub(in super::super) struct MapWriter<'a, 'e> {
    writer: Writer<'a, 'e>,
    twins: Twins,
    map: JoinedMap,
    /// Whether the value is an enum's variant, which lists the keys only to delete others.
    is_keyed: bool,
    /// The key that was deleted last, which `map` still has.
    deleted: Option<String>,
}

pub(super) fn to_value_ref(shown: &Shown) -> am::ValueRef<'static> {
    match shown {
        Shown::Scalar(value) => value.to_automerge().into(),
        Shown::Object(twins) => am::ValueRef::Object(twins.kind.to_automerge()),
    }
}

impl<'a, 'e> MapWriter<'a, 'e> {
    pub(super) fn new(writer: Writer<'a, 'e>, twins: &Twins, is_keyed: bool) -> Result<Self> {
        let map = JoinedMap::of(&writer.edit.view()?, twins)?;
        Ok(Self { writer, twins: twins.clone(), map, is_keyed, deleted: None })
    }

    fn place(&self, key: &str) -> Result<Place> {
        if self.deleted.as_deref() == Some(key) {
            let object = self.twins.winner;
            return Ok(Place { object, prop: key.into(), shown: None, rivals: Vec::new() });
        }
        Ok(Place::in_map(&self.writer.edit.view()?, &self.map, key)?)
    }

    /// Returns the value at a key, or else its default.
    fn shown(&self, key: &str) -> Result<Option<Shown>> {
        match self.place(key)?.shown {
            None => Ok(self.writer.context.default_at(self.twins.winner, key)?),
            shown => Ok(shown),
        }
    }

    /// Whether a value is left unwritten, because it equals or modifies an absent field's default.
    /// Any other value replaces the whole field, which needn't be created for that.
    fn is_put_off(&self, key: &str, value: &impl Reconcile) -> Result<bool> {
        let slot = (self.twins.winner, key.to_owned());
        let defaults = self.writer.context.defaults.as_ref();
        let Some(default) = defaults.and_then(|defaults| defaults.content(&slot)) else {
            return Ok(false);
        };
        let is_same_kind = match (default, Shape::of(value)) {
            (default, Ok(shape)) if *default == shape => return Ok(true),
            (Content::Map(_), Ok(Shape::Map(_)))
            | (Content::List(_), Ok(Shape::List(_)))
            | (Content::Text(_), Ok(Shape::Text(_)))
            | (
                Content::Scalar(Scalar::Counter(_)),
                Ok(Shape::Scalar(Scalar::Counter(_)) | Shape::Increment(_)),
            )
            | (_, Err(_)) => true,
            _ => false,
        };
        let is_modified =
            is_same_kind && !self.writer.is_other(self.shown(key)?.as_ref(), value)?;
        if is_modified {
            self.writer.context.note(|trace| trace.modified.insert(slot));
        }
        Ok(is_modified)
    }
}

impl MapReconciler for MapWriter<'_, '_> {
    type Error = WriteError;
    type EntriesIter<'a>
        = vec::IntoIter<(Cow<'a, str>, am::ValueRef<'a>)>
    where
        Self: 'a;

    /// An entry that can't be read is left out. The document is broken then, and the edit fails.
    fn entries(&self) -> Self::EntriesIter<'_> {
        let keys = if self.is_keyed { self.map.keys() } else { self.map.open() };
        self.writer.context.note(|trace| trace.open_maps.extend(self.map.members()));
        let entry = |key| Some((Cow::Borrowed(key), to_value_ref(&self.place(key).ok()?.shown?)));
        keys.into_iter().filter_map(entry).collect::<Vec<_>>().into_iter()
    }

    fn entry<P: AsRef<str>>(&self, key: P) -> Option<am::Value<'_>> {
        Some(to_automerge(&self.shown(key.as_ref()).ok()??).0)
    }

    fn put<R: Reconcile, P: AsRef<str>>(&mut self, key: P, value: R) -> Result<()> {
        let place = self.place(key.as_ref())?;
        if place.shown.is_none() && self.is_put_off(key.as_ref(), &value)? {
            return Ok(());
        }
        self.writer.write(place, &value)
    }

    fn delete<P: AsRef<str>>(&mut self, key: P) -> Result<()> {
        let key = key.as_ref();
        for (holder, _) in self.map.holders(key) {
            self.writer.edit.delete(holder, key)?;
        }
        self.deleted = Some(key.to_owned());
        Ok(())
    }

    fn hydrate_entry_key<'a, R: Reconcile, P: AsRef<str>>(
        &self,
        key: P,
    ) -> Result<LoadKey<R::Key<'a>>> {
        self.writer.key_of::<R>(self.shown(key.as_ref())?.as_ref())
    }
}
