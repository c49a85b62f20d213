//! Origins: the backends from which a cache fetches responses.

mod contact;
#[cfg(all(fuzzing, feature = "compression", feature = "dns"))]
pub(crate) mod fuzz;
mod pools;
mod translation;
mod upstream;

use std::{future::Future, time::SystemTime};

use http::{HeaderMap, HeaderValue, Request, Response, Uri, Version, header, request::Parts};
use tower_service::Service;

pub(crate) use self::upstream::{TimedOut, is_retryable};
pub use self::upstream::{Upstream, UpstreamError};
use crate::{
    body::{Backing, Body, Failure},
    embedding::Embedded,
    rules::{fields::members, storing::Audience},
};

/// A request extension marking the response as storable, so that it may be fetched from another
/// cache.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Storable;

/// A request extension that overrides the path and query under which the response is stored and
/// purged. The origin still receives the original path and query.
///
/// Set it in [`Origin::before_cache`], or in a layer outside the cache's. Requests with the same
/// key get the same response, so the key must include everything that the response depends on,
/// except the headers listed in `Vary`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CacheKey(pub(crate) String);

impl CacheKey {
    /// Creates a key such as `/logo.png?tenant=7`.
    pub fn new(path: &str) -> Self {
        let slash = if path.starts_with('/') { "" } else { "/" };
        Self(format!("{slash}{}", path.replace('#', "%23")))
    }
}

/// A request extension with the file version that a slice must match.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct FileVersion([Option<HeaderValue>; 3]);

impl FileVersion {
    pub(crate) fn of(fields: &HeaderMap) -> Self {
        let names = [header::ETAG, header::LAST_MODIFIED, header::CONTENT_ENCODING];
        Self(names.map(|name| fields.get(name).cloned()))
    }

    pub(crate) fn matches(&self, response: &Response<Body>) -> bool {
        response.status().is_success() && *self == Self::of(response.headers())
    }
}

/// A request extension with the protocol that the client wants to switch to.
#[derive(Clone, Debug)]
pub(crate) struct Upgrade(pub(crate) HeaderValue);

/// Returns the protocol that an HTTP/1.1 request asks to switch to.
pub(crate) fn wanted_upgrade<B>(request: &Request<B>) -> Option<HeaderValue> {
    let protocol = request.headers().get(header::UPGRADE)?;
    let mut options = members(request.headers(), &header::CONNECTION);
    let is_meant = options.any(|option| option.eq_ignore_ascii_case(b"upgrade"));
    (is_meant && request.version() == Version::HTTP_11).then(|| protocol.clone())
}

/// A response extension for content that the edge serves itself. Such content is the same for all
/// hosts, and cheap to load again.
#[derive(Clone, Copy, Debug)]
pub(crate) struct OwnContent;

/// A response extension for content that is on this edge's disk: all of the file, whatever range
/// the response has.
#[derive(Clone)]
pub(crate) struct OnDisk(pub(crate) Backing);

/// A response extension marking the body as omitted, because it is fetched from another edge in
/// slices.
#[derive(Clone, Copy, Debug)]
pub(crate) struct HeadOnly;

/// A response extension with the time from which the response ages, whatever its headers say.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Born(pub(crate) SystemTime);

/// A request extension that sets the request apart from others for the same URL.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Placement {
    /// Requests share responses only within a partition. Most are in partition 0.
    pub(crate) partition: u64,
    /// Whether the request neither gets a stored response nor leaves one.
    pub(crate) is_bypassed: bool,
    /// The requests among which a rule shares the response, unless the origin forbids that.
    pub(crate) shared_with: Option<Audience>,
}

/// A request extension with the page to serve if the response has status 404.
#[derive(Clone, Debug)]
pub(crate) struct Fallback {
    /// The page, or `None` if this client wants no page. Others may, so the response still varies.
    pub(crate) page: Option<Uri>,
    pub(crate) placement: Placement,
}

/// A backend that serves the requests a cache can't, with hooks around the cache. Cloning is cheap.
pub trait Origin: Clone + Send + Sync + 'static {
    /// Whether the origin detects request loops itself, so that the cache needn't.
    #[doc(hidden)]
    const DETECTS_LOOPS: bool = false;

    /// Serves a request. Its hop-by-hop headers have already been removed.
    fn fetch(
        &self,
        request: Request<Body>,
    ) -> impl Future<Output = Result<Response<Body>, Failure>> + Send;

    /// Called for each request before the cache lookup. It may modify the request, give it a
    /// [`CacheKey`], or answer it. [`client_address`](crate::client_address) identifies the client.
    fn before_cache(
        &self,
        request: &mut Parts,
    ) -> impl Future<Output = Option<Response<Body>>> + Send {
        let _ = request;
        std::future::ready(None)
    }

    /// Called for each response, cached or not, before it is sent to the client. Changes aren't
    /// stored.
    fn after_cache(&self, request: &Parts, response: &mut Response<Body>) {
        let _ = (request, response);
    }

    /// Called after a write request has changed these addresses and this cache has invalidated
    /// them. Each address is a host and a path with its query. The client gets its response when
    /// this hook returns.
    fn after_write(&self, addresses: &[String]) -> impl Future<Output = ()> + Send {
        let _ = addresses;
        std::future::ready(())
    }
}

/// An origin that calls an in-process service, such as an `axum` route.
#[derive(Clone, Debug)]
pub struct Local<S>(pub S);

impl<S, B> Origin for Local<S>
where
    S: Service<Request<Body>, Response = Response<B>> + Clone + Send + Sync + 'static,
    S::Error: Into<Failure>,
    S::Future: Send,
    B: http_body::Body<Data = bytes::Bytes> + Send + 'static,
    B::Error: Into<Failure>,
{
    async fn fetch(&self, mut request: Request<Body>) -> Result<Response<Body>, Failure> {
        Embedded::restore(&mut request);
        let mut service = self.0.clone();
        std::future::poll_fn(|cx| service.poll_ready(cx)).await.map_err(Into::into)?;
        Ok(service.call(request).await.map_err(Into::into)?.map(Body::new))
    }
}
