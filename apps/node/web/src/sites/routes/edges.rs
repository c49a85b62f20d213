//! Routes for a site's edges and patterns.

use aether_node_api::{
    problem::Problem,
    sites::{
        SiteMeant, SiteReceipt,
        edges::{SiteDetails, SiteDrain, SitePattern},
    },
};
use axum::{
    Json,
    extract::{Query, State},
    http::StatusCode,
};

use super::{find_site, problem, site_host};
use crate::sites::Api;

/// Returns a site's edges, this edge's statistics, all rules, the partners and the certificates.
#[utoipa::path(get, path = "/v1/cdn/details", operation_id = "getCdnDetails", params(SiteMeant),
    responses(
        (status = 200, body = SiteDetails),
        (status = 404, description = "The node doesn't serve the site.", body = Problem),
    ))]
pub(super) async fn details(
    State(api): State<Api>,
    Query(query): Query<SiteMeant>,
) -> Result<Json<SiteDetails>, Problem> {
    let site = find_site(&api, &query)?;
    let edge = site.edge();
    Ok(Json(SiteDetails {
        roster: edge.roster().into_iter().map(Into::into).collect(),
        figures: edge.figures().into(),
        patterns: edge.path_rules().into_iter().map(Into::into).collect(),
        partners: edge.partners(),
        partners_with_certificates: edge.partners_with_certificates(),
        certificates: site_host(&api)?.certificates().into_iter().map(Into::into).collect(),
        _non_exhaustive: (),
    }))
}

/// Sets the rule for a path pattern on all edges, replacing any existing rule for that pattern.
#[utoipa::path(put, path = "/v1/cdn/patterns", params(SiteMeant), request_body = SitePattern,
    responses(
        (status = 200, body = SiteReceipt),
        (status = 404, description = "The node doesn't serve the site.", body = Problem),
        (status = 422, description = "The rule is invalid.", body = Problem),
    ))]
pub(super) async fn pattern(
    State(api): State<Api>,
    Query(query): Query<SiteMeant>,
    Json(rule): Json<SitePattern>,
) -> Result<Json<SiteReceipt>, Problem> {
    let site = find_site(&api, &query)?;
    let rule =
        rule.try_into().map_err(|why| Problem::new(StatusCode::UNPROCESSABLE_ENTITY, why))?;
    Ok(Json(site.edge().set_path_rule(rule).await.map_err(problem)?.into()))
}

/// Starts or stops draining this edge. A draining edge reports that it is not ready and is removed
/// from all DNS answers, which resolvers may cache for five more seconds. A restart stops draining.
#[utoipa::path(put, path = "/v1/cdn/drain", request_body = SiteDrain, responses(
    (status = 200, body = SiteReceipt),
    (status = 404, description = "The node serves no site.", body = Problem),
))]
pub(super) async fn drain(
    State(api): State<Api>,
    Json(SiteDrain { draining }): Json<SiteDrain>,
) -> Result<Json<SiteReceipt>, Problem> {
    Ok(Json(site_host(&api)?.set_draining(draining).await.into()))
}
