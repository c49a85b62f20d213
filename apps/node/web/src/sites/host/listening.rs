//! The servers in front of the sites: HTTP or HTTPS, the redirect to HTTPS, and DNS.

use std::{
    io,
    net::{IpAddr, SocketAddr},
    sync::Arc,
    time::Duration,
};

use aether_cdn::{EdgeCache, IpNet, NameServer, Options, Origin, OriginHost, Server};
use aether_node_frame::server::Listeners;
use anyhow::{Context as _, ensure};
use axum::http::HeaderValue;
use tokio::{
    net::{TcpListener, UdpSocket},
    sync::watch,
    task::JoinSet,
};
use tracing_appender::non_blocking::WorkerGuard;

use super::{
    Sites, access_log, acme::Domains, challenges::Challenges, expiry::Expiry, https,
    https::Redirect,
};
use crate::sites::config::SiteSettings;

/// The inputs for starting the servers.
pub(super) struct Front<'a> {
    pub(super) settings: &'a SiteSettings,
    pub(super) sites: &'a Sites,
    pub(super) is_draining: &'a watch::Sender<bool>,
    pub(super) drain_timeout: Duration,
}

/// State that must be kept alive while the servers run.
pub(super) struct Started {
    pub(super) url: String,
    pub(super) domains: Option<watch::Sender<Domains>>,
    pub(super) tasks: JoinSet<()>,
    pub(super) access_log: Option<WorkerGuard>,
}

fn explain<T>(
    bound: io::Result<T>,
    what: &str,
    address: SocketAddr,
    flag: &str,
) -> anyhow::Result<T> {
    let hint = match bound.as_ref().map_err(io::Error::kind) {
        Err(io::ErrorKind::PermissionDenied) => "give the program CAP_NET_BIND_SERVICE, or ",
        _ => "",
    };
    bound.with_context(|| {
        format!("failed to {what} on {address}; {hint}choose another address with {flag}")
    })
}

pub(super) async fn bind(address: SocketAddr, flag: &str) -> anyhow::Result<TcpListener> {
    explain(TcpListener::bind(address).await, "serve the site", address, flag)
}

impl Front<'_> {
    pub(super) async fn start(
        &self,
        socket: TcpListener,
        cache: EdgeCache,
        expiry: &Arc<Expiry>,
        listeners: &mut Listeners,
    ) -> anyhow::Result<Started> {
        let settings = self.settings;
        let first = &self.sites.first.edge;
        let cdn = &settings.cdn;
        let address = socket.local_addr()?;
        let cache = if cdn.compress.unwrap_or(true) { cache.compressing() } else { cache };
        let server = self.limit(Server::new(cache, first.clone(), first.host()))?;
        let mut server =
            server.forward_host(cdn.origin_host).sites(self.sites.virtual_hosts.subscribe());
        if let Some(max_age) = cdn.hsts {
            server = server.hsts(max_age);
        }
        let url = format!("http://{address}");
        let tasks = JoinSet::new();
        let mut started = Started { url, domains: None, tasks, access_log: None };
        if let Some(path) = &cdn.access_log {
            let reopen = listeners.reopen_logs.subscribe();
            let (log, guard) = access_log::open(path, cdn.access_log_format, reopen)?;
            (server, started.access_log) = (server.access_log(log), Some(guard));
        }
        let challenges = Challenges::new(&self.sites.first, self.sites.by_host.subscribe());
        if let Some(plain) = cdn.redirect {
            let redirect = Redirect { https_port: address.port(), challenges: challenges.clone() };
            let cache = EdgeCache::new(Options { memory: 1 << 20, ..Options::default() });
            let server = Server::new(cache, redirect, HeaderValue::from_static("redirect"));
            let server = self.limit(server)?.forward_host(OriginHost::Client);
            listeners.spawn(server.run_until(bind(plain, "--redirect").await?, listeners.stop()));
        }
        let certificates = &listeners.certificates;
        if let Some(tls) =
            https::start(settings, &challenges, (certificates, expiry), &mut started)?
        {
            server = server.tls(tls);
            started.url = match (cdn.domains.first(), address.port()) {
                (None, _) => format!("https://{address}"),
                (Some(domain), 443) => format!("https://{domain}"),
                (Some(domain), port) => format!("https://{domain}:{port}"),
            };
        }
        self.start_dns(listeners).await?;
        listeners.spawn(server.run_until(socket, listeners.stop()));
        Ok(started)
    }

    async fn start_dns(&self, listeners: &mut Listeners) -> anyhow::Result<()> {
        let edge = &self.settings.edge;
        let Some(address) = edge.dns else { return Ok(()) };
        let mut server =
            NameServer::new(self.sites.names.subscribe()).servers(&edge.dns_servers)?;
        if let Some(file) = &edge.geoip {
            server = server.places(file)?;
        }
        if let Some(rate) = edge.dns_rate {
            server = server.rate(rate);
        }
        let udp = explain(UdpSocket::bind(address).await, "serve DNS", address, "--dns")?;
        let address = udp.local_addr()?;
        let tcp = explain(TcpListener::bind(address).await, "serve DNS", address, "--dns")?;
        tracing::info!(%address, names = ?self.sites.names.borrow().keys(), "serving DNS");
        if edge.dns_servers.is_empty() {
            tracing::warn!("no NS records will be served: set edge.dns_servers");
        }
        if edge.addresses.is_empty() {
            tracing::warn!(
                "this edge has no address to put in DNS answers: pass --address, or set \
                 edge.addresses"
            );
        }
        listeners.spawn(server.run_until(udp, tcp, listeners.stop()));
        Ok(())
    }

    /// Configures a server's trusted proxies, rate and connection limits, and draining.
    fn limit<O: Origin>(&self, server: Server<O>) -> anyhow::Result<Server<O>> {
        let cdn = &self.settings.cdn;
        let mut server =
            server.draining(self.is_draining.subscribe()).drain_timeout(self.drain_timeout);
        for text in &cdn.trusted_proxies {
            let network = text.parse().or_else(|_| text.parse::<IpAddr>().map(IpNet::from));
            server = server.trusted_proxies([network.with_context(|| {
                format!(
                    "invalid cdn.trusted_proxies entry {text}: expected an IP address or a network \
                     such as 10.0.0.0/8"
                )
            })?]);
        }
        if cdn.proxy_protocol {
            let nobody = "cdn.proxy_protocol requires cdn.trusted_proxies: set both";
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
}
