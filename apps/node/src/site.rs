//! The sites that the node serves, if configured to.
//!
//! - `hosting.rs`: which sites those are. `listening.rs`: the servers in front of them.
//! - `https.rs`, `acme.rs`, `challenges.rs`, `expiry.rs`: their certificates.

mod access_log;
mod acme;
mod challenges;
mod expiry;
mod hosting;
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
use futures::future::join_all;
use tokio::{
    sync::watch,
    task::JoinSet,
    time::{Instant, sleep, timeout},
};
use tracing_appender::non_blocking::WorkerGuard;

pub(crate) use self::hosting::HostedSite;
use self::{acme::Domains, expiry::Expiry, hosting::Hosting};
use crate::{
    api::SiteCertificate,
    config::{Cdn, EdgeSettings, Loaded},
    listeners::Listeners,
};

/// The default time for requests to finish at a stop. With the lingering before it, a stop takes
/// less than the 30 seconds that Kubernetes allows.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(20);
/// The time until no resolver has an edge's address any more.
pub(crate) const DNS_DELAY: Duration = NameServer::TTL.saturating_add(Duration::from_secs(1));

/// The additional sites, by host name.
type ByHost = BTreeMap<String, Arc<HostedSite>>;

/// The hosted sites, of which the node is an edge until this is dropped.
pub(crate) struct SiteHost {
    pub(crate) url: String,
    hosting: Hosting,
    sites: Sites,
    /// The domains for which certificates are ordered, if any were at the start.
    domains: Option<watch::Sender<Domains>>,
    expiry: Arc<Expiry>,
    is_draining: watch::Sender<bool>,
    drained_at: Mutex<Option<Instant>>,
    linger: Duration,
    drain_timeout: Duration,
    _tasks: JoinSet<()>,
    _access_log: Option<WorkerGuard>,
}

/// The sites, in the forms in which the listeners follow them.
struct Sites {
    first: Arc<HostedSite>,
    by_host: watch::Sender<ByHost>,
    virtual_hosts: watch::Sender<VirtualHosts<Edge>>,
    names: watch::Sender<Names>,
}

impl Sites {
    fn set(&self, by_host: ByHost, loaded: &Loaded) {
        let edges = || by_host.iter().map(|(host, site)| (host.clone(), site.edge.clone()));
        let hosts = edges().map(|(name, edge)| (name, (edge.clone(), edge.host())));
        self.virtual_hosts.send_replace(hosts.collect());
        let own = loaded.edge.dns_names.iter().chain(&loaded.settings.cdn.domains);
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
    pub(crate) async fn start(
        node: &Node,
        spaces: &Spaces,
        loaded: &Loaded,
        listeners: &mut Listeners,
    ) -> anyhow::Result<Option<Arc<Self>>> {
        let (cdn, edge) = (&loaded.settings.cdn, &loaded.edge);
        let Some(listen) = cdn.listen else { return Ok(None) };
        let socket = listening::bind(listen, "--http").await?;
        let cache = EdgeCache::on(node, options(cdn))?;
        let hosting = Hosting::new(node, spaces, cache.clone())?;
        let (by_host, virtual_hosts, names) = Default::default();
        let sites = Sites { first: hosting.first(cdn).await?, by_host, virtual_hosts, names };
        sites.set(hosting.others(cdn, &ByHost::new()).await?, loaded);
        join_all(sites.all().iter().map(|site| site.catch_up())).await;
        let (is_draining, drain_timeout) =
            (watch::Sender::new(false), edge.drain_timeout.unwrap_or(DRAIN_TIMEOUT));
        let expiry = Expiry::new(node, listeners.certificates.clone());
        let front =
            listening::Front { loaded, sites: &sites, is_draining: &is_draining, drain_timeout };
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
        let none = || format!("the node serves no site of its own for {host}: set cdn.hosts");
        self.sites.by_host.borrow().get(&host.to_ascii_lowercase()).cloned().ok_or_else(none)
    }

    /// Returns the host names of the additional sites.
    pub(crate) fn hosts(&self) -> Vec<String> {
        self.sites.by_host.borrow().keys().cloned().collect()
    }

    pub(crate) fn certificates(&self) -> Vec<SiteCertificate> {
        self.expiry.list()
    }

    /// Tells the other edges of each site where this one is, and whether it takes clients.
    async fn announce(&self, settings: &EdgeSettings) {
        let tell = async |site: Arc<HostedSite>| {
            if self.is_draining() {
                site.edge.set_draining(true).await;
            }
            site.edge.set_location(settings.location()).await;
        };
        join_all(self.sites.all().into_iter().map(tell)).await;
    }

    /// Whether a key takes effect at a [reload](Self::reload).
    pub(crate) fn reloads(&self, key: &str) -> bool {
        let always = ["cdn.origin", "cdn.health", "cdn.hosts", "edge.dns_names"];
        let location = ["edge.addresses", "edge.networks", "edge.place"];
        always.contains(&key)
            || location.contains(&key)
            || key == "cdn.domains" && self.domains.is_some()
    }

    /// Takes new sites, origins, domains and addresses. Requests under way go on as they began.
    pub(crate) async fn reload(&self, loaded: &Loaded) -> anyhow::Result<()> {
        let cdn = &loaded.settings.cdn;
        let domains = Domains::of(cdn)?;
        let known = self.sites.by_host.borrow().clone();
        let by_host = self.hosting.others(cdn, &known).await?;
        self.hosting.configure_first(&self.sites.first, cdn).await?;
        self.sites.set(by_host, loaded);
        self.domains.iter().for_each(|sender| drop(sender.send_replace(domains.clone())));
        self.announce(&loaded.edge).await;
        Ok(())
    }

    pub(crate) fn is_draining(&self) -> bool {
        *self.is_draining.borrow()
    }

    /// Makes the node unready and takes it out of DNS, or undoes that. Reports on the site in which
    /// the most edges didn't confirm.
    pub(crate) async fn set_draining(&self, is_draining: bool) -> Receipt {
        self.is_draining.send_replace(is_draining);
        let sites = self.sites.all();
        let receipts = join_all(sites.iter().map(|site| site.edge.set_draining(is_draining))).await;
        let mut since = self.drained_at.lock().unwrap_or_else(PoisonError::into_inner);
        #[expect(clippy::disallowed_methods, reason = "it times a stop")]
        let now = Instant::now();
        *since = is_draining.then(|| since.unwrap_or(now));
        let worst = receipts.into_iter().rev().max_by_key(|receipt| receipt.edges - receipt.done);
        worst.expect("there is a first site")
    }

    /// Drains, and serves on until clients have had the time to go elsewhere.
    pub(crate) async fn leave(&self) {
        self.set_draining(true).await;
        let since = *self.drained_at.lock().unwrap_or_else(PoisonError::into_inner);
        sleep(self.linger.saturating_sub(since.map_or(Duration::ZERO, |since| since.elapsed())))
            .await;
    }

    /// Finishes the bodies that other edges are reading, for as long as requests get to finish.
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
    // What is missing now may be uploaded in a moment.
    options.defaults.errors = Duration::ZERO;
    options
}
