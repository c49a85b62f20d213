//! Maps.

use std::{fmt, marker::PhantomData, ops::Bound, ops::RangeBounds, sync::Arc};

use serde::{Serialize, de::DeserializeOwned};

use super::{
    AsKey, Author, Key, LookupError, Watch, WriteError, authors, decode, encode, name::MapName,
};
use crate::{
    log::proto::{
        entry::{Collection, Kind},
        id::Position,
        map::{self, Action, Edit, Element, Keys},
    },
    replication::Space,
};

/// A marker for a map's type parameters. The handle stores no values of these types.
type Types<K, V, Q> = PhantomData<fn(&Q) -> (K, V)>;

/// A replicated map in a space.
///
/// A put or removal only replaces the values that its node has observed, so concurrent writes are
/// all retained. [`get`](Self::get) returns the latest by hybrid logical time, [`all`](Self::all)
/// returns all of them, and the next put resolves the conflict.
///
/// Keys are limited to 1,024 bytes and values to about 1 MB. The map holds nothing in memory,
/// whatever its size. Reads use the local replica and block on disk I/O on a cache miss.
pub struct Map<K, V, Q: ?Sized = K> {
    space: Space,
    name: Arc<MapName>,
    collection: Collection,
    types: Types<K, V, Q>,
}

impl<K, V> Map<K, V> {
    pub(crate) fn new(space: Space, name: &str) -> Self {
        let collection = Collection::new(Kind::Map, name);
        Self { space, name: Arc::new(MapName::new(name)), collection, types: PhantomData }
    }

    /// Returns the same map, taking its keys in a borrowed form: `get("ada")` if they are strings.
    ///
    /// The key form is a parameter of the handle, not of each call, so that `get(&name.into())` can
    /// still infer its type.
    pub fn borrowed<Q: AsKey<K> + ?Sized>(self) -> Map<K, V, Q> {
        Map { space: self.space, name: self.name, collection: self.collection, types: PhantomData }
    }
}

impl<K, V, Q: ?Sized> Map<K, V, Q> {
    /// Returns the same map, with another type for its values.
    pub(super) fn with_values<W>(&self) -> Map<K, W, Q> {
        let Self { space, name, collection, .. } = self.clone();
        Map { space, name, collection, types: PhantomData }
    }
}

impl<K, V, Q: ?Sized> Clone for Map<K, V, Q> {
    fn clone(&self) -> Self {
        Self {
            space: self.space.clone(),
            name: self.name.clone(),
            collection: self.collection,
            types: PhantomData,
        }
    }
}

impl<K: Key, V: Serialize + DeserializeOwned, Q: AsKey<K> + ?Sized> Map<K, V, Q> {
    /// Sets the value of a key. Returns once locally durable, after one disk sync that concurrent
    /// writes share.
    ///
    /// # Errors
    /// See [`WriteError`].
    pub async fn put(&self, key: &Q, value: &V) -> Result<(), WriteError> {
        self.write(self.batch().put(key, value)?).await
    }

    /// Removes the observed values of a key, with the same durability as [`put`](Self::put). Writes
    /// nothing if the key is absent.
    ///
    /// # Errors
    /// See [`WriteError`].
    pub async fn remove(&self, key: &Q) -> Result<(), WriteError> {
        self.write(self.batch().remove(key)?).await
    }

    /// Starts a batch of changes to this map.
    pub fn batch(&self) -> MapBatch<K, V, Q> {
        MapBatch { collection: self.collection, edits: Vec::new(), types: PhantomData }
    }

    /// Writes a batch, which becomes visible and durable on this node atomically. Peers see it
    /// entry by entry, each with up to 65,536 changes and 1 MiB.
    ///
    /// # Errors
    /// See [`WriteError`].
    pub async fn write(&self, batch: MapBatch<K, V, Q>) -> Result<(), WriteError> {
        if batch.edits.iter().any(|edit| *edit.action() != Action::Remove) {
            self.name.list(&self.space).await?;
        }
        if !batch.edits.is_empty() {
            self.space.edit(batch.edits).await?;
        }
        Ok(())
    }

    /// Returns the value of a key; among concurrent values, the latest by hybrid time.
    ///
    /// # Errors
    /// See [`LookupError`].
    pub fn get(&self, key: &Q) -> Result<Option<V>, LookupError> {
        let (store, names) = (self.space.storage(), self.space.feeds());
        let alive = map::find(&self.collection, &key.key_bytes(), store)?;
        alive.last(store, names)?.map(|latest| decode(&latest)).transpose()
    }

    /// Returns all concurrent values of a key, the latest last.
    ///
    /// # Errors
    /// See [`LookupError`].
    pub fn all(&self, key: &Q) -> Result<Vec<V>, LookupError> {
        self.elements(key)?.iter().map(|element| decode(&element.value)).collect()
    }

    /// Iterates lazily over a range of keys in ascending order, each with its latest value.
    /// `rev()` starts at the end, and reads no more than it returns.
    ///
    /// # Errors
    /// Each item may be a [`LookupError`].
    pub fn range(
        &self,
        keys: impl RangeBounds<K>,
    ) -> impl DoubleEndedIterator<Item = Result<(K, V), LookupError>> {
        // A key's successor is the key followed by a zero byte.
        let successor = |key: &K| [&key.to_key()[..], &[0]].concat();
        let from = match keys.start_bound() {
            Bound::Included(key) => key.to_key(),
            Bound::Excluded(key) => successor(key),
            Bound::Unbounded => Vec::new(),
        };
        let below = match keys.end_bound() {
            Bound::Included(key) => Some(successor(key)),
            Bound::Excluded(key) => Some(key.to_key()),
            Bound::Unbounded => None,
        };
        let keys = match &below {
            Some(below) => Keys::Range { from: &from, below },
            None => Keys::From(&from),
        };
        self.scan(keys)
    }

    /// Iterates over the keys with the given byte prefix, like [`range`](Self::range).
    ///
    /// # Errors
    /// Each item may be a [`LookupError`].
    pub fn prefix(
        &self,
        prefix: impl AsRef<[u8]>,
    ) -> impl DoubleEndedIterator<Item = Result<(K, V), LookupError>> {
        self.scan(Keys::Prefix(prefix.as_ref()))
    }

    /// Iterates over all keys and values, like [`range`](Self::range).
    ///
    /// # Errors
    /// Each item may be a [`LookupError`].
    pub fn iter(&self) -> impl DoubleEndedIterator<Item = Result<(K, V), LookupError>> {
        self.scan(Keys::All)
    }

    /// Like [`write`](Self::write), and records the values' [author](Self::author): a guest of this
    /// node, or else its own user. That costs a signature and a second key for each.
    ///
    /// # Errors
    /// As for `write`.
    pub async fn write_as(
        &self,
        mut batch: MapBatch<K, V, Q>,
        guest: Option<&str>,
    ) -> Result<(), WriteError> {
        for index in 0..batch.edits.len() {
            let byline =
                authors::byline(&self.space, &batch.edits[index], guest.unwrap_or_default());
            batch.edits.push(byline?);
            tokio::task::coop::consume_budget().await;
        }
        self.write(batch).await
    }

    /// Returns who wrote the value that [`get`](Self::get) returns. Once a compaction has moved a
    /// value, that is known only if it was written by [`write_as`](Self::write_as).
    ///
    /// # Errors
    /// The store can't be read.
    pub fn author(&self, key: &Q) -> Result<Option<Author>, LookupError> {
        Ok(authors::read(&self.space, &self.collection, &key.key_bytes())?)
    }

    /// Watches for changes from now on, or after a position reached by an earlier watch.
    pub fn watch(&self, after: Option<Position>) -> Watch<K> {
        Watch::new(self.space.clone(), self.collection, after)
    }

    fn scan(
        &self,
        keys: Keys<'_>,
    ) -> impl DoubleEndedIterator<Item = Result<(K, V), LookupError>> + use<'_, K, V, Q> {
        let (store, names) = (self.space.storage(), self.space.feeds());
        let (from, below) = map::bounds(&self.collection, keys);
        store.rows(&from, below.as_deref()).filter_map(|row| {
            let item = row.and_then(|row| map::read_row(&self.collection, row, store));
            let latest = item.and_then(|(key, alive)| Ok((key, alive.last(store, names)?)));
            let (key, latest) = match latest {
                Ok((key, latest)) => (key, latest?),
                Err(error) => return Some(Err(error.into())),
            };
            let key = K::from_key(&key).ok_or(LookupError::Key);
            Some(key.and_then(|key| Ok((key, decode(&latest)?))))
        })
    }

    fn elements(&self, key: &Q) -> Result<Vec<Element>, LookupError> {
        let key = key.key_bytes();
        Ok(map::get(&self.collection, &key, self.space.storage(), self.space.feeds())?)
    }
}

impl<K, V, Q: ?Sized> fmt::Debug for Map<K, V, Q> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Map").field("space", &self.space).finish_non_exhaustive()
    }
}

/// A batch of changes to a map, written together by [`Map::write`].
pub struct MapBatch<K, V, Q: ?Sized = K> {
    collection: Collection,
    edits: Vec<Edit>,
    types: Types<K, V, Q>,
}

impl<K: Key, V: Serialize, Q: AsKey<K> + ?Sized> MapBatch<K, V, Q> {
    /// Sets the value of a key.
    ///
    /// # Errors
    /// The key or the value is too large, or can't be encoded.
    pub fn put(mut self, key: &Q, value: &V) -> Result<Self, WriteError> {
        let action = Action::Put(encode(value)?);
        self.edits.push(Edit::new(self.collection, key.key_bytes(), action)?);
        Ok(self)
    }

    /// Removes the values observed at a key when the batch is written.
    ///
    /// # Errors
    /// The key is too long.
    pub fn remove(mut self, key: &Q) -> Result<Self, WriteError> {
        self.edits.push(Edit::new(self.collection, key.key_bytes(), Action::Remove)?);
        Ok(self)
    }

    /// Returns the number of changes.
    pub fn len(&self) -> usize {
        self.edits.len()
    }

    /// Whether the batch has no changes.
    pub fn is_empty(&self) -> bool {
        self.edits.is_empty()
    }
}

impl<K, V, Q: ?Sized> Clone for MapBatch<K, V, Q> {
    fn clone(&self) -> Self {
        Self { collection: self.collection, edits: self.edits.clone(), types: PhantomData }
    }
}

impl<K, V, Q: ?Sized> fmt::Debug for MapBatch<K, V, Q> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("MapBatch").field("edits", &self.edits.len()).finish_non_exhaustive()
    }
}
