//! A client for one node's HTTP API.
//!
//! The lab defines its own response types, as a client in another language would. It reads only the
//! fields it needs, so that it can also drive nodes of other releases. The node's own client shares
//! its types with the server, so it would never notice a breaking change.

#[cfg(feature = "evm")]
mod chains;
mod documents;
mod groups;
mod ledgers;
mod maps;
mod sites;

use std::{collections::VecDeque, path::Path, time::Duration};

use anyhow::{Context as _, Result, bail};
use serde::{Deserialize, de::DeserializeOwned};
use serde_json::Value;

#[cfg(feature = "evm")]
pub(crate) use self::chains::Rpc;
pub use self::{
    documents::Document,
    groups::{Accused, Agreed, Group, GroupStatus},
    ledgers::{LedgerAccount, Submitted},
    maps::{MapPage, SpaceState},
    sites::{Purged, Site},
};
use crate::sse::{SseEvent, SseParser};

/// The request timeout, sized for a machine that runs fifty nodes.
const CALL_TIMEOUT: Duration = Duration::from_secs(60);
/// How long an unused connection is kept. A node may close one after 10 seconds.
const POOL_IDLE_TIMEOUT: Duration = Duration::from_secs(4);

/// The response to `GET /v1/status`.
#[derive(Clone, Debug, Deserialize)]
pub struct Status {
    /// The node's peer id.
    pub peer: String,
    /// The node's addresses, each including its peer id.
    pub addresses: Vec<String>,
    /// The node's mesh.
    pub mesh: Mesh,
    /// The number of connections.
    pub connections: usize,
}

/// A mesh, in a [`Status`].
#[derive(Clone, Debug, Deserialize)]
pub struct Mesh {
    /// The mesh id, in hexadecimal.
    pub id: String,
}

/// An element of the response to `GET /v1/peers`.
#[derive(Clone, Debug, Deserialize)]
pub struct Peer {
    /// The peer's id.
    pub peer: String,
    /// `alive` or `suspect` for members; another value for non-members.
    pub state: String,
    /// The peer's advertised addresses.
    #[serde(default)]
    pub addresses: Vec<String>,
    /// The number of the node's topics in which the peer is a gossip neighbour, if connected.
    #[serde(default)]
    pub meshes: Option<usize>,
}

impl Peer {
    /// Whether the node considers the peer a member, even a suspect one.
    pub fn is_member(&self) -> bool {
        matches!(self.state.as_str(), "alive" | "suspect")
    }
}

/// The reply of a worker from the `pool` example.
#[derive(Clone, Debug, Deserialize)]
pub struct Answer {
    /// The number of primes.
    pub primes: u64,
    /// The name of the worker.
    pub by: String,
}

/// A human-readable reason why a call failed.
#[derive(Clone, Debug)]
pub struct CallError(pub String);

/// The response to `GET /v1/services`.
#[derive(Debug, Deserialize)]
struct Services {
    instances: Vec<Instance>,
}

#[derive(Debug, Deserialize)]
struct Instance {
    service: String,
    peer: String,
    health: String,
}

/// A client for one node's API. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Api {
    http: reqwest::Client,
    url: String,
}

impl Api {
    /// Creates a client for the API at `url`. The HTTP client may be shared.
    pub fn new(http: reqwest::Client, url: impl Into<String>) -> Self {
        Self { http, url: url.into() }
    }

    /// Builds an HTTP client that bypasses proxies, since all nodes are local.
    pub fn client() -> Result<reqwest::Client> {
        // Plain HTTP needs no root certificates, and some machines have none to load.
        let builder = reqwest::Client::builder().no_proxy().tls_certs_only([]);
        Ok(builder.connect_timeout(CALL_TIMEOUT).pool_idle_timeout(POOL_IDLE_TIMEOUT).build()?)
    }

    /// Returns the API's base URL.
    pub fn url(&self) -> &str {
        &self.url
    }

    /// Returns the node's status.
    pub async fn status(&self) -> Result<Status> {
        self.get("/v1/status").await
    }

    /// Returns the peers known to the node.
    pub async fn peers(&self) -> Result<Vec<Peer>> {
        self.get("/v1/peers").await
    }

    /// Returns the number of serving instances of a service known to the node.
    pub async fn serving(&self, service: &str) -> Result<usize> {
        let known: Services = self.get("/v1/services").await?;
        let serves = |each: &&Instance| each.service == service && each.health == "serving";
        Ok(known.instances.iter().filter(serves).count())
    }

    /// Returns the peer ids of all instances of a service known to the node.
    pub async fn servers(&self, service: &str) -> Result<Vec<String>> {
        let known: Services = self.get("/v1/services").await?;
        let serving = known.instances.into_iter().filter(|each| each.service == service);
        Ok(serving.map(|each| each.peer).collect())
    }

    /// Makes an idempotent service call with a number as its argument.
    pub async fn call(
        &self,
        service: &str,
        endpoint: &str,
        number: usize,
        deadline: Duration,
    ) -> Result<Answer, CallError> {
        let (url, seconds) = (&self.url, deadline.as_secs_f64());
        let how = format!("deadline_seconds={seconds}&idempotent=true&hedge=true");
        let call = self
            .http
            .post(format!("{url}/v1/services/{service}/{endpoint}?{how}"))
            .header("content-type", "application/json")
            .body(number.to_string())
            .timeout(deadline + CALL_TIMEOUT);
        let answer = async {
            let body = check(call.send().await?).await?.text().await?;
            serde_json::from_str(&body)
                .with_context(|| format!("unexpected response from {service}: {body}"))
        };
        answer.await.map_err(|error| CallError(format!("{error:#}")))
    }

    /// Adds a local file as a blob and returns its id.
    pub async fn add_blob(&self, path: &Path) -> Result<String> {
        let call = self.http.post(format!("{}/v1/blobs/add", self.url));
        let body = serde_json::json!({ "path": path }).to_string();
        let call = call.header("content-type", "application/json").body(body);
        let added = self.follow(call, |_| ()).await?;
        let id = added["id"].as_str().context("the response has no blob id")?;
        Ok(id.to_owned())
    }

    /// Fetches a blob to the node, reporting the bytes received to `progress`.
    pub async fn get_blob(&self, id: &str, progress: impl FnMut(u64)) -> Result<()> {
        let call = self.http.post(format!("{}/v1/blobs/{id}/get", self.url));
        self.follow(call, progress).await.map(drop)
    }

    /// Whether the node has the complete blob, with this size.
    pub async fn has_blob(&self, id: &str, size: u64) -> Result<bool> {
        let held: Value = self.get("/v1/blobs").await?;
        let blobs = held["blobs"].as_array().context("the response has no blob list")?;
        let is_whole =
            |blob: &Value| blob["id"] == id && blob["is_whole"] == true && blob["size"] == size;
        Ok(blobs.iter().any(is_whole))
    }

    /// Returns the value of a counter from the node's metrics.
    pub async fn metric(&self, name: &str) -> Result<u64> {
        let call = self.http.get(format!("{}/metrics", self.url)).timeout(CALL_TIMEOUT);
        let text = check(call.send().await?).await?.text().await?;
        let line = text.lines().find(|line| line.split(' ').next() == Some(name));
        let value = line.and_then(|line| line.rsplit(' ').next()?.parse().ok());
        value.with_context(|| format!("the node has no counter {name}"))
    }

    /// Reads a transfer's events to the end, and returns the data of the last one.
    async fn follow(
        &self,
        call: reqwest::RequestBuilder,
        mut progress: impl FnMut(u64),
    ) -> Result<Value> {
        let response = check(call.send().await?).await?;
        let mut events = Events { response, parser: SseParser::default(), ready: VecDeque::new() };
        while let Some(event) = events.next().await? {
            let data: Value = serde_json::from_str(&event.data)?;
            match event.event.as_str() {
                "progress" => progress(data["done"].as_u64().unwrap_or(0)),
                "added" => return Ok(data),
                _ => bail!("unexpected event from {}: {data}", self.url),
            }
        }
        bail!("{} aborted a transfer", self.url)
    }

    /// Publishes each string as a message.
    pub async fn publish(&self, topic: &str, messages: &[String]) -> Result<()> {
        let mut body = String::new();
        for message in messages {
            body += &serde_json::to_string(message)?;
            body.push('\n');
        }
        let call = self
            .http
            .post(format!("{}/v1/topics/{topic}/messages", self.url))
            .header("content-type", "application/x-ndjson")
            .body(body)
            .timeout(CALL_TIMEOUT);
        check(call.send().await?).await.map(drop)
    }

    /// Subscribes to a topic. The subscription is active when this returns.
    pub async fn subscribe(&self, topic: &str) -> Result<Events> {
        let call = self.http.get(format!("{}/v1/topics/{topic}/messages?echo=false", self.url));
        let response = tokio::time::timeout(CALL_TIMEOUT, call.send()).await??;
        let response = check(response).await?;
        Ok(Events { response, parser: SseParser::default(), ready: VecDeque::new() })
    }

    async fn get<T: DeserializeOwned>(&self, path: &str) -> Result<T> {
        let call = self.http.get(format!("{}{path}", self.url)).timeout(CALL_TIMEOUT);
        let body = check(call.send().await?).await?.text().await?;
        serde_json::from_str(&body)
            .with_context(|| format!("unexpected response from {path}: {body}"))
    }
}

async fn check(response: reqwest::Response) -> Result<reqwest::Response> {
    if response.status().is_success() {
        return Ok(response);
    }
    let (status, path) = (response.status(), response.url().path().to_owned());
    bail!("{path} returned {status}: {}", response.text().await.unwrap_or_default());
}

/// The events of a subscription.
#[derive(Debug)]
pub struct Events {
    response: reqwest::Response,
    parser: SseParser,
    ready: VecDeque<SseEvent>,
}

impl Events {
    /// Returns the next event, or `None` once the node has closed the stream.
    pub async fn next(&mut self) -> Result<Option<SseEvent>> {
        loop {
            if let Some(event) = self.ready.pop_front() {
                return Ok(Some(event));
            }
            match self.response.chunk().await? {
                Some(bytes) => self.ready.extend(self.parser.feed(&bytes)),
                None => return Ok(None),
            }
        }
    }
}
