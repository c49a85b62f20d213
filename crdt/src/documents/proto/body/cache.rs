//! Objects as they were last read, since a lookup in Automerge takes microseconds.
//!
//! *Invariant*: a cached object equals the current one. A write removes its object from the cache.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

use crate::documents::proto::{
    Kind,
    content::{Node, ObjId, OpRef},
    creation::Creation,
    view::ViewError,
};

/// The concurrent values at a key or index, sorted by operation. There is at least one.
pub(crate) type Values = Vec<(Node, OpRef)>;

/// What an object holds directly.
#[derive(Debug, PartialEq)]
pub(crate) enum Object {
    Map(BTreeMap<String, Values>),
    List(Vec<Values>),
    Text(String),
}

impl Object {
    pub(crate) const fn kind(&self) -> Kind {
        match self {
            Self::Map(_) => Kind::Map,
            Self::List(_) => Kind::List,
            Self::Text(_) => Kind::Text,
        }
    }

    /// Returns the values at a key of a map.
    pub(crate) fn at_key(&self, key: &str) -> Option<&Values> {
        let Self::Map(map) = self else { return None };
        map.get(key)
    }

    /// Returns the keys of a map with their values, or nothing for another kind.
    pub(crate) fn entries(&self) -> impl Iterator<Item = (&String, &Values)> {
        let map = if let Self::Map(map) = self { Some(map) } else { None };
        map.into_iter().flatten()
    }

    /// Returns the items of a list, or nothing for another kind.
    pub(crate) fn items(&self) -> &[Values] {
        if let Self::List(items) = self { items } else { &[] }
    }

    /// Returns a text, or nothing for another kind.
    pub(crate) fn text(&self) -> &str {
        if let Self::Text(text) = self { text } else { "" }
    }

    /// Returns the values of a map's keys or of a list's items.
    pub(crate) fn values(&self) -> impl Iterator<Item = &Values> {
        self.entries().map(|(_, values)| values).chain(self.items())
    }
}

/// Values by object, which are loaded on first use.
#[derive(Debug)]
pub(crate) struct ByObject<T>(Mutex<BTreeMap<ObjId, Arc<T>>>);

impl<T> Default for ByObject<T> {
    fn default() -> Self {
        Self(Mutex::default())
    }
}

impl<T> ByObject<T> {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<ObjId, Arc<T>>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn get_or_load(
        &self,
        object: ObjId,
        load: impl FnOnce() -> Result<T, ViewError>,
    ) -> Result<Arc<T>, ViewError> {
        if let Some(cached) = self.lock().get(&object) {
            return Ok(Arc::clone(cached));
        }
        let loaded = Arc::new(load()?);
        self.lock().insert(object, Arc::clone(&loaded));
        Ok(loaded)
    }

    pub(super) fn remove(&self, object: ObjId) {
        self.lock().remove(&object);
    }
}

#[derive(Debug, Default)]
pub(crate) struct Cache {
    pub(crate) objects: ByObject<Object>,
    /// Only those of committed objects, which never change.
    pub(crate) creations: ByObject<Creation>,
}
