//! Routes for the sites that the node serves.

mod edges;
mod partners;
mod summary;

use std::sync::Arc;

use aether_cdn::{
    EdgeError, Explanation, Purge,
    hosting::{HostedSite, SiteHost},
};
use aether_node_api::{
    problem::Problem,
    sites::{
        Site, SiteAddress, SiteEdge, SiteExplanation, SiteMaintenance, SiteMeant, SitePurge,
        SiteReceipt, SiteRule, SiteServer, SiteSource, SiteWarmed,
    },
};
use aether_node_frame::server::{Routes, Tag};
use aether_node_spaces::spaces::routes::open_problem;
use axum::{
    Json,
    extract::{Query, State},
    http::StatusCode,
};
use utoipa_axum::routes;

use super::Api;

/// Maximum number of paths in one cache-warming request.
const MAX_PATHS: usize = 1000;

const TAG: Tag = Tag::new("cdn", "The sites that the node serves.");

pub(super) fn table() -> Routes {
    Routes::new(&TAG)
        .reader(routes!(summary::list))
        .writer(routes!(show))
        .writer(routes!(explain))
        .writer(routes!(maintenance))
        .writer(routes!(purge))
        .writer(routes!(rule))
        .writer(routes!(source))
        .writer(routes!(warm))
        .writer(routes!(edges::details))
        .writer(routes!(edges::pattern))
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

/// Returns each edge's cached responses for a path and their lifetimes, or the reason why the path
/// isn't cached.
#[utoipa::path(get, path = "/v1/cdn/explanation", params(SiteAddress), responses(
    (status = 200, body = SiteExplanation),
    (status = 404, description = "The node doesn't serve the site.", body = Problem),
    (status = 422, description = "Invalid path.", body = Problem),
))]
async fn explain(
    State(api): State<Api>,
    Query(SiteAddress { host, path }): Query<SiteAddress>,
) -> Result<Json<SiteExplanation>, Problem> {
    let site = find_site(&api, &SiteMeant { host })?;
    let edge = site.edge();
    let path = path.as_deref().unwrap_or("/");
    let edges = edge.explain(path).await.map_err(problem)?.into_iter().map(|(peer, known)| {
        let answered = known.is_some();
        let Explanation { stored, uncached, .. } = known.unwrap_or_default();
        let bare = path.split('?').take(1).map(str::to_owned);
        let uncached = uncached.map(|reason| (reason, bare.collect()).into());
        let stored = stored.into_iter().map(Into::into).collect();
        SiteEdge { peer: peer.to_string(), answered, stored, uncached }
    });
    Ok(Json(SiteExplanation { rule: edge.rule_for(path).map(Into::into), edges: edges.collect() }))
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

/// Sets or removes a caching rule for part of a site. Rules override the origin servers' caching
/// headers.
#[utoipa::path(
    put,
    path = "/v1/cdn/rules",
    params(SiteMeant),
    request_body = SiteRule,
    responses(
        (status = 200, body = SiteReceipt),
        (status = 404, description = "The node doesn't serve the site.", body = Problem),
        (status = 422, description = "The rule has no known cache directive.", body = Problem),
    )
)]
async fn rule(
    State(api): State<Api>,
    Query(query): Query<SiteMeant>,
    Json(SiteRule { prefix, control }): Json<SiteRule>,
) -> Result<Json<SiteReceipt>, Problem> {
    let receipt = find_site(&api, &query)?.edge().set_rule(&prefix, control.as_deref()).await;
    Ok(Json(receipt.map_err(problem)?.into()))
}

/// Purges cached responses on all nodes that serve a site, and reports which nodes confirmed.
#[utoipa::path(
    post,
    path = "/v1/cdn/purge",
    params(SiteMeant),
    request_body = SitePurge,
    responses(
        (status = 200, body = SiteReceipt),
        (status = 404, description = "The node doesn't serve the site.", body = Problem),
        (status = 422, description = "Exactly one scope must be given.", body = Problem),
    )
)]
async fn purge(
    State(api): State<Api>,
    Query(query): Query<SiteMeant>,
    Json(purge): Json<SitePurge>,
) -> Result<Json<SiteReceipt>, Problem> {
    let is_soft = purge.soft;
    let wrong = "invalid purge request: specify exactly one of `path`, `prefix`, `tag` and `all`";
    let scope = purge.scope();
    let scope = scope.ok_or_else(|| Problem::new(StatusCode::UNPROCESSABLE_ENTITY, wrong))?;
    let receipt = find_site(&api, &query)?.edge().purge(Purge { scope, is_soft }).await;
    Ok(Json(receipt.map_err(problem)?.into()))
}

/// Prefetches up to 1,000 paths on all nodes that serve a site, so that no client has to wait for
/// them.
#[utoipa::path(
    post,
    path = "/v1/cdn/warm",
    params(SiteMeant),
    request_body = Vec<String>,
    responses(
        (status = 200, body = SiteWarmed),
        (status = 404, description = "The node doesn't serve the site.", body = Problem),
        (status = 422, description = "Too many paths.", body = Problem),
    )
)]
async fn warm(
    State(api): State<Api>,
    Query(query): Query<SiteMeant>,
    Json(paths): Json<Vec<String>>,
) -> Result<Json<SiteWarmed>, Problem> {
    let site = find_site(&api, &query)?;
    let edge = site.edge();
    if paths.len() > MAX_PATHS {
        let many = format!("too many paths: {}, the limit is {MAX_PATHS} per request", paths.len());
        return Err(Problem::new(StatusCode::UNPROCESSABLE_ENTITY, many));
    }
    Ok(Json(edge.warm(&paths).await.into()))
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
        | EdgeError::Files { .. }
        | EdgeError::Page
        | EdgeError::Path { .. }
        | EdgeError::Partner(_)
        | EdgeError::PathRule { .. }
        | EdgeError::Rule { .. } => StatusCode::UNPROCESSABLE_ENTITY,
        EdgeError::OnlyServes => StatusCode::FORBIDDEN,
        _ => StatusCode::INTERNAL_SERVER_ERROR,
    };
    Problem::new(status, error)
}
