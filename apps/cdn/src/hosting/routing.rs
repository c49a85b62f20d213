//! Which name leads to which site.
//!
//! A domain belongs to the site that its name leads to, and a wildcard belongs to the first site.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use tokio::sync::watch;

use super::{HostedSite, Sites, names::SiteNames, readiness::NamedSites};
use crate::{dns::Names, edge::Edge, server::VirtualHosts};

/// The additional sites, by host name.
pub(super) type ByHost = BTreeMap<String, Arc<HostedSite>>;

/// The hosted sites, and the watch channels that tell the servers about changes to them.
pub(super) struct Routing {
    pub(super) first: Arc<HostedSite>,
    pub(super) by_host: watch::Sender<ByHost>,
    pub(super) virtual_hosts: watch::Sender<VirtualHosts<Edge>>,
    pub(super) names: watch::Sender<Names>,
    pub(super) named_sites: watch::Sender<NamedSites>,
}

impl Routing {
    pub(super) fn new(first: Arc<HostedSite>) -> Self {
        Self {
            first,
            by_host: watch::Sender::default(),
            virtual_hosts: watch::Sender::default(),
            names: watch::Sender::default(),
            named_sites: watch::Sender::default(),
        }
    }

    pub(super) fn set(&self, by_host: ByHost, sites: &Sites) {
        let edges = || by_host.iter().map(|(host, site)| (host.clone(), site.edge.clone()));
        let hosts = edges().map(|(name, edge)| (name, (edge.clone(), edge.host())));
        self.virtual_hosts.send_replace(hosts.collect());
        let own = sites.dns_names.iter().chain(&sites.domains);
        let own = own.map(|name| (lower_case(name), self.first.edge.clone()));
        // A request's host selects a further site only by its whole name.
        let further = edges().filter(|(name, _)| !name.starts_with('*'));
        let names: Names = own.chain(further).collect();
        let mut by_site = BTreeMap::new();
        for (name, edge) in &names {
            by_site.entry(edge.host()).or_insert_with(|| (edge, Vec::new())).1.push(name.clone());
        }
        by_site.values().for_each(|(edge, names)| edge.set_host_names(names.clone()));
        self.by_host.send_replace(by_host);
        let domains: Arc<BTreeSet<_>> =
            Arc::new(sites.domains.iter().map(|name| lower_case(name)).collect());
        let named = |site: Arc<HostedSite>| {
            let own = by_site.get(&site.edge.host()).into_iter().flat_map(|(_, names)| names);
            let own: BTreeSet<String> = own.cloned().collect();
            let is_first = Arc::ptr_eq(&site, &self.first);
            let foreign = match is_first {
                true => names.keys().filter(|name| !own.contains(*name)).cloned().collect(),
                false => BTreeSet::new(),
            };
            let (domains, is_in_dns) = (Arc::clone(&domains), !sites.location.addresses.is_empty());
            (site.edge.clone(), SiteNames { own, domains, foreign, is_first, is_in_dns })
        };
        self.named_sites.send_replace(self.all().into_iter().map(named).collect());
        self.names.send_replace(names);
    }

    /// Returns each site once, starting with the first.
    pub(super) fn all(&self) -> Vec<Arc<HostedSite>> {
        let mut seen = BTreeSet::new();
        let by_host = self.by_host.borrow();
        let all = [&self.first].into_iter().chain(by_host.values());
        all.filter(|site| seen.insert(Arc::as_ptr(site))).cloned().collect()
    }
}

fn lower_case(name: &str) -> String {
    name.trim_end_matches('.').to_lowercase()
}
