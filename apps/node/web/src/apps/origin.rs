//! An app's origin: `NAME.localhost` at the API's port, or its listener for visitors.
//!
//! | path | content |
//! |---|---|
//! | `/_aether/socket` | the [WebSocket](socket) for calls and watches |
//! | `/_aether/session` | what that socket says first, or why it would be refused |
//! | `/_aether/blobs`, `/_aether/blobs/ID` | adding and reading [blobs] |
//! | `/_aether/attachments/SPACE/NAME` | the [attachments] of a granted space |
//! | `/_aether/invite` | the page that turns a visitor's link into a cookie |
//! | `/_aether/client.js`, `/_aether/worker.js` | the npm package, and its service worker |
//! | any other | the app's [files] |

mod attachments;
mod blobs;
mod files;
pub(super) mod guard;
pub(super) mod proxy;
mod socket;
mod visit;

use std::sync::Arc;

use aether_mesh::Blobs;
use aether_node_api::{apps::AppSource, problem::Problem};
use aether_node_chains::ledgers::{
    explorer::{HTML, JAVASCRIPT, page},
    wallet_page,
};
use aether_node_frame::{
    feature::Startup,
    server::{conditions, limiter::Limiter},
};
use axum::{
    Json, Router,
    extract::Request,
    http::{HeaderMap, Method, StatusCode},
    middleware,
    response::{IntoResponse as _, Response},
};
use hyper::service::Service as _;
use hyper_util::service::TowerToHyperService;

use self::{files::Folders, visit::Visit};
use super::{LOOKUP_TIMEOUT, Urls, WALLET, random_id, registry::Registry};

/// The most WebSockets of the node's user, and the most of all visitors.
const MAX_SOCKETS: usize = 256;

const CLIENT: &str = include_str!("../../../../web/built/client.js");
const WORKER: &str = include_str!("../../../../web/built/worker.js");
const INVITE_PAGE: &str = include_str!("../../../../web/pages/invite/index.html");
const INVITE_SCRIPT: &str = include_str!("../../../../web/built/invite.js");

/// What the origins of all apps share.
pub(super) struct Origins {
    registry: Arc<Registry>,
    urls: Urls,
    /// The API's routes, which check no role.
    api: Router,
    blobs: Blobs,
    folders: Folders,
    /// Drawn at each start.
    run: String,
    owner: Audience,
    visitors: Audience,
}

/// What differs between the node's user and visitors.
struct Audience {
    wallet: Router,
    sockets: Limiter,
}

/// Whether a request at the API's port is for an app.
pub(super) fn is_for_app(headers: &HeaderMap) -> bool {
    guard::named_app(headers).is_some()
}

impl Origins {
    pub(super) fn new(
        start: &Startup<'_>,
        registry: Arc<Registry>,
        urls: Urls,
    ) -> anyhow::Result<Self> {
        let audience = |is_owner| Audience {
            wallet: wallet_page::router(&start.settings.node.data, is_owner),
            sockets: Limiter::new(MAX_SOCKETS),
        };
        Ok(Self {
            registry,
            urls,
            api: start.server.unguarded(),
            blobs: start.node.blobs(),
            folders: Folders::new(start.node.blobs().look_for(LOOKUP_TIMEOUT)),
            run: random_id().map_err(|problem| anyhow::Error::msg(problem.detail))?,
            owner: audience(true),
            visitors: audience(false),
        })
    }

    /// Returns the router for all apps at the API's port.
    pub(super) fn local_router(self: &Arc<Self>) -> Router {
        let origins = Arc::clone(self);
        Router::new()
            .fallback(move |request: Request| {
                let app = guard::named_app(request.headers()).unwrap_or_default();
                answer(Visit::new(origins, app, false, request.headers()), request)
            })
            .layer(middleware::from_fn(conditions::evaluate))
    }

    /// Returns the router of an app's listener for visitors.
    pub(super) fn public_router(self: &Arc<Self>, app: String) -> Router {
        let origins = Arc::clone(self);
        Router::new()
            .fallback(move |request: Request| {
                answer(Visit::new(origins, app, true, request.headers()), request)
            })
            .layer(middleware::from_fn(conditions::evaluate))
    }
}

async fn answer(visit: Visit, request: Request) -> Response {
    let is_for_person = files::wants_page(request.headers());
    let mut response = match Box::pin(route(visit, request)).await {
        Ok(response) => response,
        Err(Problem { status, detail, .. }) if is_for_person => {
            (StatusCode::from_u16(status).unwrap_or_default(), detail).into_response()
        }
        Err(problem) => problem.into_response(),
    };
    guard::confine(response.headers_mut());
    response
}

async fn route(visit: Visit, request: Request) -> Result<Response, Problem> {
    guard::check_caller(request.method(), request.headers(), visit.public_url())?;
    let path = request.uri().path().to_owned();
    let is_get = request.method() == Method::GET;
    if visit.app == WALLET {
        let reads_ledger = visit.is_owner() && is_get && path.starts_with("/v1/ledgers");
        let router = if reads_ledger { &visit.origins.api } else { &visit.audience().wallet };
        return Ok(call(router, request).await);
    }
    let Some(path) = path.strip_prefix("/_aether/") else {
        return match visit.source()? {
            AppSource::Proxy(url) => proxy::forward(&url, request).await,
            AppSource::Files(id) | AppSource::Draft(id) => {
                visit.origins.folders.serve(&id, request).await
            }
            source => Err(Problem::conflict(format!("this node can't serve {source:?}"))),
        };
    };
    match (request.method().as_str(), path.split_once('/').unwrap_or((path, ""))) {
        ("GET", ("socket", "")) => socket::accept(visit, request).await,
        ("GET", ("session", "")) => Ok(Json(visit.session()?).into_response()),
        ("GET", ("blobs", id)) => blobs::read(&visit, id, request).await,
        ("POST", ("blobs", "")) => blobs::add(&visit, request).await,
        ("GET" | "HEAD" | "PUT" | "DELETE", ("attachments", path)) => {
            attachments::forward(&visit, path, request).await
        }
        ("GET", ("invite", "")) => Ok(page(HTML, INVITE_PAGE).into_response()),
        ("GET", ("invite.js", "")) => Ok(page(JAVASCRIPT, INVITE_SCRIPT).into_response()),
        ("POST", ("invite", "")) => visit.set_cookie(),
        ("GET", ("client.js", "")) => Ok(page(JAVASCRIPT, CLIENT).into_response()),
        ("GET", ("worker.js", "")) => {
            Ok(([("service-worker-allowed", "/")], page(JAVASCRIPT, WORKER)).into_response())
        }
        _ => Err(Problem::new(StatusCode::NOT_FOUND, format!("/_aether/{path} not found"))),
    }
}

async fn call(router: &Router, mut request: Request) -> Response {
    // They hold the path parameters of any router that the request has passed.
    request.extensions_mut().clear();
    let Ok(response) = TowerToHyperService::new(router.clone()).call(request).await;
    response
}
