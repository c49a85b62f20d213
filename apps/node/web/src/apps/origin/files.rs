//! An app's files. Each read is verified by hash, and what is damaged is fetched again.

use std::{
    num::NonZeroUsize,
    sync::{Mutex, PoisonError},
};

use aether_cdn::{Files, Origin as _};
use aether_mesh::{BlobId, Blobs};
use aether_node_api::problem::Problem;
use axum::{
    body::Body,
    extract::Request,
    http::{HeaderMap, StatusCode, request::Parts},
    response::Response,
};
use lru::LruCache;

use super::guard::text;
use crate::apps::invalid;

/// The number of folders whose lists of files stay in memory.
const MAX_CACHED: NonZeroUsize = NonZeroUsize::new(16).expect("16 is not zero");

pub(super) struct Folders {
    blobs: Blobs,
    recent: Mutex<LruCache<BlobId, Files>>,
}

pub(super) fn wants_page(headers: &HeaderMap) -> bool {
    text(headers, "accept").is_some_and(|accept| accept.contains("text/html"))
}

impl Folders {
    pub(super) fn new(blobs: Blobs) -> Self {
        Self { blobs, recent: Mutex::new(LruCache::new(MAX_CACHED)) }
    }

    fn open(&self, id: BlobId) -> Files {
        let mut recent = self.recent.lock().unwrap_or_else(PoisonError::into_inner);
        recent.get_or_insert(id, || Files::new(self.blobs.clone(), id)).clone()
    }

    /// Serves a file. For a page that the folder lacks, it tries the name with `.html`, and then
    /// `index.html`, for apps with routes.
    pub(super) async fn serve(&self, id: &str, request: Request) -> Result<Response, Problem> {
        let files = self.open(id.parse().map_err(invalid)?);
        let (mut head, _) = request.into_parts();
        let mut response = fetch(&files, head.clone()).await?;
        for path in [format!("{}.html", head.uri.path()), "/".to_owned()] {
            if response.status() == StatusCode::NOT_FOUND && wants_page(&head.headers) {
                head.uri = path.parse().map_err(invalid)?;
                response = fetch(&files, head.clone()).await?;
            }
        }
        Ok(response)
    }
}

async fn fetch(files: &Files, head: Parts) -> Result<Response, Problem> {
    let path = head.uri.path().to_owned();
    match files.fetch(Request::from_parts(head, aether_cdn::Body::empty())).await {
        Ok(response) => Ok(response.map(Body::new)),
        Err(error) => Err(Problem::busy(format!(
            "this node has no intact copy of {path}: {error}; publish or open the app again"
        ))),
    }
}
