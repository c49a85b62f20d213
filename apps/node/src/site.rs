//! The sites that the node serves, if configured to.

mod access_log;
mod acme;
mod challenges;
mod https;

use std::{
    collections::BTreeMap,
    net::{IpAddr, SocketAddr},
    time::Duration,
};

use aether_cdn::{Edge, EdgeCache, EdgeGuard, IpNet, Options, Origin, OriginHost, Server, Source};
use aether_crdt::{OpenError, Space, Spaces};
use aether_mesh::Node;
use anyhow::{Context as _, ensure};
use axum::http::HeaderValue;
use tokio::{net::TcpListener, task::JoinSet};
use tracing_appender::non_blocking::WorkerGuard;

use self::{challenges::Challenges, https::Redirect};
use crate::{
    config::{Cdn, Settings},
    listeners::Listeners,
};

/// The prefix of a ticket.
const TICKET_PREFIX: &str = "space-";
/// Time to wait for another edge to supply the site's source, before serving clients.
const SOURCE_TIMEOUT: Duration = Duration::from_secs(10);
/// The default site name.
const DEFAULT_SITE: &str = "site";

/// The hosted sites, of which the node is an edge until this is dropped.
pub(crate) struct SiteHost {
    pub(crate) url: String,
    first: HostedSite,
    /// Additional sites, by host name.
    pub(crate) by_host: BTreeMap<String, HostedSite>,
    _tasks: JoinSet<()>,
    _access_log: Option<WorkerGuard>,
}

/// A site that the node serves.
pub(crate) struct HostedSite {
    pub(crate) edge: Edge,
    pub(crate) space: Space,
    _guard: EdgeGuard,
}

impl SiteHost {
    /// Returns the site for a host name, or the first site for `None`.
    pub(crate) fn site(&self, host: Option<&str>) -> Result<&HostedSite, String> {
        let Some(host) = host else { return Ok(&self.first) };
        let none = || format!("the node serves no site of its own for {host}: set cdn.hosts");
        self.by_host.get(&host.to_ascii_lowercase()).ok_or_else(none)
    }
}

/// Starts serving the configured sites.
pub(crate) async fn start(
    node: &Node,
    spaces: &Spaces,
    settings: &Settings,
    listeners: &mut Listeners,
) -> anyhow::Result<Option<SiteHost>> {
    let cdn = &settings.cdn;
    let Some(listen) = cdn.listen else { return Ok(None) };
    let listener = bind(listen, "--http").await?;
    let cache = EdgeCache::on(node, options(cdn))?;
    let (first, by_host) = host_all(node, spaces, &cache, cdn).await?;
    let cache = if cdn.compress.unwrap_or(true) { cache.compressing() } else { cache };
    let server = Server::new(cache, first.edge.clone(), first.edge.host());
    let mut server = limit(server, cdn)?.forward_host(cdn.origin_host);
    for (host, site) in &by_host {
        server = server.site(host, site.edge.clone(), site.edge.host());
    }
    if let Some(max_age) = cdn.hsts {
        server = server.hsts(max_age);
    }
    let mut access_log = None;
    if let Some(path) = &cdn.access_log {
        let reopen = listeners.reopen_logs.subscribe();
        let (log, guard) = access_log::open(path, cdn.access_log_format, reopen)?;
        (server, access_log) = (server.access_log(log), Some(guard));
    }
    let (address, mut tasks) = (listener.local_addr()?, JoinSet::new());
    let challenges = Challenges::new(&first, &by_host);
    if let Some(plain) = cdn.redirect {
        let redirect = Redirect { https_port: address.port(), challenges: challenges.clone() };
        let cache = EdgeCache::new(Options { memory: 1 << 20, ..Options::default() });
        let server = Server::new(cache, redirect, HeaderValue::from_static("redirect"));
        let server = limit(server, cdn)?.forward_host(OriginHost::Client);
        listeners.spawn(server.run_until(bind(plain, "--redirect").await?, listeners.stop()));
    }
    let mut url = format!("http://{address}");
    if let Some(tls) = https::start(settings, &challenges, &listeners.certificates, &mut tasks)? {
        server = server.tls(tls);
        url = match (cdn.domains.first(), address.port()) {
            (None, _) => format!("https://{address}"),
            (Some(domain), 443) => format!("https://{domain}"),
            (Some(domain), port) => format!("https://{domain}:{port}"),
        };
    }
    listeners.spawn(server.run_until(listener, listeners.stop()));
    Ok(Some(SiteHost { url, first, by_host, _tasks: tasks, _access_log: access_log }))
}

async fn bind(address: SocketAddr, flag: &str) -> anyhow::Result<TcpListener> {
    let bound = TcpListener::bind(address).await;
    let hint = match bound.as_ref().map_err(std::io::Error::kind) {
        Err(std::io::ErrorKind::PermissionDenied) => "give the program CAP_NET_BIND_SERVICE, or ",
        _ => "",
    };
    bound.with_context(|| {
        format!("can't serve the site on {address}; {hint}choose another address with {flag}")
    })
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

/// Tells a server who its clients are, and how much each may ask.
fn limit<O: Origin>(mut server: Server<O>, cdn: &Cdn) -> anyhow::Result<Server<O>> {
    for text in &cdn.trusted_proxies {
        let network = text.parse().or_else(|_| text.parse::<IpAddr>().map(IpNet::from));
        server = server.trusted_proxies([network.with_context(|| {
            format!("{text} in cdn.trusted_proxies is no address or network, such as 10.0.0.0/8")
        })?]);
    }
    if cdn.proxy_protocol {
        let nobody = "cdn.proxy_protocol is for the addresses in cdn.trusted_proxies: set both";
        ensure!(!cdn.trusted_proxies.is_empty(), nobody);
        server = server.proxy_protocol();
    }
    if let Some(rate) = cdn.rate {
        server = server.rate(rate);
    }
    if let Some(connections) = cdn.connections {
        server = server.connections(connections);
    }
    Ok(server)
}

/// Becomes an edge of the first site, and of the others by host.
async fn host_all(
    node: &Node,
    spaces: &Spaces,
    cache: &EdgeCache,
    cdn: &Cdn,
) -> anyhow::Result<(HostedSite, BTreeMap<String, HostedSite>)> {
    let wanted = cdn.site.as_deref().unwrap_or(DEFAULT_SITE);
    let first = host_site(node, spaces, cache, (wanted, wanted == DEFAULT_SITE)).await?;
    if cdn.origin.is_empty() {
        ensure!(cdn.health.is_none(), "cdn.health is for the servers of cdn.origin: set both");
    } else {
        let (urls, health) = (cdn.origin.clone(), cdn.health.clone());
        set_source(&first, Source::Servers { urls, health }).await?;
    }
    let mut by_host = BTreeMap::new();
    for host in &cdn.hosts {
        let (host, wanted) = host.split_once('=').with_context(|| {
            format!("{host} in cdn.hosts is no site: say a host, =, and a URL, ticket or name")
        })?;
        let (host, is_url) = (host.to_ascii_lowercase(), wanted.contains("://"));
        let site =
            host_site(node, spaces, cache, (if is_url { &host } else { wanted }, is_url)).await?;
        if is_url {
            set_source(&site, Source::server(wanted)).await?;
        }
        by_host.insert(host, site);
    }
    Ok((first, by_host))
}

/// Sets a site's source unless it is that already, which would purge it.
async fn set_source(site: &HostedSite, source: Source) -> anyhow::Result<()> {
    if site.edge.source().as_ref() != Some(&source) {
        site.edge.set_source(source).await.context("the site can't be from there")?;
    }
    Ok(())
}

/// Becomes an edge of a site, given by ticket or by local name.
async fn host_site(
    node: &Node,
    spaces: &Spaces,
    cache: &EdgeCache,
    (wanted, may_create): (&str, bool),
) -> anyhow::Result<HostedSite> {
    let space = open(spaces, wanted, may_create).await;
    let space = space.with_context(|| format!("there is no site {wanted}"))?;
    let (edge, guard) = Edge::open(node, &space, cache.clone()).await?;
    if !may_create && wanted.starts_with(TICKET_PREFIX) {
        edge.wait_for_source(SOURCE_TIMEOUT).await;
    }
    Ok(HostedSite { edge, space, _guard: guard })
}

/// Opens a site's space by ticket or name.
async fn open(spaces: &Spaces, wanted: &str, may_create: bool) -> Result<Space, OpenError> {
    if !may_create && wanted.starts_with(TICKET_PREFIX) {
        return spaces.join(wanted).await;
    }
    match spaces.find(wanted).await {
        Ok(found) => spaces.open_again(found).await,
        Err(OpenError::NotFound { .. }) if may_create => spaces.create(wanted).await,
        Err(error) => Err(error),
    }
}
