//! Compressing an app's files, each once.

use std::{
    io::Write as _,
    sync::{Mutex, MutexGuard, PoisonError},
};

use aether_mesh::BlobId;
use aether_node_api::problem::Problem;
use aether_node_frame::server::limiter::Limiter;
use axum::{
    body::{Body, Bytes, HttpBody as _, to_bytes},
    extract::Request,
    http::{HeaderValue, Method, StatusCode, header},
    response::Response,
};
use flate2::{Compression, write::GzEncoder};
use lru::LruCache;

use super::guard::text;

const MIN_FILE: u64 = 512;
const MAX_FILE: u64 = 32 << 20;
/// The limits of what stays in memory.
const MAX_CACHED_BYTES: usize = 32 << 20;
const MAX_CACHED_FILES: usize = 1024;
/// The number of files that are read and compressed at a time.
const MAX_WORKING: usize = 2;

pub(super) struct Compressor {
    /// By the hash of the content.
    recent: Mutex<LruCache<BlobId, Bytes>>,
    working: Limiter,
}

pub(super) fn takes_gzip(request: &Request) -> bool {
    let mut codings = text(request.headers(), "accept-encoding").unwrap_or_default().split(',');
    let is_gzip = |coding: &str| {
        let (name, weight) = coding.split_once(';').unwrap_or((coding, "q=1"));
        name.trim().eq_ignore_ascii_case("gzip")
            && weight.contains(|digit| matches!(digit, '1'..='9'))
    };
    request.method() == Method::GET && codings.any(is_gzip)
}

fn is_worth_it(response: &Response) -> bool {
    let kind = text(response.headers(), "content-type").unwrap_or_default();
    let kinds = ["text/", "javascript", "json", "xml", "wasm", "font/ttf", "font/otf"];
    let size = response.body().size_hint().exact().unwrap_or(0);
    response.status() == StatusCode::OK
        && (MIN_FILE..=MAX_FILE).contains(&size)
        && kinds.iter().any(|part| kind.contains(part))
}

impl Compressor {
    pub(super) fn new() -> Self {
        Self { recent: Mutex::new(LruCache::unbounded()), working: Limiter::new(MAX_WORKING) }
    }

    fn recent(&self) -> MutexGuard<'_, LruCache<BlobId, Bytes>> {
        self.recent.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Compresses a response, if the client [takes that](takes_gzip) and it is worth it.
    pub(super) async fn apply(
        &self,
        takes_gzip: bool,
        mut response: Response,
    ) -> Result<Response, Problem> {
        response.headers_mut().append(header::VARY, HeaderValue::from_static("accept-encoding"));
        if !takes_gzip || !is_worth_it(&response) {
            return Ok(response);
        }
        let (mut head, body) = response.into_parts();
        let id = text(&head.headers, "etag").and_then(|tag| tag.trim_matches('"').parse().ok());
        let cached = id.and_then(|id: BlobId| Some((id, self.recent().get(&id)?.clone())));
        let (id, packed) = match cached {
            Some(cached) => cached,
            None => self.pack(body).await?,
        };
        head.headers.insert(header::ETAG, format!("W/\"{id}\"").parse().expect("an id is ASCII"));
        head.headers.insert(header::CONTENT_ENCODING, HeaderValue::from_static("gzip"));
        head.headers.insert(header::CONTENT_LENGTH, packed.len().into());
        Ok(Response::from_parts(head, packed.into()))
    }

    async fn pack(&self, body: Body) -> Result<(BlobId, Bytes), Problem> {
        let _permit = self.working.admit().await?;
        let plain = to_bytes(body, usize::MAX).await.map_err(|error| {
            Problem::busy(format!(
                "failed to read the file: {error}; publish or open the app again"
            ))
        })?;
        let id = BlobId::of(&plain);
        if let Some(packed) = self.recent().get(&id) {
            return Ok((id, packed.clone()));
        }
        let packing = aether_task::spawn_blocking(move || {
            let mut encoder = GzEncoder::new(Vec::new(), Compression::default());
            encoder.write_all(&plain).and_then(|()| encoder.finish())
        });
        let packed = Bytes::from(packing.await.map_err(Problem::busy)?.map_err(Problem::busy)?);
        let mut recent = self.recent();
        recent.put(id, packed.clone());
        let mut bytes: usize = recent.iter().map(|(_, packed)| packed.len()).sum();
        while (bytes > MAX_CACHED_BYTES || recent.len() > MAX_CACHED_FILES)
            && let Some((_, oldest)) = recent.pop_lru()
        {
            bytes -= oldest.len();
        }
        Ok((id, packed))
    }
}
