//! The cache: serves requests from stored responses, or forwards them and stores the result.

mod admission;
#[cfg(feature = "compression")]
mod compression;
mod conditions;
mod derived;
mod explain;
mod fetching;
mod filling;
#[cfg(all(fuzzing, feature = "compression", feature = "dns"))]
pub(crate) mod fuzz;
mod handover;
mod layer;
mod lookup;
#[cfg(feature = "mesh")]
mod metrics;
mod request;
mod response;
#[cfg(feature = "mesh")]
mod sharing;
mod slices;
#[cfg(all(test, feature = "mesh"))]
mod tests;

use std::{
    fmt,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use aether_mesh::proto::blob::Eviction;
use http::{HeaderValue, Request, Response, StatusCode, header};

pub(crate) use self::response::text_response;
use self::{explain::Reasons, request::KeyedRequest, response::with_cache_status};
pub use self::{
    explain::{Explanation, Uncached, Variant},
    layer::{CacheLayer, Cached},
};
#[cfg(feature = "mesh")]
pub(crate) use self::{request::Lookup, response::has_failed, sharing::Offer};
#[cfg(feature = "mesh")]
use crate::disk::{Disk, DiskError, Opening};
use crate::{
    body::Body,
    clock::{clock, generation},
    embedding::Embedded,
    forwarding::Forwarding,
    loops::{self, LoopGuard},
    origin::{CacheKey, Fallback, Origin},
    purge::Purge,
    rules::{freshness::Defaults, status::CacheStatus},
    store::ResponseStore,
};

/// Size limits and default lifetimes of a cache.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Options {
    /// The memory for responses, in bytes: those that are stored, and those that clients are still
    /// reading.
    pub memory: u64,
    /// Maximum size of a response that is stored whole, in bytes, capped at an eighth of `memory`.
    /// A larger response is stored in slices if the origin supports range requests, and is
    /// otherwise passed through uncached. What can be sliced and isn't text is from 1 MiB on.
    pub largest: u64,
    /// Maximum responses per URL and host, for requests that differ in the headers named by `Vary`.
    pub variants: usize,
    /// Disk budget in bytes, if the cache has a disk.
    pub disk: u64,
    /// The eviction policy for the memory.
    pub eviction: Eviction,
    /// Lifetimes for responses that don't specify their own.
    pub defaults: Defaults,
}

impl Default for Options {
    /// 256 MiB of memory, responses of up to an eighth of that, 16 variants per URL, 1 GiB of disk,
    /// and S3-FIFO. Stale responses may be served for a day if the origin fails, and errors are
    /// cached for ten seconds.
    fn default() -> Self {
        Self {
            memory: 256 << 20,
            largest: u64::MAX,
            variants: 16,
            disk: 1 << 30,
            eviction: Eviction::S3Fifo,
            defaults: Defaults {
                grace: Duration::from_secs(24 * 3600),
                errors: Duration::from_secs(10),
            },
        }
    }
}

impl Options {
    fn store(&self) -> ResponseStore {
        ResponseStore::new(self.eviction, self.memory, self.variants)
    }
}

/// Request counts since the cache was created, and its current size.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Stats {
    /// Requests served from stored responses.
    pub hits: u64,
    /// Requests forwarded to the origin, or collapsed into a forwarded request.
    pub misses: u64,
    /// Number of cached URLs.
    pub addresses: usize,
    /// Memory in use, in bytes.
    pub bytes: u64,
}

impl Stats {
    pub(crate) fn read(store: &ResponseStore, counts: &Counts) -> Self {
        let (addresses, bytes) = store.size();
        let [hits, misses] = counts.each_ref().map(|count| count.load(Ordering::Relaxed));
        Self { hits, misses, addresses, bytes }
    }
}

/// A shared HTTP cache, in memory and [optionally](Self::on) on disk.
///
/// **Promise.** The cache follows RFC 9111, with RFC 5861 for stale responses, RFC 9211 for
/// `Cache-Status` and RFC 9213 for targeted directives. Concurrent misses for a URL are collapsed:
/// one request goes to the origin, and the others stream the same bytes, even if the fetch takes
/// longer than the response's lifetime. A purged response is never reused, even if it was in flight
/// during the purge. A request that comes back from the origin gets status 508 (RFC 8586).
///
/// Private responses stay private: requests with a `Cookie` or `Authorization` share only responses
/// marked as [shareable][audience], and are collapsed only for URLs that have returned such a
/// response. A response that sets a cookie isn't stored.
///
/// **Bounds.** [`Options`] sets the capacity and [`Eviction`] the eviction policy. Slow clients
/// don't keep evicted responses in memory if those are on disk. What they do keep counts against
/// the memory.
///
/// Cloning is cheap, and clones share the same cache.
///
/// [audience]: crate::rules::storing::Audience
#[derive(Clone)]
pub struct EdgeCache {
    store: Arc<ResponseStore>,
    options: Options,
    counts: Arc<Counts>,
    reasons: Arc<Reasons>,
    /// A random id by which the cache recognizes its own requests.
    id: u64,
    loops: Arc<LoopGuard>,
    #[cfg(feature = "mesh")]
    pub(crate) sites: Arc<crate::figures::Sites>,
    #[cfg(feature = "compression")]
    compression: Option<compression::Compression>,
}

/// The hit counter and the miss counter.
pub(crate) type Counts = [AtomicU64; 2];

impl fmt::Debug for EdgeCache {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "EdgeCache({:?})", self.stats())
    }
}

impl Default for EdgeCache {
    fn default() -> Self {
        Self::new(Options::default())
    }
}

impl EdgeCache {
    /// Creates an empty cache.
    pub fn new(options: Options) -> Self {
        Self::of(options, options.store())
    }

    /// Opens a cache that survives restarts and crashes, in a node's data folder. Unreadable
    /// responses are fetched again. The cache's metrics are registered with the node's.
    ///
    /// # Errors
    /// Fails if the store can't be read.
    #[cfg(feature = "mesh")]
    pub fn on(node: &aether_mesh::Node, options: Options) -> Result<Self, DiskError> {
        let cache = Self::with_disk(options, |opening| Disk::on(node, opening))?;
        node.metrics().lock().register_collector(Box::new(metrics::CacheCollector {
            store: Arc::downgrade(&cache.store),
            counts: cache.counts.clone(),
            sites: cache.sites.clone(),
        }));
        Ok(cache)
    }

    /// Like [`on`](Self::on), but without a node: the cache uses its own folder, which is created
    /// if it is missing. This call blocks.
    ///
    /// # Errors
    /// Fails if the folder can't be used, or is in use.
    #[cfg(feature = "mesh")]
    pub fn in_folder(
        folder: impl AsRef<std::path::Path>,
        options: Options,
    ) -> Result<Self, DiskError> {
        Self::with_disk(options, |opening| Disk::in_folder(folder.as_ref(), opening))
    }

    #[cfg(feature = "mesh")]
    fn with_disk(
        options: Options,
        open: impl FnOnce(Opening<'_>) -> Result<Disk, DiskError>,
    ) -> Result<Self, DiskError> {
        let store = options.store().with_disk(|buffers, index| {
            open(Opening { limit: options.disk, backlog: options.memory / 8, buffers, index })
        })?;
        Ok(Self::of(options, store))
    }

    fn of(mut options: Options, store: ResponseStore) -> Self {
        options.largest = options.largest.min(options.memory / 8);
        Self {
            store: Arc::new(store),
            options,
            counts: Arc::default(),
            reasons: Arc::new(Reasons::new()),
            id: generation(),
            loops: Arc::default(),
            #[cfg(feature = "mesh")]
            sites: Arc::default(),
            #[cfg(feature = "compression")]
            compression: None,
        }
    }

    /// Returns a layer that puts this cache in front of a service, such as an `axum` router or
    /// route. The service gets each request as it came, and upgrades such as WebSockets are passed
    /// through.
    ///
    /// Responses are kept by the host and URI that the client sent, wherever the layer stands. Only
    /// those that state a lifetime, or say `public`, are shared. The layer sees only what is inside
    /// it, so `Cache-Control` and `Vary` must be set there.
    pub fn layer(&self) -> CacheLayer {
        CacheLayer { cache: self.clone(), forwarding: Forwarding::default() }
    }

    /// Returns the request counts and the current size.
    pub fn stats(&self) -> Stats {
        Stats::read(&self.store, &self.counts)
    }

    /// Invalidates matching responses, stored or in flight, and returns how many were stored. It
    /// takes time for what it removes, and requests are served meanwhile.
    pub fn purge(&self, purge: &Purge) -> usize {
        self.store.purge(&purge.clone().for_keys(), clock())
    }

    /// Like [`purge`](Self::purge), within one site, and for the clients of one host if given.
    #[cfg(feature = "mesh")]
    pub(crate) fn purge_within(&self, site: &str, host: Option<String>, purge: Purge) -> usize {
        self.store.purge(&purge.within(site, host), clock())
    }

    /// Serves a request, forwarding it to the origin if necessary.
    pub async fn answer<O: Origin>(&self, request: Request<Body>, origin: &O) -> Response<Body> {
        #[cfg(feature = "mesh")]
        {
            let mut request = request;
            let span = crate::spans::server(&mut request);
            let response = span.scope(self.respond(request, origin)).await;
            crate::spans::served(span, &response);
            response
        }
        #[cfg(not(feature = "mesh"))]
        self.respond(request, origin).await
    }

    async fn respond<O: Origin>(&self, request: Request<Body>, origin: &O) -> Response<Body> {
        let (mut parts, body) = request.into_parts();
        let mut response = match origin.before_cache(&mut parts).await {
            Some(response) => response,
            None => match KeyedRequest::new(parts) {
                Ok(mut req) => {
                    let fallback = req.parts.extensions.remove::<Fallback>();
                    let mut response = self.answer_keyed(&mut req, body, origin).await;
                    if let Some(fallback) = fallback
                        && response.status() == StatusCode::NOT_FOUND
                    {
                        let page = Box::pin(self.fall_back(&req, fallback, origin)).await;
                        response = page.unwrap_or(response);
                        response
                            .headers_mut()
                            .append(header::VARY, HeaderValue::from_static("Accept"));
                    }
                    parts = req.parts;
                    response
                }
                Err(unkeyed) => {
                    parts = *unkeyed;
                    text_response(StatusCode::BAD_REQUEST, "missing or invalid Host header")
                }
            },
        };
        origin.after_cache(&parts, &mut response);
        response
    }

    /// Serves the page that stands in for a missing one, unless it is missing or moved. It is
    /// stored under its own URL only.
    async fn fall_back<O: Origin>(
        &self,
        missing: &KeyedRequest,
        Fallback { page, mut placement }: Fallback,
        origin: &O,
    ) -> Option<Response<Body>> {
        let mut parts = missing.parts.clone();
        let mut uri = parts.uri.into_parts();
        uri.path_and_query = page?.into_parts().path_and_query;
        parts.uri = uri.try_into().ok()?;
        parts.extensions.remove::<CacheKey>();
        // A route would answer for the missing path again, and that must not be stored as the page.
        placement.is_bypassed |= parts.extensions.get().is_some_and(Embedded::is_routed);
        parts.extensions.insert(placement);
        let mut req = KeyedRequest::new(parts).ok()?;
        let response = self.answer_keyed(&mut req, Body::empty(), origin).await;
        // A redirect would be relative to the wrong URL, and could lead to a missing page again.
        (!matches!(response.status().as_u16(), 300..=303 | 307 | 308 | 404)).then_some(response)
    }

    async fn answer_keyed<O: Origin>(
        &self,
        req: &mut KeyedRequest,
        body: Body,
        origin: &O,
    ) -> Response<Body> {
        req.cache_id = (!O::DETECTS_LOOPS).then_some(self.id);
        if loops::marks(req.fields()).next().is_some()
            && let Some(refusal) =
                req.loop_mark().and_then(|mark| self.loops.check(mark, &req.parts))
        {
            return refusal;
        }
        #[cfg(feature = "compression")]
        let copy = compression::unmark_tags(&mut req.parts.headers);
        let (mut response, outcome) = self.serve(req, body, origin).await;
        self.counts[usize::from(!outcome.is_hit())].fetch_add(1, Ordering::Relaxed);
        let reason = response.extensions_mut().remove::<Option<Uncached>>();
        if reason.is_some() || matches!(outcome, CacheStatus::Forwarded { is_stored: true, .. }) {
            self.reasons.record(&req.keys.address, reason.flatten());
        }
        #[cfg(feature = "compression")]
        if let Some(compression) = &self.compression {
            self.compress(compression, (req, copy), &mut response).await;
        }
        with_cache_status(response, outcome, reason.flatten())
    }
}
