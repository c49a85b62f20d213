//! Counters.

use std::{fmt, marker::PhantomData};

use super::{AsKey, Key, LookupError, Watch, WriteError};
use crate::{
    log::proto::{
        entry::Collection,
        id::Position,
        map::{Action, Edit, counter},
    },
    replication::Space,
};

/// A collection of counters, one per key, each starting at 0. Concurrent increments are summed.
pub struct Counter<K, Q: ?Sized = K> {
    space: Space,
    collection: Collection,
    types: PhantomData<fn(&Q) -> K>,
}

impl<K> Counter<K> {
    pub(crate) const fn new(space: Space, collection: Collection) -> Self {
        Self { space, collection, types: PhantomData }
    }

    /// Returns the same counter, taking its keys in a [borrowed form](super::Map::borrowed).
    pub fn borrowed<Q: AsKey<K> + ?Sized>(self) -> Counter<K, Q> {
        Counter { space: self.space, collection: self.collection, types: PhantomData }
    }
}

impl<K, Q: ?Sized> Clone for Counter<K, Q> {
    fn clone(&self) -> Self {
        Self { space: self.space.clone(), collection: self.collection, types: PhantomData }
    }
}

impl<K: Key, Q: AsKey<K> + ?Sized> Counter<K, Q> {
    /// Adds to a counter; a negative number subtracts. Returns once locally durable.
    ///
    /// # Errors
    /// See [`WriteError`]. The sum of one node's increments must fit in 64 bits.
    pub async fn add(&self, key: &Q, more: i64) -> Result<(), WriteError> {
        self.edit(key, Action::Add(more)).await
    }

    /// Resets a counter to 0 as observed by this node. A concurrent increment survives, along with
    /// everything its node added earlier.
    ///
    /// # Errors
    /// See [`WriteError`].
    pub async fn reset(&self, key: &Q) -> Result<(), WriteError> {
        self.edit(key, Action::Reset).await
    }

    async fn edit(&self, key: &Q, action: Action) -> Result<(), WriteError> {
        let edit = Edit::new(self.collection, key.key_bytes(), action)?;
        self.space.edit(vec![edit]).await?;
        Ok(())
    }

    /// Returns the sum of all nodes' increments.
    ///
    /// # Errors
    /// See [`LookupError`].
    pub fn get(&self, key: &Q) -> Result<i128, LookupError> {
        Ok(counter::value(&self.collection, &key.key_bytes(), self.space.storage())?)
    }

    /// Watches for changes from now on, or after a position reached by an earlier watch.
    pub fn watch(&self, after: Option<Position>) -> Watch<K> {
        Watch::new(self.space.clone(), self.collection, after)
    }
}

impl<K, Q: ?Sized> fmt::Debug for Counter<K, Q> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Counter").field("space", &self.space).finish_non_exhaustive()
    }
}
