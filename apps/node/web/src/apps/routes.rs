//! Routes that manage apps. Each change is synced before it is acknowledged, and concerns only this
//! node.

mod access;

use std::collections::BTreeMap;

use aether_core::PublicKey;
use aether_mesh::{BlobId, PeerId, access::Role, identity::peer_id};
use aether_node_api::{
    apps::{App, AppRequest, AppSource, AppTicket},
    problem::Problem,
};
use aether_node_chains::ledgers::explorer::{HTML, JAVASCRIPT, page};
use aether_node_frame::server::{Input, Routes, Tag};
use axum::{
    Json, Router,
    extract::{Path, Query, State},
    http::{HeaderMap, StatusCode},
    routing::get,
};
use serde::Deserialize;
use utoipa_axum::routes;

use super::{
    Api, LOOKUP_TIMEOUT,
    grants::{MAX_GRANTS, Target},
    invalid,
    origin::{self, guard::host},
    pins::{self, Pin},
    registry::Record,
    ticket::{Offer, Ticket},
};

const TAG: Tag = Tag::of_resources("apps", "Web apps that the node serves.");
/// The most addresses in a ticket.
const MAX_SEEDS: usize = 8;

const PAGE: &str = include_str!("../../../../web/pages/apps/index.html");
const STYLE: &str = include_str!("../../../../web/pages/apps/style.css");
const SCRIPT: &str = include_str!("../../../../web/built/apps.js");

pub(super) fn table() -> Routes {
    let pages = Router::new()
        .route("/apps", get(async || page(HTML, PAGE)))
        .route("/apps/style.css", get(async || page("text/css", STYLE)))
        .route("/apps/apps.js", get(async || page(JAVASCRIPT, SCRIPT)));
    Routes::new(&TAG)
        .reader(routes!(list))
        .reader(routes!(show))
        .with(Role::Admin, Input::LARGE, routes!(open))
        .admin(routes!(serve, remove))
        .admin(routes!(publish))
        .admin(routes!(access::grant, access::revoke))
        .admin(routes!(access::invite, access::uninvite))
        .pages("/apps", pages)
}

fn describe(api: &Api, name: &str, app: &Record, headers: &HeaderMap) -> App {
    let offered = app.offers.iter().map(|(target, offer)| (target.clone(), offer.write));
    let mut asked: BTreeMap<_, _> = offered.chain(app.wants.clone()).collect();
    asked.retain(|target, _| app.current_grant(target).is_none());
    let request = |(target, write): (Target, bool)| {
        let is_offered = app.offers.contains_key(&target);
        AppRequest { kind: target.kind, name: target.name, write, is_offered, _non_exhaustive: () }
    };
    let invited = app.invites.iter().filter(|(_, invite)| invite.is_valid());
    App {
        name: name.to_owned(),
        url: api.urls.local(Some(name), host(headers)),
        publisher: app.publisher,
        source: app.source.clone(),
        project: app.project.clone(),
        grants: app.grants.clone(),
        requests: asked.into_iter().map(request).collect(),
        guests: invited.map(|(guest, _)| guest.clone()).collect(),
        _non_exhaustive: (),
    }
}

fn current(api: &Api, name: &str, headers: &HeaderMap) -> Result<Json<App>, Problem> {
    Ok(Json(describe(api, name, &api.registry.get(name)?, headers)))
}

/// Lists the node's apps.
#[utoipa::path(get, path = "/v1/apps", responses((status = 200, body = Vec<App>)))]
async fn list(State(api): State<Api>, headers: HeaderMap) -> Json<Vec<App>> {
    Json(api.registry.read(|apps| {
        apps.served.iter().map(|(name, app)| describe(&api, name, app, &headers)).collect()
    }))
}

/// Returns an app, with what it may use and what it asks for.
#[utoipa::path(get, path = "/v1/apps/{app}",
    params(("app" = String, Path, description = "The app's name.")),
    responses((status = 200, body = App)))]
async fn show(
    State(api): State<Api>,
    Path(app): Path<String>,
    headers: HeaderMap,
) -> Result<Json<App>, Problem> {
    current(&api, &app, &headers)
}

#[derive(Deserialize, utoipa::IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
struct ServeQuery {
    /// The folder that the app is developed in. It is only remembered.
    project: Option<String>,
}

/// Serves an app of this node's own, or replaces its files. It keeps its grants.
#[utoipa::path(put, path = "/v1/apps/{app}", operation_id = "serveApp", request_body = AppSource,
    params(("app" = String, Path, description = "The app's name."), ServeQuery),
    responses(
        (status = 200, body = App),
        (status = 409, description = "The name is another publisher's.", body = Problem),
        (status = 422, description = "The name or the source is invalid.", body = Problem),
        (status = 507, description = "The change can't be stored.", body = Problem),
    ))]
async fn serve(
    State(api): State<Api>,
    Path(app): Path<String>,
    Query(ServeQuery { project }): Query<ServeQuery>,
    headers: HeaderMap,
    Json(source): Json<AppSource>,
) -> Result<Json<App>, Problem> {
    if let AppSource::Proxy(url) = &source {
        origin::proxy::address(url)?;
    }
    install(&api, &app, api.node().id(), source, |record| {
        record.project = project;
        record.offers.clear();
    })
    .await?;
    current(&api, &app, &headers)
}

/// Fetches and serves the app of a ticket, and grants it nothing. Another ticket of the same
/// publisher replaces its files.
#[utoipa::path(post, path = "/v1/apps", operation_id = "openApp", request_body = AppTicket,
    responses(
        (status = 200, body = App),
        (status = 404, description = "No reachable node has the files.", body = Problem),
        (status = 409, description = "The name is another publisher's.", body = Problem),
        (status = 422, description = "The ticket or the name is invalid.", body = Problem),
        (status = 507, description = "The change can't be stored.", body = Problem),
    ))]
async fn open(
    State(api): State<Api>,
    headers: HeaderMap,
    Json(AppTicket { ticket, name, .. }): Json<AppTicket>,
) -> Result<Json<App>, Problem> {
    let ticket = Ticket::open(&ticket).map_err(invalid)?;
    if ticket.mesh != *api.node().mesh().as_hash().as_bytes() {
        return Err(invalid(
            "the ticket was made in another mesh: start this node with the publisher's --mesh",
        ));
    }
    let seeds = ticket.seeds.iter().take(MAX_SEEDS).filter_map(|seed| seed.parse().ok());
    api.node().dial_all(seeds.collect()).await?;
    let offer = |(target, offer): (String, Offer)| Ok((target.parse()?, offer));
    let offers: Result<_, String> = ticket.offers.into_iter().take(MAX_GRANTS).map(offer).collect();
    let offers = offers.map_err(invalid)?;
    let name = name.unwrap_or(ticket.name);
    let publisher = peer_id(&PublicKey::from_bytes(ticket.publisher));
    let source = AppSource::Files(BlobId::from_bytes(ticket.files).to_string());
    install(&api, &name, publisher, source, |record| record.offers = offers).await?;
    current(&api, &name, &headers)
}

async fn install(
    api: &Api,
    name: &str,
    publisher: PeerId,
    source: AppSource,
    complete: impl FnOnce(&mut Record),
) -> Result<(), Problem> {
    api.registry.read(|apps| apps.check_free(name, publisher))?;
    let blobs = api.node().blobs().look_for(LOOKUP_TIMEOUT);
    let files = source.files().map(str::parse).transpose().map_err(invalid)?;
    if let Some(files) = files {
        pins::fetch(&blobs, files, publisher).await?;
    }
    let _turn = api.turn.lock().await;
    if let Some(files) = files {
        Pin::Served.keep(&blobs, name, files).await?;
    }
    api.registry.change(|apps| apps.serve(name, publisher, source).map(complete)).await?;
    Pin::Served.release(&blobs, name, files).await;
    Ok(())
}

/// Returns a ticket for an app's current files, and keeps them until the next one. It holds the
/// tickets of the spaces, ledgers and chains that the app is granted.
#[utoipa::path(post, path = "/v1/apps/{app}/ticket", operation_id = "publishApp",
    params(("app" = String, Path, description = "The app's name.")),
    responses((status = 200, body = AppTicket)))]
async fn publish(
    State(api): State<Api>,
    Path(name): Path<String>,
) -> Result<Json<AppTicket>, Problem> {
    let _turn = api.turn.lock().await;
    let node = api.node();
    let app = api.registry.get(&name)?;
    let files = app.source.files().and_then(|id| id.parse::<BlobId>().ok());
    let files = files.filter(|_| app.publisher == node.id()).ok_or_else(|| {
        Problem::conflict(format!("{name} has no files of this node's: see `aether app publish`"))
    })?;
    let mut offers = BTreeMap::new();
    for grant in &app.grants {
        offers.insert(Target::of(grant).to_string(), api.resources.offer(grant).await?);
    }
    Pin::Published.keep(&node.blobs(), &name, files).await?;
    Pin::Published.release(&node.blobs(), &name, Some(files)).await;
    let ticket = Ticket {
        publisher: *node.secret_key().public().as_bytes(),
        name,
        files: *files.as_bytes(),
        mesh: *node.mesh().as_hash().as_bytes(),
        seeds: node
            .ticket_addresses()
            .await?
            .iter()
            .take(MAX_SEEDS)
            .map(ToString::to_string)
            .collect(),
        offers,
    };
    Ok(Json(AppTicket { ticket: ticket.sign(node.secret_key()), name: None, _non_exhaustive: () }))
}

/// Stops serving an app, and ends its grants and invites. Its files and uploads may be evicted from
/// then on. Its spaces stay.
#[utoipa::path(delete, path = "/v1/apps/{app}",
    params(("app" = String, Path, description = "The app's name.")),
    responses((status = 204)))]
async fn remove(State(api): State<Api>, Path(name): Path<String>) -> Result<StatusCode, Problem> {
    let _turn = api.turn.lock().await;
    let removed = api.registry.change(|apps| {
        apps.removed.insert(name.clone(), apps.get(&name)?.publisher);
        apps.served.remove(&name);
        Ok(())
    });
    removed.await?;
    for pin in Pin::ALL {
        pin.release(&api.node().blobs(), &name, None).await;
    }
    Ok(StatusCode::NO_CONTENT)
}
