//! Purges by URL, across the sites of a host.

use std::sync::Arc;

use futures::future::try_join_all;

use super::{HostedSite, SiteHost};
use crate::{
    edge::{ChangeReport, EdgeError},
    keys::host_name,
    purge::{Purge, Scope, split_url},
};

impl SiteHost {
    /// Like [`Edge::purge_many`](crate::Edge::purge_many), but a whole URL is purged at the
    /// additional site that has its host name. All else is purged at `site`. An edge counts as
    /// missed if it has missed the purges of any site.
    ///
    /// # Errors
    /// Fails without purging anything if a purge is invalid. If this node may not write to one of
    /// the sites, the others may have been purged.
    pub async fn purge_many(
        &self,
        site: &Arc<HostedSite>,
        purges: &[Purge],
    ) -> Result<ChangeReport, EdgeError> {
        site.edge().checked_many(purges)?;
        // Each site, and the positions of its purges.
        let mut shares: Vec<(Arc<HostedSite>, Vec<usize>)> = Vec::new();
        for (at, purge) in purges.iter().enumerate() {
            let site = self.site_named_in(&purge.scope).unwrap_or_else(|| Arc::clone(site));
            match shares.iter_mut().find(|(known, _)| Arc::ptr_eq(known, &site)) {
                Some((_, positions)) => positions.push(at),
                None => shares.push((site, vec![at])),
            }
        }
        let reports = shares.iter().map(|(site, positions)| async {
            let own: Vec<Purge> = positions.iter().map(|at| purges[*at].clone()).collect();
            site.edge().purge_many(&own).await
        });
        let reports = try_join_all(reports.collect::<Vec<_>>()).await?;
        let mut all = ChangeReport { responses: vec![0; purges.len()], ..ChangeReport::default() };
        for ((_, positions), report) in shares.iter().zip(reports) {
            positions
                .iter()
                .zip(report.responses)
                .for_each(|(at, count)| all.responses[*at] = count);
            all.unmatched.extend(report.unmatched.iter().map(|at| positions[*at]));
            all.confirmed.extend(report.confirmed);
            all.missed.extend(report.missed);
            all.took = all.took.max(report.took);
        }
        all.confirmed.retain(|peer| !all.missed.contains(peer));
        Ok(all)
    }

    /// Like [`Edge::purge_host`](crate::Edge::purge_host), at the additional site that has this
    /// host name, or else at `site`.
    ///
    /// # Errors
    /// Fails without purging anything if a purge is invalid, or this node may not write to the
    /// site.
    pub async fn purge_host(
        &self,
        site: &HostedSite,
        host: &str,
        purges: &[Purge],
    ) -> Result<ChangeReport, EdgeError> {
        self.site(host_name(host)).as_deref().unwrap_or(site).edge().purge_host(host, purges).await
    }

    fn site_named_in(&self, scope: &Scope) -> Option<Arc<HostedSite>> {
        let (Scope::Address(url) | Scope::Prefix(url)) = scope else { return None };
        let host: http::uri::Authority = split_url(url)?.0.parse().ok()?;
        self.site(host.host().trim_end_matches('.'))
    }
}
