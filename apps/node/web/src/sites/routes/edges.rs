//! Routes for a site's edges.

use aether_node_api::{
    problem::Problem,
    sites::{
        SiteMeant, SiteReceipt,
        edges::{SiteDetails, SiteDrain},
    },
};
use axum::{
    Json,
    extract::{Query, State},
};

use super::{find_site, site_host};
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
    }))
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
