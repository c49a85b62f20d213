//! The servers in front of the sites: HTTP or HTTPS, the redirect to HTTPS, and DNS.

use std::{net::SocketAddr, sync::Arc};

use aether_task::JoinSet;
use http::HeaderValue;
use tokio::{
    net::{TcpListener, UdpSocket},
    sync::{Mutex, watch},
};
use tracing_appender::non_blocking::WorkerGuard;

use super::{
    DnsOptions, HostError, HostOptions, Port, access_log, challenges::Challenges, https::Redirect,
    routing::Routing,
};
use crate::{
    cache::{EdgeCache, Options},
    dns::NameServer,
    forwarding::OriginHost,
    origin::Origin,
    server::{Server, Tls},
};

/// Opens a TCP port, and returns it with the address that it got.
pub(super) async fn bind(
    port: Port,
    address: SocketAddr,
) -> Result<(TcpListener, SocketAddr), HostError> {
    let failed = |source| HostError::Bind { port, address, source };
    let socket = TcpListener::bind(address).await.map_err(failed)?;
    let bound = socket.local_addr().map_err(failed)?;
    Ok((socket, bound))
}

/// Binds one port for both UDP and TCP. With port 0, the system chooses for UDP alone, so a choice
/// that is taken for TCP is made again.
async fn bind_dns(address: SocketAddr) -> Result<(UdpSocket, TcpListener, SocketAddr), HostError> {
    let failed = |source| HostError::Bind { port: Port::Dns, address, source };
    let mut retries = if address.port() == 0 { 100 } else { 0 };
    loop {
        let udp = UdpSocket::bind(address).await.map_err(failed)?;
        match bind(Port::Dns, udp.local_addr().map_err(failed)?).await {
            Err(_) if retries > 0 => retries -= 1,
            bound => return bound.map(|(tcp, address)| (udp, tcp, address)),
        }
    }
}

/// The running servers. Dropping this closes all their connections.
#[derive(Default)]
pub(super) struct Servers {
    pub(super) redirect: Option<SocketAddr>,
    pub(super) dns: Option<SocketAddr>,
    pub(super) is_draining: watch::Sender<bool>,
    tasks: Mutex<JoinSet<()>>,
    is_stopping: watch::Sender<bool>,
    access_log: Option<WorkerGuard>,
}

impl Servers {
    pub(super) fn serve_sites(
        &mut self,
        socket: TcpListener,
        routing: &Routing,
        tls: Option<Tls>,
        challenges: Challenges,
        options: &HostOptions,
    ) -> Result<(), HostError> {
        let first = &routing.first.edge;
        let cache = first.cache().clone();
        let cache = if options.compress { cache.compressing() } else { cache };
        let mut server = Server::new(cache, first.clone(), first.host())
            .forward_host(options.origin_host)
            .sites(routing.virtual_hosts.subscribe());
        if let Some(tls) = tls {
            server = server.tls(tls).before_handshake(challenges);
        }
        if let Some(max_age) = options.hsts {
            server = server.hsts(max_age);
        }
        if let Some(log) = &options.access_log {
            let (log, guard) = access_log::open(log.clone())?;
            server = server.access_log(log);
            self.access_log = Some(guard);
        }
        self.spawn(server, socket, options);
        Ok(())
    }

    pub(super) async fn serve_redirect(
        &mut self,
        address: SocketAddr,
        redirect: Redirect,
        options: &HostOptions,
    ) -> Result<(), HostError> {
        let (socket, address) = bind(Port::Redirect, address).await?;
        let cache = EdgeCache::new(Options { memory: 1 << 20, ..Options::default() });
        let server = Server::new(cache, redirect, HeaderValue::from_static("redirect"));
        self.spawn(server.forward_host(OriginHost::Client), socket, options);
        self.redirect = Some(address);
        Ok(())
    }

    pub(super) async fn serve_dns(
        &mut self,
        routing: &Routing,
        challenges: Challenges,
        options: &DnsOptions,
    ) -> Result<(), HostError> {
        let mut server = NameServer::new(routing.names.subscribe()).servers(&options.servers)?;
        server = server.challenges(Arc::new(move |domain| challenges.records(domain)));
        if let Some(file) = &options.geoip {
            server = server.places(file)?;
        }
        if let Some(rate) = options.rate {
            server = server.rate(rate);
        }
        let (udp, tcp, address) = bind_dns(options.listen).await?;
        tracing::info!(%address, names = ?routing.names.borrow().keys(), "serving DNS");
        let serving = server.run_until(udp, tcp, self.stopping());
        self.tasks.get_mut().spawn(serving);
        self.dns = Some(address);
        Ok(())
    }

    /// Runs a server with the host's trusted proxies, rate and connection limits, and draining.
    fn spawn<O: Origin>(&mut self, server: Server<O>, socket: TcpListener, options: &HostOptions) {
        let mut server = server
            .draining(self.is_draining.subscribe())
            .drain_timeout(options.drain_timeout)
            .trusted_proxies(options.trusted_proxies.iter().copied());
        if options.proxy_protocol {
            server = server.proxy_protocol();
        }
        if let Some(rate) = options.rate {
            server = server.rate(rate);
        }
        if let Some(connections) = options.connections {
            server = server.connections(connections);
        }
        let serving = server.run_until(socket, self.stopping());
        self.tasks.get_mut().spawn(serving);
    }

    fn stopping(&self) -> impl Future<Output = ()> + use<> {
        let mut is_stopping = self.is_stopping.subscribe();
        async move { drop(is_stopping.wait_for(|is_stopping| *is_stopping).await) }
    }

    /// Closes the ports, and waits for the requests in flight.
    pub(super) async fn stop(&self) {
        self.is_stopping.send_replace(true);
        let mut tasks = self.tasks.lock().await;
        while tasks.join_next().await.is_some() {}
    }
}
