//! Routes a request to a replica of its shard, and retries until a replica has served it.
//!
//! Between nodes, a request is a call to the service `aether.map.ID`, encoded in protobuf.
//!
//! By default, a call makes no new attempt after 7 seconds. An attempt that is moving a large value
//! over a slow link goes on.

use std::{
    collections::BTreeMap,
    pin::pin,
    sync::{Arc, Mutex, PoisonError, RwLock},
    time::Duration,
};

use aether_consensus::SubmitError;
use aether_mesh::{Call, CallFailed, Client, Failure, Node, OpenError, PeerId, Service};
use bytes::Bytes;
use prost::Message as _;
use tokio::time::{Instant, sleep, timeout};

use super::{
    directory::Directory,
    replica::{Replica, Request, Response},
    table::{Shard, Table},
};
use crate::{error::Error, store::Options};

const ENDPOINT: &str = "shard/1";
/// The name of a stream that no node accepts. Its refusal shows that a node is running.
const PROBE: &str = "shard/probe";
/// The most timeouts that a call may take on a slow link.
const MAX_TIMEOUTS: u32 = 20;
/// The maximum number of concurrent calls from other nodes.
const MAX_CALLS: u32 = 16_384;
/// The initial delay between two rounds of attempts.
const MIN_BACKOFF: Duration = Duration::from_millis(2);
/// The maximum delay between two rounds of attempts.
const MAX_BACKOFF: Duration = Duration::from_millis(100);

/// The errors that are sent to the caller as a code: their index in this array. All other errors
/// except `Compacted` are sent as `UNAVAILABLE`, which makes the caller try another replica.
const CODES: [Error; 8] = [
    Error::Moving,
    Error::NoSpace,
    Error::TooLarge,
    Error::KeyNotFound,
    Error::LargeResponse,
    Error::ReusedId,
    Error::Unrecorded,
    Error::FutureRevision,
];
const COMPACTED: u32 = 100;
const UNAVAILABLE: u32 = 101;

#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct Envelope {
    #[prost(uint64, tag = "1")]
    shard: u64,
    #[prost(oneof = "Request", tags = "2, 3, 4, 5")]
    request: Option<Request>,
}

/// The shard that a request is for.
#[derive(Clone, Copy, Debug)]
pub(super) enum Target {
    Owner(u32),
    Shard(usize),
}

/// A node's state for one map: its member of the Raft group that stores the shard table, its shard
/// replicas, and a client for calling other nodes.
#[derive(Debug)]
pub(super) struct Router {
    pub(super) node: Node,
    pub(super) options: Options,
    pub(super) directory: Directory,
    /// The shard replicas that are open on this node. Only the map's background agent modifies this
    /// field.
    pub(super) replicas: RwLock<BTreeMap<usize, Arc<Replica>>>,
    pub(super) client: Client,
    /// For each shard, the node that last served a request after the preferred node had failed.
    fallbacks: Mutex<BTreeMap<usize, PeerId>>,
}

fn unavailable(reason: impl ToString) -> Error {
    Error::Unavailable { reason: reason.to_string() }
}

fn to_failure(error: &Error) -> Failure {
    let is_same = |known: &Error| std::mem::discriminant(known) == std::mem::discriminant(error);
    match (error, (0..).zip(CODES).find(|(_, known)| is_same(known))) {
        (_, Some((code, _))) => Failure::new(code, ""),
        (Error::Compacted { revision }, _) => Failure::new(COMPACTED, revision.to_string()),
        (Error::Unavailable { reason }, _) => Failure::new(UNAVAILABLE, reason),
        _ => Failure::new(UNAVAILABLE, error.to_string()),
    }
}

fn from_failure(failed: CallFailed) -> Error {
    let CallFailed::Service(Failure { code, message }) = failed else { return unavailable(failed) };
    match (CODES.get(code as usize), message.parse()) {
        (Some(error), _) => error.clone(),
        (None, Ok(revision)) if code == COMPACTED => Error::Compacted { revision },
        _ => unavailable(message),
    }
}

impl Router {
    pub(super) fn new(node: &Node, directory: Directory, options: Options) -> Self {
        let id = directory.group.id().to_string();
        let client = node.client(&format!("aether.map.{}", &id[..id.len().min(26)]));
        let replicas = RwLock::default();
        let fallbacks = Mutex::default();
        Self { node: node.clone(), options, directory, replicas, client, fallbacks }
    }

    pub(super) fn replica(&self, number: usize) -> Option<Arc<Replica>> {
        self.replicas.read().unwrap_or_else(PoisonError::into_inner).get(&number).cloned()
    }

    /// Returns the service through which other nodes call this node's replicas.
    pub(super) fn service(self: &Arc<Self>) -> Service {
        let router = Arc::downgrade(self);
        Service::new().concurrency(MAX_CALLS).endpoint(ENDPOINT, move |call: Call<Bytes>| {
            let router = router.upgrade();
            async move {
                let router =
                    router.ok_or_else(|| unavailable("the map is closed on the remote node"));
                let served = async { router?.serve_peer(call).await };
                let response = served.await.map_err(|error| to_failure(&error))?;
                Ok(Bytes::from(response.encode_to_vec()))
            }
        })
    }

    async fn serve_peer(&self, call: Call<Bytes>) -> Result<Response, Error> {
        // This check authorizes the caller: a node needs the map's ticket to get into the table.
        if !self.directory.last_table()?.nodes.contains(&call.caller) {
            return Err(unavailable(
                "the remote node doesn't know this node as a member of the map",
            ));
        } else if !self.node.may_write(&call.caller) {
            return Err(unavailable(
                "this node has the reader role, but maps require the writer role",
            ));
        }
        let Envelope { shard, request } = Envelope::decode(call.value).map_err(unavailable)?;
        let request =
            request.ok_or_else(|| unavailable("unsupported request: upgrade the remote node"))?;
        self.serve(usize::try_from(shard).map_err(unavailable)?, &request).await
    }

    async fn serve(&self, number: usize, request: &Request) -> Result<Response, Error> {
        let replica = self
            .replica(number)
            .ok_or_else(|| unavailable("the replica has moved to another node"))?;
        if replica.is_superseded(&*self.table_for(request).map_err(unavailable)?, number) {
            return Err(unavailable("the replica was superseded by a recovery or restore"));
        }
        match replica.group.status() {
            Ok(status) if status.membership.contains(&status.me) => {}
            Ok(_) => return Err(unavailable("the replica is still catching up")),
            Err(_) if request.is_local() => {}
            Err(stopped) => return Err(unavailable(stopped)),
        }
        let served =
            replica.group.within(self.attempt_timeout(), pin!(replica.serve(request))).await;
        let timed_out = || unavailable("timed out waiting for a majority of the shard's replicas");
        served.ok_or_else(timed_out)?.map_err(|error| match error {
            Error::Group(SubmitError::Store(cause)) => unavailable(cause),
            Error::Group(cause) => unavailable(cause),
            error => error,
        })
    }

    /// Returns the shard table for routing a request. Requests that accept stale data work even
    /// after the map has stopped on this node.
    fn table_for(&self, request: &Request) -> Result<Arc<Table>, Error> {
        if request.is_local() { self.directory.last_table() } else { self.directory.table() }
    }

    /// Returns the timeout of one attempt: a third of the call's timeout, so that a call can try a
    /// majority of five replicas.
    pub(super) fn attempt_timeout(&self) -> Duration {
        self.options.group.timeout / 3
    }

    pub(super) async fn attempt(
        &self,
        node: PeerId,
        number: usize,
        request: &Request,
    ) -> Result<Response, Error> {
        if node == self.node.id() {
            return self.serve(number, request).await;
        }
        let envelope = Envelope { shard: number as u64, request: Some(request.clone()) };
        let call = self.client.call::<Bytes>(ENDPOINT, &Bytes::from(envelope.encode_to_vec()));
        // The node limits its own time. A large request or reply takes as long as the link needs.
        let call =
            call.peer(&node).deadline(self.options.group.timeout.saturating_mul(MAX_TIMEOUTS));
        let reply = tokio::select! {
            biased;
            reply = call.into_future() => reply.map_err(from_failure),
            () = self.silence_of(node) => Err(unavailable(format!("node {node} doesn't answer"))),
        };
        Response::decode(reply?).map_err(unavailable)
    }

    /// Ends when a node fails a probe. For one that is down, that takes about an attempt's timeout.
    async fn silence_of(&self, node: PeerId) {
        let mut patience = self.attempt_timeout() / 2;
        loop {
            sleep(self.attempt_timeout() / 3 * 2).await;
            let probed = timeout(patience, Box::pin(self.node.open_stream(node, PROBE))).await;
            if !matches!(probed, Ok(Ok(_) | Err(OpenError::NotTaken { .. }))) {
                return;
            }
            patience = self.options.group.timeout;
        }
    }

    /// Returns the nodes to ask for a shard, best first.
    fn candidates(&self, number: usize, shard: &Shard) -> Vec<PeerId> {
        let fallbacks = self.fallbacks.lock().unwrap_or_else(PoisonError::into_inner);
        let fallback = fallbacks.get(&number).copied();
        let leader = preferred_leader(number, shard);
        let mut nodes: Vec<PeerId> = shard.replicas.iter().copied().collect();
        nodes.sort_by_key(|node| {
            (Some(*node) != fallback, *node != self.node.id(), Some(*node) != leader)
        });
        nodes.extend(shard.leaving.iter().chain(&shard.joining));
        nodes
    }

    /// Tries a shard's nodes in order until one answers, or until `end`. Stores the last error in
    /// `failure`.
    async fn ask(
        &self,
        number: usize,
        shard: &Shard,
        request: &Request,
        end: Instant,
        failure: &mut Option<Error>,
    ) -> Option<Result<Response, Error>> {
        for (rank, node) in self.candidates(number, shard).into_iter().enumerate() {
            if rank > 0 && !end.elapsed().is_zero() {
                break;
            }
            match self.attempt(node, number, request).await {
                Err(error @ Error::Unavailable { .. }) => *failure = Some(error),
                answer => {
                    if rank > 0 {
                        let mut known =
                            self.fallbacks.lock().unwrap_or_else(PoisonError::into_inner);
                        known.insert(number, node);
                    }
                    return Some(answer);
                }
            }
        }
        None
    }

    /// Clears the fallback nodes, so that calls go to the nearest replica again.
    pub(super) fn clear_fallbacks(&self) {
        self.fallbacks.lock().unwrap_or_else(PoisonError::into_inner).clear();
    }

    /// Sends a request to its shard until it is served. No attempt begins after the timeout.
    pub(super) async fn call(&self, target: Target, request: Request) -> Result<Response, Error> {
        let mut failure = None;
        let mut backoff = MIN_BACKOFF;
        let end = sleep(self.options.group.timeout).deadline();
        while end.elapsed().is_zero() {
            let table = self.table_for(&request)?;
            let numbers: Vec<usize> = match target {
                Target::Owner(slot) => table.owners(slot).collect(),
                Target::Shard(number) => vec![number],
            };
            for number in numbers {
                let shard = &table.shards[number];
                match Box::pin(self.ask(number, shard, &request, end, &mut failure)).await {
                    None | Some(Err(Error::Moving)) => {}
                    // An earlier attempt that got no reply may still be applied, so the outcome is
                    // unknown.
                    Some(Err(error @ (Error::NoSpace | Error::TooLarge))) if failure.is_some() => {
                        return Err(unavailable(error));
                    }
                    Some(answer) => return answer,
                }
            }
            sleep(backoff).await;
            backoff = MAX_BACKOFF.min(2 * backoff);
        }
        Err(match self.table_for(&request)?.epoch {
            0 => unavailable("this node has not received the shard table from the other nodes yet"),
            _ => failure.unwrap_or_else(|| unavailable(Error::Moving)),
        })
    }
}

/// Returns the replica that should lead a shard, chosen to spread leaders across the nodes.
pub(super) fn preferred_leader(number: usize, shard: &Shard) -> Option<PeerId> {
    shard.replicas.iter().nth(number.checked_rem(shard.replicas.len())?).copied()
}
