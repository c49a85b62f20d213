//! Routes that manage apps. Each change is synced before it is acknowledged, and concerns only this
//! node.

mod access;
mod public;

use std::collections::BTreeMap;

use aether_mesh::access::Role;
use aether_node_api::{
    apps::{App, AppLink, AppRequest, AppSource, AppTicket},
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
    Api,
    grants::Target,
    invalid,
    link::{Link, Series},
    origin::{self, guard::host},
    pins::Pin,
    registry::Record,
};

const TAG: Tag = Tag::of_resources("apps", "Web apps that the node serves.");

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
        .admin(routes!(link))
        .admin(routes!(unfollow))
        .admin(routes!(access::deny))
        .admin(routes!(access::grant, access::revoke))
        .admin(routes!(access::invite, access::uninvite))
        .admin(routes!(public::open_door, public::shut_door))
        .admin(routes!(public::visitors))
        .admin(routes!(public::protect, public::unprotect))
        .pages("/apps", pages)
}

fn describe(api: &Api, name: &str, app: &Record, headers: &HeaderMap) -> App {
    let offered = app.offers.iter().map(|(target, offer)| (target.clone(), offer.write));
    let mut asked: BTreeMap<_, _> = offered.chain(app.wants.clone()).collect();
    let is_open =
        |target: &Target| app.current_grant(target).is_none() && !app.denied.contains(target);
    asked.retain(|target, _| is_open(target));
    let of_visitors =
        app.visitor_wants.keys().filter(|one| is_open(one) && !asked.contains_key(one));
    let visitor_requests = of_visitors.map(ToString::to_string).collect();
    let request = |(target, write): (Target, bool)| {
        let is_offered = app.offers.contains_key(&target);
        AppRequest { kind: target.kind, name: target.name, write, is_offered }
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
        denied: app.denied.iter().map(ToString::to_string).collect(),
        visitor_requests,
        release: app.served_releases().into_iter().next(),
        is_following: app.series.as_ref().is_some_and(|series| series.is_followed),
        visitors_url: api.urls.for_visitors(name, host(headers)).ok(),
        door: app.describe_door(),
        author_only: app.author_only.iter().cloned().collect(),
        group_links: app.valid_group_links().map(|(name, _)| name.clone()).collect(),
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
    api.install(&app, api.node().id(), source, None, |record| {
        record.project = project;
        record.offers.clear();
        Ok(())
    })
    .await?;
    current(&api, &app, &headers)
}

/// Fetches and serves the app of a ticket, and grants it nothing. Another ticket of the same
/// publisher replaces its files. Given a link instead, the node follows the app's releases.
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
    let name = match Link::parse(&ticket) {
        Some(link) => api.open_link(link.map_err(invalid)?, name).await?,
        None => api.open_ticket(&ticket, name, stop_following).await?,
    };
    current(&api, &name, &headers)
}

fn stop_following(series: &mut Option<Series>) -> Result<(), Problem> {
    series.iter_mut().for_each(|series| series.is_followed = false);
    Ok(())
}

/// Returns the lasting link of an app that this node has published or follows.
#[utoipa::path(get, path = "/v1/apps/{app}/link",
    params(("app" = String, Path, description = "The app's name.")),
    responses(
        (status = 200, body = AppLink),
        (status = 409, description = "This node has no link for the app.", body = Problem),
    ))]
async fn link(State(api): State<Api>, Path(name): Path<String>) -> Result<Json<AppLink>, Problem> {
    Ok(Json(AppLink { link: api.link(&name)? }))
}

/// Keeps an app at its current release, until its link is opened again.
#[utoipa::path(delete, path = "/v1/apps/{app}/following", operation_id = "unfollowApp",
    params(("app" = String, Path, description = "The app's name.")),
    responses((status = 200, body = App)))]
async fn unfollow(
    State(api): State<Api>,
    Path(name): Path<String>,
    headers: HeaderMap,
) -> Result<Json<App>, Problem> {
    api.registry.change(|apps| stop_following(&mut apps.get_mut(&name)?.series)).await?;
    current(&api, &name, &headers)
}

#[derive(Deserialize, utoipa::IntoParams)]
#[into_params(parameter_in = Query)]
struct Publishing {
    /// Stop serving the files of earlier releases, here and on the nodes that install this one.
    #[serde(default)]
    drop_previous: bool,
}

/// Makes an app's current files its next release, and returns a ticket for them. It holds the
/// tickets of the spaces, ledgers and chains that the app is granted.
#[utoipa::path(post, path = "/v1/apps/{app}/ticket", operation_id = "publishApp",
    params(("app" = String, Path, description = "The app's name."), Publishing),
    responses((status = 200, body = AppTicket)))]
async fn publish(
    State(api): State<Api>,
    Path(name): Path<String>,
    Query(Publishing { drop_previous }): Query<Publishing>,
) -> Result<Json<AppTicket>, Problem> {
    let ticket = api.publish(&name, drop_previous).await?;
    Ok(Json(AppTicket { ticket, name: None }))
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
        Ok(apps.served.remove(&name).map(|app| app.instance))
    });
    let instance = removed.await?.unwrap_or_default();
    api.review_shares();
    api.visitors.clear(&instance).await?;
    for pin in Pin::ALL {
        pin.release(&api.node().blobs(), &name, &[]).await;
    }
    Ok(StatusCode::NO_CONTENT)
}
