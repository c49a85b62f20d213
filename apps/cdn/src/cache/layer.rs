//! The cache as a `tower` layer and service.
//!
//! A layer may stand on a route, on a nested router or around the whole application. It keeps
//! responses by the host, path and query that the client sent, and rules and purges name that path
//! too. A request may pass only one layer of a cache, and gets status 508 at a second.
//!
//! An edge that has stopped hears no purges, so its layer passes every request to the application,
//! and logs a warning. That happens when its node shuts down, or when the guard from `Edge::open`
//! is dropped. A layer also passes requests on while its edge is behind.
//!
//! Rates and rules about clients need the client's address, so serve the router by
//! `into_make_service_with_connect_info::<SocketAddr>()`. Behind a load balancer, name its network
//! in the layer's `trusted_proxies`.
//!
//! A `CacheKey` takes the path's place in purges. So begin such a key with the whole path and purge
//! by prefix, or give the responses a tag.

use std::task::{Context, Poll};

use http::{HeaderValue, Request, Response};
use ipnet::IpNet;
use tower_layer::Layer;
use tower_service::Service;

use super::EdgeCache;
use crate::{
    body::{Body, Failure},
    embedding::Embedded,
    forwarding::Forwarding,
    origin::{Local, Origin, Upgrade, wanted_upgrade},
};

/// A layer that puts a cache in front of a service: see [`EdgeCache::layer`].
#[derive(Clone, Debug)]
pub struct CacheLayer {
    pub(crate) cache: EdgeCache,
    pub(crate) forwarding: Forwarding,
}

impl CacheLayer {
    /// Trusts the `X-Forwarded-For`, `-Proto` and `-Host` headers from proxies in these networks,
    /// as [`Server::trusted_proxies`](crate::Server::trusted_proxies) does.
    #[must_use]
    pub fn trusted_proxies(mut self, networks: impl IntoIterator<Item = IpNet>) -> Self {
        self.forwarding.proxies.extend(networks);
        self
    }
}

impl<S> Layer<S> for CacheLayer {
    type Service = Cached<Local<S>>;

    fn layer(&self, service: S) -> Cached<Local<S>> {
        let Self { cache, forwarding } = self.clone();
        Cached { cache, origin: Local(service), host: None, forwarding }
    }
}

/// A service consisting of a cache in front of an origin.
#[derive(Clone, Debug)]
pub struct Cached<O> {
    pub(crate) cache: EdgeCache,
    pub(crate) origin: O,
    /// If set, stands for the site in cache keys, in place of each request's host.
    pub(crate) host: Option<HeaderValue>,
    pub(crate) forwarding: Forwarding,
}

impl<O, B> Service<Request<B>> for Cached<O>
where
    O: Origin,
    B: http_body::Body<Data = bytes::Bytes> + Send + 'static,
    B::Error: Into<Failure>,
{
    type Response = Response<Body>;
    type Error = std::convert::Infallible;
    type Future = futures::future::BoxFuture<'static, Result<Response<Body>, Self::Error>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Self::Error>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<B>) -> Self::Future {
        let Self { cache, origin, host, forwarding } = self.clone();
        let mut request = request.map(Body::new);
        if let Some(protocol) = wanted_upgrade(&request) {
            request.extensions_mut().insert(Upgrade(protocol));
        }
        Embedded::prepare(&mut request, &forwarding, host);
        Box::pin(async move { Ok(cache.answer(request, &origin).await) })
    }
}
