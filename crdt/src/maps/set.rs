//! Sets.

use std::{fmt, marker::PhantomData};

use super::{AsKey, Key, LookupError, Watch, WriteError};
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
pub struct Set<K, Q: ?Sized = K> {
    space: Space,
    collection: Collection,
    types: PhantomData<fn(&Q) -> K>,
}

impl<K> Set<K> {
    pub(crate) const fn new(space: Space, collection: Collection) -> Self {
        Self { space, collection, types: PhantomData }
    }

    /// Returns the same set, taking its keys in a [borrowed form](super::Map::borrowed).
    pub fn borrowed<Q: AsKey<K> + ?Sized>(self) -> Set<K, Q> {
        Set { space: self.space, collection: self.collection, types: PhantomData }
    }
}

impl<K, Q: ?Sized> Clone for Set<K, Q> {
    fn clone(&self) -> Self {
        Self { space: self.space.clone(), collection: self.collection, types: PhantomData }
    }
}

impl<K: Key, Q: AsKey<K> + ?Sized> Set<K, Q> {
    /// Adds an element. Returns once locally durable.
    ///
    /// # Errors
    /// See [`WriteError`].
    pub async fn insert(&self, element: &Q) -> Result<(), WriteError> {
        self.edit(element, Action::Put(Vec::new())).await
    }

    /// Removes the observed additions of an element. Returns once locally durable.
    ///
    /// # Errors
    /// See [`WriteError`].
    pub async fn remove(&self, element: &Q) -> Result<(), WriteError> {
        self.edit(element, Action::Remove).await
    }

    async fn edit(&self, element: &Q, action: Action) -> Result<(), WriteError> {
        let edit = Edit::new(self.collection, element.key_bytes(), action)?;
        self.space.edit(vec![edit]).await?;
        Ok(())
    }

    /// Whether the set contains an element.
    ///
    /// # Errors
    /// See [`LookupError`].
    pub fn contains(&self, element: &Q) -> Result<bool, LookupError> {
        let key = element.key_bytes();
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

impl<K, Q: ?Sized> fmt::Debug for Set<K, Q> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Set").field("space", &self.space).finish_non_exhaustive()
    }
}
