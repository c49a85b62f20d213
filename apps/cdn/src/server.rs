//! The public HTTP server in front of a cache.
//!
//! - `connection.rs`: a connection, from its first byte until it is closed.
//! - `write_timeout.rs`: disconnects clients that have stopped reading.
//! - `turns.rs`: shares the server evenly among large responses.
//! - `proxy_protocol.rs`: the client's address, from a load balancer.
//! - `tunnel.rs`: WebSockets and other upgrades.
//! - `access_log.rs`: the access log entry for each request.

mod access_log;
mod connection;
pub(crate) mod proxy_protocol;
mod tunnel;
mod turns;
mod write_timeout;

use std::{
    collections::BTreeMap, fmt, future::pending, io, num::NonZeroU32, sync::Arc, time::Duration,
};

use futures::future::BoxFuture;
use http::{HeaderValue, Method, Request, Response, StatusCode, Version, header};
use hyper::body::Incoming;
use ipnet::IpNet;
use rustls::server::ClientHello;
use tokio::{net::TcpListener, sync::watch};

pub use self::access_log::Access;
use self::{access_log::AccessLog, connection::Connection, tunnel::Tunnel};
use crate::{
    body::Body,
    cache::{EdgeCache, text_response},
    forwarding::{Forwarding, OriginHost, Visitor, authority, sanitize},
    origin::Origin,
    rate_limit::{ClientLimiter, ConnectionLimiter},
    uploads::Upload,
};

/// Default timeout for a client that has stopped reading its response.
const WRITE_TIMEOUT: Duration = Duration::from_secs(60);
/// Default time for requests to finish during shutdown.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(5);

/// Serves an origin through a cache, over HTTP/1.1 and HTTP/2, until the future is dropped.
/// Shorthand for a [`Server`] with default settings.
///
/// # Errors
/// Never fails: `accept` is retried after any error.
pub async fn serve<O: Origin>(
    listener: TcpListener,
    cache: EdgeCache,
    origin: O,
    host: HeaderValue,
) -> io::Result<()> {
    Server::new(cache, origin, host).run(listener).await
}

/// A server's TLS configuration. Each connection uses the value current when it is accepted, so the
/// certificate can be replaced at run time.
pub type Tls = watch::Receiver<Arc<rustls::ServerConfig>>;

/// Gets what a TLS configuration needs to answer a client, since its resolver can't wait.
pub(crate) trait BeforeHandshake: fmt::Debug + Send + Sync {
    /// Returns what the handshake has to wait for, if anything.
    fn prepare(&self, hello: &ClientHello<'_>) -> Option<BoxFuture<'static, ()>>;
}

/// Virtual hosts by lower-case name. Each has an origin, and the `Host` that is sent to that
/// origin.
pub type VirtualHosts<O> = BTreeMap<String, (O, HeaderValue)>;

/// An HTTP/1.1 and HTTP/2 reverse proxy that serves sites through a cache. Bodies stream in both
/// directions, and WebSockets and gRPC are passed through. Origins learn the client's address and
/// scheme from `X-Forwarded-For`, `X-Forwarded-Proto`, `X-Real-IP` and `Forwarded`.
///
/// Each request is logged at `debug` level with the target `aether_cdn::access`.
#[derive(Clone, Debug)]
pub struct Server<O> {
    cache: EdgeCache,
    site: (O, HeaderValue),
    virtual_hosts: VirtualHosts<O>,
    changing_hosts: Option<watch::Receiver<VirtualHosts<O>>>,
    is_draining: Option<watch::Receiver<bool>>,
    drain_timeout: Duration,
    tls: Option<Tls>,
    before_handshake: Option<Arc<dyn BeforeHandshake>>,
    hsts: Option<HeaderValue>,
    forwarding: Forwarding,
    has_proxy_protocol: bool,
    limiter: Option<Arc<ClientLimiter>>,
    connections: Option<Arc<ConnectionLimiter>>,
    write_timeout: Duration,
    access_log: Option<AccessLog>,
}

impl<O: Origin> Server<O> {
    /// Creates a server for an origin. The origin sees `host`, regardless of the host in the
    /// client's request. Most web applications also need [`forward_host`](Self::forward_host).
    pub fn new(cache: EdgeCache, origin: O, host: HeaderValue) -> Self {
        Self {
            cache,
            site: (origin, host),
            virtual_hosts: BTreeMap::new(),
            changing_hosts: None,
            is_draining: None,
            drain_timeout: DRAIN_TIMEOUT,
            tls: None,
            before_handshake: None,
            hsts: None,
            forwarding: Forwarding::default(),
            has_proxy_protocol: false,
            limiter: None,
            connections: None,
            write_timeout: WRITE_TIMEOUT,
            access_log: None,
        }
    }

    /// Adds a virtual host: requests for `name`, such as `blog.example.org`, go to another origin,
    /// which sees `host`. Each origin must have a distinct `host`.
    pub fn site(mut self, name: &str, origin: O, host: HeaderValue) -> Self {
        self.virtual_hosts.insert(name.to_ascii_lowercase(), (origin, host));
        self
    }

    /// Adds virtual hosts that may change while the server runs.
    pub fn sites(mut self, hosts: watch::Receiver<VirtualHosts<O>>) -> Self {
        self.changing_hosts = Some(hosts);
        self
    }

    /// While the value is true, each HTTP/1.1 connection is closed after its next response. Set it
    /// some time before shutdown, which could otherwise close a connection just as a client sends a
    /// request on it.
    pub fn draining(mut self, is_draining: watch::Receiver<bool>) -> Self {
        self.is_draining = Some(is_draining);
        self
    }

    /// Sets how long requests get to finish during a [shutdown](Self::run_until). Default: five
    /// seconds.
    pub fn drain_timeout(mut self, timeout: Duration) -> Self {
        self.drain_timeout = timeout;
        self
    }

    /// Tells origins which host the client requested, in `X-Forwarded-Host` and optionally in
    /// `Host`. Redirects to an origin server's own address are rewritten. A response is then reused
    /// only for clients that request the same host.
    pub fn forward_host(mut self, origin_host: OriginHost) -> Self {
        self.forwarding.origin_host = Some(origin_host);
        self
    }

    /// Trusts the `X-Forwarded-For`, `-Proto` and `-Host` headers from proxies in these networks.
    pub fn trusted_proxies(mut self, networks: impl IntoIterator<Item = IpNet>) -> Self {
        self.forwarding.proxies.extend(networks);
        self
    }

    /// Expects [trusted proxies](Self::trusted_proxies) to begin each connection with a header of
    /// the PROXY protocol, version 1 or 2.
    pub fn proxy_protocol(mut self) -> Self {
        self.has_proxy_protocol = true;
        self
    }

    /// Enables TLS. For HTTP/2, the configuration must list `h2` among its ALPN protocols.
    pub fn tls(mut self, tls: Tls) -> Self {
        self.tls = Some(tls);
        self
    }

    #[cfg(feature = "hosting")]
    pub(crate) fn before_handshake(mut self, hook: impl BeforeHandshake + 'static) -> Self {
        self.before_handshake = Some(Arc::new(hook));
        self
    }

    /// Tells browsers that connected over HTTPS to use only HTTPS for this long (RFC 6797), unless
    /// the origin sets its own policy.
    pub fn hsts(mut self, max_age: Duration) -> Self {
        self.hsts = format!("max-age={}", max_age.as_secs()).parse().ok();
        self
    }

    /// Limits each client's requests per second, and rejects the excess with status 429. IPv6
    /// addresses in one /64 count as one client.
    pub fn rate(mut self, per_second: NonZeroU32) -> Self {
        self.limiter = Some(Arc::new(ClientLimiter::new(per_second)));
        self
    }

    /// Limits each client's open connections, and closes further ones. Trusted proxies are exempt.
    pub fn connections(mut self, per_client: NonZeroU32) -> Self {
        self.connections = Some(Arc::new(ConnectionLimiter::new(per_client)));
        self
    }

    /// Sets the timeout after which a client that has stopped reading its response is disconnected.
    /// The default is one minute.
    pub fn write_timeout(mut self, timeout: Duration) -> Self {
        self.write_timeout = timeout;
        self
    }

    /// Calls `log` for each request, once its response has been sent or aborted. `log` must not
    /// block.
    pub fn access_log(mut self, log: impl Fn(&Access) + Send + Sync + 'static) -> Self {
        self.access_log = Some(AccessLog(Arc::new(log)));
        self
    }

    /// Serves until the future is dropped.
    ///
    /// # Errors
    /// Never fails: `accept` is retried after any error.
    pub async fn run(self, listener: TcpListener) -> io::Result<()> {
        self.run_until(listener, pending()).await;
        Ok(())
    }

    /// Serves until `stop` completes. WebSockets and event streams are then closed, so that clients
    /// reconnect elsewhere, and other requests get [time to finish](Self::drain_timeout).
    pub async fn run_until(self, listener: TcpListener, stop: impl Future<Output = ()>) {
        connection::accept_all(Arc::new(self), listener, stop).await;
    }

    async fn answer(&self, mut request: Request<Incoming>, from: &Connection) -> Response<Body> {
        let mut visitor = self.forwarding.identify(&mut request, from.peer, self.tls.is_some());
        let client = visitor.address().unwrap_or(from.peer);
        let is_secure = visitor.is_secure;
        let method = request.method().clone();
        let path = request.uri().clone();
        let access = self.access_log.as_ref().map(|log| log.begin(&request, client));
        let takes_interim = request.version() == Version::HTTP_11;
        visitor.interim = takes_interim.then(|| from.interim.sender());
        let tunnel = Tunnel::requested(&mut request);
        let (request, drain) = Upload::wrap(request);
        let file = from.reserve_file();
        let mut response = match file {
            Some(_) => self.forward(request, visitor).await,
            None => overloaded(),
        };
        if takes_interim {
            from.interim.finish().await;
        }
        match tunnel.and_then(|tunnel| tunnel.open(&mut response)) {
            Some(tunnel) => from.spawn(tunnel, file),
            None => response = from.attach(response, file),
        }
        if let Some(policy) = self.hsts.as_ref().filter(|_| is_secure) {
            let own = response.headers_mut().entry(header::STRICT_TRANSPORT_SECURITY);
            own.or_insert_with(|| policy.clone());
        }
        let is_draining =
            self.is_draining.as_ref().is_some_and(|is_draining| *is_draining.borrow());
        if is_draining && takes_interim && !response.status().is_informational() {
            response.headers_mut().insert(header::CONNECTION, HeaderValue::from_static("close"));
        }
        access_log::trace(client, &method, &path, &response);
        let response = drain.attach(response);
        match access {
            Some(access) => access.attach(response),
            None => response,
        }
    }

    async fn forward(&self, mut request: Request<Body>, visitor: Visitor) -> Response<Body> {
        let limited = self.limiter.as_ref().zip(visitor.address());
        if let Some(seconds) = limited.and_then(|(limiter, client)| limiter.throttle(client)) {
            let mut response = text_response(StatusCode::TOO_MANY_REQUESTS, "too many requests");
            response.headers_mut().insert(header::RETRY_AFTER, seconds.into());
            return response;
        }
        if request.method() == Method::CONNECT {
            return text_response(
                StatusCode::NOT_IMPLEMENTED,
                "CONNECT is not supported: this server is not a forward proxy",
            );
        }
        let named = self.virtual_host(&request, &visitor);
        let (origin, host) = named.as_ref().unwrap_or(&self.site);
        request.extensions_mut().insert(visitor);
        self.cache.answer(sanitize(request, host.clone()), origin).await
    }

    /// Returns the virtual host that a request is addressed to, if any.
    fn virtual_host(&self, request: &Request<Body>, visitor: &Visitor) -> Option<(O, HeaderValue)> {
        let changing = self.changing_hosts.as_ref().map(watch::Receiver::borrow);
        let mut all = [&self.virtual_hosts].into_iter().chain(changing.as_deref());
        if all.clone().all(BTreeMap::is_empty) {
            return None;
        }
        let named = visitor.host.as_ref().and_then(|host| host.parse().ok());
        let name = named.or_else(|| authority(request))?.host().to_ascii_lowercase();
        all.find_map(|hosts| hosts.get(name.trim_end_matches('.'))).cloned()
    }
}

fn overloaded() -> Response<Body> {
    let mut response =
        text_response(StatusCode::SERVICE_UNAVAILABLE, "too many concurrent requests");
    response.headers_mut().insert(header::RETRY_AFTER, 1.into());
    response
}
