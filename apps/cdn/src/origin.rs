//! Origins: the backends from which a cache fetches responses.

use std::{
    fmt,
    future::Future,
    sync::Arc,
    task::{Context, Poll},
    time::Duration,
};

use http::{HeaderValue, Request, Response, Uri, header, uri::InvalidUri};
use hyper_rustls::{HttpsConnector, HttpsConnectorBuilder};
use hyper_util::{
    client::legacy::{self, Client, connect::HttpConnector},
    rt::{TokioExecutor, TokioTimer},
};
use rustls::{ClientConfig, RootCertStore, crypto::aws_lc_rs};
use rustls_platform_verifier::Verifier;
use tower_layer::Layer;
use tower_service::Service;

use crate::{
    body::{Body, Failure},
    cache::EdgeCache,
    server::sanitize,
    uploads::{OriginConnector, Progress, expect_continue},
};

/// A request extension marking the response as storable, so that it may be fetched from another
/// cache.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Storable;

/// A backend that serves the requests a cache can't. Cloning is cheap.
pub trait Origin: Clone + Send + Sync + 'static {
    /// Serves a request. Its hop-by-hop headers have already been removed.
    fn fetch(
        &self,
        request: Request<Body>,
    ) -> impl Future<Output = Result<Response<Body>, Failure>> + Send;
}

type Http = Client<HttpsConnector<OriginConnector>, Body>;

/// How long an idle connection stays in the pool.
const IDLE_TIMEOUT: Duration = Duration::from_secs(30);
/// Idle timeout of the pool for non-retryable requests: shorter than those of servers.
const FRESH_IDLE_TIMEOUT: Duration = Duration::from_secs(1);

/// An origin server reached over HTTP/1.1, with or without TLS.
#[derive(Clone)]
pub struct Upstream {
    client: Http,
    /// A client that pools only recently used connections. Many servers close a connection after a
    /// few idle seconds, and a request sent at that moment is lost.
    fresh_client: Http,
    base: Arc<Uri>,
    timeout: Duration,
}

impl fmt::Debug for Upstream {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Upstream({})", self.base)
    }
}

/// An error configuring an upstream.
#[derive(Debug, thiserror::Error)]
pub enum UpstreamError {
    /// The address is invalid.
    #[error("{address} is no address: give one like http://127.0.0.1:3000")]
    Address {
        /// The rejected address.
        address: String,
        /// The parse error, if any.
        source: Option<InvalidUri>,
    },
    /// No address was given.
    #[error("no server is given: give at least one address, like http://127.0.0.1:3000")]
    Nobody,
    /// The health check path is invalid.
    #[error("{path} is no path: give one like /health")]
    Health {
        /// The rejected path.
        path: String,
    },
    /// TLS can't be set up.
    #[error("TLS can't be set up")]
    Tls(#[from] rustls::Error),
}

impl Upstream {
    /// Creates an upstream for an address such as `https://example.org`. A response must start
    /// within `timeout`, counted from when the server last accepted part of the request. With TLS,
    /// the server must present a certificate that this system trusts.
    ///
    /// # Errors
    /// Fails if the address isn't an HTTP or HTTPS URL, or has a path.
    pub fn new(address: &str, timeout: Duration) -> Result<Self, UpstreamError> {
        let wrong = |source| UpstreamError::Address { address: address.to_owned(), source };
        let base: Uri = address.parse().map_err(|error| wrong(Some(error)))?;
        let is_known = matches!(base.scheme_str(), Some("http" | "https"));
        if !is_known || base.authority().is_none() || !matches!(base.path(), "" | "/") {
            return Err(wrong(None));
        }
        let mut http = HttpConnector::new();
        http.enforce_http(false);
        http.set_nodelay(true);
        http.set_connect_timeout(Some(timeout));
        let https =
            HttpsConnectorBuilder::new().with_tls_config(tls()?).https_or_http().enable_http1();
        let https = https.wrap_connector(OriginConnector(http));
        let [client, fresh_client] = [IDLE_TIMEOUT, FRESH_IDLE_TIMEOUT].map(|idle| {
            let mut client = Client::builder(TokioExecutor::new());
            client.pool_timer(TokioTimer::new()).pool_idle_timeout(idle).build(https.clone())
        });
        Ok(Self { client, fresh_client, base: Arc::new(base), timeout })
    }

    /// Returns the server's address, without a path.
    pub fn address(&self) -> String {
        self.base.to_string().trim_end_matches('/').to_owned()
    }

    /// Returns the server's host, with the port if the address has one.
    pub fn host(&self) -> HeaderValue {
        let host = self.base.authority().and_then(|host| host.as_str().parse().ok());
        host.expect("an address has a host, which is plain text")
    }

    async fn send(&self, client: &Http, request: Request<Body>) -> Result<Response<Body>, Failure> {
        let (request, signal) = expect_continue(request);
        let (request, progress) = Progress::track(request);
        let answer = progress.wait(self.timeout, client.request(request)).await;
        let answer = answer.ok_or(TimedOut { patience: self.timeout })??;
        Ok(signal.attach(answer.map(Body::new)))
    }
}

/// Builds the TLS client configuration. On a system without root certificates, HTTPS requests fail
/// but plain HTTP still works.
fn tls() -> Result<ClientConfig, rustls::Error> {
    let provider = Arc::new(aws_lc_rs::default_provider());
    let config = ClientConfig::builder_with_provider(provider.clone());
    let config = config.with_safe_default_protocol_versions()?;
    Ok(match Verifier::new(provider) {
        Ok(verifier) => {
            let verifier = Arc::new(verifier);
            config.dangerous().with_custom_certificate_verifier(verifier).with_no_client_auth()
        }
        Err(error) => {
            tracing::debug!(%error, "this system has no certificates to trust");
            config.with_root_certificates(RootCertStore::empty()).with_no_client_auth()
        }
    })
}

/// The error for a server that didn't respond in time.
#[derive(Clone, Copy, Debug, thiserror::Error)]
#[error("the origin hasn't answered within {} s", patience.as_secs_f32())]
pub(crate) struct TimedOut {
    pub(crate) patience: Duration,
}

/// Whether a request is idempotent (RFC 9110, section 9.2.2) and has no body.
pub(crate) fn is_retryable(request: &Request<Body>) -> bool {
    request.method().is_idempotent() && http_body::Body::is_end_stream(request.body())
}

/// Whether the connection closed without a response.
fn has_hung_up(error: &Failure) -> bool {
    error.downcast_ref::<legacy::Error>().is_some_and(|error| !error.is_connect())
}

impl Origin for Upstream {
    async fn fetch(&self, mut request: Request<Body>) -> Result<Response<Body>, Failure> {
        let mut parts = request.uri().clone().into_parts();
        parts.scheme = self.base.scheme().cloned();
        parts.authority = self.base.authority().cloned();
        *request.uri_mut() = Uri::from_parts(parts)?;
        *request.version_mut() = http::Version::HTTP_11;
        request.headers_mut().insert(header::HOST, self.host());
        if !is_retryable(&request) {
            return self.send(&self.fresh_client, request).await;
        }
        let mut again = Request::new(Body::empty());
        *again.method_mut() = request.method().clone();
        *again.uri_mut() = request.uri().clone();
        *again.headers_mut() = request.headers().clone();
        match self.send(&self.client, request).await {
            Err(error) if has_hung_up(&error) => self.send(&self.fresh_client, again).await,
            answer => answer,
        }
    }
}

/// An origin that calls an in-process service, such as an `axum` route.
#[derive(Clone, Debug)]
pub struct Local<S>(pub S);

impl<S, B> Origin for Local<S>
where
    S: Service<Request<Body>, Response = Response<B>> + Clone + Send + Sync + 'static,
    S::Error: Into<Failure>,
    S::Future: Send,
    B: http_body::Body<Data = bytes::Bytes> + Send + 'static,
    B::Error: Into<Failure>,
{
    async fn fetch(&self, request: Request<Body>) -> Result<Response<Body>, Failure> {
        let mut service = self.0.clone();
        std::future::poll_fn(|cx| service.poll_ready(cx)).await.map_err(Into::into)?;
        Ok(service.call(request).await.map_err(Into::into)?.map(Body::new))
    }
}

/// A layer that puts a cache in front of a service: see [`EdgeCache::layer`].
#[derive(Clone, Debug)]
pub struct CacheLayer(pub(crate) EdgeCache);

impl<S> Layer<S> for CacheLayer {
    type Service = Cached<Local<S>>;

    fn layer(&self, service: S) -> Cached<Local<S>> {
        Cached { cache: self.0.clone(), origin: Local(service), host: None }
    }
}

/// A service consisting of a cache in front of an origin.
#[derive(Clone, Debug)]
pub struct Cached<O> {
    pub(crate) cache: EdgeCache,
    pub(crate) origin: O,
    /// The host that replaces the one that clients name.
    pub(crate) host: Option<HeaderValue>,
}

impl<O, B> Service<Request<B>> for Cached<O>
where
    O: Origin,
    B: http_body::Body<Data = bytes::Bytes> + Send + 'static,
    B::Error: Into<Failure>,
{
    type Response = Response<Body>;
    type Error = std::convert::Infallible;
    type Future = futures::future::BoxFuture<'static, Result<Response<Body>, Self::Error>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Self::Error>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<B>) -> Self::Future {
        let (Self { cache, origin, host }, mut request) = (self.clone(), request.map(Body::new));
        if let Some(host) = host {
            request = sanitize(request, host);
        }
        Box::pin(async move { Ok(cache.answer(request, &origin).await) })
    }
}
