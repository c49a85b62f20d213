//! The sites that the node serves, if configured to.
//!
//! - `hosting.rs`: selects the sites to serve. `listening.rs`: the servers in front of them.
//! - `https.rs`, `acme.rs`, `challenges.rs`, `expiry.rs`: their certificates.

mod access_log;
mod acme;
mod challenges;
mod expiry;
pub(super) mod hosting;
mod https;
mod listening;

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, PoisonError},
    time::Duration,
};

use aether_cdn::{Edge, EdgeCache, NameServer, Names, Options, Receipt, VirtualHosts};
use aether_crdt::Spaces;
use aether_mesh::Node;
use aether_node_api::sites::edges::SiteCertificate;
use aether_node_frame::server::Listeners;
use futures::future::join_all;
use tokio::{
    sync::watch,
    task::JoinSet,
    time::{Instant, sleep, timeout},
};
use tracing_appender::non_blocking::WorkerGuard;

use self::{
    acme::Domains,
    expiry::Expiry,
    hosting::{HostedSite, Hosting},
};
use super::config::{Cdn, SiteSettings, edge::EdgeSettings};

/// Default time for requests to finish at shutdown. Added to the time for which the edge keeps
/// accepting requests first, it stays below Kubernetes' 30-second grace period.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(20);

/// The time until an edge's address has expired from all resolvers' caches.
pub(crate) const DNS_DELAY: Duration = NameServer::TTL.saturating_add(Duration::from_secs(1));

/// The additional sites, by host name.
type ByHost = BTreeMap<String, Arc<HostedSite>>;

/// The hosted sites. The node serves them as an edge until this value is dropped.
pub(crate) struct SiteHost {
    pub(crate) url: String,
    hosting: Hosting,
    sites: Sites,
    /// The domains to order certificates for; `None` if none were configured at startup.
    domains: Option<watch::Sender<Domains>>,
    expiry: Arc<Expiry>,
    is_draining: watch::Sender<bool>,
    drained_at: Mutex<Option<Instant>>,
    linger: Duration,
    drain_timeout: Duration,
    _tasks: JoinSet<()>,
    _access_log: Option<WorkerGuard>,
}

/// The hosted sites, and the watch channels that tell the listeners about changes to them.
struct Sites {
    first: Arc<HostedSite>,
    by_host: watch::Sender<ByHost>,
    virtual_hosts: watch::Sender<VirtualHosts<Edge>>,
    names: watch::Sender<Names>,
}

impl Sites {
    fn set(&self, by_host: ByHost, settings: &SiteSettings) {
        let edges = || by_host.iter().map(|(host, site)| (host.clone(), site.edge.clone()));
        let hosts = edges().map(|(name, edge)| (name, (edge.clone(), edge.host())));
        self.virtual_hosts.send_replace(hosts.collect());
        let own = settings.edge.dns_names.iter().chain(&settings.cdn.domains);
        let own =
            own.map(|name| (name.trim_end_matches('.').to_lowercase(), self.first.edge.clone()));
        self.names.send_replace(own.chain(edges()).collect());
        self.by_host.send_replace(by_host);
    }

    fn all(&self) -> Vec<Arc<HostedSite>> {
        [&self.first].into_iter().chain(self.by_host.borrow().values()).cloned().collect()
    }
}

impl SiteHost {
    /// Starts serving the configured sites.
    pub(super) async fn start(
        node: &Node,
        spaces: &Spaces,
        settings: &SiteSettings,
        listeners: &mut Listeners,
    ) -> anyhow::Result<Option<Arc<Self>>> {
        let cdn = &settings.cdn;
        let edge = &settings.edge;
        let Some(listen) = cdn.listen else { return Ok(None) };
        let socket = listening::bind(listen, "--http").await?;
        let cache = EdgeCache::on(node, options(cdn))?;
        let hosting = Hosting::new(node, spaces, cache.clone(), settings.cluster.secret())?;
        let (by_host, virtual_hosts, names) = Default::default();
        let sites = Sites { first: hosting.first(cdn).await?, by_host, virtual_hosts, names };
        sites.set(hosting.others(cdn, &ByHost::new()).await?, settings);
        join_all(sites.all().iter().map(|site| site.catch_up())).await;
        let is_draining = watch::Sender::new(false);
        let drain_timeout = edge.drain_timeout.unwrap_or(DRAIN_TIMEOUT);
        let expiry = Expiry::new(node, listeners.certificates.clone());
        let front =
            listening::Front { settings, sites: &sites, is_draining: &is_draining, drain_timeout };
        let started = front.start(socket, cache, &expiry, listeners).await?;
        let usual = if edge.addresses.is_empty() { Duration::ZERO } else { DNS_DELAY };
        let host = Self {
            url: started.url,
            hosting,
            sites,
            domains: started.domains,
            expiry,
            is_draining,
            drained_at: Mutex::default(),
            linger: edge.linger.unwrap_or(usual),
            drain_timeout,
            _tasks: started.tasks,
            _access_log: started.access_log,
        };
        host.announce(edge).await;
        Ok(Some(Arc::new(host)))
    }

    /// Returns the site for a host name, or the first site for `None`.
    pub(crate) fn site(&self, host: Option<&str>) -> Result<Arc<HostedSite>, String> {
        let Some(host) = host else { return Ok(Arc::clone(&self.sites.first)) };
        let none = || format!("no site is configured for host {host}: add it to cdn.hosts");
        self.sites.by_host.borrow().get(&host.to_ascii_lowercase()).cloned().ok_or_else(none)
    }

    /// Returns the host names of the additional sites.
    pub(crate) fn hosts(&self) -> Vec<String> {
        self.sites.by_host.borrow().keys().cloned().collect()
    }

    pub(crate) fn certificates(&self) -> Vec<SiteCertificate> {
        self.expiry.list()
    }

    /// Announces this edge's location and draining state to the other edges of each site.
    async fn announce(&self, settings: &EdgeSettings) {
        let tell = async |site: Arc<HostedSite>| {
            if self.is_draining() {
                site.edge.set_draining(true).await;
            }
            site.edge.set_location(settings.location()).await;
        };
        join_all(self.sites.all().into_iter().map(tell)).await;
    }

    /// Whether a change to a setting takes effect on [reload](Self::reload).
    pub(crate) fn reloads(&self, key: &str) -> bool {
        let always = ["cdn.origin", "cdn.health", "cdn.hosts", "edge.dns_names"];
        let location = ["edge.addresses", "edge.networks", "edge.place"];
        always.contains(&key)
            || location.contains(&key)
            || key == "cdn.domains" && self.domains.is_some()
    }

    /// Applies changed sites, origins, domains and addresses. Requests in flight keep the old
    /// settings.
    pub(super) async fn reload(&self, settings: &SiteSettings) -> anyhow::Result<()> {
        let cdn = &settings.cdn;
        let domains = Domains::of(cdn)?;
        let known = self.sites.by_host.borrow().clone();
        let by_host = self.hosting.others(cdn, &known).await?;
        self.hosting.configure_first(&self.sites.first, cdn).await?;
        self.sites.set(by_host, settings);
        self.domains.iter().for_each(|sender| drop(sender.send_replace(domains.clone())));
        self.announce(&settings.edge).await;
        Ok(())
    }

    pub(crate) fn is_draining(&self) -> bool {
        *self.is_draining.borrow()
    }

    /// Starts or stops draining: a draining node reports that it is not ready and is removed from
    /// DNS. Returns the confirmation report of the site where the most edges have not confirmed the
    /// change.
    pub(crate) async fn set_draining(&self, is_draining: bool) -> Receipt {
        self.is_draining.send_replace(is_draining);
        let sites = self.sites.all();
        let receipts = join_all(sites.iter().map(|site| site.edge.set_draining(is_draining))).await;
        let mut since = self.drained_at.lock().unwrap_or_else(PoisonError::into_inner);
        #[expect(clippy::disallowed_methods, reason = "shutdown is timed by the real clock")]
        let now = Instant::now();
        *since = is_draining.then(|| since.unwrap_or(now));
        let worst = receipts.into_iter().rev().max_by_key(|receipt| receipt.edges - receipt.done);
        worst.expect("the first site always exists")
    }

    /// Starts draining, and keeps serving until clients have had time to move to other edges.
    pub(crate) async fn leave(&self) {
        self.set_draining(true).await;
        let since = *self.drained_at.lock().unwrap_or_else(PoisonError::into_inner);
        sleep(self.linger.saturating_sub(since.map_or(Duration::ZERO, |since| since.elapsed())))
            .await;
    }

    /// Finishes sending the response bodies that other edges are fetching from this one. Waits for
    /// at most the drain timeout.
    pub(crate) async fn stop(&self) {
        let sites = self.sites.all();
        let _ = timeout(self.drain_timeout, join_all(sites.iter().map(|site| site.stop()))).await;
    }
}

fn options(settings: &Cdn) -> Options {
    let mut options = Options::default();
    options.memory = settings.memory.unwrap_or(options.memory);
    options.disk = settings.disk.unwrap_or(options.disk);
    options.eviction = settings.eviction.into();
    // Don't cache errors: a missing file may be uploaded at any moment.
    options.defaults.errors = Duration::ZERO;
    options
}
