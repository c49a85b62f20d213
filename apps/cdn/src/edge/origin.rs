//! The `Origin` behind an edge's cache: it applies the site's rules, then tries the other edges,
//! then the real origin.

use std::{sync::Arc, time::Duration};

use aether_core::BlobId;
use futures::future::BoxFuture;
use http::{HeaderMap, Method, Request, Response, StatusCode, Uri, header, request::Parts};
use tower_layer::Layer;

use super::{
    Edge, EdgeError, Source,
    path_rules::{CONTROL, leaves_its_folder},
};
use crate::{
    body::{Body, Failure},
    cache::Cached,
    files::Files,
    origin::{CacheKey, Local, Origin, OwnContent},
    rules::control::Control,
    spans,
    upstreams::Upstreams,
};

/// Timeout for the origin to begin its response. It is long because pages such as reports and
/// exports take minutes.
pub(super) const ORIGIN_TIMEOUT: Duration = Duration::from_secs(300);

type Fetched = Result<Response<Body>, Failure>;

/// An [`Origin`] as a trait object.
pub(super) trait AnyOrigin: Send + Sync {
    fn fetch_any(&self, request: Request<Body>) -> BoxFuture<'_, Fetched>;
    fn before_any<'a>(&'a self, request: &'a mut Parts) -> BoxFuture<'a, Option<Response<Body>>>;
    fn after_any(&self, request: &Parts, response: &mut Response<Body>);
    fn written_any<'a>(&'a self, addresses: &'a [String]) -> BoxFuture<'a, ()>;
}

impl<O: Origin> AnyOrigin for O {
    fn fetch_any(&self, request: Request<Body>) -> BoxFuture<'_, Fetched> {
        Box::pin(self.fetch(request))
    }

    fn before_any<'a>(&'a self, request: &'a mut Parts) -> BoxFuture<'a, Option<Response<Body>>> {
        Box::pin(self.before_cache(request))
    }

    fn after_any(&self, request: &Parts, response: &mut Response<Body>) {
        self.after_cache(request, response);
    }

    fn written_any<'a>(&'a self, addresses: &'a [String]) -> BoxFuture<'a, ()> {
        Box::pin(self.after_write(addresses))
    }
}

/// An in-process origin that the application has put behind an edge.
pub(super) type OwnOrigin = Arc<dyn AnyOrigin>;

/// The in-process origins behind an edge. If there is exactly one, it also serves requests that
/// don't come through a particular `Edge` handle, such as those that warm the cache.
#[derive(Default)]
pub(super) enum Given {
    #[default]
    None,
    One(OwnOrigin),
    Several,
}

/// The origin of a request.
#[derive(Clone)]
pub(super) enum SiteOrigin {
    Own(OwnOrigin),
    Servers(Upstreams),
    Files(Files),
}

impl SiteOrigin {
    async fn fetch(&self, request: Request<Body>) -> Fetched {
        match self {
            Self::Own(own) => own.fetch_any(request).await,
            Self::Servers(servers) => servers.fetch(request).await,
            Self::Files(files) => files.fetch(request).await,
        }
    }
}

fn address_of(uri: &Uri) -> &str {
    uri.path_and_query().map_or("/", |address| address.as_str())
}

impl Edge {
    /// Returns a handle to this edge that uses the application's own origin and its hooks instead
    /// of the site's source. All edges must return the same response for a URL.
    #[must_use]
    pub fn with_origin(&self, origin: impl Origin) -> Self {
        let own: OwnOrigin = Arc::new(origin);
        let given = &mut self.state().given;
        *given = match given {
            Given::None => Given::One(Arc::clone(&own)),
            Given::One(_) | Given::Several => Given::Several,
        };
        Self { inner: Arc::clone(&self.inner), own: Some(own) }
    }

    /// Returns a layer that puts this edge in front of services that every edge runs, such as the
    /// routes of an `axum` router. For each URL, the service is called on only one edge.
    ///
    /// [`warm`](Self::warm) can call the wrapped service only if the layer wraps exactly one. A
    /// router applies a layer to each route separately, so to use `warm`, put the layer around the
    /// whole router.
    pub fn layer(&self) -> EdgeLayer {
        EdgeLayer(self.clone())
    }

    pub(super) fn build_origin(&self, source: &Source) -> Result<SiteOrigin, EdgeError> {
        Ok(match source {
            Source::Servers { urls, health } => {
                SiteOrigin::Servers(Upstreams::new(urls, ORIGIN_TIMEOUT, health.as_deref())?)
            }
            Source::Files(id) => {
                let root: BlobId = id.parse().map_err(|_| EdgeError::Files { id: id.clone() })?;
                SiteOrigin::Files(Files::new(self.inner.node.blobs(), root))
            }
        })
    }

    fn origin(&self, address: &str) -> Result<SiteOrigin, Failure> {
        if let Some(server) = self.rule_set().origin(address) {
            return Ok(SiteOrigin::Own(Arc::new(server)));
        }
        let state = self.state();
        match (&self.own, &state.given, &state.source) {
            (Some(own), ..) | (None, Given::One(own), _) => Ok(SiteOrigin::Own(Arc::clone(own))),
            (None, _, Some((_, source))) => Ok(source.clone()),
            (None, _, None) => Err("the site has no origin or folder configured yet".into()),
        }
    }

    /// Takes the response from another edge if one has it, and else from the origin.
    async fn route(&self, request: Request<Body>, address: &str) -> Fetched {
        let origin = self.origin(address)?;
        let (mut parts, body) = request.into_parts();
        let counters = &self.inner.counters;
        // Files are fetched from any peer that has them.
        if !matches!(origin, SiteOrigin::Files(_))
            && let Some(mut response) = Box::pin(self.ask_peers(&parts)).await
        {
            counters.peers.count_request();
            counters.peers.count_bytes(&mut response);
            return Ok(response);
        }
        counters.origin.count_request();
        let span = spans::to_origin(&mut parts);
        let mut timed = counters.time_origin();
        let fetched = span.scope(origin.fetch(Request::from_parts(parts, body))).await;
        timed.status = fetched.as_ref().ok().map(Response::status);
        spans::fetched(span, &fetched);
        let mut response = fetched?;
        counters.origin.count_bytes(&mut response);
        Ok(response)
    }

    /// Applies the caching directives of the site's rules to a response.
    fn apply_control(&self, address: &str, response: &mut Response<Body>) {
        let rules = self.rule_set();
        let control = rules.controlling(address).and_then(|rule| rule.rule.control.as_ref());
        let control = control.and_then(|control| Some((CONTROL, control.parse().ok()?)));
        let rule: HeaderMap = control.into_iter().collect();
        let forbids = Control::targeted(&rule).is_some_and(|it| it.no_store || it.private);
        // A rule's lifetime applies to pages, not to errors or temporarily missing resources.
        let is_page = matches!(response.status().as_u16(), ..400 | 410);
        if forbids || is_page && !leaves_its_folder(address) {
            response.headers_mut().extend(rule);
        }
    }
}

impl Origin for Edge {
    async fn fetch(&self, request: Request<Body>) -> Fetched {
        if let Some(visitor) = request.extensions().get() {
            self.state().vote(visitor);
        }
        if let Some(page) = self.state().maintenance.clone() {
            let response = Response::builder()
                .status(StatusCode::SERVICE_UNAVAILABLE)
                .header(header::CONTENT_TYPE, "text/html; charset=utf-8")
                .header(header::CACHE_CONTROL, "no-store")
                .header(header::RETRY_AFTER, "120");
            return Ok(response.extension(OwnContent).body(page.into())?);
        }
        let address = address_of(request.uri()).to_owned();
        let mut response = spans::resume(request, |request| self.route(request, &address)).await?;
        self.apply_control(&address, &mut response);
        Ok(response)
    }

    async fn before_cache(&self, request: &mut Parts) -> Option<Response<Body>> {
        if let Some(own) = &self.own
            && let Some(response) = own.before_any(request).await
        {
            return Some(response);
        }
        let rules = self.rule_set();
        let address = address_of(&request.uri);
        if let Some(response) = rules.redirect(address) {
            return Some(response);
        }
        let shorter = rules.without_ignored(address)?;
        if matches!(request.method, Method::GET | Method::HEAD) {
            let mut parts = request.uri.clone().into_parts();
            parts.path_and_query = Some(shorter.parse().ok()?);
            request.uri = Uri::from_parts(parts).ok()?;
        } else {
            // A write keeps its query parameters, but invalidates the page cached without them.
            request.extensions.get_or_insert_with(|| CacheKey::new(&shorter));
        }
        None
    }

    fn after_cache(&self, request: &Parts, response: &mut Response<Body>) {
        self.rule_set().change_headers(address_of(&request.uri), response.headers_mut());
        if let Some(own) = &self.own {
            own.after_any(request, response);
        }
        self.inner.counters.count(response);
    }

    async fn after_write(&self, addresses: &[String]) {
        self.announce_writes(addresses).await;
        if let Some(own) = &self.own {
            own.written_any(addresses).await;
        }
    }
}

/// A layer that puts an edge in front of a service: see [`Edge::layer`].
#[derive(Clone, Debug)]
pub struct EdgeLayer(Edge);

impl<S> Layer<S> for EdgeLayer
where
    Local<S>: Origin,
{
    type Service = Cached<Edge>;

    fn layer(&self, service: S) -> Cached<Edge> {
        let edge = self.0.with_origin(Local(service));
        Cached { cache: edge.cache().clone(), host: Some(edge.host()), origin: edge }
    }
}
