//! Which name leads to which site.

use std::{collections::BTreeMap, sync::Arc};

use tokio::sync::watch;

use super::{HostedSite, Sites};
use crate::{dns::Names, edge::Edge, server::VirtualHosts};

/// The additional sites, by host name.
pub(super) type ByHost = BTreeMap<String, Arc<HostedSite>>;

/// The hosted sites, and the watch channels that tell the servers about changes to them.
pub(super) struct Routing {
    pub(super) first: Arc<HostedSite>,
    pub(super) by_host: watch::Sender<ByHost>,
    pub(super) virtual_hosts: watch::Sender<VirtualHosts<Edge>>,
    pub(super) names: watch::Sender<Names>,
}

impl Routing {
    pub(super) fn new(first: Arc<HostedSite>) -> Self {
        Self {
            first,
            by_host: watch::Sender::default(),
            virtual_hosts: watch::Sender::default(),
            names: watch::Sender::default(),
        }
    }

    pub(super) fn set(&self, by_host: ByHost, sites: &Sites) {
        let edges = || by_host.iter().map(|(host, site)| (host.clone(), site.edge.clone()));
        let hosts = edges().map(|(name, edge)| (name, (edge.clone(), edge.host())));
        self.virtual_hosts.send_replace(hosts.collect());
        let own = sites.dns_names.iter().chain(&sites.domains);
        let own =
            own.map(|name| (name.trim_end_matches('.').to_lowercase(), self.first.edge.clone()));
        let names: Names = own.chain(edges()).collect();
        let mut by_site = BTreeMap::new();
        for (name, edge) in &names {
            by_site.entry(edge.host()).or_insert_with(|| (edge, Vec::new())).1.push(name.clone());
        }
        by_site.into_values().for_each(|(edge, names)| edge.set_host_names(names));
        self.names.send_replace(names);
        self.by_host.send_replace(by_host);
    }

    pub(super) fn all(&self) -> Vec<Arc<HostedSite>> {
        [&self.first].into_iter().chain(self.by_host.borrow().values()).cloned().collect()
    }
}
