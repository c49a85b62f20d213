//! Routes for the sites that the node serves.

mod cache;
mod dns;
mod edges;
mod partners;
mod publishing;
mod summary;

use std::sync::Arc;

use aether_cdn::{
    EdgeError,
    hosting::{HostedSite, SiteHost},
};
use aether_mesh::access::Role;
use aether_node_api::{
    problem::Problem,
    sites::{Site, SiteMaintenance, SiteMeant, SiteReceipt, SiteRule, SiteServer, SiteSource},
};
use aether_node_frame::server::{Input, Routes, Tag};
use aether_node_spaces::spaces::routes::open_problem;
use axum::{
    Json,
    extract::{Query, State},
    http::StatusCode,
};
use utoipa_axum::routes;

use super::Api;

const TAG: Tag = Tag::new("cdn", "The sites that the node serves.");

pub(super) fn table() -> Routes {
    Routes::new(&TAG)
        .reader(routes!(summary::list))
        .writer(routes!(show))
        .writer(routes!(cache::explain))
        .with(Role::Writer, Input::LARGE, routes!(maintenance))
        .writer(routes!(cache::purge))
        .with(Role::Writer, Input::LARGE, routes!(cache::rule, cache::change_rule))
        .writer(routes!(cache::explain_rules))
        .with(Role::Writer, Input::LARGE, routes!(cache::purge_many))
        .writer(routes!(source))
        .with(Role::Writer, Input::LARGE, routes!(cache::warm))
        .admin(routes!(publishing::publish))
        .writer(routes!(publishing::roll_back))
        .writer(routes!(dns::list, dns::add, dns::remove))
        .writer(routes!(edges::details))
        .with(Role::Writer, Input::LARGE, routes!(cache::pattern))
        .writer(routes!(edges::drain))
        .writer(routes!(partners::invite, partners::revoke))
        .writer(routes!(partners::allow_certificates, partners::withhold_certificates))
}

/// Returns a site that this node serves, with its cache statistics.
#[utoipa::path(get, path = "/v1/cdn", params(SiteMeant), responses(
    (status = 200, body = Site),
    (status = 404, description = "The node doesn't serve the site.", body = Problem),
))]
async fn show(
    State(api): State<Api>,
    Query(query): Query<SiteMeant>,
) -> Result<Json<Site>, Problem> {
    let serving = site_host(&api)?;
    let site = find_site(&api, &query)?;
    let edge = site.edge();
    let stats = edge.cache().stats();
    let uncached = edge.cache().uncached(edge.host().to_str().unwrap_or_default());
    Ok(Json(Site {
        url: serving.url().to_owned(),
        source: edge.source().map(SiteSource::from),
        servers: edge.servers().into_iter().map(SiteServer::from).collect(),
        rules: edge.rules().into_iter().map(SiteRule::from).collect(),
        edges: edge.edges().await,
        hosts: serving.hosts().into_keys().collect(),
        hits: stats.hits,
        misses: stats.misses,
        addresses: stats.addresses,
        bytes: stats.bytes,
        uncached: uncached.into_iter().map(Into::into).collect(),
        in_maintenance: edge.is_in_maintenance(),
        ticket: site.ticket().await.map_err(open_problem)?,
    }))
}

/// Turns maintenance mode on or off, and purges the site. In maintenance mode, all edges respond
/// with the given page and status 503.
#[utoipa::path(
    put,
    path = "/v1/cdn/maintenance",
    params(SiteMeant),
    request_body = SiteMaintenance,
    responses(
        (status = 200, body = SiteReceipt),
        (status = 404, description = "The node doesn't serve the site.", body = Problem),
        (status = 422, description = "The page is too large.", body = Problem),
    )
)]
async fn maintenance(
    State(api): State<Api>,
    Query(query): Query<SiteMeant>,
    Json(SiteMaintenance { page }): Json<SiteMaintenance>,
) -> Result<Json<SiteReceipt>, Problem> {
    let receipt = find_site(&api, &query)?.edge().set_maintenance(page.as_deref()).await;
    Ok(Json(receipt.map_err(problem)?.into()))
}

/// Sets a site's source on all nodes that serve it, and clears their caches of the site.
#[utoipa::path(
    put,
    path = "/v1/cdn/source",
    params(SiteMeant),
    request_body = SiteSource,
    responses(
        (status = 200, body = SiteReceipt),
        (status = 404, description = "The node doesn't serve the site.", body = Problem),
        (status = 422, description = "Invalid source.", body = Problem),
    )
)]
async fn source(
    State(api): State<Api>,
    Query(query): Query<SiteMeant>,
    Json(source): Json<SiteSource>,
) -> Result<Json<SiteReceipt>, Problem> {
    let receipt = find_site(&api, &query)?.edge().set_source(source.into()).await;
    Ok(Json(receipt.map_err(problem)?.into()))
}

fn not_found(what: impl ToString) -> Problem {
    Problem::new(StatusCode::NOT_FOUND, what)
}

fn site_host(api: &Api) -> Result<&SiteHost, Problem> {
    let none = "this node serves no site: start it with `aether cdn run`, or set cdn.listen";
    api.host.as_ref().ok_or_else(|| not_found(none))
}

fn find_site(api: &Api, query: &SiteMeant) -> Result<Arc<HostedSite>, Problem> {
    let serving = site_host(api)?;
    let Some(host) = &query.host else { return Ok(serving.first()) };
    let none = || not_found(format!("no site is configured for host {host}: add it to cdn.hosts"));
    serving.site(host).ok_or_else(none)
}

fn problem(error: EdgeError) -> Problem {
    let status = match &error {
        EdgeError::Upstream(_)
        | EdgeError::DnsRecord { .. }
        | EdgeError::Files { .. }
        | EdgeError::Host { .. }
        | EdgeError::Page
        | EdgeError::Path { .. }
        | EdgeError::Partner(_)
        | EdgeError::PathRule { .. }
        | EdgeError::TooManyPurges { .. }
        | EdgeError::Rule { .. } => StatusCode::UNPROCESSABLE_ENTITY,
        EdgeError::NoSettings
        | EdgeError::NoPrevious
        | EdgeError::TooFewCopies { .. }
        | EdgeError::ClockAhead { .. } => StatusCode::CONFLICT,
        EdgeError::OnlyServes => StatusCode::FORBIDDEN,
        _ => StatusCode::INTERNAL_SERVER_ERROR,
    };
    Problem::new(status, error)
}
