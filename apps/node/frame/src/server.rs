//! The HTTP server that all features share: authorization, limits, errors, event streams and the
//! OpenAPI document. Features [mount](Server::mount) their [`Routes`] on it.

mod auth;
pub mod body;
pub mod chunks;
pub mod conditions;
mod drain;
pub mod form;
pub mod guard;
pub mod json;
pub mod limiter;
pub mod listeners;
pub mod media;
mod memory;
pub mod openapi;
pub mod params;
mod progress;
pub mod ranges;
mod rejections;
mod routes;
pub mod serve;
mod shutdown;
mod spelling;
mod state;
pub mod tokens;
mod trust;

use std::{any::Any, sync::Arc};

use aether_mesh::Node;
use axum::{
    Extension, Router,
    http::{HeaderMap, HeaderValue, header},
    middleware,
    response::Response,
};

use self::{
    auth::Auth,
    guard::{Allowed, OtherHosts},
    state::Shared,
    tokens::ApiTokens,
};
pub use self::{
    listeners::Listeners,
    media::{Binary, binary, download},
    params::{last_event_id, parse_peer},
    progress::progress_stream,
    routes::{Input, Route, Routes, Tag, When},
    shutdown::Shutdown,
    state::{Api, RouterState},
    trust::Trust,
};
use crate::settings;

/// Maximum concurrent event streams of the API's clients.
const MAX_STREAMS: usize = 64;
/// The same for the [unguarded](Server::unguarded) routes, whose streams share connections.
const MAX_UNGUARDED_STREAMS: usize = 16_384;

/// The API while it is being assembled.
pub struct Server {
    shared: Arc<Shared>,
    auth: Auth,
    allowed: Allowed,
    compresses: bool,
    router: Router,
    /// The OpenAPI document of each feature, as JSON. As a tree, it takes twenty times the memory.
    descriptions: Vec<String>,
    routes: Vec<Route>,
    /// The same routes without checks of roles, and the limits that only their callers share.
    unguarded: Router,
    unguarded_shared: Arc<Shared>,
    wrappers: Vec<Box<dyn FnOnce(Router) -> Router + Send + Sync>>,
}

impl Server {
    pub fn new(
        node: &Node,
        tokens: ApiTokens,
        settings: &settings::Api,
        shutdown: Shutdown,
    ) -> Self {
        let tokens = Arc::new(tokens);
        let needs_token = settings.auth == settings::Auth::Token;
        let shared = |streams| {
            Arc::new(Shared::new(node.clone(), Arc::clone(&tokens), shutdown.clone(), streams))
        };
        Self {
            auth: Auth::new(node.clone(), Arc::clone(&tokens), needs_token),
            shared: shared(MAX_STREAMS),
            allowed: Allowed { hosts: settings.hosts.clone(), ..Allowed::default() },
            // On loopback, compressing a response takes longer than sending it.
            compresses: !settings.listen.ip().is_loopback(),
            router: Router::new(),
            descriptions: Vec::new(),
            routes: Vec::new(),
            unguarded: Router::new(),
            unguarded_shared: shared(MAX_UNGUARDED_STREAMS),
            wrappers: Vec::new(),
        }
    }

    /// Adds a feature's routes.
    pub(crate) fn mount(&mut self, routes: Routes, feature: Arc<dyn Any + Send + Sync>) {
        self.routes.extend_from_slice(&routes.table);
        self.allowed.pages.extend_from_slice(&routes.pages);
        let state = RouterState::new(Arc::clone(&self.unguarded_shared), Arc::clone(&feature));
        let unguarded = routes.unguarded().with_state(state);
        self.unguarded = std::mem::take(&mut self.unguarded).merge(unguarded);
        let state = RouterState::new(Arc::clone(&self.shared), feature);
        let (router, openapi) = routes.into_router(&self.auth).with_state(state).split_for_parts();
        self.descriptions.push(openapi.to_json().expect("it is made of plain strings and maps"));
        self.router = std::mem::take(&mut self.router).merge(router);
    }

    /// Adds a feature's middleware to all routes. It sees the requests that pass the cross-site
    /// checks, before their role is checked. What is added first sees them first.
    pub fn wrap(&mut self, wrap: impl FnOnce(Router) -> Router + Send + Sync + 'static) {
        self.wrappers.push(Box::new(wrap));
    }

    /// Hands the requests that `claims` accepts to another router, unless their host is one of
    /// `api.hosts`.
    pub fn mount_hosts(&mut self, claims: fn(&HeaderMap) -> bool, router: Router) {
        self.allowed.others = Some(OtherHosts { claims, router });
    }

    /// Returns the routes that are mounted so far, for a caller that authorizes requests itself.
    /// They have their own limits, so that they can't lock the operator out.
    pub fn unguarded(&self) -> Router {
        let router = self.unguarded.clone().layer(middleware::from_fn(memory::reserve_response));
        router.layer(middleware::map_response(rejections::unify))
    }

    /// Returns all routes that were mounted.
    pub fn routes(&self) -> &[Route] {
        &self.routes
    }

    /// Returns the router with all routes and middleware.
    pub fn into_router(self) -> Router {
        // The layer that is added last sees requests first.
        let router = self
            .router
            .layer(Extension(openapi::Document::new(self.descriptions, self.routes)))
            .layer(middleware::from_fn(conditions::evaluate))
            .layer(middleware::from_fn(media::normalize))
            .layer(middleware::from_fn(memory::reserve_response))
            .layer(middleware::map_response(rejections::unify))
            .layer(middleware::map_response(disable_buffering));
        let router = self
            .wrappers
            .into_iter()
            .rfold(router, |router, wrap| wrap(router))
            .layer(middleware::from_fn_with_state(Arc::new(self.allowed), guard::guard))
            .layer(middleware::from_fn(drain::drain_rejected));
        if self.compresses { router.layer(media::compression()) } else { router }
    }
}

/// Tells proxies not to delay event streams: nginx buffers responses by default, and other proxies
/// buffer while compressing.
async fn disable_buffering(mut response: Response) -> Response {
    let kind = response.headers().get(header::CONTENT_TYPE);
    if kind.is_some_and(|kind| kind.as_bytes().starts_with(b"text/event-stream")) {
        let headers = response.headers_mut();
        headers.insert("x-accel-buffering", HeaderValue::from_static("no"));
        headers.insert(header::CACHE_CONTROL, HeaderValue::from_static("no-cache, no-transform"));
    }
    response
}
