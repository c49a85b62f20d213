//! A client for the HTTP API of a running node.

mod file;
mod options;
mod own_node;
mod retry_after;
pub mod sse;

use std::{
    error::Error,
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use aether_listener::tls::TlsFileError;
use aether_tables::exact_json;
use bytes::Bytes;
use futures::{Stream, StreamExt as _, stream};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use reqwest::{Method, RequestBuilder, Response, StatusCode};
use rustls::ClientConfig;
use serde::de::DeserializeOwned;

#[doc(hidden)]
pub use self::own_node::{IDENTIFY, WrongListener};
pub use self::{file::ApiFile, options::ClientOptions, retry_after::retry_after};
use self::{options::TlsFailure, own_node::OwnNode, sse::EventReader};
use crate::problem::Problem;

/// Timeout for connecting to the API.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

/// How long an unused connection is kept. A request fails if the node closes its connection at that
/// moment. The node does so after 30 seconds, or after 10 for a spare one that had no request yet.
const POOL_IDLE_TIMEOUT: Duration = Duration::from_secs(4);

/// Idle timeout of an event stream. The node sends a keep-alive every 15 seconds.
const IDLE_TIMEOUT: Duration = Duration::from_secs(60);

/// Timeout of an ordinary request.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(30);

/// Timeout of a read or write by Raft. On a slow link, the node waits up to 140 seconds by default.
pub(crate) const REPLICATED_TIMEOUT: Duration = Duration::from_secs(150);

/// The longest URL that the HTTP library sends or accepts.
const MAX_URL: usize = 65_534;

/// An error reaching a node, or one returned by the node.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ClientError {
    /// The API URL is invalid.
    #[error(
        "invalid URL {url:?}: expected one such as http://127.0.0.1:7070 or \
         https://node1.example:7070"
    )]
    Url {
        /// The given URL.
        url: String,
    },
    /// The name can't be sent; in a URL, for example, `.` and `..` are relative path segments.
    #[error("invalid name {name:?}: it cannot be sent over HTTP; choose another name")]
    Name {
        /// The name.
        name: String,
    },
    /// A key or name is empty, which a URL's path can't express.
    #[error("a key or name is empty: give at least one character")]
    EmptyName,
    /// The request's URL is too long. The request had no effect.
    #[error(
        "a key or name is too long for the HTTP API: the URL has {bytes} bytes, counting three for \
         each byte that is not a letter or digit, and the limit is {MAX_URL}"
    )]
    TooLong {
        /// The length of the URL.
        bytes: usize,
    },
    /// The token is malformed.
    #[error("invalid API token")]
    Token(#[from] aether_mesh::access::TokenError),
    /// A certificate or a key can't be used.
    #[error(transparent)]
    Tls(#[from] TlsFileError),
    /// The system has no trusted root certificates.
    #[error("no trusted root certificates found on this system: pass --ca FILE")]
    NoRoots(#[source] Box<dyn Error + Send + Sync>),
    /// The node's certificate isn't trusted.
    #[error(
        "untrusted certificate at {url}: {why}; pass the certificate to trust with --ca FILE (a \
         self-signed one is in api-tls.pem in the node's data folder)"
    )]
    Untrusted {
        /// The API's URL.
        url: String,
        /// The reason.
        why: String,
    },
    /// The node requires a client certificate that it trusts.
    #[error(
        "the node at {url} requires a client certificate, and {why}; pass one that it \
         trusts with --cert FILE and --key FILE"
    )]
    Certificate {
        /// The API's URL.
        url: String,
        /// The problem with the client's certificate.
        why: &'static str,
    },
    /// The node can't be reached.
    #[error("no node answers at {url}")]
    Unreachable {
        /// The API's URL.
        url: String,
        /// The underlying error.
        source: reqwest::Error,
    },
    /// The connection failed or timed out. The request may or may not have taken effect.
    #[error("the connection to the node at {url} failed: the request may have taken effect")]
    Broken {
        /// The API's URL.
        url: String,
        /// The underlying error.
        source: reqwest::Error,
    },
    /// The stream of messages to publish failed. Earlier messages were published.
    #[error("failed to read the messages to publish")]
    Messages(#[source] Box<dyn Error + Send + Sync>),
    /// The node rejected the request.
    #[error("the node {}: {} ({})", verb(.0), .0.detail, .0.status)]
    Refused(Problem),
    /// The server that responded isn't a node.
    #[error("unexpected response from {url}, which may not be an Aether node: {detail}")]
    Foreign {
        /// The API's URL.
        url: String,
        /// A description of the unexpected response.
        detail: String,
    },
}

/// A request that timed out was not refused: it may have taken effect.
const fn verb(problem: &Problem) -> &'static str {
    if problem.status == 504 { "answered" } else { "refused" }
}

/// The parameters of a URL's query.
pub(crate) type Query<'a> = &'a [(&'a str, &'a (dyn ToString + Sync))];

/// A stream of events from a node.
pub type Events<T> = Pin<Box<dyn Stream<Item = Result<T, ClientError>> + Send>>;

/// The header that is `true` on an answer from a node that reaches no quorum, and so may be old.
pub const STALE: &str = "aether-stale";

/// A client of one node. Cloning is cheap.
#[derive(Clone, Debug)]
pub struct Client {
    pub(crate) base: String,
    pub(crate) http: reqwest::Client,
    /// The TLS configuration, if TLS is used.
    tls: Option<Arc<ClientConfig>>,
    pub(crate) client_id: Option<String>,
    pub(crate) lookup_timeout: Option<Duration>,
    /// Whether the message broker may answer reads from the node's local, possibly stale replica.
    pub(crate) allows_stale: bool,
    /// Whether any answer had the header [`STALE`].
    saw_stale: Arc<AtomicBool>,
}

impl Client {
    /// Creates a client for the API at `http://host:port` or `https://host:port`. It sends no token
    /// and trusts the system's root certificates.
    pub fn new(url: &str) -> Result<Self, ClientError> {
        Self::with(url, &ClientOptions::default())
    }

    /// Creates a client with credentials or custom trust roots.
    ///
    /// Any files named in the options are read by this call.
    pub fn with(url: &str, options: &ClientOptions) -> Result<Self, ClientError> {
        let base = url.trim_end_matches('/').to_owned();
        let wrong = || ClientError::Url { url: url.to_owned() };
        let parsed = reqwest::Url::parse(&base).map_err(|_| wrong())?;
        if !matches!(parsed.scheme(), "http" | "https") || !parsed.has_host() {
            return Err(wrong());
        }
        // Use no proxy, because the API is on the local node. Follow no redirects, because the
        // token is meant for this URL only.
        let is_tls = parsed.scheme() == "https";
        let tls = options.tls(is_tls)?;
        let http = reqwest::Client::builder()
            .pool_idle_timeout(POOL_IDLE_TIMEOUT)
            .no_proxy()
            .redirect(reqwest::redirect::Policy::none())
            .tls_backend_preconfigured(tls.clone())
            .default_headers(options.headers()?);
        let http = match options.node.clone() {
            Some(node) => http.connector_layer(OwnNode { is_tls, ..node }),
            None => http.connect_timeout(CONNECT_TIMEOUT),
        };
        // Disable the TCP user timeout. A node applies backpressure to a fast publisher by not
        // reading, and after 30 seconds of that Linux would treat the node as dead.
        #[cfg(target_os = "linux")]
        let http = http.tcp_user_timeout(None::<Duration>);
        let http = http.build().map_err(|_| wrong())?;
        let tls = is_tls.then(|| Arc::new(tls));
        Ok(Self {
            base,
            http,
            tls,
            client_id: None,
            lookup_timeout: None,
            allows_stale: false,
            saw_stale: Arc::default(),
        })
    }

    /// Whether the node has marked any answer to this client, or to a clone, as [`STALE`].
    pub fn saw_stale_answer(&self) -> bool {
        self.saw_stale.load(Ordering::Relaxed)
    }

    /// Sets the client id, 1 to 255 bytes. Topic subscriptions then exclude messages published on
    /// the node under the same id.
    #[must_use]
    pub fn client_id(mut self, id: &str) -> Self {
        self.client_id = Some(id.to_owned());
        self
    }

    /// Sets how long the node searches for a provider of a blob.
    #[must_use]
    pub fn look_for(mut self, timeout: Duration) -> Self {
        self.lookup_timeout = Some(timeout);
        self
    }

    /// Returns the API's URL.
    pub fn url(&self) -> &str {
        &self.base
    }

    #[doc(hidden)]
    pub fn get(&self, path: &str) -> RequestBuilder {
        self.http.get(format!("{}{path}", self.base))
    }

    #[doc(hidden)]
    pub fn post(&self, path: &str) -> RequestBuilder {
        self.http.post(format!("{}{path}", self.base))
    }

    /// Builds a route's URL. Each part is one path segment and arrives unchanged: characters that a
    /// URL parser would strip, such as tabs, are encoded first.
    #[doc(hidden)]
    pub fn path<'a>(
        &self,
        parts: impl IntoIterator<Item = &'a str>,
    ) -> Result<reqwest::Url, ClientError> {
        let wrong = || ClientError::Url { url: self.base.clone() };
        let mut url = reqwest::Url::parse(&self.base).map_err(|_| wrong())?;
        let mut path = url.path().trim_end_matches('/').to_owned();
        for part in parts {
            if matches!(part, "." | "..") {
                return Err(ClientError::Name { name: part.to_owned() });
            }
            path.push('/');
            path.extend(utf8_percent_encode(part, NON_ALPHANUMERIC));
        }
        // No route ends in an empty path segment. An empty segment earlier in the path still
        // matches a route, whose handler validates it.
        if path.ends_with('/') {
            return Err(ClientError::EmptyName);
        }
        url.set_path(&path);
        Ok(url)
    }

    /// Begins a request under `/v1`.
    #[doc(hidden)]
    pub fn request(
        &self,
        method: Method,
        path: &[&str],
        query: Query<'_>,
    ) -> Result<RequestBuilder, ClientError> {
        let mut url = self.path(["v1"].iter().chain(path).copied())?;
        for (name, value) in query {
            url.query_pairs_mut().append_pair(name, &value.to_string());
        }
        Ok(self.http.request(method, url))
    }

    /// Sends an ordinary request, and decodes the response.
    pub async fn fetch<T: DeserializeOwned>(
        &self,
        request: RequestBuilder,
    ) -> Result<T, ClientError> {
        self.json(request.timeout(TIMEOUT)).await
    }

    /// Sends an ordinary request, and discards the response.
    pub async fn done(&self, request: RequestBuilder) -> Result<(), ClientError> {
        self.send(request.timeout(TIMEOUT)).await.map(drop)
    }

    /// Sends a read or write by Raft, and returns the response's body.
    pub(crate) async fn replicated(&self, request: RequestBuilder) -> Result<Bytes, ClientError> {
        self.bytes(request.timeout(REPLICATED_TIMEOUT)).await
    }

    pub(crate) async fn bytes(&self, request: RequestBuilder) -> Result<Bytes, ClientError> {
        self.send(request).await?.bytes().await.map_err(|source| self.broken(source))
    }

    #[doc(hidden)]
    pub async fn send(&self, request: RequestBuilder) -> Result<Response, ClientError> {
        let response = match request.send().await {
            Ok(response) => response,
            Err(source) => return Err(self.send_error(source).await),
        };
        self.saw_stale.fetch_or(response.headers().contains_key(STALE), Ordering::Relaxed);
        let status = response.status();
        if status.is_success() {
            return Ok(response);
        }
        let has_empty_name = response.url().path().contains("//");
        let bytes = response.bytes().await.map_err(|source| self.broken(source))?;
        Err(match serde_json::from_slice::<Problem>(&bytes) {
            Ok(problem) if has_empty_name && status == StatusCode::NOT_FOUND => {
                let detail = format!("a name is empty, and {}", problem.detail.trim_end());
                ClientError::Refused(Problem { detail, ..problem })
            }
            Ok(problem) if problem.detail == crate::problem::NO_CERTIFICATE => {
                ClientError::Certificate { url: self.base.clone(), why: "none was provided" }
            }
            Ok(problem) => ClientError::Refused(problem),
            Err(_) => self.foreign(format!("status {status} without a problem document")),
        })
    }

    pub(crate) async fn json<T: DeserializeOwned>(
        &self,
        request: RequestBuilder,
    ) -> Result<T, ClientError> {
        let response = self.send(request).await?;
        let bytes = response.bytes().await.map_err(|source| self.broken(source))?;
        exact_json::read(&bytes).map_err(|error| self.foreign(error.to_string()))
    }

    /// Sends a request whose response is a stream of events.
    pub async fn events<T: DeserializeOwned + Send + 'static>(
        &self,
        request: RequestBuilder,
    ) -> Result<Events<T>, ClientError> {
        let response = self.send(request).await?;
        if response.status() != StatusCode::OK {
            return Err(self.foreign("expected an event stream".to_owned()));
        }
        let client = self.clone();
        // A frozen node or a sleeping machine doesn't close its connections.
        let bytes = stream::unfold(response.bytes_stream(), |mut bytes| async move {
            let read = tokio::time::timeout(IDLE_TIMEOUT, bytes.next()).await.ok()??;
            Some((read, bytes))
        });
        let events = EventReader::new(Box::pin(bytes)).into_stream();
        Ok(Box::pin(events.map(move |data| {
            let data = data.map_err(|source| client.broken(source))?;
            exact_json::read(data.as_bytes()).map_err(|error| client.foreign(error.to_string()))
        })))
    }

    pub(crate) async fn send_error(&self, source: reqwest::Error) -> ClientError {
        if let Some(bytes) = source.url().map(|url| url.as_str().len())
            && bytes > MAX_URL
        {
            return ClientError::TooLong { bytes };
        }
        let url = self.base.clone();
        match WrongListener::within(&source) {
            Some(WrongListener::Busy(problem)) => return ClientError::Refused(problem.clone()),
            Some(_) => return ClientError::Unreachable { url, source },
            None => {}
        }
        let failure = match (TlsFailure::from_error(&source), &self.tls) {
            (None, Some(tls)) if !source.is_timeout() => TlsFailure::probe(&url, tls).await,
            (failure, _) => failure,
        };
        match failure {
            Some(TlsFailure::Untrusted(why)) => ClientError::Untrusted { url, why },
            Some(TlsFailure::Certificate(why)) => ClientError::Certificate { url, why },
            Some(TlsFailure::NotTls) => self.foreign(
                "the server does not use TLS; try a URL that begins with http://".to_owned(),
            ),
            None if source.is_connect() => ClientError::Unreachable { url, source },
            None => self.broken(source),
        }
    }

    pub(crate) fn broken(&self, source: reqwest::Error) -> ClientError {
        ClientError::Broken { url: self.base.clone(), source: source.without_url() }
    }

    pub(crate) fn foreign(&self, detail: String) -> ClientError {
        ClientError::Foreign { url: self.base.clone(), detail }
    }
}
