//! Requests between the edges of a site.

use aether_core::{BlobId, Domain};
use aether_mesh::{Failure as Refusal, PeerId, blobs::Entry};
use ciborium::Value;
use futures::{StreamExt as _, future, stream};
use http::{HeaderMap, HeaderName, Request, Response, StatusCode, header};
use http_body_util::BodyExt as _;
use serde::{Deserialize, Serialize};

use super::{Edge, PEER_TIMEOUT, SiteOrigin};
use crate::{
    body::{Body, Failure},
    files,
    origin::{Origin, Storable},
    server::sanitize,
    wire::{decode_fields, encode_fields},
};

const RANK: Domain = Domain::new("aether 2026-12 cdn rank v1");
/// Maximum size of a body sent inline between edges. Larger ones are sent as blobs.
const MAX_INLINE: usize = 256 << 10;
/// Maximum number of pages fetched concurrently while warming.
const MAX_PREFETCHES: usize = 8;
/// The header for directives targeted at CDN caches (RFC 9213).
pub(super) const CONTROL: HeaderName = HeaderName::from_static("cdn-cache-control");

/// A request to another edge: a path, and the headers that the response may depend on.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct PeerRequest {
    path: String,
    fields: Vec<(String, Value)>,
    /// Digest of the sender's view of the source and purges.
    digest: u64,
}

/// A response from another edge.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct PeerResponse {
    status: u16,
    fields: Vec<(String, Value)>,
    body: PeerBody,
}

#[derive(Debug, Serialize, Deserialize)]
enum PeerBody {
    /// The complete body, inline.
    Whole(Value),
    /// The id of a blob, and its size.
    Blob(String, u64),
    /// No body: the response is large and unshareable, or the edges' digests differ.
    Nothing,
}

impl Edge {
    /// Returns the edge that fetches `path` from the origin, or `None` if it is this one. All edges
    /// pick the same owner by rendezvous hashing (Thaler and Ravishankar, "A Name-Based Mapping
    /// Scheme for Rendezvous", 1996).
    async fn owner(&self, path: &str) -> Option<PeerId> {
        let me = self.inner.node.id();
        let rank = |peer: &PeerId| RANK.hash(&[&peer.to_bytes()[..], path.as_bytes()].concat());
        let others = self.peers().await.into_iter();
        others.chain([me]).max_by_key(rank).filter(|owner| *owner != me)
    }

    /// Handles a request from another edge.
    pub(super) async fn on_get(&self, req: PeerRequest) -> Result<PeerResponse, Refusal> {
        let failed = |error: Failure| Refusal::new(1, error.to_string());
        if req.digest != self.state().digest {
            return Ok(PeerResponse { status: 200, fields: Vec::new(), body: PeerBody::Nothing });
        }
        let mut request = Request::new(Body::empty());
        *request.uri_mut() = req.path.parse().map_err(|_| failed("it is no path".into()))?;
        *request.headers_mut() = decode_fields(req.fields).map_err(failed)?;
        // The response is stored for everyone, so it must depend on the path, not the caller.
        let request = sanitize(request, self.host());
        let response = self.inner.cache.answer(request, &self.origin().map_err(failed)?).await;
        let (parts, body) = response.into_parts();
        let is_shared = is_stored(&parts.headers);
        let size = http_body::Body::size_hint(&body);
        let mut reply = PeerResponse {
            status: parts.status.as_u16(),
            fields: encode_fields(&parts.headers),
            body: PeerBody::Nothing,
        };
        if !is_shared && size.upper().is_none_or(|most| most > MAX_INLINE as u64) {
            return Ok(reply);
        }
        let bytes = body.collect().await.map_err(failed)?.to_bytes();
        reply.body = if bytes.len() <= MAX_INLINE {
            PeerBody::Whole(Value::Bytes(bytes.into()))
        } else {
            let added = self.inner.node.blobs().add_bytes(bytes).await;
            let added = added.map_err(|error| failed(error.into()))?;
            PeerBody::Blob(added.id().to_string(), added.size())
        };
        Ok(reply)
    }

    /// Fetches the paths that aren't cached yet, and returns those that couldn't be stored.
    pub(super) async fn prefetch_all(&self, paths: Vec<String>) -> Vec<String> {
        let tries = paths.into_iter().map(async |path| {
            let is_cached = self.prefetch(&path).await.unwrap_or_default();
            (!is_cached).then_some(path)
        });
        stream::iter(tries)
            .buffer_unordered(MAX_PREFETCHES)
            .filter_map(future::ready)
            .collect()
            .await
    }

    async fn prefetch(&self, path: &str) -> Result<bool, Failure> {
        let request = sanitize(Request::get(path).body(Body::empty())?, self.host());
        let response = self.inner.cache.answer(request, self).await;
        let is_cached = response.status().is_success() && is_stored(response.headers());
        let mut body = response.into_body();
        while let Some(frame) = body.frame().await {
            frame?;
        }
        Ok(is_cached)
    }

    /// Sends a request to the edge that owns its path, or else to the origin.
    async fn route(&self, request: Request<Body>, path: &str) -> Result<Response<Body>, Failure> {
        let origin = self.origin()?;
        // Files need no owner: they are fetched from any peer that has them.
        let is_shared = !matches!(origin, SiteOrigin::Files(_))
            && request.extensions().get::<Storable>().is_some();
        if is_shared && let Some(owner) = self.owner(path).await {
            let digest = self.state().digest;
            let req = PeerRequest {
                path: path.to_owned(),
                fields: encode_fields(request.headers()),
                digest,
            };
            match self.fetch_from(&owner, &req).await {
                Ok(Some(response)) => return Ok(response),
                Ok(None) => {}
                Err(error) => tracing::debug!(%owner, %error, "another edge can't be asked"),
            }
        }
        origin.fetch(request).await
    }

    /// Fetches from another edge. Returns `None` if it has no usable response.
    async fn fetch_from(
        &self,
        owner: &PeerId,
        req: &PeerRequest,
    ) -> Result<Option<Response<Body>>, Failure> {
        let client = self.inner.node.client(&self.inner.service);
        let call = client.call::<PeerResponse>("get", req).peer(owner).deadline(PEER_TIMEOUT);
        let reply = call.idempotent().await?;
        let mut response = Response::new(Body::empty());
        *response.status_mut() = StatusCode::from_u16(reply.status)?;
        *response.headers_mut() = decode_fields(reply.fields)?;
        // Earlier releases also cache responses that set cookies.
        let is_old = has_cache_status(response.headers(), &["; hit", "; collapsed"]);
        if is_old && response.headers().contains_key(header::SET_COOKIE) {
            return Ok(None);
        }
        *response.body_mut() = match reply.body {
            PeerBody::Whole(Value::Bytes(bytes)) => bytes::Bytes::from(bytes).into(),
            PeerBody::Blob(id, size) => {
                let (blobs, id) = (self.inner.node.blobs(), id.parse::<BlobId>()?);
                blobs.get(id).from(*owner).await?;
                files::body(blobs, Entry { id, size })
            }
            PeerBody::Whole(_) | PeerBody::Nothing => return Ok(None),
        };
        Ok(Some(response))
    }
}

/// Whether `Cache-Status` reports that the response is stored, or will be.
fn is_stored(fields: &HeaderMap) -> bool {
    has_cache_status(fields, &["; hit", "; stored", "; collapsed"])
}

/// Whether `Cache-Status` contains any of these parameters.
fn has_cache_status(fields: &HeaderMap, what: &[&str]) -> bool {
    let status = fields.get("cache-status").and_then(|status| status.to_str().ok());
    status.is_some_and(|status| what.iter().any(|what| status.contains(what)))
}

impl Origin for Edge {
    async fn fetch(&self, request: Request<Body>) -> Result<Response<Body>, Failure> {
        let path = request.uri().path_and_query().map_or("/", |path| path.as_str()).to_owned();
        let mut response = self.route(request, &path).await?;
        let rule = self.state().rule(&path).and_then(|control| control.parse().ok());
        if let Some(control) = rule {
            response.headers_mut().insert(CONTROL, control);
        }
        Ok(response)
    }
}
