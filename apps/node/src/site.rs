//! The sites that the node serves, if configured to.

use std::{collections::BTreeMap, path::PathBuf, sync::Arc, time::Duration};

use aether_cdn::{Edge, EdgeCache, EdgeGuard, Options, Server, Source};
use aether_crdt::{OpenError, Space, Spaces};
use aether_mesh::Node;
use anyhow::{Context as _, bail, ensure};
use rustls::ServerConfig;
use tokio::{net::TcpListener, sync::watch, task::JoinSet};

use crate::{
    config::Cdn,
    tls::{self, Identity},
};

/// The prefix of a ticket.
const TICKET_PREFIX: &str = "space-";
/// Time to wait for another edge to supply the site's source, before serving clients.
const SOURCE_TIMEOUT: Duration = Duration::from_secs(10);
/// Interval between checks for a new certificate.
const RELOAD_INTERVAL: Duration = Duration::from_secs(60);
/// The default site name.
const DEFAULT_SITE: &str = "site";

/// The hosted sites, which are served until this is dropped.
pub(crate) struct SiteHost {
    pub(crate) url: String,
    first: HostedSite,
    /// Additional sites, by host name.
    pub(crate) by_host: BTreeMap<String, HostedSite>,
    _tasks: JoinSet<()>,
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
    settings: &Cdn,
) -> anyhow::Result<Option<SiteHost>> {
    let Some(listen) = settings.listen else { return Ok(None) };
    let listener = TcpListener::bind(listen).await.with_context(|| {
        format!("can't serve the site on {listen}; choose another address with --http")
    })?;
    let cache = EdgeCache::on(node, options(settings))?;
    let first =
        host_site(node, spaces, &cache, settings.site.as_deref().unwrap_or(DEFAULT_SITE)).await?;
    if settings.origin.is_empty() {
        ensure!(settings.health.is_none(), "cdn.health is for the servers of cdn.origin: set both");
    } else {
        let (urls, health) = (settings.origin.clone(), settings.health.clone());
        let source = Source::Servers { urls, health };
        if first.edge.source().as_ref() != Some(&source) {
            first.edge.set_source(source).await.context("the site can't be from there")?;
        }
    }
    let mut server = Server::new(cache.clone(), first.edge.clone(), first.edge.host());
    let mut by_host = BTreeMap::new();
    for host in &settings.hosts {
        let (host, wanted) = host.split_once('=').with_context(|| {
            format!("{host} in cdn.hosts is no site: say a host, =, and a ticket or a name")
        })?;
        let site = host_site(node, spaces, &cache, wanted).await?;
        server = server.site(host, site.edge.clone(), site.edge.host());
        by_host.insert(host.to_ascii_lowercase(), site);
    }
    if let Some(rate) = settings.rate {
        server = server.rate(rate);
    }
    let (address, mut tasks) = (listener.local_addr()?, JoinSet::new());
    let scheme = match (&settings.certificate, &settings.key) {
        (Some(certificate), Some(key)) => {
            let files = (certificate.clone(), key.clone());
            let (sender, tls) = watch::channel(Arc::new(read(&files)?));
            tasks.spawn(reload(files, sender));
            server = server.tls(tls);
            "https"
        }
        (None, None) => "http",
        _ => bail!("cdn.certificate and cdn.key go together: set both, or neither"),
    };
    tasks.spawn(async move {
        if let Err(error) = server.run(listener).await {
            tracing::error!(%error, "sites are served no longer");
        }
    });
    let url = format!("{scheme}://{address}");
    Ok(Some(SiteHost { url, first, by_host, _tasks: tasks }))
}

fn options(settings: &Cdn) -> Options {
    let mut options = Options::default();
    options.memory = settings.memory.unwrap_or(options.memory);
    options.disk = settings.disk.unwrap_or(options.disk);
    options.eviction = settings.eviction.into();
    options
}

/// Becomes an edge of a site, given by ticket or by local name.
async fn host_site(
    node: &Node,
    spaces: &Spaces,
    cache: &EdgeCache,
    wanted: &str,
) -> anyhow::Result<HostedSite> {
    let space = open(spaces, wanted).await.with_context(|| format!("there is no site {wanted}"))?;
    let (edge, guard) = Edge::open(node, &space, cache.clone()).await?;
    if wanted.starts_with(TICKET_PREFIX) {
        edge.wait_for_source(SOURCE_TIMEOUT).await;
    }
    Ok(HostedSite { edge, space, _guard: guard })
}

/// Opens a site's space by ticket or name, creating the default site if it is missing.
async fn open(spaces: &Spaces, wanted: &str) -> Result<Space, OpenError> {
    if wanted.starts_with(TICKET_PREFIX) {
        return spaces.join(wanted).await;
    }
    match spaces.find(wanted).await {
        Ok(found) => spaces.open_again(found).await,
        Err(OpenError::NotFound { .. }) if wanted == DEFAULT_SITE => {
            spaces.create(DEFAULT_SITE).await
        }
        Err(error) => Err(error),
    }
}

/// The paths of a certificate and its key.
type Files = (PathBuf, PathBuf);

fn read((certificate, key): &Files) -> anyhow::Result<ServerConfig> {
    let mut config = tls::server(Identity::read(certificate, key)?, None)?;
    config.alpn_protocols = ["h2", "http/1.1"].map(|name| name.as_bytes().to_vec()).into();
    Ok(config)
}

/// Periodically reloads the certificate, to pick up a replacement.
async fn reload(files: Files, sender: watch::Sender<Arc<ServerConfig>>) {
    loop {
        tokio::time::sleep(RELOAD_INTERVAL).await;
        let files = files.clone();
        match tokio::task::spawn_blocking(move || read(&files)).await {
            Ok(Ok(config)) => drop(sender.send_replace(Arc::new(config))),
            Ok(Err(error)) => {
                tracing::warn!(error = %format!("{error:#}"), "the old certificate stays")
            }
            // The program is shutting down.
            Err(_) => return,
        }
    }
}
