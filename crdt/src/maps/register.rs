//! Registers.

use std::{fmt, marker::PhantomData};

use serde::{Serialize, de::DeserializeOwned};

use super::{LookupError, WriteError, decode, encode};
use crate::{
    log::proto::{
        entry::Collection,
        map::{self, Action, Edit},
    },
    replication::Space,
};

/// A multi-value register in a space: one value, or several after concurrent writes.
#[derive(Clone)]
pub struct Register<V> {
    space: Space,
    collection: Collection,
    types: PhantomData<fn() -> V>,
}

impl<V> Register<V> {
    pub(crate) const fn new(space: Space, collection: Collection) -> Self {
        Self { space, collection, types: PhantomData }
    }
}

impl<V: Serialize + DeserializeOwned> Register<V> {
    /// Sets the value. Returns once locally durable.
    ///
    /// # Errors
    /// See [`WriteError`].
    pub async fn set(&self, value: &V) -> Result<(), WriteError> {
        self.edit(Action::Put(encode(value)?)).await
    }

    /// Removes the values observed by this node.
    ///
    /// # Errors
    /// See [`WriteError`].
    pub async fn clear(&self) -> Result<(), WriteError> {
        self.edit(Action::Remove).await
    }

    async fn edit(&self, action: Action) -> Result<(), WriteError> {
        self.space.edit(vec![Edit::new(self.collection, [], action)?]).await?;
        Ok(())
    }

    /// Returns the value; among concurrent values, the latest by hybrid time.
    ///
    /// # Errors
    /// See [`LookupError`].
    pub fn get(&self) -> Result<Option<V>, LookupError> {
        let (store, names) = (self.space.storage(), self.space.feeds());
        let alive = map::find(&self.collection, &[], store)?;
        alive.last(store, names)?.map(|latest| decode(&latest)).transpose()
    }

    /// Returns all concurrent values, the latest last.
    ///
    /// # Errors
    /// See [`LookupError`].
    pub fn all(&self) -> Result<Vec<V>, LookupError> {
        let found = map::get(&self.collection, &[], self.space.storage(), self.space.feeds())?;
        found.iter().map(|element| decode(&element.value)).collect()
    }
}

impl<V> fmt::Debug for Register<V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Register").field("space", &self.space).finish_non_exhaustive()
    }
}
