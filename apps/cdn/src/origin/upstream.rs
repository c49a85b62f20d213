//! An origin server.

use std::{
    fmt,
    sync::{Arc, Mutex, PoisonError},
    time::{Duration, Instant},
};

use http::{HeaderValue, Request, Response, StatusCode, Uri, Version, header, uri::InvalidUri};
use hyper_util::client::legacy;
use rustls::{ClientConfig, RootCertStore, crypto::aws_lc_rs, pki_types::ServerName};
use rustls_platform_verifier::Verifier;

use super::{
    Origin, Upgrade,
    contact::Contact,
    pools::{Connections, Http, Pools},
    translation::Translation,
};
use crate::{
    body::{Body, Failure},
    clock::instant,
    forwarding::Visitor,
    rules::ranges::content_range,
    uploads::{Progress, expect_continue},
};

/// An origin server, with or without TLS. Requests use HTTP/2 if the server offers it over TLS or
/// the request is gRPC, and HTTP/1.1 otherwise. A connection is used for new requests for at most
/// 30 seconds, so DNS changes are picked up.
#[derive(Clone)]
pub struct Upstream {
    connections: Arc<Connections>,
    base: Arc<Uri>,
    timeout: Duration,
    contact: Arc<Contact>,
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
    #[error("invalid address {address}: expected a URL such as http://127.0.0.1:3000")]
    Address {
        /// The rejected address.
        address: String,
        /// The parse error, if any.
        source: Option<InvalidUri>,
    },
    /// No address was given.
    #[error("no origin server specified: give at least one URL, such as http://127.0.0.1:3000")]
    Nobody,
    /// The health check path is invalid.
    #[error("invalid health check path {path}: expected a path such as /health")]
    Health {
        /// The rejected path.
        path: String,
    },
    /// TLS can't be set up.
    #[error("failed to set up TLS")]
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
        Self::with_tls(address, timeout, tls()?)
    }

    /// Like [`new`](Self::new), but takes the trusted roots and the client certificate from `tls`.
    /// The ALPN protocols of `tls` are replaced.
    ///
    /// # Errors
    /// Fails if the address isn't an HTTP or HTTPS URL, or has a path.
    pub fn with_tls(
        address: &str,
        timeout: Duration,
        tls: ClientConfig,
    ) -> Result<Self, UpstreamError> {
        let wrong = |source| UpstreamError::Address { address: address.to_owned(), source };
        let base: Uri = address.parse().map_err(|error| wrong(Some(error)))?;
        let name = match (base.scheme_str(), base.host(), base.path()) {
            (Some("https"), Some(host), "" | "/") => host.trim_matches(['[', ']']),
            (Some("http"), Some(_), "" | "/") => "unused",
            _ => return Err(wrong(None)),
        };
        let name = ServerName::try_from(name.to_owned()).map_err(|_| wrong(None))?;
        let connections = Arc::new(Connections::new(base.clone(), name, tls, timeout));
        Ok(Self { connections, base: Arc::new(base), timeout, contact: Arc::default() })
    }

    pub(crate) const fn timeout(&self) -> Duration {
        self.timeout
    }

    /// Returns the server's address, without a path.
    pub fn address(&self) -> String {
        self.base.to_string().trim_end_matches('/').to_owned()
    }

    /// Returns the server's host, with the port if the address has one.
    pub fn host(&self) -> HeaderValue {
        let host = self.base.authority().and_then(|host| host.as_str().parse().ok());
        host.expect("the URL was checked to have a valid host")
    }

    fn has_tls(&self) -> bool {
        self.base.scheme_str() == Some("https")
    }

    /// Sets a request's host to `host`. The connection still goes to this server.
    fn address_to(&self, request: &mut Request<Body>, host: HeaderValue) -> Result<(), Failure> {
        let mut parts = request.uri().clone().into_parts();
        parts.scheme = self.base.scheme().cloned();
        // HTTP/2 takes the host from the URI. Connection pools are keyed by the URI's host too, so
        // leave the URI unchanged where possible.
        if self.has_tls() || is_grpc(request) {
            parts.authority = Some(host.as_bytes().try_into()?);
            request.headers_mut().remove(header::HOST);
        } else {
            parts.authority = self.base.authority().cloned();
            request.headers_mut().insert(header::HOST, host);
        }
        *request.uri_mut() = Uri::from_parts(parts)?;
        *request.version_mut() = Version::HTTP_11;
        Ok(())
    }

    /// Sends a request through the appropriate pool, and retries it if that is safe and may help.
    async fn dispatch(&self, request: Request<Body>) -> Result<Response<Body>, Failure> {
        let pools = self.connections.pools();
        let Pools { usual, fresh, http1, grpc, streams } = &*pools;
        if is_grpc(&request) {
            return self.send(grpc, request).await;
        }
        let needs_http1 = request.extensions().get::<Upgrade>().is_some()
            || request.headers().contains_key(header::EXPECT);
        let stream = self.has_tls().then(|| streams.clone().try_acquire_owned()).transpose();
        let (false, Ok(stream)) = (needs_http1, stream) else {
            return self.send(http1, request).await;
        };
        let response = if is_retryable(&request) {
            let (head, body) = request.into_parts();
            let again = Request::from_parts(head.clone(), Body::empty());
            match self.send(usual, Request::from_parts(head, body)).await {
                Err(error) if has_hung_up(&error) => self.send(http1, again).await?,
                response => response?,
            }
        } else {
            self.send(fresh, request).await?
        };
        Ok(match stream.filter(|_| response.version() == Version::HTTP_2) {
            Some(stream) => response.map(|body| body.guard(stream)),
            None => response,
        })
    }

    async fn send(&self, client: &Http, request: Request<Body>) -> Result<Response<Body>, Failure> {
        let (mut request, signal) = expect_continue(request);
        let interim = request.extensions().get().and_then(|it: &Visitor| it.interim.clone());
        let gate = signal.clone();
        hyper::ext::on_informational(&mut request, move |response| match &interim {
            _ if response.status() == StatusCode::CONTINUE => gate.on_continue(),
            Some(interim) => interim.send(response.status(), response.headers()),
            None => {}
        });
        let has_range = request.headers().contains_key(header::RANGE);
        let (request, progress) = Progress::track(request);
        self.contact.note_request();
        let answer = progress.wait(self.timeout, client.request(request)).await;
        self.contact.note_outcome(matches!(answer, Some(Ok(_))));
        let mut answer = answer.ok_or(TimedOut { after: self.timeout })??;
        repair(&mut answer, has_range);
        Ok(signal.attach(answer.map(Body::new)))
    }
}

#[cfg(feature = "mesh")]
impl Upstream {
    /// Whether the last request ended without a response.
    pub(crate) fn has_failed_last(&self) -> bool {
        self.contact.failures() > 0
    }

    /// Checks that the server can be reached, at the least cost to it. A recent response is enough,
    /// and else a connection. Only if requests fail or hang, it must answer one, with any status.
    pub(crate) async fn probe(&self) -> Result<(), Failure> {
        if self.contact.has_just_answered() {
            Ok(())
        } else if self.contact.is_in_doubt() {
            self.fetch(Request::options("/").body(Body::empty())?).await.map(drop)
        } else {
            self.connections.connect().await
        }
    }
}

/// Fixes common server mistakes that browsers tolerate.
fn repair<B>(response: &mut Response<B>, has_range: bool) {
    // The client's connection would otherwise fall back to HTTP/1.0 too.
    if response.version() == Version::HTTP_10 {
        *response.version_mut() = Version::HTTP_11;
    }
    // RFC 9112, section 6.3.
    if response.headers().contains_key(header::TRANSFER_ENCODING) {
        response.headers_mut().remove(header::CONTENT_LENGTH);
    }
    // A partial response must not be stored as if it were the full body.
    if has_range
        && response.status() == StatusCode::OK
        && content_range(response.headers()).is_some()
    {
        *response.status_mut() = StatusCode::PARTIAL_CONTENT;
    }
}

fn is_grpc(request: &Request<Body>) -> bool {
    let kind = request.headers().get(header::CONTENT_TYPE).map(HeaderValue::as_bytes);
    let rest = kind.and_then(|kind| kind.strip_prefix(b"application/grpc"));
    // gRPC-Web is made for HTTP/1.1.
    rest.is_some_and(|rest| !rest.starts_with(b"-"))
}

/// Builds the TLS client configuration. On a system without root certificates, HTTPS requests fail
/// but plain HTTP still works.
///
/// Reading those takes time and memory, so origins that are set up together share them.
pub(super) fn tls() -> Result<ClientConfig, rustls::Error> {
    const MAX_AGE: Duration = Duration::from_secs(10);
    static LATEST: Mutex<Option<(Instant, ClientConfig)>> = Mutex::new(None);
    let mut latest = LATEST.lock().unwrap_or_else(PoisonError::into_inner);
    let (made, config) = match latest.take().filter(|(made, _)| made.elapsed() < MAX_AGE) {
        Some(recent) => recent,
        None => (instant(), load_tls()?),
    };
    Ok(latest.insert((made, config)).1.clone())
}

fn load_tls() -> Result<ClientConfig, rustls::Error> {
    let provider = Arc::new(aws_lc_rs::default_provider());
    let config = ClientConfig::builder_with_provider(provider.clone());
    let config = config.with_safe_default_protocol_versions()?;
    Ok(match Verifier::new(provider) {
        Ok(verifier) => {
            let verifier = Arc::new(verifier);
            config.dangerous().with_custom_certificate_verifier(verifier).with_no_client_auth()
        }
        Err(error) => {
            tracing::debug!(%error, "failed to load the system's root certificates");
            config.with_root_certificates(RootCertStore::empty()).with_no_client_auth()
        }
    })
}

/// The error for a server that didn't respond in time.
#[derive(Clone, Copy, Debug, thiserror::Error)]
#[error("timed out: the origin did not respond within {} s", after.as_secs_f32())]
pub(crate) struct TimedOut {
    pub(crate) after: Duration,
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
        let Some(translation) = Translation::new(&request, &self.base) else {
            self.address_to(&mut request, self.host())?;
            return self.dispatch(request).await;
        };
        translation.inbound(&mut request);
        self.address_to(&mut request, translation.host().parse()?)?;
        let mut response = self.dispatch(request).await?;
        translation.outbound(&mut response);
        Ok(response)
    }
}
