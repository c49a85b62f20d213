//! Routes for a site's partners.

use aether_node_api::{
    problem::Problem,
    sites::{SiteMeant, edges::SitePartner},
};
use axum::{
    Json,
    extract::{Path, Query, State},
    http::StatusCode,
};

use super::{find_site, problem};
use crate::sites::Api;

/// Invites a partner and returns its ticket. If the partner is already invited, only returns the
/// ticket.
#[utoipa::path(put, path = "/v1/cdn/partners/{partner}",
    params(("partner" = String, Path), SiteMeant),
    responses(
        (status = 200, body = SitePartner),
        (status = 404, description = "The node doesn't serve the site.", body = Problem),
        (status = 422, description = "The name is invalid.", body = Problem),
    ))]
pub(super) async fn invite(
    State(api): State<Api>,
    Path(name): Path<String>,
    Query(query): Query<SiteMeant>,
) -> Result<Json<SitePartner>, Problem> {
    let ticket = find_site(&api, &query)?.edge().invite(&name).await.map_err(problem)?;
    Ok(Json(SitePartner { ticket: ticket.to_string() }))
}

/// Revokes the ticket of a partner.
#[utoipa::path(delete, path = "/v1/cdn/partners/{partner}",
    params(("partner" = String, Path), SiteMeant),
    responses(
        (status = 204),
        (status = 404, description = "The node doesn't serve the site.", body = Problem),
        (status = 422, description = "There is no such partner.", body = Problem),
    ))]
pub(super) async fn revoke(
    State(api): State<Api>,
    Path(name): Path<String>,
    Query(query): Query<SiteMeant>,
) -> Result<StatusCode, Problem> {
    find_site(&api, &query)?.edge().revoke(&name).await.map_err(problem)?;
    Ok(StatusCode::NO_CONTENT)
}

/// Hands the site's certificates and their private keys to a partner's edges. Each edge follows the
/// change once it reaches it.
#[utoipa::path(put, path = "/v1/cdn/partners/{partner}/certificates",
    operation_id = "setCdnPartnerCertificates",
    params(("partner" = String, Path), SiteMeant),
    responses(
        (status = 204),
        (status = 404, description = "The node doesn't serve the site.", body = Problem),
        (status = 422, description = "There is no such partner.", body = Problem),
    ))]
pub(super) async fn allow_certificates(
    State(api): State<Api>,
    Path(name): Path<String>,
    Query(query): Query<SiteMeant>,
) -> Result<StatusCode, Problem> {
    find_site(&api, &query)?.edge().allow_certificates(&name, true).await.map_err(problem)?;
    Ok(StatusCode::NO_CONTENT)
}

/// Stops handing the site's certificates to a partner's edges. They keep those that they have.
#[utoipa::path(delete, path = "/v1/cdn/partners/{partner}/certificates",
    operation_id = "deleteCdnPartnerCertificates",
    params(("partner" = String, Path), SiteMeant),
    responses(
        (status = 204),
        (status = 404, description = "The node doesn't serve the site.", body = Problem),
        (status = 422, description = "There is no such partner.", body = Problem),
    ))]
pub(super) async fn withhold_certificates(
    State(api): State<Api>,
    Path(name): Path<String>,
    Query(query): Query<SiteMeant>,
) -> Result<StatusCode, Problem> {
    find_site(&api, &query)?.edge().allow_certificates(&name, false).await.map_err(problem)?;
    Ok(StatusCode::NO_CONTENT)
}
