//! Translates between the node's settings and the library that hosts the sites.

use std::{
    io,
    net::{IpAddr, SocketAddr},
};

use aether_cdn::{
    IpNet, Source,
    hosting::{
        self, AccessLogOptions, CertificateFiles, DnsOptions, HostError, HostOptions, Port, Site,
        SiteHost, Sites,
    },
};
use aether_crdt::Spaces;
use aether_mesh::Node;
use aether_node_frame::server::Listeners;
use anyhow::{Context as _, anyhow, bail, ensure};

use super::config::{AccessLogFormat, Cdn, SiteSettings, edge::EdgeSettings};

/// The default site name.
const DEFAULT_SITE: &str = "site";

/// Starts serving the configured sites, if the node is an edge.
pub(super) async fn start(
    node: &Node,
    spaces: &Spaces,
    settings: &SiteSettings,
    listeners: &Listeners,
) -> anyhow::Result<Option<SiteHost>> {
    let Some(listen) = settings.cdn.listen else { return Ok(None) };
    let sites = sites(settings)?;
    let options = options(listen, settings, listeners)?;
    let host = SiteHost::start(node, spaces, &sites, options).await.map_err(explain)?;
    let edge = &settings.edge;
    if edge.dns.is_some() && edge.dns_servers.is_empty() {
        tracing::warn!("no NS records will be served: set edge.dns_servers");
    }
    if edge.dns.is_some() && edge.addresses.is_empty() {
        tracing::warn!(
            "this edge has no address to put in DNS answers: pass --address, or set edge.addresses"
        );
    }
    Ok(Some(host))
}

/// Whether a change to a setting takes effect on [`reload`].
pub(super) fn reloads(host: &SiteHost, key: &str) -> bool {
    let always = ["cdn.origin", "cdn.health", "cdn.hosts", "edge.dns_names"];
    let location = ["edge.addresses", "edge.networks", "edge.place"];
    always.contains(&key)
        || location.contains(&key)
        || key == "cdn.domains" && host.orders_certificates()
}

pub(super) async fn reload(host: &SiteHost, settings: &SiteSettings) -> anyhow::Result<()> {
    host.reload(&sites(settings)?).await.map_err(explain)
}

fn sites(SiteSettings { cdn, edge, .. }: &SiteSettings) -> anyhow::Result<Sites> {
    let mut first = match cdn.site.as_deref() {
        None | Some(DEFAULT_SITE) => Site::named(DEFAULT_SITE),
        Some(given) => Site::existing(given),
    };
    if cdn.origin.is_empty() {
        ensure!(cdn.health.is_none(), "cdn.health requires cdn.origin: set both");
    } else {
        first =
            first.source(Source::Servers { urls: cdn.origin.clone(), health: cdn.health.clone() });
    }
    let mut sites = Sites::new(first);
    for entry in &cdn.hosts {
        let (host, given) = entry.split_once('=').with_context(|| {
            format!("invalid cdn.hosts entry {entry}: expected HOST=URL, HOST=TICKET or HOST=NAME")
        })?;
        let site = match given.contains("://") {
            true => Site::named(host.to_ascii_lowercase()).source(Source::server(given)),
            false => Site::existing(given),
        };
        sites = sites.host(host, site);
    }
    sites.domains.clone_from(&cdn.domains);
    sites.dns_names.clone_from(&edge.dns_names);
    sites.location = edge.location();
    Ok(sites)
}

fn options(
    listen: SocketAddr,
    settings: &SiteSettings,
    listeners: &Listeners,
) -> anyhow::Result<HostOptions> {
    let SiteSettings { cdn, edge, data, cluster } = settings;
    let mut options = HostOptions::new(listen);
    options.cluster_secret = cluster.first_secret();
    options.cache.memory = cdn.memory.unwrap_or(options.cache.memory);
    options.cache.disk = cdn.disk.unwrap_or(options.cache.disk);
    options.cache.eviction = cdn.eviction.into();
    options.compress = cdn.compress.unwrap_or(options.compress);
    options.origin_host = cdn.origin_host;
    options.trusted_proxies = trusted_proxies(cdn)?;
    options.proxy_protocol = cdn.proxy_protocol;
    options.rate = cdn.rate;
    options.connections = cdn.connections;
    options.access_log = access_log(cdn, listeners);

    options.certificate = certificate(cdn, listeners)?;
    options.acme.directory.clone_from(&cdn.acme_directory);
    options.acme.email.clone_from(&cdn.acme_email);
    options.acme.roots.clone_from(&cdn.acme_ca);
    options.acme.folder = Some(data.join("acme"));
    options.redirect = cdn.redirect;
    options.hsts = cdn.hsts;

    options.dns = dns(edge);
    options.linger = edge.linger;
    options.drain_timeout = edge.drain_timeout.unwrap_or(options.drain_timeout);

    options.wording.set_source = "run `aether cdn origin URL`";
    options.wording.reload = "SIGHUP";
    options.wording.certificate_files = "cdn.certificate";
    Ok(options)
}

fn trusted_proxies(cdn: &Cdn) -> anyhow::Result<Vec<IpNet>> {
    let parse = |text: &String| {
        text.parse().or_else(|_| text.parse::<IpAddr>().map(IpNet::from)).with_context(|| {
            format!(
                "invalid cdn.trusted_proxies entry {text}: expected an IP address or a network \
                 such as 10.0.0.0/8"
            )
        })
    };
    cdn.trusted_proxies.iter().map(parse).collect()
}

fn access_log(cdn: &Cdn, listeners: &Listeners) -> Option<AccessLogOptions> {
    let mut log = AccessLogOptions::new(cdn.access_log.as_ref()?);
    log.format = match cdn.access_log_format {
        AccessLogFormat::Combined => hosting::AccessLogFormat::Combined,
        AccessLogFormat::Json => hosting::AccessLogFormat::Json,
    };
    log.reopen = Some(listeners.reopen_logs.subscribe());
    Some(log)
}

fn certificate(cdn: &Cdn, listeners: &Listeners) -> anyhow::Result<Option<CertificateFiles>> {
    match (&cdn.certificate, &cdn.key) {
        (None, None) => Ok(None),
        _ if !cdn.domains.is_empty() => {
            bail!("cdn.domains conflicts with cdn.certificate: use either ACME or files")
        }
        (Some(chain), Some(key)) => {
            Ok(Some(CertificateFiles::new(chain, key).reloaded_by(listeners.certificates.clone())))
        }
        _ => bail!("cdn.certificate and cdn.key must be set together"),
    }
}

fn dns(edge: &EdgeSettings) -> Option<DnsOptions> {
    let mut dns = DnsOptions::new(edge.dns?);
    dns.servers.clone_from(&edge.dns_servers);
    dns.geoip.clone_from(&edge.geoip);
    dns.rate = edge.dns_rate;
    Some(dns)
}

/// Rewrites an error with the program's flags and settings.
fn explain(error: HostError) -> anyhow::Error {
    match error {
        HostError::Bind { port, address, source, .. } => {
            let (what, flag) = match port {
                Port::Dns => ("DNS", "--dns"),
                Port::Redirect => ("the site", "--redirect"),
                _ => ("the site", "--http"),
            };
            let hint = match source.kind() {
                io::ErrorKind::PermissionDenied => "give the program CAP_NET_BIND_SERVICE, or ",
                _ => "",
            };
            anyhow!(source).context(format!(
                "failed to serve {what} on {address}; {hint}choose another address with {flag}"
            ))
        }
        HostError::Domain(domain) => anyhow!(
            "invalid domain {domain} in cdn.domains: expected a name such as www.example.org or \
             *.example.org, without a scheme or port, and in Punycode if it isn't ASCII"
        ),
        HostError::RedirectWithoutHttps => {
            anyhow!("cdn.redirect requires HTTPS: set cdn.domains, or cdn.certificate and cdn.key")
        }
        HostError::NoTrustedProxies => {
            anyhow!("cdn.proxy_protocol requires cdn.trusted_proxies: set both")
        }
        HostError::AccessLog { path, source, .. } => anyhow!(source)
            .context(format!("failed to open {} for writing (cdn.access_log)", path.display())),
        // The advice to repair the store looks for this type.
        HostError::Read(error) => error.into(),
        error => error.into(),
    }
}
