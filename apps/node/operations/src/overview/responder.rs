//! Answers the peers that may see this node.

use std::{collections::BTreeMap, pin::pin, sync::Arc, time::Duration};

use aether_mesh::{Incoming, Node, PeerId, Stream, access::Role};
use aether_node_api::problem::Problem;
use aether_node_frame::settings::{Sources, cluster::ClusterSettings};
use axum::{
    Router,
    body::{Body, to_bytes},
    http::{self, StatusCode},
};
use futures::{StreamExt as _, stream::FuturesUnordered};
use hyper::service::Service as _;
use hyper_util::service::TowerToHyperService;
use serde_json::value::to_raw_value;
use tokio::{io::AsyncReadExt as _, sync::watch, time::timeout};

use super::{
    allowed,
    config::{DashboardSettings, Viewer},
    roll::clean_name,
    wire::{self, Answer, Head, MAX_BODY, MAX_REQUEST, MAX_WAIT, Request},
};

/// The most requests that are answered at once, and the most of one peer. Further ones are dropped.
const MAX_REQUESTS: usize = 64;
const MAX_REQUESTS_PER_PEER: usize = 16;
/// How long a peer, which may be a stranger, can take to send its request.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(3);

/// The settings that can change while the node runs.
#[derive(Debug)]
pub(super) struct Policy {
    pub(super) name: String,
    viewers: Vec<Viewer>,
}

impl Policy {
    pub(super) fn read(sources: &Sources) -> anyhow::Result<Self> {
        let settings: DashboardSettings = sources.section()?;
        let viewers = settings.viewers().map_err(anyhow::Error::msg)?;
        let cluster: ClusterSettings = sources.section()?;
        let name = settings.name.or(cluster.node).or_else(sysinfo::System::host_name);
        Ok(Self { name: name.as_deref().and_then(clean_name).unwrap_or_default(), viewers })
    }
}

pub(super) struct Responder {
    pub(super) node: Node,
    pub(super) routes: Router,
    /// The key of the node's cluster.
    pub(super) secret: Option<[u8; 32]>,
    pub(super) policy: watch::Receiver<Policy>,
}

impl Responder {
    pub(super) async fn serve(
        self: Arc<Self>,
        mut incoming: Incoming,
        stop: impl Future<Output = ()>,
    ) {
        let mut stop = pin!(stop);
        let mut running = FuturesUnordered::new();
        let mut counts = BTreeMap::<PeerId, usize>::new();
        let respond = async |stream: Stream| {
            let peer = stream.peer();
            if let Ok(Err(error)) = timeout(MAX_WAIT, self.respond(stream)).await {
                tracing::debug!(%peer, %error, "failed to answer a dashboard");
            }
            peer
        };
        loop {
            tokio::select! {
                Some(stream) = incoming.next() => {
                    let count = counts.get(&stream.peer()).copied().unwrap_or(0);
                    if running.len() < MAX_REQUESTS && count < MAX_REQUESTS_PER_PEER {
                        counts.insert(stream.peer(), count + 1);
                        running.push(respond(stream));
                    }
                }
                Some(peer) = running.next() => {
                    counts.entry(peer).and_modify(|count| *count -= 1);
                    counts.retain(|_, count| *count > 0);
                }
                () = &mut stop => return,
            }
        }
    }

    async fn respond(&self, mut stream: Stream) -> anyhow::Result<()> {
        let peer = stream.peer();
        let request = timeout(REQUEST_TIMEOUT, read_request(&mut stream)).await??;
        let (mut writer, _reader) = stream.into_frames(MAX_BODY);
        if !self.allows(peer, &request).await {
            return wire::send(&mut writer, &Head::Refused).await;
        }
        let Answer { name, status, body } = self.answer(&request.path).await;
        wire::send(&mut writer, &Head::Ok { name, status }).await?;
        wire::send(&mut writer, &body).await
    }

    async fn allows(&self, peer: PeerId, request: &Request) -> bool {
        let has = |viewer| self.policy.borrow().viewers.contains(&viewer);
        has(Viewer::All)
            || has(Viewer::Peer(peer))
            || has(Viewer::Cluster) && self.is_in_cluster(peer, request)
            || has(Viewer::Admins) && self.is_admin(peer).await
    }

    fn is_in_cluster(&self, peer: PeerId, request: &Request) -> bool {
        let given = request.proof.as_ref().and_then(|proof| blake3::Hash::from_hex(proof).ok());
        // A `blake3::Hash` is compared in constant time.
        let pair = given.zip(self.secret);
        pair.is_some_and(|(given, secret)| given == *wire::proof(&secret, &peer).as_bytes())
    }

    async fn is_admin(&self, peer: PeerId) -> bool {
        if self.node.access().is_none() {
            return false;
        }
        let Ok(status) = self.node.status().await else { return false };
        let connection = status.connections.iter().find(|connection| connection.peer == peer);
        connection.and_then(|found| found.access).is_some_and(|access| access.role == Role::Admin)
    }

    /// Calls one of this node's own routes, if it may be gathered.
    pub(super) async fn answer(&self, path: &str) -> Answer {
        let name = self.policy.borrow().name.clone();
        self.call(path, &name).await.unwrap_or_else(|problem| {
            let body = to_raw_value(&problem).expect("a problem is JSON");
            Answer { name, status: problem.status, body }
        })
    }

    async fn call(&self, path: &str, name: &str) -> Result<Answer, Problem> {
        let mut request = http::Request::new(Body::empty());
        *request.uri_mut() = allowed::check(path)?.into();
        let Ok(response) = TowerToHyperService::new(self.routes.clone()).call(request).await;
        let status = response.status().as_u16();
        let bytes = to_bytes(response.into_body(), MAX_BODY).await.unwrap_or_default();
        let body = serde_json::from_slice(&bytes).map_err(|_| {
            let why = format!("the answer exceeds {MAX_BODY} bytes: ask the node's own API");
            Problem::new(StatusCode::INSUFFICIENT_STORAGE, why)
        })?;
        Ok(Answer { name: name.to_owned(), status, body })
    }
}

/// Reads the first frame, with a lower limit than the stream's other frames have.
async fn read_request(stream: &mut Stream) -> anyhow::Result<Request> {
    let len = usize::try_from(stream.read_u32().await?)?;
    anyhow::ensure!(len <= MAX_REQUEST, "the request has {len} bytes: the limit is {MAX_REQUEST}");
    let mut frame = vec![0; len];
    stream.read_exact(&mut frame).await?;
    Ok(serde_json::from_slice(&frame)?)
}
