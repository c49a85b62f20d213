//! The cache as a `tower` layer and service.

use std::task::{Context, Poll};

use http::{HeaderValue, Request, Response};
use tower_layer::Layer;
use tower_service::Service;

use super::EdgeCache;
use crate::{
    body::{Body, Failure},
    forwarding::sanitize,
    origin::{Local, Origin, UnknownClient, Upgrade, wanted_upgrade},
};

/// A layer that puts a cache in front of a service: see [`EdgeCache::layer`].
#[derive(Clone, Debug)]
pub struct CacheLayer(pub(crate) EdgeCache);

impl<S> Layer<S> for CacheLayer {
    type Service = Cached<Local<S>>;

    fn layer(&self, service: S) -> Cached<Local<S>> {
        Cached { cache: self.0.clone(), origin: Local(service), host: None }
    }
}

/// A service consisting of a cache in front of an origin.
#[derive(Clone, Debug)]
pub struct Cached<O> {
    pub(crate) cache: EdgeCache,
    pub(crate) origin: O,
    /// If set, replaces the host of each client request.
    pub(crate) host: Option<HeaderValue>,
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
        let Self { cache, origin, host } = self.clone();
        let mut request = request.map(Body::new);
        request.extensions_mut().insert(UnknownClient);
        if let Some(protocol) = wanted_upgrade(&request) {
            request.extensions_mut().insert(Upgrade(protocol));
        }
        if let Some(host) = host {
            request = sanitize(request, host);
        }
        Box::pin(async move { Ok(cache.answer(request, &origin).await) })
    }
}
