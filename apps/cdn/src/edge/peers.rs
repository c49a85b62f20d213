//! Requests between the edges of a site, and from them to the origin.

use aether_core::{BlobId, Domain};
use aether_mesh::{Call, Failure as Refusal, PeerId, Service};
use ciborium::Value;
use futures::{StreamExt as _, future, stream};
use http::{HeaderMap, HeaderName, Request, Response, StatusCode, header};
use http_body_util::{BodyExt as _, Limited};
use serde::{Deserialize, Serialize};

use super::{Edge, PEER_TIMEOUT, SiteOrigin, edge_row, state::State};
use crate::{
    body::{Body, Failure},
    cache::{CACHE_STATUS, SLICE_SIZE},
    files,
    forwarding::{Visitor, sanitize},
    origin::{HeadOnly, Origin, OwnContent, Storable},
    rules::control::Control,
    wire::{decode_fields, encode_fields},
};

const RANK: Domain = Domain::new("aether 2026-12 cdn rank v1");
/// Maximum size of a body sent inline between edges. Larger ones are sent as blobs.
const MAX_INLINE: usize = 256 << 10;
/// Maximum size of a blob that an edge makes for another: it passes through memory.
const MAX_BLOB: u64 = 64 << 20;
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
    #[serde(default)]
    visitor: Option<Visitor>,
}

/// A response from another edge.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct PeerResponse {
    status: u16,
    fields: Vec<(String, Value)>,
    body: PeerBody,
    /// Whether the request's visitor was heeded, which earlier releases don't do.
    #[serde(default)]
    is_for_visitor: bool,
}

#[derive(Debug, Serialize, Deserialize)]
enum PeerBody {
    /// The complete body, inline.
    Whole(Value),
    /// The id of a blob, and its size.
    Blob(String, u64),
    /// No body: the response is too large, or the edges' digests differ.
    Nothing,
}

impl Edge {
    /// Returns the endpoints that the other edges call.
    pub(super) fn service(&self) -> Service {
        let [asked, purging, warming, explaining] = [(); 4].map(|()| self.clone());
        Service::new()
            .endpoint("get", move |call: Call<PeerRequest>| {
                let edge = asked.clone();
                async move { edge.on_get(&call.caller, call.value).await }
            })
            .endpoint("purged", move |call: Call<(String, u64)>| {
                let edge = purging.clone();
                async move {
                    let (row, at) = call.value;
                    let purged = |state: &State| {
                        let purged = state.purged.get(&row).filter(|purged| purged.at >= at);
                        purged.map(|purged| purged.count)
                    };
                    // Don't trust the caller: wait for the purge to arrive through the space.
                    Ok::<usize, Refusal>(edge.wait_for(purged).await)
                }
            })
            .endpoint("warm", move |call: Call<Vec<String>>| {
                let edge = warming.clone();
                async move {
                    // Warming is expensive for the origin.
                    edge.require_edge(&call.caller)?;
                    Ok::<_, Refusal>(edge.prefetch_all(call.value).await)
                }
            })
            .endpoint("explain", move |call: Call<String>| {
                let edge = explaining.clone();
                async move {
                    edge.require_edge(&call.caller)?;
                    Ok::<_, Refusal>(edge.explain_here(&call.value).await)
                }
            })
    }

    fn require_edge(&self, peer: &PeerId) -> Result<(), Refusal> {
        let is_known = self.state().edges.contains(&edge_row(peer));
        is_known
            .then_some(())
            .ok_or_else(|| Refusal::new(2, "only edges of the site may ask for this"))
    }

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
    async fn on_get(&self, caller: &PeerId, req: PeerRequest) -> Result<PeerResponse, Refusal> {
        let failed = |error: Failure| Refusal::new(1, error.to_string());
        // Another node would pass for a visitor, or for this machine, to the origin.
        self.require_edge(caller)?;
        let mut reply = PeerResponse {
            status: 200,
            fields: Vec::new(),
            body: PeerBody::Nothing,
            is_for_visitor: true,
        };
        if req.digest != self.state().digest {
            return Ok(reply);
        }
        let mut request = Request::new(Body::empty());
        *request.uri_mut() = req.path.parse().map_err(|_| failed("it is no path".into()))?;
        *request.headers_mut() = decode_fields(req.fields).map_err(failed)?;
        // The response is stored for everyone, so it must depend on the path, not the caller.
        let mut request = sanitize(request, self.host());
        if let Some(visitor) = req.visitor {
            request.extensions_mut().insert(visitor);
        }
        self.origin().map_err(failed)?;
        let response = self.inner.cache.answer(request, &Direct(self.clone())).await;
        let (parts, body) = response.into_parts();
        let is_shared = is_stored(&parts.headers);
        let size = http_body::Body::size_hint(&body);
        (reply.status, reply.fields) = (parts.status.as_u16(), encode_fields(&parts.headers));
        let most =
            if is_shared { MAX_BLOB.min(self.inner.cache.largest()) } else { MAX_INLINE as u64 };
        if size.upper().map_or(!is_shared, |len| len > most) {
            return Ok(reply);
        }
        let bytes = Limited::new(body, most as usize).collect().await.map_err(failed)?.to_bytes();
        // As a blob, each slice would wait for the disks of both edges.
        let is_slice =
            parts.status == StatusCode::PARTIAL_CONTENT && bytes.len() as u64 <= SLICE_SIZE;
        reply.body = if bytes.len() <= MAX_INLINE || is_slice {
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
        let mut request = sanitize(Request::get(path).body(Body::empty())?, self.host());
        if let Some(usual) = self.state().usual.0.clone() {
            request.extensions_mut().insert(usual);
        }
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
                visitor: request.extensions().get().cloned(),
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
        if req.visitor.is_some() && !reply.is_for_visitor {
            return Ok(None);
        }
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
                files::body(blobs, id, 0..size)
            }
            PeerBody::Nothing => return Ok(self.without_body(response)),
            PeerBody::Whole(_) => return Ok(None),
        };
        Ok(Some(response))
    }

    /// Returns the head of a response that the owner stores, if this edge would store it in slices.
    fn without_body(&self, mut response: Response<Body>) -> Option<Response<Body>> {
        let len: u64 =
            response.headers().get(header::CONTENT_LENGTH)?.to_str().ok()?.parse().ok()?;
        *response.body_mut() = Body::sized(stream::iter([Err("the body is left out".into())]), len);
        response.extensions_mut().insert(HeadOnly);
        (is_stored(response.headers()) && len > self.inner.cache.largest()).then_some(response)
    }
}

/// Whether `Cache-Status` reports that the response is stored, or will be.
fn is_stored(fields: &HeaderMap) -> bool {
    has_cache_status(fields, &["; hit", "; stored", "; collapsed"])
}

/// Whether the nearest cache's `Cache-Status` contains any of these parameters.
fn has_cache_status(fields: &HeaderMap, what: &[&str]) -> bool {
    let status = fields.get_all(CACHE_STATUS).iter().next_back().and_then(|it| it.to_str().ok());
    status.is_some_and(|status| what.iter().any(|what| status.contains(what)))
}

impl Edge {
    /// Applies the site's maintenance page and rules to a fetch of `path`.
    async fn apply_settings(
        &self,
        path: &str,
        fetch: impl Future<Output = Result<Response<Body>, Failure>>,
    ) -> Result<Response<Body>, Failure> {
        if let Some(page) = self.state().maintenance.clone() {
            let response = Response::builder()
                .status(StatusCode::SERVICE_UNAVAILABLE)
                .header(header::CONTENT_TYPE, "text/html; charset=utf-8")
                .header(header::CACHE_CONTROL, "no-store")
                .header(header::RETRY_AFTER, "120");
            return Ok(response.extension(OwnContent).body(page.into())?);
        }
        let mut response = fetch.await?;
        let rule = self.state().rule(path).and_then(|(_, control)| control.parse().ok());
        let rule: HeaderMap = rule.map(|control| (CONTROL, control)).into_iter().collect();
        let forbids = Control::targeted(&rule).is_some_and(|it| it.no_store || it.private);
        // A rule's lifetime is meant for pages, not for a failure or a refusal of the moment.
        if forbids || matches!(response.status().as_u16(), ..400 | 404 | 410) {
            response.headers_mut().extend(rule);
        }
        Ok(response)
    }
}

fn path_of(request: &Request<Body>) -> String {
    request.uri().path_and_query().map_or("/", |path| path.as_str()).to_owned()
}

impl Origin for Edge {
    async fn fetch(&self, request: Request<Body>) -> Result<Response<Body>, Failure> {
        if let Some(visitor) = request.extensions().get() {
            self.state().vote(visitor);
        }
        let path = path_of(&request);
        self.apply_settings(&path, self.route(request, &path)).await
    }
}

/// An edge as an origin that asks no other edge.
#[derive(Clone)]
struct Direct(Edge);

impl Origin for Direct {
    async fn fetch(&self, request: Request<Body>) -> Result<Response<Body>, Failure> {
        let (path, origin) = (path_of(&request), self.0.origin()?);
        self.0.apply_settings(&path, origin.fetch(request)).await
    }
}
