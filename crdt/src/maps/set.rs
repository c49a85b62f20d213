//! Sets.

use std::{fmt, marker::PhantomData};

use super::{Key, LookupError, Watch, WriteError};
use crate::{
    log::proto::{
        entry::Collection,
        id::Position,
        map::{self, Action, Edit, Keys},
    },
    replication::Space,
};

/// An observed-remove set in a space. A removal only affects additions that its node has observed,
/// so a concurrent addition wins.
#[derive(Clone)]
pub struct Set<K> {
    space: Space,
    collection: Collection,
    types: PhantomData<fn() -> K>,
}

impl<K> Set<K> {
    pub(crate) const fn new(space: Space, collection: Collection) -> Self {
        Self { space, collection, types: PhantomData }
    }
}

impl<K: Key> Set<K> {
    /// Adds an element. Returns once locally durable.
    ///
    /// # Errors
    /// See [`WriteError`].
    pub async fn insert(&self, element: &K) -> Result<(), WriteError> {
        self.edit(element, Action::Put(Vec::new())).await
    }

    /// Removes the observed additions of an element. Returns once locally durable.
    ///
    /// # Errors
    /// See [`WriteError`].
    pub async fn remove(&self, element: &K) -> Result<(), WriteError> {
        self.edit(element, Action::Remove).await
    }

    async fn edit(&self, element: &K, action: Action) -> Result<(), WriteError> {
        let edit = Edit::new(self.collection, element.to_key(), action)?;
        self.space.edit(vec![edit]).await?;
        Ok(())
    }

    /// Whether the set contains an element.
    ///
    /// # Errors
    /// See [`LookupError`].
    pub fn contains(&self, element: &K) -> Result<bool, LookupError> {
        let key = element.to_key();
        Ok(!map::find(&self.collection, &key, self.space.storage())?.is_empty())
    }

    /// Iterates lazily over all elements in ascending order.
    ///
    /// # Errors
    /// Each item may be a [`LookupError`].
    pub fn iter(&self) -> impl Iterator<Item = Result<K, LookupError>> {
        let all = map::scan(&self.collection, Keys::All, self.space.storage());
        all.map(|item| K::from_key(&item?.0).ok_or(LookupError::Key))
    }

    /// Watches for changes from now on, or after a position reached by an earlier watch.
    pub fn watch(&self, after: Option<Position>) -> Watch<K> {
        Watch::new(self.space.clone(), self.collection, after)
    }
}

impl<K> fmt::Debug for Set<K> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Set").field("space", &self.space).finish_non_exhaustive()
    }
}
