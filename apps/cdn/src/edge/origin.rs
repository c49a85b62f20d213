//! The `Origin` behind an edge's cache: it applies the site's rules, then tries the other edges,
//! then the real origin.
//!
//! A request with cookies or credentials goes straight to the origin if its edge doesn't know the
//! URL. The exceptions are a URL to which a rule gives a lifetime, and a request that a browser
//! marks as being for a picture, script, style, font, sound or film.
//!
//! A successful `PUT`, `POST` or `DELETE` makes all edges forget its URL, which takes a round trip
//! to the farthest edge. For the next 10 seconds, each edge fetches that URL by itself.

use std::{
    sync::{Arc, Weak},
    time::{Duration, SystemTime},
};

use aether_core::BlobId;
use futures::future::BoxFuture;
use http::{Method, Request, Response, StatusCode, Uri, header, request::Parts};
use ipnet::IpNet;
use tower_layer::Layer;

use super::{Edge, EdgeError, Source, Visit, copies::SEARCH_TIMEOUT, path_rules::ActiveRules};
use crate::{
    body::{Body, Failure},
    cache::{Cached, has_failed},
    embedding::Embedded,
    files::Files,
    forwarding::{Forwarding, Visitor, client_address},
    origin::{CacheKey, Local, Origin, OwnContent, Placement, Upstream},
    rules::storing::Audience,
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
    One {
        /// It is weak, because a service often has a handle to the edge.
        origin: Weak<dyn AnyOrigin>,
        is_under_layer: bool,
    },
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
    pub(super) fn all_fail_checks(&self) -> bool {
        matches!(self, Self::Servers(servers) if servers.all_fail_checks())
    }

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
        self.with_own(Arc::new(origin), false)
    }

    fn with_own(&self, own: OwnOrigin, is_under_layer: bool) -> Self {
        let given = &mut self.state().given;
        *given = match given {
            Given::One { origin, .. } if origin.strong_count() > 0 => Given::Several,
            Given::Several => Given::Several,
            _ => Given::One { origin: Arc::downgrade(&own), is_under_layer },
        };
        Self { own: Some(own), ..self.clone() }
    }

    /// Returns a layer that puts this edge in front of services that every edge runs, such as the
    /// routes of an `axum` router. For each URL, the service is called on only one edge. Requests
    /// and responses are treated as by [`EdgeCache::layer`](crate::EdgeCache::layer).
    ///
    /// The site's rules apply. Those about clients need axum's `ConnectInfo<SocketAddr>`.
    ///
    /// [`warm`](Self::warm) can call the wrapped service only if the layer wraps exactly one. A
    /// router applies a layer to each route separately, so to use `warm`, put the layer around the
    /// whole router.
    pub fn layer(&self) -> EdgeLayer {
        EdgeLayer { edge: self.clone(), forwarding: Forwarding::default() }
    }

    pub(super) fn build_origin(&self, source: &Source) -> Result<SiteOrigin, EdgeError> {
        Ok(match source {
            Source::Servers { urls, health } => {
                let servers = urls.iter().map(|url| Upstream::new(url, ORIGIN_TIMEOUT));
                let servers = servers.collect::<Result<_, _>>()?;
                SiteOrigin::Servers(Upstreams::marked(
                    servers,
                    health.as_deref(),
                    Some(self.inner.loop_mark),
                )?)
            }
            Source::Files(id) => SiteOrigin::Files(self.files(id)?),
        })
    }

    pub(super) fn files(&self, id: &str) -> Result<Files, EdgeError> {
        let root: BlobId = id.parse().map_err(|_| EdgeError::Files { id: id.to_owned() })?;
        Ok(Files::new(self.inner.node.blobs().look_for(SEARCH_TIMEOUT), root))
    }

    /// Returns when this edge last refused a request because the site's origin leads back to the
    /// site. A change of the source or of a rule resets it.
    pub fn last_loop(&self) -> Option<SystemTime> {
        self.inner.loops.last()
    }

    fn origin(&self, rules: ActiveRules<'_>, address: &str) -> Result<SiteOrigin, Failure> {
        if let Some(server) = rules.origin(address) {
            return Ok(SiteOrigin::Own(Arc::new(server)));
        }
        let state = self.state();
        let given = || match &state.given {
            Given::One { origin, .. } => origin.upgrade(),
            Given::None | Given::Several => None,
        };
        let own = self.own.clone().or_else(given).map(SiteOrigin::Own);
        let origin = own.or_else(|| state.origin());
        origin.ok_or_else(|| "the site has no origin or folder configured yet".into())
    }

    /// Takes the response from another edge if one has it, and else from the origin. If that fails,
    /// another edge's expired copy may stand in.
    async fn route(&self, request: Request<Body>) -> Fetched {
        let (mut parts, body) = request.into_parts();
        let address = address_of(&parts.uri).to_owned();
        let rule_set = self.rule_set();
        let met = parts.extensions.remove();
        let rules = rule_set.given(met.as_ref());
        let origin = self.origin(rules, &address)?;
        let controlling = rules.controlling(&address);
        let counters = &self.inner.counters;
        let from_peer = |mut response| {
            counters.peers.count_request();
            counters.peers.count_bytes(&mut response);
            Ok(response)
        };
        // Files are fetched from any peer that has them.
        let is_shared = !matches!(origin, SiteOrigin::Files(_));
        if is_shared && let Some(response) = Box::pin(self.ask_peers(&parts)).await {
            return from_peer(response);
        }
        let last_resort = is_shared.then(|| self.question_for_stale(&parts)).flatten();
        if rules.origin(&address).is_some() && parts.extensions.get::<Embedded>().is_some() {
            parts
                .extensions
                .get()
                .inspect(|visitor: &&Visitor| visitor.describe(&mut parts.headers));
        }
        counters.origin.count_request();
        self.inner.loop_mark.add_to(&mut parts.headers);
        let span = spans::to_origin(&mut parts);
        let mut timed = counters.time_origin();
        let fetched = span.scope(origin.fetch(Request::from_parts(parts, body))).await;
        timed.status = fetched.as_ref().ok().map(Response::status);
        spans::fetched(span, &fetched);
        if let Some(question) =
            last_resort.filter(|_| fetched.as_ref().is_ok_and(has_failed) || fetched.is_err())
            && let Some(response) = Box::pin(self.ask_for_stale(question)).await
        {
            return from_peer(response);
        }
        let mut response = fetched?;
        counters.origin.count_bytes(&mut response);
        if let Some(rule) = controlling {
            rule.apply_directives(&address, &mut response);
        }
        Ok(response)
    }

    /// Answers a request that loops, is blocked or exceeds a rate.
    fn refuse(&self, rules: ActiveRules<'_>, request: &Parts) -> Option<Response<Body>> {
        let address = address_of(&request.uri);
        let client = client_address(request);
        if client.is_none()
            && request.extensions.get::<Embedded>().is_some()
            && rules.ask_for_client()
        {
            self.inner.warnings.no_client.call_once(|| {
                tracing::warn!(
                    "a request has no client address, so rates and rules about clients miss it: \
                     serve the router by `into_make_service_with_connect_info::<SocketAddr>()`"
                );
            });
        }
        let looping = self.inner.loops.check(self.inner.loop_mark, request);
        looping
            .or_else(|| rules.block(address))
            .or_else(|| rules.throttle(address, client?, &self.inner.rates))
    }
}

/// Takes the parameters that the rules ignore off a request.
fn strip_ignored(rules: ActiveRules<'_>, request: &mut Parts) -> Option<()> {
    let shorter = rules.without_ignored(address_of(&request.uri))?;
    if matches!(request.method, Method::GET | Method::HEAD) {
        let mut parts = request.uri.clone().into_parts();
        parts.path_and_query = Some(shorter.parse().ok()?);
        request.uri = Uri::from_parts(parts).ok()?;
    } else {
        // A write keeps its query parameters, but invalidates the page cached without them.
        request.extensions.get_or_insert_with(|| CacheKey::new(&shorter));
    }
    Some(())
}

/// Tells the cache how the rules set a request apart, and which page stands in for a missing one.
fn instruct_cache(rules: ActiveRules<'_>, request: &mut Parts, is_bypassed: bool) {
    let address = address_of(&request.uri);
    let mut placement = rules.placement(address);
    placement.is_bypassed |= is_bypassed;
    // Anonymous requests wait together in any case.
    if Audience::asking(&request.headers) > Audience::Strangers {
        placement.shared_with = rules.shared_with(address);
    }
    if let Some(mut fallback) = rules.fallback(address, request) {
        fallback.placement.is_bypassed |= is_bypassed;
        request.extensions.insert(fallback);
    }
    if placement != Placement::default() {
        request.extensions.insert(placement);
    }
}

impl Origin for Edge {
    const DETECTS_LOOPS: bool = true;

    async fn fetch(&self, request: Request<Body>) -> Fetched {
        if let Some(visitor) = request.extensions().get() {
            self.state().vote(visitor, request.extensions().get());
        }
        if let Some(page) = self.state().maintenance.clone() {
            let response = Response::builder()
                .status(StatusCode::SERVICE_UNAVAILABLE)
                .header(header::CONTENT_TYPE, "text/html; charset=utf-8")
                .header(header::CACHE_CONTROL, "no-store")
                .header(header::RETRY_AFTER, "120");
            return Ok(response.extension(OwnContent).body(page.into())?);
        }
        spans::resume(request, |request| self.route(request)).await
    }

    async fn before_cache(&self, request: &mut Parts) -> Option<Response<Body>> {
        let rule_set = self.rule_set();
        let met = rule_set.has_conditions().then(|| rule_set.met_by(&Visit::of(request)));
        if let Some(met) = &met {
            request.extensions.insert(met.clone());
        }
        let rules = rule_set.given(met.as_ref());
        if let Some(refusal) = self.refuse(rules, request) {
            return Some(refusal);
        }
        // The application's hook may rewrite the path to one that is blocked.
        if let Some(own) = &self.own
            && let Some(response) =
                own.before_any(request).await.or_else(|| rules.block(address_of(&request.uri)))
        {
            return Some(response);
        }
        let address = address_of(&request.uri);
        if rules.may_redirect(address)
            && let Some(redirect) =
                rule_set.redirect(address, &Visit::of(request), &self.host_names())
        {
            return Some(redirect);
        }
        strip_ignored(rules, request);
        let is_embedded = request.extensions.get::<Embedded>().is_some();
        instruct_cache(rules, request, self.misses_purges(is_embedded));
        None
    }

    fn after_cache(&self, request: &Parts, response: &mut Response<Body>) {
        let rule_set = self.rule_set();
        let rules = rule_set.given(request.extensions.get());
        rules.change_headers(address_of(&request.uri), response.status(), response.headers_mut());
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
pub struct EdgeLayer {
    edge: Edge,
    forwarding: Forwarding,
}

impl EdgeLayer {
    /// Trusts the `X-Forwarded-For`, `-Proto` and `-Host` headers from proxies in these networks,
    /// as [`Server::trusted_proxies`](crate::Server::trusted_proxies) does.
    #[must_use]
    pub fn trusted_proxies(mut self, networks: impl IntoIterator<Item = IpNet>) -> Self {
        self.forwarding.proxies.extend(networks);
        self
    }
}

impl<S> Layer<S> for EdgeLayer
where
    Local<S>: Origin,
{
    type Service = Cached<Edge>;

    fn layer(&self, service: S) -> Cached<Edge> {
        let edge = self.edge.with_own(Arc::new(Local(service)), true);
        let forwarding = self.forwarding.clone();
        Cached { cache: edge.cache().clone(), host: Some(edge.host()), origin: edge, forwarding }
    }
}
