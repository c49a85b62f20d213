//! A client for etcd's JSON API or the broker's API. It tries random members until one responds.

use std::{
    cell::RefCell,
    collections::BTreeMap,
    time::{Duration, Instant},
};

use anyhow::{Context as _, Result, bail};
use rand_chacha::{
    ChaCha12Rng,
    rand_core::{Rng as _, SeedableRng as _},
};
use reqwest::{Method, StatusCode};
use serde_json::{Value, json};

use super::Subject;
use crate::{api::Api, lab::now};

/// The timeout of the first attempt. Attempt n waits n times as long, to allow for slow machines.
const TIMEOUT: Duration = Duration::from_millis(500);
const MAX_TIMEOUT: Duration = Duration::from_secs(5);
/// The pause between attempts.
const PAUSE: Duration = Duration::from_millis(50);

/// A successful response.
pub(super) struct Reply {
    pub(super) body: Value,
    /// When the successful attempt was sent.
    pub(super) sent: Instant,
    pub(super) is_retried: bool,
}

/// The endpoints that clients know of.
pub(super) struct Endpoints {
    pub(super) subject: Subject,
    http: reqwest::Client,
    urls: RefCell<BTreeMap<usize, String>>,
    rng: RefCell<ChaCha12Rng>,
    last_failure: RefCell<String>,
}

impl Endpoints {
    pub(super) fn new(subject: Subject, seed: u64) -> Result<Self> {
        let rng = RefCell::new(ChaCha12Rng::seed_from_u64(seed));
        let last_failure = RefCell::new("none".to_owned());
        Ok(Self { subject, http: Api::client()?, urls: RefCell::default(), rng, last_failure })
    }

    pub(super) fn open(&self, node: usize, url: String) {
        self.urls.borrow_mut().insert(node, url);
    }

    /// Removes a node from the clients' endpoints, and returns its URL.
    pub(super) fn close(&self, node: usize) -> Option<String> {
        self.urls.borrow_mut().remove(&node)
    }

    /// Returns the nodes that clients currently send requests to.
    pub(super) fn nodes(&self) -> Vec<usize> {
        self.urls.borrow().keys().copied().collect()
    }

    pub(super) fn last_failure(&self) -> String {
        self.last_failure.borrow().clone()
    }

    /// Returns a random number below `bound`, which must be small.
    pub(super) fn draw(&self, bound: usize) -> usize {
        self.rng.borrow_mut().next_u32() as usize % bound.max(1)
    }

    /// Retries a request until it gets a response, through `node` if given. `id` is the idempotency
    /// key. Fails if the store returns a permanent error.
    pub(super) async fn call(
        &self,
        node: Option<usize>,
        (path, body): (&str, Value),
        id: Option<usize>,
    ) -> Result<Reply> {
        // A sharded map only accepts transactions, so wrap any other request in one.
        let step = match (self.subject, path) {
            (Subject::Store | Subject::Broker, _) => {
                return self.send(node, (&format!("v3/{path}"), body), id).await;
            }
            (Subject::Map, "kv/range") => "range",
            (Subject::Map, "kv/put") => "put",
            (Subject::Map, "kv/deleterange") => "delete_range",
            (Subject::Map, _) => return self.send(node, ("txn", body), id).await,
        };
        let txn = json!({ "success": [{ format!("request_{step}"): body }] });
        let mut reply = self.send(node, ("txn", txn), id).await?;
        reply.body = reply.body["responses"][0][format!("response_{step}")].take();
        Ok(reply)
    }

    async fn send(
        &self,
        node: Option<usize>,
        (path, body): (&str, Value),
        id: Option<usize>,
    ) -> Result<Reply> {
        let once = async |url: &str| {
            let call = self.http.post(format!("{url}/{path}")).body(body.to_string());
            attempt(id.iter().fold(call, |call, id| call.header("idempotency-key", *id))).await
        };
        let (body, sent, is_retried) = self.repeat(node, once).await?;
        Ok(Reply { body: body.context("the server reported a conflict")?, sent, is_retried })
    }

    /// Calls the broker's API, retrying until a member responds. Returns `None` on a conflict.
    pub(super) async fn call_api(
        &self,
        node: Option<usize>,
        method: Method,
        path: &str,
        body: &Value,
    ) -> Result<Option<Value>> {
        let once = async |endpoint: &str| {
            let url = format!("{}/v1/{path}", endpoint.split(' ').next().unwrap_or_default());
            attempt(self.http.request(method.clone(), url).body(body.to_string())).await
        };
        Ok(self.repeat(node, once).await?.0)
    }

    /// Waits until a node answers a linearizable read.
    pub(super) async fn read(&self, node: usize) -> Result<()> {
        match self.subject {
            Subject::Broker => {
                self.call_api(Some(node), Method::GET, "schedules", &Value::Null).await.map(drop)
            }
            _ => {
                self.call(Some(node), ("kv/range", json!({ "key": "AA==" })), None).await.map(drop)
            }
        }
    }

    /// Tries endpoints until one responds. Also returns the start time of the successful attempt,
    /// and whether it was a retry.
    pub(super) async fn repeat<T>(
        &self,
        node: Option<usize>,
        attempt: impl AsyncFn(&str) -> Result<Result<T, String>>,
    ) -> Result<(T, Instant, bool)> {
        let mut timeout = TIMEOUT;
        loop {
            let nodes = self.nodes();
            let node = node.or_else(|| nodes.get(self.draw(nodes.len())).copied());
            let url = node.and_then(|node| self.urls.borrow().get(&node).cloned());
            if let Some(url) = url {
                let (sent, late) = (now(), |_| Ok(Err(format!("timed out after {timeout:?}"))));
                match tokio::time::timeout(timeout, attempt(&url)).await.unwrap_or_else(late)? {
                    Ok(answer) => return Ok((answer, sent, timeout > TIMEOUT)),
                    Err(why) => *self.last_failure.borrow_mut() = format!("{url}: {why}"),
                }
                timeout = MAX_TIMEOUT.min(timeout + TIMEOUT);
            }
            tokio::time::sleep(PAUSE).await;
        }
    }
}

/// Sends a request once. The inner error is retryable.
async fn attempt(call: reqwest::RequestBuilder) -> Result<Result<Option<Value>, String>> {
    let answer = async {
        let response = call.header("content-type", "application/json").send().await?;
        anyhow::Ok((response.status(), response.text().await?))
    };
    let (status, text) = match answer.await {
        Ok(answer) => answer,
        Err(error) => return Ok(Err(format!("{error:#}"))),
    };
    match status {
        StatusCode::OK => {}
        StatusCode::NO_CONTENT => return Ok(Ok(Some(Value::Null))),
        StatusCode::CONFLICT => return Ok(Ok(None)),
        // A node that was drained from a sharded map responds with 404.
        StatusCode::NOT_FOUND
        | StatusCode::TOO_MANY_REQUESTS
        | StatusCode::SERVICE_UNAVAILABLE
        | StatusCode::GATEWAY_TIMEOUT => return Ok(Err(text)),
        _ => bail!("the server returned {status}: {text}"),
    }
    let body: Value =
        serde_json::from_str(&text).with_context(|| format!("malformed response {text:?}"))?;
    // Streaming responses report errors in the body. But a task's `error` field only describes a
    // failed attempt at the task.
    Ok(if body.get("error").is_some() && body.get("task").is_none() {
        Err(text)
    } else {
        Ok(Some(body))
    })
}

/// Parses a 64-bit field. The JSON API encodes these as strings, and omits them if they are 0.
pub(super) fn number<T: std::str::FromStr>(field: &Value) -> Result<T> {
    let text = if field.is_null() { Some("0") } else { field.as_str() };
    text.and_then(|text| text.parse().ok()).with_context(|| format!("{field} is not a number"))
}
