//! The task that posts batches of spans to the collector, one request at a time.
//!
//! Nothing waits for it: while the collector is slow or away, the sink's queue fills and drops.

use std::{sync::Arc, time::Duration};

use aether_mesh::traces::{FinishedSpan, Sink};
use aether_node_api::{client::retry_after, errors::error_chain};
use anyhow::Context as _;
use bytes::Bytes;
use reqwest::{Response, header::CONTENT_TYPE, redirect};
use tokio::{sync::watch, time::timeout};

use super::{
    config::TracesSettings,
    otlp::{self, Resource},
    progress::Progress,
};

const MAX_BATCH: usize = 512;
/// How long spans wait for their batch to fill.
const BATCH_DELAY: Duration = Duration::from_secs(1);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
/// The pauses between the attempts to post one batch.
const RETRY_SECONDS: [u64; 4] = [1, 2, 4, 8];
/// The longest pause that a collector can ask for.
const MAX_PAUSE: Duration = Duration::from_secs(60);
/// The statuses after which OTLP allows a retry.
const TRANSIENT: [u16; 4] = [429, 502, 503, 504];
/// The number of bytes that are read of a response.
const MAX_RESPONSE: usize = 4096;

/// Why the collector didn't take a batch, or a part of it.
struct Failure {
    reason: String,
    /// If the batch may be posted again, the least time to wait.
    retry_after: Option<Duration>,
    /// The number of spans that it took anyway.
    accepted: u64,
}

pub(super) struct Exporter {
    http: reqwest::Client,
    resource: Resource,
    progress: Arc<Progress>,
    is_stopping: watch::Receiver<bool>,
}

impl Exporter {
    pub(super) fn new(
        settings: &TracesSettings,
        resource: Resource,
        progress: Arc<Progress>,
        is_stopping: watch::Receiver<bool>,
    ) -> anyhow::Result<Self> {
        // No proxy and no redirects, because the headers are meant for this URL only.
        let mut http = reqwest::Client::builder()
            .no_proxy()
            .redirect(redirect::Policy::none())
            .timeout(REQUEST_TIMEOUT)
            .user_agent(concat!("aether/", env!("CARGO_PKG_VERSION")))
            .default_headers(settings.headers().map_err(anyhow::Error::msg)?);
        if progress.url.scheme() == "http" {
            // Plain HTTP must work on a machine that has no root certificates.
            http = http.tls_certs_only([]);
        }
        let advice = "failed to create the client for traces.endpoint: install ca-certificates";
        Ok(Self { http: http.build().context(advice)?, resource, progress, is_stopping })
    }

    /// Runs until the node is stopping and the queue is empty.
    pub(super) async fn run(mut self, sink: Sink) {
        loop {
            let is_stopping = tokio::select! {
                is_stopping = self.pause(BATCH_DELAY) => is_stopping,
                () = sink.wait_for(MAX_BATCH) => false,
            };
            let spans = sink.take(MAX_BATCH);
            if !spans.is_empty() {
                self.export(spans).await;
            } else if is_stopping {
                return;
            }
        }
    }

    /// Waits for a time, and returns `true` as soon as the node is stopping.
    async fn pause(&mut self, time: Duration) -> bool {
        timeout(time, self.is_stopping.wait_for(|is_stopping| *is_stopping)).await.is_ok()
    }

    async fn export(&mut self, spans: Vec<FinishedSpan>) {
        let count = spans.len() as u64;
        let body = Bytes::from(otlp::encode(&self.resource, spans));
        let mut pauses = RETRY_SECONDS.into_iter().map(Duration::from_secs);
        loop {
            let Err(failure) = self.post(body.clone(), count).await else {
                self.progress.count(count, 0);
                return self.progress.succeeded();
            };
            self.progress.failed(failure.reason);
            let pause = failure.retry_after.zip(pauses.next()).map(|(asked, own)| asked.max(own));
            let gives_up = match pause {
                Some(pause) => self.pause(pause).await,
                None => true,
            };
            if gives_up {
                return self.progress.count(failure.accepted, count - failure.accepted);
            }
        }
    }

    async fn post(&self, body: Bytes, count: u64) -> Result<(), Failure> {
        let request = self.http.post(self.progress.url.clone());
        let request = request.header(CONTENT_TYPE, "application/x-protobuf").body(body);
        let response = request.send().await.map_err(|error| Failure {
            reason: error_chain(&error.without_url()),
            retry_after: Some(Duration::ZERO),
            accepted: 0,
        })?;
        let status = response.status();
        let asked = retry_after(response.headers()).unwrap_or_default().min(MAX_PAUSE);
        let kind = response.headers().get(CONTENT_TYPE);
        let is_page = kind.is_some_and(|kind| kind.as_bytes().starts_with(b"text/html"));
        let body = beginning(response).await;
        if !status.is_success() {
            let retry_after = TRANSIENT.contains(&status.as_u16()).then_some(asked);
            return Err(Failure { reason: format!("status {status}"), retry_after, accepted: 0 });
        }
        if is_page {
            let reason = "the answer is a web page, not a collector's".to_owned();
            return Err(Failure { reason, retry_after: None, accepted: 0 });
        }
        otlp::rejections(&body).map_or(Ok(()), |partial| {
            let rejected = partial.rejected_spans.min(count);
            let reason = format!("{rejected} spans rejected: {:?}", partial.error_message);
            Err(Failure { reason, retry_after: None, accepted: count - rejected })
        })
    }
}

/// Reads the beginning of a response. If that is all of it, the connection can be used again.
async fn beginning(mut response: Response) -> Vec<u8> {
    let mut body = Vec::new();
    while body.len() < MAX_RESPONSE
        && let Ok(Some(chunk)) = response.chunk().await
    {
        body.extend(chunk.iter().take(MAX_RESPONSE - body.len()));
    }
    body
}
