//! The route that shows any reader how the node's sites are doing.

use std::{collections::BTreeSet, sync::Arc};

use aether_store::{Keyspace, ReadError};
use axum::{Json, extract::State, http::StatusCode};

use crate::{
    errors::error_chain,
    features::sites::{
        Api,
        host::{SiteHost, hosting::HostedSite},
        types::summary::{SiteAppliedPurge, SiteSummary},
    },
    server::Problem,
};

/// Maximum purges listed per site.
const MAX_PURGES: usize = 20;

/// The keyspace in which edges record the purges that they have applied. A key is the site's
/// internal host name, a space and the purge's id. The value is the purge's time, big-endian.
const APPLIED_PURGES: &str = "cdn-purges";

/// Lists the node's sites with this edge's statistics and the last purges that it has applied.
/// Contacts no other edge: compare the answers of several edges to see which still lack a purge.
#[utoipa::path(get, path = "/v1/cdn/sites", operation_id = "listSites",
    responses((status = 200, body = Vec<SiteSummary>)))]
pub(super) async fn list(State(api): State<Api>) -> Result<Json<Vec<SiteSummary>>, Problem> {
    let Some(sites) = api.host.as_deref().map(sites) else { return Ok(Json(Vec::new())) };
    let purges = api.node().store().keyspace(APPLIED_PURGES).map_err(|error| unreadable(&error))?;
    let permit = api.work_permit().await?;
    let summaries = tokio::task::spawn_blocking(move || {
        let _permit = permit;
        let sites = sites.into_iter().enumerate();
        sites.map(|(at, site)| summary(&purges, site, at == 0)).collect::<Result<_, _>>()
    });
    let summaries = summaries.await.map_err(|error| unreadable(&error))?;
    summaries.map(Json).map_err(|error| unreadable(&error))
}

fn unreadable(error: &dyn std::error::Error) -> Problem {
    let detail = format!("failed to read the applied purges: {}", error_chain(error));
    Problem::new(StatusCode::INTERNAL_SERVER_ERROR, detail)
}

/// A site, and the host names that select it.
type Hosted = (Arc<HostedSite>, Vec<String>);

/// Returns each site once, starting with the first site.
fn sites(host: &SiteHost) -> Vec<Hosted> {
    let mut sites: Vec<Hosted> = Vec::new();
    for name in [None].into_iter().chain(host.hosts().into_iter().map(Some)) {
        // A reload may have removed the host meanwhile.
        let Ok(site) = host.site(name.as_deref()) else { continue };
        match sites.iter_mut().find(|(known, _)| Arc::ptr_eq(known, &site)) {
            Some((_, hosts)) => hosts.extend(name),
            None => sites.push((site, Vec::from_iter(name))),
        }
    }
    sites
}

fn summary(
    purges: &Keyspace,
    (site, hosts): Hosted,
    is_first: bool,
) -> Result<SiteSummary, ReadError> {
    let edge = &site.edge;
    let id = String::from_utf8_lossy(edge.host().as_bytes()).into_owned();
    Ok(SiteSummary {
        purges: last_purges(purges, &id)?,
        id,
        is_first,
        hosts,
        in_maintenance: edge.is_in_maintenance(),
        figures: edge.figures().into(),
        roster: edge.roster().into_iter().map(Into::into).collect(),
    })
}

fn last_purges(purges: &Keyspace, site: &str) -> Result<Vec<SiteAppliedPurge>, ReadError> {
    let prefix = format!("{site} ");
    let mut newest = BTreeSet::new();
    for row in purges.prefix(prefix.as_bytes()) {
        let (key, value) = row?;
        let Ok(at) = value[..].try_into().map(u64::from_be_bytes) else { continue };
        newest.insert((at, String::from_utf8_lossy(&key[prefix.len()..]).into_owned()));
        if newest.len() > MAX_PURGES {
            newest.pop_first();
        }
    }
    Ok(newest.into_iter().rev().map(|(at_ms, id)| SiteAppliedPurge { id, at_ms }).collect())
}
