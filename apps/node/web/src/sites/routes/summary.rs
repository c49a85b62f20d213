//! The route that shows any reader how the node's sites are doing.

use std::sync::Arc;

use aether_cdn::{
    RecentPurge,
    hosting::{HostedSite, SiteHost},
};
use aether_node_api::sites::summary::{SiteAppliedPurge, SiteSummary};
use axum::{Json, extract::State};

use crate::sites::Api;

/// Maximum purges listed per site.
const MAX_PURGES: usize = 20;

/// Lists the node's sites with this edge's statistics and the last purges that it has applied.
/// Contacts no other edge: compare the answers of several edges to see which still lack a purge.
#[utoipa::path(get, path = "/v1/cdn/sites", operation_id = "listSites",
    responses((status = 200, body = Vec<SiteSummary>)))]
pub(super) async fn list(State(api): State<Api>) -> Json<Vec<SiteSummary>> {
    let sites = api.host.as_ref().map(sites).unwrap_or_default();
    Json(sites.into_iter().enumerate().map(|(at, site)| summary(site, at == 0)).collect())
}

/// A site, and the host names that select it.
type Hosted = (Arc<HostedSite>, Vec<String>);

/// Returns each site once, starting with the first site.
fn sites(host: &SiteHost) -> Vec<Hosted> {
    let mut sites = vec![(host.first(), Vec::new())];
    for (name, site) in host.hosts() {
        match sites.iter_mut().find(|(known, _)| Arc::ptr_eq(known, &site)) {
            Some((_, hosts)) => hosts.push(name),
            None => sites.push((site, vec![name])),
        }
    }
    sites
}

fn summary((site, hosts): Hosted, is_first: bool) -> SiteSummary {
    let edge = site.edge();
    let purge = |RecentPurge { id, at_ms, .. }| SiteAppliedPurge { id, at_ms };
    SiteSummary {
        id: String::from_utf8_lossy(edge.host().as_bytes()).into_owned(),
        is_first,
        hosts,
        in_maintenance: edge.is_in_maintenance(),
        figures: edge.figures().into(),
        roster: edge.roster().into_iter().map(Into::into).collect(),
        purges: edge.recent_purges(MAX_PURGES).into_iter().map(purge).collect(),
        waits_for: edge.needed_for(),
    }
}
