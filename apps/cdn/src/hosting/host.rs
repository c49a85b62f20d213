//! The handle of the hosted sites: starting, reloading, draining and stopping.

use std::{
    collections::BTreeMap,
    fmt,
    net::SocketAddr,
    sync::{Arc, Mutex, PoisonError},
    time::{Duration, Instant},
};

use aether_crdt::Spaces;
use aether_mesh::Node;
use aether_task::JoinSet;
use futures::future::{BoxFuture, join_all};
use tokio::{
    sync::watch,
    time::{sleep, timeout},
};

use super::{
    CertificateStatus, HostError, HostOptions, HostedSite, Port, Sites,
    acme::Domains,
    challenges::Challenges,
    exchange::Exchange,
    expiry::Expiry,
    https::{Https, Redirect},
    listening::{Servers, bind},
    opening::{Opener, Served},
    readiness::NameJudge,
    routing::Routing,
};
use crate::{
    cache::EdgeCache,
    clock::instant,
    dns::NameServer,
    edge::{Location, Receipt},
};

/// Serves sites as one of their edges, and keeps their certificates valid. A node has at most one.
///
/// Dropping it closes all connections at once. [`shutdown`](Self::shutdown) lets them finish.
pub struct SiteHost {
    url: String,
    address: SocketAddr,
    /// Locked during a reload, so that no site is opened twice.
    opener: tokio::sync::Mutex<Opener>,
    routing: Routing,
    servers: Servers,
    https: Option<Https>,
    /// The task that answers the other edges' hosts.
    _exchange: JoinSet<()>,
    expiry: Arc<Expiry>,
    names: NameJudge,
    _judging: JoinSet<()>,
    drained_at: Mutex<Option<Instant>>,
    linger: Duration,
    drain_timeout: Duration,
}

impl fmt::Debug for SiteHost {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("SiteHost").field(&self.url).finish()
    }
}

impl SiteHost {
    /// The time until a draining edge's address has expired from all resolvers' caches.
    pub const DNS_DELAY: Duration = NameServer::TTL.saturating_add(Duration::from_secs(1));

    /// Opens the sites and starts serving them. Missing certificates are ordered in the background:
    /// [`certificates`](Self::certificates) tells how that goes.
    ///
    /// # Errors
    /// Fails if the settings are invalid, or a site, an address or a file can't be opened.
    pub async fn start(
        node: &Node,
        spaces: &Spaces,
        sites: &Sites,
        options: HostOptions,
    ) -> Result<Self, HostError> {
        Self::start_boxed(node, spaces, sites, options).await
    }

    /// An `async fn` is compiled in the crate that polls it. Behind this box, the servers and edges
    /// are compiled in this crate, at its level of optimization.
    #[inline(never)]
    fn start_boxed<'a>(
        node: &'a Node,
        spaces: &'a Spaces,
        sites: &'a Sites,
        options: HostOptions,
    ) -> BoxFuture<'a, Result<Self, HostError>> {
        Box::pin(Self::open(node, spaces, sites, options))
    }

    async fn open(
        node: &Node,
        spaces: &Spaces,
        sites: &Sites,
        mut options: HostOptions,
    ) -> Result<Self, HostError> {
        options.check(sites)?;
        let domains = Domains::new(&sites.domains)?;
        if let Some(data) = &node.config().data {
            options.acme.folder.get_or_insert_with(|| data.join("acme"));
        }
        let (socket, address) = bind(Port::Sites, options.listen).await?;

        let opener = Opener::new(node, spaces, EdgeCache::on(node, options.cache)?, &options)?;
        let routing = Routing::new(opener.host(&sites.first, &Served::default()).await?);
        routing.first.wait_for_settings().await;
        opener.configure(&routing.first, sites.first.source.clone()).await?;
        routing.set(opener.others(&sites.hosts, &routing.all()).await?, sites);
        join_all(routing.all().iter().map(|site| site.catch_up())).await;

        let mut servers = Servers::default();
        let challenges = Challenges::new(&routing.first, routing.by_host.subscribe());
        if let Some(plain) = options.redirect {
            let redirect = Redirect { https_port: address.port(), challenges: challenges.clone() };
            servers.serve_redirect(plain, redirect, &options).await?;
        }
        let expiry = Expiry::new(node, &options);
        let https = match options.certificate.clone() {
            Some(files) => {
                Some(Https::from_files(files, challenges.clone(), expiry.files.clone())?)
            }
            None if sites.domains.is_empty() => None,
            None => {
                Some(Https::by_acme(&options, domains, challenges.clone(), Arc::clone(&expiry))?)
            }
        };
        let names = NameJudge::new(&routing, https.as_ref(), &expiry, &options);
        names.judge();
        let mut judging = JoinSet::new();
        judging.spawn(names.clone().run());
        if let Some(dns) = &options.dns {
            servers.serve_dns(&routing, challenges.clone(), dns).await?;
        }
        let tls = https.as_ref().map(|https| https.tls.clone());
        servers.serve_sites(socket, &routing, tls, challenges.clone(), &options)?;
        let exchange = Exchange::start(&routing, challenges, https.as_ref(), &options).await;

        let is_in_dns = !sites.location.addresses.is_empty();
        let usual_linger = if is_in_dns { Self::DNS_DELAY } else { Duration::ZERO };
        let host = Self {
            url: url(address, https.is_some(), &sites.domains),
            address,
            opener: opener.into(),
            routing,
            servers,
            https,
            _exchange: exchange,
            expiry,
            names,
            _judging: judging,
            drained_at: Mutex::default(),
            linger: options.linger.unwrap_or(usual_linger),
            drain_timeout: options.drain_timeout,
        };
        host.announce(&sites.location).await;
        Ok(host)
    }

    /// Returns the URL of the first domain that the host started with, or else of its address.
    pub fn url(&self) -> &str {
        &self.url
    }

    /// Returns the address of a port, if the host listens on it.
    pub const fn address(&self, port: Port) -> Option<SocketAddr> {
        match port {
            Port::Sites => Some(self.address),
            Port::Redirect => self.servers.redirect,
            Port::Dns => self.servers.dns,
        }
    }

    /// Returns the [first site](Sites::first).
    pub fn first(&self) -> Arc<HostedSite> {
        Arc::clone(&self.routing.first)
    }

    /// Returns the additional site with this host name.
    pub fn site(&self, host: &str) -> Option<Arc<HostedSite>> {
        self.routing.by_host.borrow().get(&host.to_ascii_lowercase()).cloned()
    }

    /// Returns the additional sites, by host name in lower case.
    pub fn hosts(&self) -> BTreeMap<String, Arc<HostedSite>> {
        self.routing.by_host.borrow().clone()
    }

    pub(super) fn sites(&self) -> Vec<Arc<HostedSite>> {
        self.routing.all()
    }

    /// Returns the state of each certificate.
    pub fn certificates(&self) -> Vec<CertificateStatus> {
        self.expiry.list()
    }

    /// Whether the host orders certificates, which it does if it started with a domain.
    pub fn orders_certificates(&self) -> bool {
        self.domains().is_some()
    }

    fn domains(&self) -> Option<&watch::Sender<Domains>> {
        self.https.as_ref()?.domains.as_ref()
    }

    /// Announces this edge's location and draining state to the other edges of each site.
    async fn announce(&self, location: &Location) {
        let tell = async |site: Arc<HostedSite>| {
            if self.is_draining() {
                site.edge.set_draining(true).await;
            }
            site.edge.set_location(location.clone()).await;
        };
        join_all(self.routing.all().into_iter().map(tell)).await;
    }

    /// Applies changed sites, sources, names and addresses, and retries failed orders unless the
    /// authority has asked to wait. Requests in flight keep the old settings.
    ///
    /// Of the first site, only the source can change. New domains get certificates only if the host
    /// [orders any](Self::orders_certificates).
    ///
    /// # Errors
    /// Fails if a domain or source is invalid, or a site can't be opened. All names then lead to
    /// the same sites as before. Only after an invalid source may other sources have changed.
    pub async fn reload(&self, sites: &Sites) -> Result<(), HostError> {
        self.reload_boxed(sites).await
    }

    /// A reload starts edges, so it is boxed like [`start_boxed`](Self::start_boxed).
    #[inline(never)]
    fn reload_boxed<'a>(&'a self, sites: &'a Sites) -> BoxFuture<'a, Result<(), HostError>> {
        Box::pin(async move {
            let domains = Domains::new(&sites.domains)?;
            let opener = self.opener.lock().await;
            let by_host = opener.others(&sites.hosts, &self.routing.all()).await?;
            opener.configure(&self.routing.first, sites.first.source.clone()).await?;
            self.routing.set(by_host, sites);
            if let Some(wanted) = self.domains() {
                wanted.send_replace(domains);
            }
            self.names.judge();
            self.announce(&sites.location).await;
            Ok(())
        })
    }

    /// Whether the host is [draining](Self::set_draining).
    pub fn is_draining(&self) -> bool {
        *self.servers.is_draining.borrow()
    }

    /// Starts or stops draining: a draining host is removed from DNS, but serves the requests that
    /// reach it. Returns the receipt of the site where the most edges haven't confirmed the change.
    pub async fn set_draining(&self, is_draining: bool) -> Receipt {
        self.servers.is_draining.send_replace(is_draining);
        let sites = self.routing.all();
        let receipts = join_all(sites.iter().map(|site| site.edge.set_draining(is_draining))).await;
        let mut since = self.drained_at.lock().unwrap_or_else(PoisonError::into_inner);
        *since = is_draining.then(|| since.unwrap_or_else(instant));
        let worst = receipts.into_iter().rev().max_by_key(|receipt| receipt.edges - receipt.done);
        worst.expect("the first site always exists")
    }

    /// Starts draining, and keeps serving until clients have had [time](HostOptions::linger) to
    /// move to other edges.
    pub async fn leave(&self) {
        self.set_draining(true).await;
        let since = *self.drained_at.lock().unwrap_or_else(PoisonError::into_inner);
        let drained_for = since.map_or(Duration::ZERO, |since| since.elapsed());
        sleep(self.linger.saturating_sub(drained_for)).await;
    }

    /// Closes the ports, and finishes the responses that clients and other edges are reading, for
    /// at most the [drain timeout](HostOptions::drain_timeout).
    pub async fn stop(&self) {
        let sites = self.routing.all();
        let edges = timeout(self.drain_timeout, join_all(sites.iter().map(|site| site.stop())));
        // Responses that take longer are cut off.
        let _ = tokio::join!(self.servers.stop(), edges);
    }

    /// [Leaves](Self::leave), [stops](Self::stop), and flushes the access log.
    pub async fn shutdown(self) {
        self.leave().await;
        self.stop().await;
    }
}

fn url(address: SocketAddr, is_https: bool, domains: &[String]) -> String {
    match (domains.first(), address.port()) {
        (Some(domain), 443) => format!("https://{domain}"),
        (Some(domain), port) => format!("https://{domain}:{port}"),
        (None, _) if is_https => format!("https://{address}"),
        (None, _) => format!("http://{address}"),
    }
}
