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
    proto::{document::template::Template, entry::Collection, id::SpaceId},
};
use lru::LruCache;

/// Maximum number of cached handles.
const MAX_CACHED: NonZeroUsize = NonZeroUsize::new(64).expect("64 is not zero");

/// Handles of the most recently used documents.
pub(crate) struct DocumentCache(Mutex<LruCache<(SpaceId, Collection), (Space, Document)>>);

impl Default for DocumentCache {
    fn default() -> Self {
        Self(Mutex::new(LruCache::new(MAX_CACHED)))
    }
}

impl DocumentCache {
    /// Opens a document whose initial content is an empty text.
    pub(super) fn open(&self, space: &Space, name: &str) -> Document {
        self.open_from(space, name, &Template::text())
    }

    /// Opens a document. A full cache evicts the least recently used handle.
    pub(super) fn open_from(&self, space: &Space, name: &str, template: &Template) -> Document {
        let mut cache = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let key = (space.id(), template.document(name));
        // A cached handle is stale if its space was closed and reopened.
        if let Some((_, document)) = cache.get(&key).filter(|(space, _)| !space.is_left()) {
            return document.clone();
        }
        let document = space.document_from(name, template);
        cache.put(key, (space.clone(), document.clone()));
        document
    }
}
