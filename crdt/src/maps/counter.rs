//! Counters.

use std::{fmt, marker::PhantomData};

use super::{Key, KeyRef, LookupError, Watch, WriteError};
use crate::{
    log::proto::{
        entry::Collection,
        id::Position,
        map::{Action, Edit, counter},
    },
    replication::Space,
};

/// A collection of counters, one per key, each starting at 0. Concurrent increments are summed.
#[derive(Clone)]
pub struct Counter<K> {
    space: Space,
    collection: Collection,
    types: PhantomData<fn() -> K>,
}

impl<K> Counter<K> {
    pub(crate) const fn new(space: Space, collection: Collection) -> Self {
        Self { space, collection, types: PhantomData }
    }
}

impl<K: Key> Counter<K> {
    /// Adds to a counter; a negative number subtracts. Returns once locally durable.
    ///
    /// # Errors
    /// See [`WriteError`]. The total added by one node must fit in 64 bits.
    pub async fn add<'k, Q: ?Sized>(&self, key: &'k Q, more: i64) -> Result<(), WriteError>
    where
        &'k Q: KeyRef<K>,
    {
        self.edit(key.key_bytes(), Action::Add(more)).await
    }

    /// Resets a counter to 0 as observed by this node. A concurrent increment survives, along with
    /// everything its node added earlier.
    ///
    /// # Errors
    /// See [`WriteError`].
    pub async fn reset<'k, Q: ?Sized>(&self, key: &'k Q) -> Result<(), WriteError>
    where
        &'k Q: KeyRef<K>,
    {
        self.edit(key.key_bytes(), Action::Reset).await
    }

    async fn edit(&self, key: Vec<u8>, action: Action) -> Result<(), WriteError> {
        let edit = Edit::new(self.collection, key, action)?;
        self.space.edit(vec![edit]).await?;
        Ok(())
    }

    /// Returns the sum of all nodes' increments.
    ///
    /// # Errors
    /// See [`LookupError`].
    pub fn get<'k, Q: ?Sized>(&self, key: &'k Q) -> Result<i128, LookupError>
    where
        &'k Q: KeyRef<K>,
    {
        Ok(counter::value(&self.collection, &key.key_bytes(), self.space.storage())?)
    }

    /// Watches for changes from now on, or after a position reached by an earlier watch.
    pub fn watch(&self, after: Option<Position>) -> Watch<K> {
        Watch::new(self.space.clone(), self.collection, after)
    }
}

impl<K> fmt::Debug for Counter<K> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Counter").field("space", &self.space).finish_non_exhaustive()
    }
}
