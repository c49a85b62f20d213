//! A cache of document handles across requests.
//!
//! A document is released when its last handle is dropped. Without the cache, each request would
//! load it from disk and couldn't undo the previous request's edit. An unused document still closes
//! after a minute, even if its handle is cached.

use std::{
    num::NonZeroUsize,
    sync::{Mutex, PoisonError},
};

use aether_crdt::{
    Document, Space,
    proto::{document::template::Template, id::SpaceId},
};
use lru::LruCache;

/// Maximum number of cached handles.
const MAX_CACHED: NonZeroUsize = NonZeroUsize::new(64).expect("64 is not zero");

/// Handles of the most recently used documents.
pub(crate) struct DocumentCache(Mutex<LruCache<(SpaceId, String), (Space, Document)>>);

impl Default for DocumentCache {
    fn default() -> Self {
        Self(Mutex::new(LruCache::new(MAX_CACHED)))
    }
}

impl DocumentCache {
    /// Opens a document whose initial content is an empty text. A full cache evicts the least
    /// recently used handle.
    pub(super) fn open(&self, space: &Space, name: &str) -> Document {
        let mut cache = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let key = (space.id(), name.to_owned());
        // A cached handle is stale if its space was closed and reopened.
        if let Some((_, document)) = cache.get(&key).filter(|(space, _)| !space.is_left()) {
            return document.clone();
        }
        let document = space.document_from(name, &Template::text());
        cache.put(key, (space.clone(), document.clone()));
        document
    }
}
