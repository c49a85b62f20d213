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
    Document, DocumentError, Space,
    proto::{document::template::Template, entry::Collection, id::SpaceId},
};
use lru::LruCache;

/// Maximum number of cached handles.
const MAX_CACHED: NonZeroUsize = NonZeroUsize::new(64).expect("64 is not zero");

/// Handles of the most recently used documents.
pub(crate) struct DocumentCache(Mutex<LruCache<(SpaceId, Collection), Document>>);

impl Default for DocumentCache {
    fn default() -> Self {
        Self(Mutex::new(LruCache::new(MAX_CACHED)))
    }
}

impl DocumentCache {
    /// Opens the document that has a name. That is the text, if there are several or none.
    pub(super) async fn find(&self, space: &Space, name: &str) -> Result<Document, DocumentError> {
        let templates = templates_of(space, name).await?;
        let text = Template::text();
        match &templates[..] {
            [only] => Ok(self.open_from(space, name, only)),
            all if all.is_empty() || all.contains(&text) => Ok(self.open_from(space, name, &text)),
            all => Err(DocumentError::Ambiguous { name: name.to_owned(), count: all.len() }),
        }
    }

    /// Opens a document. A full cache evicts the least recently used handle.
    pub(super) fn open_from(&self, space: &Space, name: &str, template: &Template) -> Document {
        // Handles of one document share its task, which the cached one keeps running.
        let document = space.document_from(name, template);
        let mut cache = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        cache.put((space.id(), document.id()), document.clone());
        document
    }
}

/// Returns the templates of the documents that have a name.
pub(super) async fn templates_of(
    space: &Space,
    name: &str,
) -> Result<Vec<Template>, DocumentError> {
    let space = space.clone();
    let name = name.to_owned();
    let reading = aether_task::spawn_blocking(move || space.templates_of(&name));
    reading.await.map_err(|_| DocumentError::Closed)?
}
