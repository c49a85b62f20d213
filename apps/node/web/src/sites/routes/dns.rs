//! Routes for a site's fixed DNS records.

use aether_cdn::DnsRecord;
use aether_node_api::{
    problem::Problem,
    sites::{
        SiteMeant, SiteReceipt,
        dns::{SiteDnsQuery, SiteDnsRecord},
    },
};
use axum::{
    Json,
    extract::{Query, State},
};

use super::{find_site, problem};
use crate::sites::Api;

/// Lists a site's fixed DNS records, as this edge knows them.
#[utoipa::path(get, path = "/v1/cdn/dns", operation_id = "listDnsRecords", params(SiteMeant),
    responses(
        (status = 200, body = Vec<SiteDnsRecord>),
        (status = 404, description = "The node doesn't serve the site.", body = Problem),
    ))]
pub(super) async fn list(
    State(api): State<Api>,
    Query(query): Query<SiteMeant>,
) -> Result<Json<Vec<SiteDnsRecord>>, Problem> {
    let records = find_site(&api, &query)?.edge().dns_records();
    Ok(Json(records.into_iter().map(Into::into).collect()))
}

/// Adds a fixed DNS record at all of a site's name servers, or changes its TTL.
#[utoipa::path(put, path = "/v1/cdn/dns", operation_id = "addDnsRecord", params(SiteMeant),
    request_body = SiteDnsRecord,
    responses(
        (status = 200, body = SiteReceipt),
        (status = 404, description = "The node doesn't serve the site.", body = Problem),
        (status = 422, description = "The record is invalid, or conflicts.", body = Problem),
    ))]
pub(super) async fn add(
    State(api): State<Api>,
    Query(query): Query<SiteMeant>,
    Json(given): Json<SiteDnsRecord>,
) -> Result<Json<SiteReceipt>, Problem> {
    let site = find_site(&api, &query)?;
    let mut record = DnsRecord::new(&given.name, &given.kind, &given.value).map_err(problem)?;
    record.ttl = given.ttl.unwrap_or(record.ttl);
    Ok(Json(site.edge().add_dns_record(record).await.map_err(problem)?.into()))
}

/// Removes a name's fixed DNS records of one type, or one of them.
#[utoipa::path(delete, path = "/v1/cdn/dns", operation_id = "removeDnsRecords",
    params(SiteDnsQuery),
    responses(
        (status = 200, body = SiteReceipt),
        (status = 404, description = "The node doesn't serve the site.", body = Problem),
        (status = 422, description = "There is no such record.", body = Problem),
    ))]
pub(super) async fn remove(
    State(api): State<Api>,
    Query(SiteDnsQuery { host, name, kind, value }): Query<SiteDnsQuery>,
) -> Result<Json<SiteReceipt>, Problem> {
    let site = find_site(&api, &SiteMeant { host })?;
    let removed = site.edge().remove_dns_records(&name, &kind, value.as_deref()).await;
    Ok(Json(removed.map_err(problem)?.into()))
}
