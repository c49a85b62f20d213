//! Serves a cache to the world.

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
    cache::{EdgeCache, plain},
    origin::Origin,
    rates::Rates,
    uploads::Upload,
};

/// How long a client may take to send the head of a request.
const HEAD: Duration = Duration::from_secs(10);
/// How long a client may take nothing of what it has asked for, unless something else is said.
const PATIENCE: Duration = Duration::from_secs(60);
/// How often it is seen whether a client by HTTP/2 is still there.
const PING: Duration = Duration::from_secs(30);
/// Most bytes of a head.
const MAX_HEAD: usize = 64 << 10;
/// Most fields of a head.
const MAX_FIELDS: usize = 100;
/// Most requests at a time on a connection of HTTP/2.
const STREAMS: u32 = 128;
/// Bytes that wait in the kernel for a client that is slower than the cache: enough to keep it
/// busy. More would cost memory for each, and give some clients all that others wait for.
#[cfg(target_os = "linux")]
const UNSENT: u32 = 256 << 10;
/// Most connections at a time. Others wait to be taken.
const CONNECTIONS: usize = 16 << 10;

/// What strangers could make an origin answer differently by, and isn't part of an address.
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

/// Serves an origin through a cache, by HTTP/1.1 and HTTP/2, until the future is dropped: a
/// [`Server`] with nothing else said.
///
/// # Errors
/// No more connections can be taken.
pub async fn serve<O: Origin>(
    listener: TcpListener,
    cache: EdgeCache,
    origin: O,
    host: HeaderValue,
) -> io::Result<()> {
    Server::new(cache, origin, host).run(listener).await
}

/// How a server shows who it is: each connection goes by what is there when it begins, so that a
/// certificate can be replaced.
pub type Tls = watch::Receiver<Arc<rustls::ServerConfig>>;

/// Serves sites through a cache, by HTTP/1.1 and HTTP/2. Each request is logged with the target
/// `aether_cdn::access`, at the level `debug`.
#[derive(Clone, Debug)]
pub struct Server<O> {
    cache: EdgeCache,
    site: (O, HeaderValue),
    named: BTreeMap<String, (O, HeaderValue)>,
    tls: Option<Tls>,
    rates: Option<Arc<Rates>>,
    patience: Duration,
}

impl<O: Origin> Server<O> {
    /// Serves what an origin has. Whatever host clients name, it is asked for `host`.
    pub fn new(cache: EdgeCache, origin: O, host: HeaderValue) -> Self {
        let (site, named) = ((origin, host), BTreeMap::new());
        Self { cache, site, named, tls: None, rates: None, patience: PATIENCE }
    }

    /// Clients that name this host, such as `blog.example.org`, get what another origin has, which
    /// is asked for `host`. No two origins are asked for the same one.
    pub fn site(mut self, name: &str, origin: O, host: HeaderValue) -> Self {
        self.named.insert(name.to_ascii_lowercase(), (origin, host));
        self
    }

    /// Serves by TLS. To speak HTTP/2 the configuration has to name it (`h2`) among its protocols.
    pub fn tls(mut self, tls: Tls) -> Self {
        self.tls = Some(tls);
        self
    }

    /// Refuses requests of a client that sends more than so many a second, with status 429. Clients
    /// by IPv6 are one if the first 64 bits of their addresses are the same.
    pub fn rate(mut self, per_second: NonZeroU32) -> Self {
        self.rates = Some(Arc::new(Rates::new(per_second)));
        self
    }

    /// Ends the connections of clients that take nothing of what they have asked for, for longer
    /// than this: by default a minute.
    pub fn patience(mut self, patience: Duration) -> Self {
        self.patience = patience;
        self
    }

    /// Serves until the future is dropped.
    ///
    /// # Errors
    /// No more connections can be taken.
    pub async fn run(self, listener: TcpListener) -> io::Result<()> {
        let room = Arc::new(Semaphore::new(CONNECTIONS));
        let patience = self.patience;
        let (server, builder) = (Arc::new(self), Arc::new(protocols()));
        let mut connections = JoinSet::new();
        loop {
            let place = room.clone().acquire_owned().await.map_err(io::Error::other)?;
            let (stream, peer) = accept(&listener).await?;
            // Small answers leave at once; if that can't be had, they leave later.
            let _ = stream.set_nodelay(true);
            #[cfg(target_os = "linux")]
            let _ = socket2::SockRef::from(&stream).set_tcp_notsent_lowat(UNSENT);
            while connections.try_join_next().is_some() {}
            let mut stream = TimeoutStream::new(stream);
            stream.set_write_timeout(Some(patience));
            let stream = Box::pin(stream);
            let (server, builder) = (server.clone(), builder.clone());
            let tls = server.tls.as_ref().map(|tls| TlsAcceptor::from(tls.borrow().clone()));
            connections.spawn(async move {
                let _place = place;
                let answer = |request| {
                    let server = server.clone();
                    async move { Ok::<_, Infallible>(server.answer(request, &peer).await) }
                };
                let served = match tls {
                    None => {
                        builder.serve_connection(TokioIo::new(stream), service_fn(answer)).await
                    }
                    Some(tls) => match tokio::time::timeout(HEAD, tls.accept(stream)).await {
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
        let (origin, host) = self.meant(&request);
        let (request, answered) = Upload::of(request);
        let refused = self.rates.as_ref().and_then(|rates| rates.refuses(peer.ip()));
        let response = match refused {
            Some(seconds) => {
                let mut response = plain(StatusCode::TOO_MANY_REQUESTS, "too many requests");
                response.headers_mut().insert(header::RETRY_AFTER, seconds.into());
                response
            }
            None => self.cache.answer(cleaned(request, host.clone()), origin).await,
        };
        log(peer, &method, &path, &response);
        answered.by(response)
    }

    /// The site that a request is for.
    fn meant(&self, request: &Request<Incoming>) -> &(O, HeaderValue) {
        if self.named.is_empty() {
            return &self.site;
        }
        let said = request.headers().get(header::HOST).and_then(|host| host.to_str().ok());
        let said = said.and_then(|host| host.parse::<Authority>().ok());
        let host = request.uri().host().or(said.as_ref().map(Authority::host));
        let named = host.and_then(|host| self.named.get(&host.to_ascii_lowercase()));
        named.unwrap_or(&self.site)
    }
}

fn protocols() -> auto::Builder<TokioExecutor> {
    let mut builder = auto::Builder::new(TokioExecutor::new());
    let mut first = builder.http1();
    first.timer(TokioTimer::new()).header_read_timeout(HEAD).max_headers(MAX_FIELDS);
    first.max_buf_size(MAX_HEAD);
    let mut second = builder.http2();
    second.timer(TokioTimer::new()).max_concurrent_streams(STREAMS);
    second.max_header_list_size(u32::try_from(MAX_HEAD).unwrap_or(u32::MAX));
    second.keep_alive_interval(PING);
    builder
}

/// A line for whoever counts visitors.
fn log(peer: &SocketAddr, method: &Method, path: &Uri, response: &Response<Body>) {
    tracing::debug!(
        target: "aether_cdn::access",
        peer = %peer.ip(),
        %method,
        %path,
        status = response.status().as_u16(),
        bytes = http_body::Body::size_hint(response.body()).exact(),
        cache = response.headers().get("cache-status").and_then(|told| told.to_str().ok()),
        "request"
    );
}

/// The errors for too many open sockets: `WSAEMFILE` and `WSAENOBUFS`, or `ENFILE` and `EMFILE`.
const EXHAUSTED: [i32; 2] = if cfg!(windows) { [10024, 10055] } else { [23, 24] };

/// The next connection. One that ends before it is taken isn't the listener's end.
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

/// What the origin gets depends on nothing that the address doesn't say.
pub(crate) fn cleaned(mut request: Request<Body>, host: HeaderValue) -> Request<Body> {
    let path = request.uri().path_and_query().cloned();
    *request.uri_mut() = path.map_or_else(Default::default, Uri::from);
    let fields = request.headers_mut();
    for name in UNKEYED {
        fields.remove(name);
    }
    fields.insert(header::HOST, host);
    request
}
