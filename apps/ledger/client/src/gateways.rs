//! HTTP requests, and taking turns among gateways.

use std::{
    fmt,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};

use aether_core::backoff::Backoff;
use aether_light::GroupId;
use http_body_util::{BodyExt as _, Full, Limited};
use hyper::{Method, Request, StatusCode, Uri, body::Bytes, header};
use hyper_util::{
    client::legacy::{self, connect::HttpConnector},
    rt::TokioExecutor,
};
use serde::Deserialize;
use tokio::time::{Instant, sleep_until, timeout_at};

use crate::error::{ClientError, describe};

/// The maximum size of an answer, in bytes.
const MAX_ANSWER: usize = 32 << 20;
/// The number of characters that are kept of a gateway's message.
const MAX_DETAIL: usize = 1000;
/// The number of bad answers at which an operation fails. A balancer may hide better gateways.
const MAX_STRIKES: usize = 8;
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// Longer than a working gateway takes to give up.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(20);
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(5), Duration::from_secs(1));

#[cfg(feature = "https")]
type Connector = hyper_rustls::HttpsConnector<HttpConnector>;
#[cfg(not(feature = "https"))]
type Connector = HttpConnector;

/// The gateways of one ledger.
#[derive(Clone)]
pub(crate) struct Gateways {
    http: legacy::Client<Connector, Full<Bytes>>,
    urls: Arc<[String]>,
    /// The index of the gateway that is asked first.
    current: Arc<AtomicUsize>,
    pub(crate) chain: GroupId,
    pub(crate) token: Option<String>,
}

impl Gateways {
    pub(crate) fn new(chain: GroupId, urls: Vec<String>) -> Result<Self, ClientError> {
        if urls.is_empty() {
            return Err(ClientError::Url { url: String::new(), reason: "give at least one URL" });
        }
        let urls: Arc<[String]> = urls.into_iter().map(check_url).collect::<Result<_, _>>()?;
        let mut connector = HttpConnector::new();
        connector.set_nodelay(true);
        connector.set_connect_timeout(Some(CONNECT_TIMEOUT));
        #[cfg(feature = "https")]
        let connector = with_tls(connector, &urls)?;
        let http = legacy::Client::builder(TokioExecutor::new()).build(connector);
        Ok(Self { http, urls, current: Arc::default(), chain, token: None })
    }

    /// Begins an operation.
    pub(crate) fn turns(&self, deadline: Instant) -> Turns<'_> {
        Turns {
            gateways: self,
            index: self.current.load(Ordering::Relaxed),
            deadline,
            backoff: BACKOFF,
            strikes: 0,
            rejections: 0,
            lie: None,
        }
    }

    async fn exchange(&self, url: &str, path: &str, body: &[u8]) -> Result<Answer, String> {
        let mut request = Request::builder().uri(format!("{url}/v1/ledgers/{}/{path}", self.chain));
        if !body.is_empty() {
            request = request.method(Method::POST);
            request = request.header(header::CONTENT_TYPE, "application/octet-stream");
        }
        if let Some(token) = &self.token {
            request = request.header(header::AUTHORIZATION, format!("Bearer {token}"));
        }
        let request = request.body(Full::from(body.to_vec())).map_err(|error| describe(&error))?;
        let response = self.http.request(request).await.map_err(|error| describe(&error))?;
        let status = response.status();
        let body = Limited::new(response.into_body(), MAX_ANSWER).collect().await;
        Ok(Answer { status, body: body.map_err(|error| describe(&*error))?.to_bytes() })
    }
}

impl fmt::Debug for Gateways {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.urls.fmt(f)
    }
}

fn check_url(url: String) -> Result<String, ClientError> {
    let parsed = url.parse::<Uri>().ok().filter(|uri| uri.query().is_none());
    let reason = match parsed.as_ref().and_then(Uri::scheme_str) {
        Some("https") if !cfg!(feature = "https") => {
            "enable the feature `https` of aether-ledger-client"
        }
        Some("http" | "https") => return Ok(url.trim_end_matches('/').to_owned()),
        _ => "expected a URL such as http://127.0.0.1:8600",
    };
    Err(ClientError::Url { url, reason })
}

/// Adds TLS. Loads the system's root certificates only if a gateway needs them.
#[cfg(feature = "https")]
fn with_tls(mut tcp: HttpConnector, urls: &[String]) -> Result<Connector, ClientError> {
    use rustls::{ClientConfig, RootCertStore, crypto::aws_lc_rs};
    use rustls_platform_verifier::BuilderVerifierExt as _;

    let config = ClientConfig::builder_with_provider(aws_lc_rs::default_provider().into());
    let config = config.with_safe_default_protocol_versions().expect("the provider has TLS 1.3");
    let config = match urls.iter().find(|url| url.to_ascii_lowercase().starts_with("https")) {
        None => config.with_root_certificates(RootCertStore::empty()),
        Some(url) => config.with_platform_verifier().map_err(|_| ClientError::Url {
            url: url.clone(),
            reason: "failed to load the system's root certificates: install them",
        })?,
    };
    tcp.enforce_http(false);
    Ok((tcp, config.with_no_client_auth()).into())
}

/// A gateway's response.
pub(crate) struct Answer {
    pub(crate) status: StatusCode,
    pub(crate) body: Bytes,
}

impl Answer {
    /// Returns the gateway's message, fit for a terminal.
    pub(crate) fn detail(&self) -> String {
        #[derive(Deserialize)]
        struct Problem {
            detail: String,
        }
        match serde_json::from_slice(&self.body) {
            Ok(Problem { detail }) => {
                detail.chars().filter(|letter| !letter.is_control()).take(MAX_DETAIL).collect()
            }
            Err(_) if self.status == StatusCode::ACCEPTED => "it is not final yet".to_owned(),
            Err(_) => format!("status {}", self.status),
        }
    }
}

/// The attempts of one operation. After a failure, it is the next gateway's turn.
pub(crate) struct Turns<'a> {
    gateways: &'a Gateways,
    index: usize,
    deadline: Instant,
    backoff: Backoff,
    strikes: usize,
    rejections: usize,
    /// The last false answer, which is reported in place of later failures.
    lie: Option<ClientError>,
}

impl Turns<'_> {
    fn url(&self) -> &str {
        &self.gateways.urls[self.index]
    }

    /// Repeats a request, which is a POST if it has a body, until it gets 200, 412 or 422.
    pub(crate) async fn send(&mut self, path: &str, body: &[u8]) -> Result<Answer, ClientError> {
        loop {
            // A silent gateway must leave time for the others.
            let shares = if self.gateways.urls.len() > 1 { 2 } else { 1 };
            let patience = ((self.deadline - now()) / shares).min(REQUEST_TIMEOUT);
            let exchange = self.gateways.exchange(self.url(), path, body);
            let reason = match timeout_at(now() + patience, exchange).await {
                Ok(Ok(answer)) => match answer.status.as_u16() {
                    200 | 412 | 422 => return Ok(answer),
                    202 | 408 | 409 | 429 | 500.. => answer.detail(),
                    _ => {
                        self.strikes += 1;
                        answer.detail()
                    }
                },
                Ok(Err(reason)) => reason,
                Err(_) => "no answer in time".to_owned(),
            };
            let reason = format!("{}: {reason}", self.url());
            self.next(ClientError::Unavailable { reason }).await?;
        }
    }

    /// Like [`send`](Self::send), but takes anything but 200 for a rejection.
    pub(crate) async fn fetch(&mut self, path: &str, body: &[u8]) -> Result<Bytes, ClientError> {
        loop {
            let answer = self.send(path, body).await?;
            if answer.status == StatusCode::OK {
                return Ok(answer.body);
            }
            self.reject(ClientError::Rejected { reason: answer.detail() }).await?;
        }
    }

    /// Notes that the gateway has said no. Fails once there is a no for each gateway.
    pub(crate) async fn reject(&mut self, error: ClientError) -> Result<(), ClientError> {
        self.rejections += 1;
        if self.rejections < self.gateways.urls.len() { self.next(error).await } else { Err(error) }
    }

    /// Notes that the gateway's answer is false or outdated.
    pub(crate) async fn distrust(&mut self, reason: String) -> Result<(), ClientError> {
        let error = ClientError::Unproved { gateway: self.url().to_owned(), reason };
        tracing::warn!("{error}");
        self.strikes += 1;
        self.lie = Some(error.clone());
        self.next(error).await
    }

    /// Pauses and turns to the next gateway, or gives up.
    async fn next(&mut self, error: ClientError) -> Result<(), ClientError> {
        let count = self.gateways.urls.len();
        self.index = (self.index + 1) % count;
        self.gateways.current.store(self.index, Ordering::Relaxed);
        let resume = now() + self.backoff.next_delay();
        if self.strikes >= MAX_STRIKES.max(count) || resume >= self.deadline {
            return Err(self.lie.take().unwrap_or(error));
        }
        sleep_until(resume).await;
        Ok(())
    }
}

#[expect(clippy::disallowed_methods, reason = "the client is a driver")]
pub(crate) fn now() -> Instant {
    Instant::now()
}
