//! An app's files. Each read is verified by hash, and what is damaged is fetched again.

use std::{
    num::NonZeroUsize,
    sync::{Mutex, PoisonError},
};

use aether_cdn::{Files, Origin as _};
use aether_mesh::{BlobId, Blobs};
use aether_node_api::{apps::AppSource, problem::Problem};
use axum::{
    Json,
    body::Body,
    extract::Request,
    http::{HeaderMap, StatusCode, request::Parts},
    response::{IntoResponse as _, Response},
};
use lru::LruCache;
use serde_json::json;

use super::guard::text;
use crate::apps::invalid;

/// The number of folders whose lists of files stay in memory.
const MAX_CACHED: NonZeroUsize = NonZeroUsize::new(64).expect("64 is not zero");

/// The header that names a version of the files.
const VERSION: &str = "aether-version";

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
    /// `index.html`, for apps with routes. Any other file may be one that an open page of an
    /// earlier release asks for.
    pub(super) async fn serve(
        &self,
        versions: &[String],
        request: Request,
    ) -> Result<Response, Problem> {
        let (mut head, _) = request.into_parts();
        let (version, earlier) = choose(versions, &head.headers)?;
        let mut response = self.fetch(version, head.clone()).await?;
        if wants_page(&head.headers) {
            for path in [format!("{}.html", head.uri.path()), "/".to_owned()] {
                if response.status() == StatusCode::NOT_FOUND {
                    head.uri = path.parse().map_err(invalid)?;
                    response = self.fetch(version, head.clone()).await?;
                }
            }
        } else if response.status() == StatusCode::NOT_FOUND {
            for version in earlier {
                let found = self.fetch(version, head.clone()).await.ok();
                if let Some(found) = found.filter(|found| found.status().is_success()) {
                    return Ok(found);
                }
            }
        }
        Ok(response)
    }

    async fn fetch(&self, version: &str, head: Parts) -> Result<Response, Problem> {
        let response = fetch(&self.open(version.parse().map_err(invalid)?), head).await?;
        // A page can read the second of these about itself.
        let marks = [
            (VERSION, version.to_owned()),
            ("server-timing", format!("aether;desc={version}")),
            ("vary", VERSION.to_owned()),
        ];
        Ok((marks, response).into_response())
    }

    /// Lists a version's files, so that a browser can store it whole.
    pub(super) async fn list(
        &self,
        source: &AppSource,
        versions: &[String],
        headers: &HeaderMap,
    ) -> Result<Response, Problem> {
        let (version, _) = choose(versions, headers)?;
        let list = self
            .blobs
            .collection(version.parse().map_err(invalid)?)
            .await
            .map_err(Problem::busy)?;
        let files = list.iter().map(|(name, file)| {
json!({ "path": format!("/{name}"), "hash": file.id.to_string(), "size": file.size })
});
        let files: Vec<_> = files.collect();
        let is_draft = matches!(source, AppSource::Draft(draft) if draft == version);
        Ok(Json(json!({ "version": version, "is_draft": is_draft, "files": files }))
            .into_response())
    }
}

/// Returns the version that a request names, or else the current one and those before it.
fn choose<'a>(
    versions: &'a [String],
    headers: &HeaderMap,
) -> Result<(&'a String, &'a [String]), Problem> {
    let Some(asked) = text(headers, VERSION) else {
        let none = || Problem::new(StatusCode::NOT_FOUND, "a development server has no versions");
        return versions.split_first().ok_or_else(none);
    };
    let gone =
        || Problem::new(StatusCode::GONE, "this version is no longer served: reload the page");
    Ok((versions.iter().find(|version| *version == asked).ok_or_else(gone)?, &[]))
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
