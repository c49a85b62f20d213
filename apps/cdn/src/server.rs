//! The public HTTP server in front of a cache.

use std::{
    collections::BTreeMap, convert::Infallible, io, net::SocketAddr, num::NonZeroU32, sync::Arc,
    time::Duration,
};

use http::{
    HeaderName, HeaderValue, Method, Request, Response, StatusCode, Uri, header, uri::Authority,
};
use hyper::{body::Incoming, service::service_fn};
use hyper_util::{
    rt::{TokioExecutor, TokioIo, TokioTimer},
    server::conn::auto,
};
use tokio::{
    net::TcpListener,
    sync::{Semaphore, watch},
    task::JoinSet,
};
use tokio_io_timeout::TimeoutStream;
use tokio_rustls::TlsAcceptor;

use crate::{
    body::Body,
    cache::{EdgeCache, text_response},
    origin::Origin,
    rate_limit::ClientLimiter,
    uploads::Upload,
};

/// Timeout for a client to send a request head.
const HEAD_TIMEOUT: Duration = Duration::from_secs(10);
/// Default timeout for a client that has stopped reading its response.
const WRITE_TIMEOUT: Duration = Duration::from_secs(60);
/// Interval between HTTP/2 keep-alive pings.
const PING_INTERVAL: Duration = Duration::from_secs(30);
/// Maximum size of a request head, in bytes.
const MAX_HEAD: usize = 64 << 10;
/// Maximum number of headers in a request.
const MAX_FIELDS: usize = 100;
/// Maximum concurrent requests on an HTTP/2 connection.
const MAX_STREAMS: u32 = 128;
/// Maximum unsent bytes in the kernel for a slow client: enough to keep it busy. More would cost
/// memory per connection, and let some clients starve the others.
#[cfg(target_os = "linux")]
const MAX_UNSENT: u32 = 256 << 10;
/// Maximum concurrent connections. Further ones wait to be accepted.
const MAX_CONNECTIONS: usize = 16 << 10;

/// Headers outside the cache key with which a client could change the origin's response.
const UNKEYED: [HeaderName; 9] = [
    header::FORWARDED,
    HeaderName::from_static("x-forwarded-host"),
    HeaderName::from_static("x-forwarded-proto"),
    HeaderName::from_static("x-forwarded-scheme"),
    HeaderName::from_static("x-forwarded-port"),
    HeaderName::from_static("x-original-url"),
    HeaderName::from_static("x-rewrite-url"),
    HeaderName::from_static("x-host"),
    HeaderName::from_static("x-http-method-override"),
];

/// Serves an origin through a cache, over HTTP/1.1 and HTTP/2, until the future is dropped.
/// Shorthand for a [`Server`] with default settings.
///
/// # Errors
/// Fails if the listener can no longer accept connections.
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

/// An HTTP/1.1 and HTTP/2 server that serves sites through a cache. Each request is logged at
/// `debug` level with the target `aether_cdn::access`.
#[derive(Clone, Debug)]
pub struct Server<O> {
    cache: EdgeCache,
    site: (O, HeaderValue),
    virtual_hosts: BTreeMap<String, (O, HeaderValue)>,
    tls: Option<Tls>,
    limiter: Option<Arc<ClientLimiter>>,
    write_timeout: Duration,
}

impl<O: Origin> Server<O> {
    /// Creates a server for an origin, which sees `host` whichever host clients name.
    pub fn new(cache: EdgeCache, origin: O, host: HeaderValue) -> Self {
        let (site, virtual_hosts) = ((origin, host), BTreeMap::new());
        Self { cache, site, virtual_hosts, tls: None, limiter: None, write_timeout: WRITE_TIMEOUT }
    }

    /// Adds a virtual host: requests for `name`, such as `blog.example.org`, go to another origin,
    /// which sees `host`. Each origin must have a distinct `host`.
    pub fn site(mut self, name: &str, origin: O, host: HeaderValue) -> Self {
        self.virtual_hosts.insert(name.to_ascii_lowercase(), (origin, host));
        self
    }

    /// Enables TLS. For HTTP/2, the configuration must list `h2` among its ALPN protocols.
    pub fn tls(mut self, tls: Tls) -> Self {
        self.tls = Some(tls);
        self
    }

    /// Limits each client's requests per second, and rejects the excess with status 429. IPv6
    /// addresses in one /64 count as one client.
    pub fn rate(mut self, per_second: NonZeroU32) -> Self {
        self.limiter = Some(Arc::new(ClientLimiter::new(per_second)));
        self
    }

    /// Sets the timeout after which a client that has stopped reading its response is disconnected.
    /// The default is one minute.
    pub fn patience(mut self, timeout: Duration) -> Self {
        self.write_timeout = timeout;
        self
    }

    /// Serves until the future is dropped.
    ///
    /// # Errors
    /// Fails if the listener can no longer accept connections.
    pub async fn run(self, listener: TcpListener) -> io::Result<()> {
        let permits = Arc::new(Semaphore::new(MAX_CONNECTIONS));
        let timeout = self.write_timeout;
        let (server, builder) = (Arc::new(self), Arc::new(protocols()));
        let mut connections = JoinSet::new();
        loop {
            let permit = permits.clone().acquire_owned().await.map_err(io::Error::other)?;
            let (stream, peer) = accept(&listener).await?;
            // Send small responses immediately. If this fails, they are only delayed.
            let _ = stream.set_nodelay(true);
            #[cfg(target_os = "linux")]
            let _ = socket2::SockRef::from(&stream).set_tcp_notsent_lowat(MAX_UNSENT);
            while connections.try_join_next().is_some() {}
            let mut stream = TimeoutStream::new(stream);
            stream.set_write_timeout(Some(timeout));
            let stream = Box::pin(stream);
            let (server, builder) = (server.clone(), builder.clone());
            let tls = server.tls.as_ref().map(|tls| TlsAcceptor::from(tls.borrow().clone()));
            connections.spawn(async move {
                let _permit = permit;
                let answer = |request| {
                    let server = server.clone();
                    async move { Ok::<_, Infallible>(server.answer(request, &peer).await) }
                };
                let served = match tls {
                    None => {
                        builder.serve_connection(TokioIo::new(stream), service_fn(answer)).await
                    }
                    Some(tls) => match tokio::time::timeout(HEAD_TIMEOUT, tls.accept(stream)).await
                    {
                        Ok(Ok(stream)) => {
                            builder.serve_connection(TokioIo::new(stream), service_fn(answer)).await
                        }
                        Ok(Err(error)) => Err(error.into()),
                        Err(late) => Err(late.into()),
                    },
                };
                if let Err(error) = served {
                    tracing::debug!(%peer, %error, "a connection ended early");
                }
            });
        }
    }

    async fn answer(&self, request: Request<Incoming>, peer: &SocketAddr) -> Response<Body> {
        let (method, path) = (request.method().clone(), request.uri().clone());
        let (origin, host) = self.site_for(&request);
        let (request, drain) = Upload::wrap(request);
        let refused = self.limiter.as_ref().and_then(|limiter| limiter.throttle(peer.ip()));
        let response = match refused {
            Some(seconds) => {
                let mut response =
                    text_response(StatusCode::TOO_MANY_REQUESTS, "too many requests");
                response.headers_mut().insert(header::RETRY_AFTER, seconds.into());
                response
            }
            None => self.cache.answer(sanitize(request, host.clone()), origin).await,
        };
        log(peer, &method, &path, &response);
        drain.attach(response)
    }

    /// Returns the site that a request is addressed to.
    fn site_for(&self, request: &Request<Incoming>) -> &(O, HeaderValue) {
        if self.virtual_hosts.is_empty() {
            return &self.site;
        }
        let authority = request.headers().get(header::HOST).and_then(|host| host.to_str().ok());
        let authority = authority.and_then(|host| host.parse::<Authority>().ok());
        let host = request.uri().host().or(authority.as_ref().map(Authority::host));
        let named = host.and_then(|host| self.virtual_hosts.get(&host.to_ascii_lowercase()));
        named.unwrap_or(&self.site)
    }
}

fn protocols() -> auto::Builder<TokioExecutor> {
    let mut builder = auto::Builder::new(TokioExecutor::new());
    let mut first = builder.http1();
    first.timer(TokioTimer::new()).header_read_timeout(HEAD_TIMEOUT).max_headers(MAX_FIELDS);
    first.max_buf_size(MAX_HEAD);
    let mut second = builder.http2();
    second.timer(TokioTimer::new()).max_concurrent_streams(MAX_STREAMS);
    second.max_header_list_size(u32::try_from(MAX_HEAD).unwrap_or(u32::MAX));
    second.keep_alive_interval(PING_INTERVAL);
    builder
}

/// Writes a line to the access log.
fn log(peer: &SocketAddr, method: &Method, path: &Uri, response: &Response<Body>) {
    tracing::debug!(
        target: "aether_cdn::access",
        peer = %peer.ip(),
        %method,
        %path,
        status = response.status().as_u16(),
        bytes = http_body::Body::size_hint(response.body()).exact(),
        cache = response.headers().get("cache-status").and_then(|value| value.to_str().ok()),
        "request"
    );
}

/// The errors for too many open sockets: `WSAEMFILE` and `WSAENOBUFS`, or `ENFILE` and `EMFILE`.
const EXHAUSTED: [i32; 2] = if cfg!(windows) { [10024, 10055] } else { [23, 24] };

/// Accepts the next connection. A connection aborted in the backlog isn't fatal.
async fn accept(listener: &TcpListener) -> io::Result<(tokio::net::TcpStream, SocketAddr)> {
    loop {
        match listener.accept().await {
            Err(error) if error.kind() == io::ErrorKind::ConnectionAborted => {}
            Err(error) if error.raw_os_error().is_some_and(|code| EXHAUSTED.contains(&code)) => {
                tracing::warn!(%error, "no connection is taken until others have ended");
                tokio::time::sleep(Duration::from_millis(100)).await;
            }
            taken => return taken,
        }
    }
}

/// Sets the host and strips unkeyed headers, so that the origin sees only the keyed URL.
pub(crate) fn sanitize(mut request: Request<Body>, host: HeaderValue) -> Request<Body> {
    let path = request.uri().path_and_query().cloned();
    *request.uri_mut() = path.map_or_else(Default::default, Uri::from);
    let fields = request.headers_mut();
    for name in UNKEYED {
        fields.remove(name);
    }
    fields.insert(header::HOST, host);
    request
}
