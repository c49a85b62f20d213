//! An app's origin: `NAME.localhost` at the API's port, its listener for visitors, or an edge.
//!
//! | path | content |
//! |---|---|
//! | `/_aether/socket` | the [WebSocket](socket) for calls and watches |
//! | `/_aether/session` | what that socket says first, or why it would be refused |
//! | `/_aether/blobs`, `/_aether/blobs/ID` | adding and reading [blobs] |
//! | `/_aether/attachments/SPACE/NAME` | the [attachments] of a granted space |
//! | `/_aether/spaces`, `/_aether/spaces/ID/…` | creating and joining [spaces], and their [members] |
//! | `/_aether/spaces/ID/receipts`, `…/replays` | [receipts] and [replays] of lost writes |
//! | `/_aether/files` | the list of the app's files |
//! | `/_aether/invite`, `…/sign-up`, `…/logout` | a visitor's [login] |
//! | `/_aether/client.js`, `/_aether/worker.js` | the npm package, and its service worker |
//! | any other | the app's [files] |

mod attachments;
mod blobs;
mod compression;
mod files;
pub(super) mod guard;
pub(super) mod limits;
mod login;
mod members;
pub(super) mod proxy;
mod receipts;
pub(super) mod refusal;
mod replays;
mod session;
mod socket;
mod spaces;
mod visit;
pub(super) mod writes;

use std::sync::Arc;

use aether_mesh::Blobs;
use aether_node_api::{apps::AppSource, problem::Problem};
use aether_node_chains::ledgers::{
    explorer::{JAVASCRIPT, page},
    wallet_page,
};
use aether_node_frame::{
    feature::Startup,
    server::{conditions, limiter::Limiter},
};
use aether_node_spaces::users::Caller;
use axum::{
    Json, Router,
    extract::Request,
    http::{HeaderMap, Method, StatusCode},
    middleware,
    response::{Html, IntoResponse as _, Response},
};
use hyper::service::Service as _;
use hyper_util::service::TowerToHyperService;
use tokio::sync::Mutex;

use self::{
    compression::Compressor,
    files::Folders,
    limits::Limits,
    session::Session,
    visit::{Visit, Way},
    writes::Claims,
};
use super::{
    AppHost, LOOKUP_TIMEOUT, WALLET, random_id,
    urls::{GUEST_LABEL, Pattern},
};

/// The most WebSockets of the node's user, and the most of all guests.
const MAX_SOCKETS: usize = 256;
/// The same for files that are being replayed, which are held in memory.
const MAX_REPLAYS: usize = 2;

const CLIENT: &str = include_str!("../../../../web/built/client.js");
const WORKER: &str = include_str!("../../../../web/built/worker.js");
const INVITE_PAGE: &str = include_str!("../../../../web/pages/invite/index.html");
const INVITE_SCRIPT: &str = include_str!("../../../../web/built/invite.js");

/// What the origins of all apps share.
pub(super) struct Origins {
    pub(super) host: Arc<AppHost>,
    /// The API's routes, which check no role.
    api: Router,
    blobs: Blobs,
    folders: Folders,
    compressor: Compressor,
    /// Drawn at each start.
    run: String,
    /// Held while a lost write is judged and replayed.
    replaying: Mutex<()>,
    owner: Audience,
    visitors: Audience,
    limits: Limits,
    claims: Claims,
}

/// What differs between the node's user and visitors.
struct Audience {
    wallet: Router,
    sockets: Limiter,
    replays: Limiter,
}

/// Whether a request at the API's port is for an app.
pub(super) fn is_for_app(headers: &HeaderMap) -> bool {
    guard::named_app(headers).is_some()
}

impl Origins {
    pub(super) fn new(start: &Startup<'_>, host: Arc<AppHost>) -> anyhow::Result<Self> {
        let audience = |is_owner| Audience {
            wallet: wallet_page::router(&start.settings.node.data, is_owner),
            sockets: Limiter::new(MAX_SOCKETS),
            replays: Limiter::new(MAX_REPLAYS),
        };
        Ok(Self {
            host,
            compressor: Compressor::new(),
            api: start.server.unguarded(),
            blobs: start.node.blobs(),
            folders: Folders::new(start.node.blobs().look_for(LOOKUP_TIMEOUT)),
            run: random_id().map_err(|problem| anyhow::Error::msg(problem.detail))?,
            replaying: Mutex::default(),
            owner: audience(true),
            visitors: audience(false),
            limits: Limits::new(),
            claims: Claims::default(),
        })
    }

    /// Returns the router for all apps at the API's port.
    pub(super) fn local_router(self: &Arc<Self>) -> Router {
        let host = Arc::clone(&self.host);
        self.router(move |headers| {
            let app = guard::named_app(headers).unwrap_or_default();
            match app.strip_suffix(GUEST_LABEL) {
                Some(app) => {
                    (app.to_owned(), Way::Pattern(host.urls.of_local_guests(guard::host(headers))))
                }
                None => (app, Way::Api),
            }
        })
    }

    /// Returns the router of an app's listener for visitors.
    pub(super) fn public_router(self: &Arc<Self>, app: String) -> Router {
        self.router(move |_| (app, Way::Listener))
    }

    /// Returns the router for the visitors that an edge passes on.
    pub(super) fn edge_router(self: &Arc<Self>, pattern: Pattern) -> Router {
        self.router(move |headers| {
            (pattern.app_at(guard::host(headers)).unwrap_or_default(), Way::Pattern(pattern))
        })
    }

    fn router(
        self: &Arc<Self>,
        place: impl FnOnce(&HeaderMap) -> (String, Way) + Clone + Send + Sync + 'static,
    ) -> Router {
        let origins = Arc::clone(self);
        Router::new()
            .fallback(move |request: Request| {
                let (app, way) = place(request.headers());
                answer(Visit::new(origins, app, way, &request), request)
            })
            .layer(middleware::from_fn(conditions::evaluate))
    }
}

async fn answer(visit: Visit, request: Request) -> Response {
    let present = refusal::presenter(request.headers());
    let outside = visit.outside_origins();
    let mut response = Box::pin(route(visit, request)).await.unwrap_or_else(present);
    guard::confine(response.headers_mut(), &outside);
    response
}

async fn route(visit: Visit, request: Request) -> Result<Response, Problem> {
    guard::check_caller(request.method(), request.headers(), visit.public_url().as_deref())?;
    let path = request.uri().path().to_owned();
    let is_get = request.method() == Method::GET;
    let origins = Arc::clone(&visit.origins);
    let takes_gzip = compression::takes_gzip(&request);
    let compress = |response| origins.compressor.apply(takes_gzip, response);
    if visit.app == WALLET {
        let sends = matches!(path.split('/').collect::<Vec<_>>()[..], [_, _, _, _, "transactions"]);
        let uses_ledger = visit.is_owner() && path.starts_with("/v1/ledgers") && (is_get || sends);
        let router = if uses_ledger { &visit.origins.api } else { &visit.audience().wallet };
        return Ok(call(router, request).await);
    }
    let limits = visit.who().ok().and_then(|who| visit.limits(&who));
    let (slot, _permit) = limits.map(|limits| limits.request()).transpose()?.unzip();
    let Some(path) = path.strip_prefix("/_aether/") else {
        return match visit.source()? {
            (AppSource::Proxy(url), _) => proxy::forward(&url, request).await,
            (_, versions) => compress(origins.folders.serve(&versions, request).await?).await,
        };
    };
    match (request.method().as_str(), path.split_once('/').unwrap_or((path, ""))) {
        ("GET", ("socket", "")) => socket::accept(visit, slot, request).await,
        ("GET", ("session", "")) => Ok(Json(Session::read(&visit).await?).into_response()),
        ("GET", ("files", "")) => {
            let (source, versions) = visit.source()?;
            let (head, _) = request.into_parts();
            origins.folders.list(&source, &versions, &head.headers).await
        }
        ("POST", ("spaces", "")) => spaces::add(&visit, request).await,
        (_, ("spaces", path)) => members::answer(&visit, path, request).await,
        ("GET", ("blobs", id)) => blobs::read(&visit, id, request).await,
        ("POST", ("blobs", "")) => blobs::add(&visit, request).await,
        ("GET" | "HEAD" | "PUT" | "DELETE", ("attachments", path)) => {
            attachments::forward(&visit, path, request).await
        }
        ("GET", ("invite", "")) => Ok(Html(INVITE_PAGE).into_response()),
        ("GET", ("invite.js", "")) => Ok(page(JAVASCRIPT, INVITE_SCRIPT).into_response()),
        ("POST", ("invite", "")) => login::open_link(&visit),
        ("POST", ("sign-up", "")) => login::sign_up(&visit, request).await,
        ("POST", ("logout", "")) => Ok(login::log_out(&visit)),
        ("GET", ("client.js", "")) => compress(page(JAVASCRIPT, CLIENT).into_response()).await,
        ("GET", ("worker.js", "")) => {
            Ok(([("service-worker-allowed", "/")], page(JAVASCRIPT, WORKER)).into_response())
        }
        _ => Err(Problem::new(StatusCode::NOT_FOUND, format!("/_aether/{path} not found"))),
    }
}

async fn call(router: &Router, request: Request) -> Response {
    call_as(Caller::Client, router, request).await
}

async fn call_as(caller: Caller, router: &Router, mut request: Request) -> Response {
    // They hold the path parameters of any router that the request has passed.
    request.extensions_mut().clear();
    request.extensions_mut().insert(caller);
    let Ok(response) = TowerToHyperService::new(router.clone()).call(request).await;
    response
}
