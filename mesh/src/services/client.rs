//! The client API for calling services.

use std::{
    collections::BTreeMap,
    fmt,
    future::{Future, IntoFuture},
    marker::PhantomData,
    mem,
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use aether_task::Spawn as _;
use bytes::Bytes;
use libp2p::PeerId;
use serde::{Serialize, de::DeserializeOwned};
use tokio::{
    runtime::Handle,
    sync::{OnceCell, mpsc, oneshot},
};
use tracing::Instrument as _;

use super::{
    Context, Failure,
    client_task::{NewCall, PeerResult, Request, Responder},
    outbound::Item,
    proto::{
        balancer::{AttemptId, BreakerState, Hedge, OwnerKey, Target, View},
        frame::{CallError, MAX_NAME},
    },
    spans, task,
};
use crate::{
    common::{
        cbor,
        clock::Clock,
        handle::{Closed, KeepAlive, request},
    },
    identity::{peer_id, public_key},
};

/// The deadline of a call that doesn't set one.
pub const DEFAULT_DEADLINE: Duration = Duration::from_secs(10);

/// Capacity of a streamed reply's item queue. It exceeds the number of items that flow control
/// allows in flight.
const MAX_UNREAD: usize = 8192;

/// A client of one service, wherever in the mesh it is served.
///
/// **Promise.** Each call ends exactly once, by its deadline at the latest. It goes to the better
/// of two random live instances, by measured latency and calls in flight. A call that certainly
/// didn't start (its instance is gone or overloaded) is retried on another. A call that may have
/// started is retried only if it is [`idempotent`](CallBuilder::idempotent). Retries and hedges
/// together are limited to 20% of calls plus a few per second, to avoid retry storms. An instance
/// that fails repeatedly is excluded for a while, then probed automatically.
///
/// **Order.** Calls are not ordered relative to each other.
///
/// **Waiting.** If no instance is known, a call waits for one to be found. If all are busy, it is
/// queued unless it [fails fast](CallBuilder::fail_fast). A waiting call fails at its deadline; a
/// streaming call without one waits 10 seconds to start.
///
/// **Cost.** One round trip on a persistent stream per instance, opened by the first call.
///
/// Cloning is cheap. All clients of one service on a node share their state.
#[derive(Clone)]
pub struct Client {
    service: Arc<str>,
    shared: Arc<Shared>,
}

/// State shared by the clones of a client.
struct Shared {
    driver: mpsc::Sender<task::Request>,
    /// Maximum size of encoded arguments, in bytes.
    max_request: usize,
    queue: OnceCell<ClientChannel>,
    node: KeepAlive,
}

/// The channel to the client task.
#[derive(Clone, Debug)]
pub(crate) struct ClientChannel {
    pub(super) requests: mpsc::Sender<Request>,
    /// The next call id.
    pub(super) ids: Arc<AtomicU64>,
    pub(super) clock: Clock,
}

impl fmt::Debug for Client {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Client({:?})", self.service)
    }
}

impl Client {
    pub(crate) fn new(
        service: &str,
        driver: mpsc::Sender<task::Request>,
        max_request: usize,
        node: KeepAlive,
    ) -> Self {
        let shared = Shared { driver, max_request, queue: OnceCell::new(), node };
        Self { service: service.into(), shared: Arc::new(shared) }
    }

    /// Returns the service's name.
    pub fn service(&self) -> &str {
        &self.service
    }

    /// Prepares a call to an endpoint. The call is made when the result is awaited:
    ///
    /// ```no_run
    /// # #[cfg(feature = "net")]
    /// # async fn doctest(client: aether_mesh::Client) -> Result<(), aether_mesh::CallFailed> {
    /// let sum: u64 = client.call("add", &(1, 2)).idempotent().await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn call<R>(&self, endpoint: &str, arguments: &impl Serialize) -> CallBuilder<R> {
        let body = cbor::encode(arguments).map_err(|reason| CallFailed::Encode { reason });
        CallBuilder {
            client: self.clone(),
            endpoint: endpoint.into(),
            body,
            deadline: None,
            idempotent: false,
            fails_fast: false,
            hedge: Hedge::Never,
            target: Target::Any,
            kind: PhantomData,
        }
    }

    /// Returns this client's view of the known instances.
    pub async fn instances(&self) -> Result<Vec<ServiceInstance>, Closed> {
        request(&self.queue().await?.requests, |reply| Request::Instances { reply }).await
    }

    async fn queue(&self) -> Result<&ClientChannel, Closed> {
        let open = |reply| task::Request::Client { service: self.service.clone(), reply };
        self.shared.queue.get_or_try_init(|| request(&self.shared.driver, open)).await
    }
}

/// A builder for a call, which is made when awaited.
#[must_use = "a call does nothing unless awaited"]
pub struct CallBuilder<R> {
    client: Client,
    endpoint: Arc<str>,
    body: Result<Bytes, CallFailed>,
    deadline: Option<Duration>,
    idempotent: bool,
    fails_fast: bool,
    hedge: Hedge,
    target: Target,
    kind: PhantomData<fn() -> R>,
}

impl<R> fmt::Debug for CallBuilder<R> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Calling({:?}, {:?})", self.client.service, self.endpoint)
    }
}

impl<R> CallBuilder<R> {
    /// Sets the maximum duration of the call, including retries. The default is 10 seconds; for a
    /// stream, 10 seconds to start and a day to finish. The deadline is sent with the call and also
    /// bounds the handler's nested calls.
    pub fn deadline(mut self, deadline: Duration) -> Self {
        self.deadline = Some(deadline);
        self
    }

    /// Marks the call as safe to execute twice, so it may be retried even if an earlier attempt may
    /// have started.
    pub fn idempotent(mut self) -> Self {
        self.idempotent = true;
        self
    }

    /// Fails with [`CallFailed::Overloaded`] as soon as all instances are known to be busy. By
    /// default the call waits for a free instance, and fails with that error at its deadline.
    pub fn fail_fast(mut self) -> Self {
        self.fails_fast = true;
        self
    }

    /// Calls a second instance if the first is slow, and uses whichever reply arrives first. Only
    /// [`idempotent`](Self::idempotent) calls with a single reply are hedged.
    pub fn hedge(mut self, hedge: Hedge) -> Self {
        self.hedge = hedge;
        self
    }

    /// Calls the instance that owns `key`, by rendezvous hashing over the live instances. If the
    /// owner is unavailable, calls the next instance in rank. Clients that know the same instances
    /// choose the same owner.
    pub fn owner(mut self, key: impl AsRef<[u8]>) -> Self {
        self.target = Target::Owner(OwnerKey::new(key.as_ref()));
        self
    }

    /// Calls only the instance on `peer`, without retries. Fails at once if that instance is busy,
    /// or if the service has known instances but none on that node.
    pub fn peer(mut self, peer: &PeerId) -> Self {
        match public_key(peer) {
            Some(peer) => self.target = Target::Peer(peer),
            None => {
                let reason = format!("peer id {peer} does not contain an Ed25519 key");
                self.body = Err(CallFailed::Unreachable { reason });
            }
        }
        self
    }

    /// Submits the call to the client task, and returns a guard that cancels it on drop.
    async fn start(mut self, responder: Responder) -> Result<CancelGuard, CallFailed> {
        let body = self.body?;
        for name in [&self.client.service, &self.endpoint] {
            if name.is_empty() || name.len() > MAX_NAME {
                return Err(CallFailed::Name { name: name.to_string() });
            }
        }
        let max = self.client.shared.max_request;
        if body.len() > max {
            return Err(CallFailed::TooLarge { len: body.len(), max });
        }
        let queue = self.client.queue().await?.clone();
        let is_stream = matches!(responder, Responder::Items(..));
        let longest = Duration::from_secs(24 * 60 * 60);
        let usual = if is_stream { longest } else { DEFAULT_DEADLINE };
        let now = queue.clock.now();
        let start_timeout = self.deadline.unwrap_or(DEFAULT_DEADLINE).min(longest);
        let mut deadline = now + self.deadline.take().unwrap_or(usual).min(longest);
        if let Some(context) = Context::current() {
            deadline = deadline.min(queue.clock.time(context.deadline));
        }
        let (traced, trace) = spans::client(&self.client.service, &self.endpoint);
        let span = tracing::debug_span!(
            "call",
            service = &*self.client.service,
            endpoint = &*self.endpoint,
            trace = %trace,
        );
        let id = queue.ids.fetch_add(1, Ordering::Relaxed);
        let call = NewCall {
            id,
            endpoint: self.endpoint,
            body,
            start_by: deadline.min(now + start_timeout),
            deadline,
            idempotent: self.idempotent,
            fails_fast: self.fails_fast,
            target: self.target,
            hedge: self.hedge,
            trace: Some(trace),
            span: span.clone(),
            traced,
            responder,
        };
        let request = Request::Call(Box::new(call));
        queue.requests.send(request).instrument(span).await.map_err(|_| Closed)?;
        Ok(CancelGuard { id, requests: queue.requests, _node: self.client.shared.node.clone() })
    }
}

impl<R: DeserializeOwned> CallBuilder<R> {
    /// Calls every instance that isn't draining, and waits until each has replied or failed. No
    /// call is retried.
    pub async fn every(mut self) -> Result<Vec<InstanceReply<R>>, CallFailed> {
        self.target = Target::Every;
        let (reply, answer) = oneshot::channel();
        let guard = self.start(Responder::Every(reply)).await?;
        let answers = answer.await.map_err(|_| Closed)??;
        guard.disarm();
        let each = |(peer, result): PeerResult| InstanceReply {
            peer: peer_id(&peer),
            result: result.and_then(|bytes| decode(&bytes)),
        };
        Ok(answers.into_iter().map(each).collect())
    }

    /// Makes the call and returns the reply as a stream of items.
    pub async fn items(self) -> Result<Replies<R>, CallFailed> {
        let (queue, items) = mpsc::channel(MAX_UNREAD);
        let (end, ended) = oneshot::channel();
        let guard = self.start(Responder::Items(queue, end)).await?;
        Ok(Replies {
            items,
            ended: Some(ended),
            pending: PendingCredit::new(),
            guard: Some(guard),
            kind: PhantomData,
        })
    }
}

impl<R: DeserializeOwned + Send + 'static> IntoFuture for CallBuilder<R> {
    type Output = Result<R, CallFailed>;
    type IntoFuture = Pin<Box<dyn Future<Output = Self::Output> + Send>>;

    /// Makes the call and waits for the reply. Dropping the future cancels it at any stage.
    fn into_future(self) -> Self::IntoFuture {
        Box::pin(async move {
            let (reply, answer) = oneshot::channel();
            let guard = self.start(Responder::One(reply)).await?;
            let answer = answer.await.map_err(|_| Closed)?;
            guard.disarm();
            decode(&answer?)
        })
    }
}

/// A guard that cancels a call on drop, unless the call has ended.
struct CancelGuard {
    id: u64,
    requests: mpsc::Sender<Request>,
    /// Keeps the node running while the reply is awaited.
    _node: KeepAlive,
}

impl CancelGuard {
    fn disarm(self) {
        let mut guard = self;
        // No call has this id, so dropping the guard cancels nothing.
        guard.id = u64::MAX;
    }
}

impl Drop for CancelGuard {
    fn drop(&mut self) {
        if self.id != u64::MAX {
            // If the queue is full, the deadline ends the call.
            let _ = self.requests.try_send(Request::Cancel { id: self.id });
        }
    }
}

/// One instance's result in a call to every instance.
#[derive(Clone, Debug, PartialEq)]
pub struct InstanceReply<R> {
    /// The node.
    pub peer: PeerId,
    /// The instance's reply or error.
    pub result: Result<R, CallFailed>,
}

/// The items of a streamed reply. Dropping it cancels the call.
pub struct Replies<R> {
    items: mpsc::Receiver<Item>,
    ended: Option<oneshot::Receiver<Result<(), CallFailed>>>,
    /// Flow control credit not yet returned because the request queue was full, by session and
    /// attempt.
    pending: PendingCredit,
    guard: Option<CancelGuard>,
    kind: PhantomData<fn() -> R>,
}

impl<R> fmt::Debug for Replies<R> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Replies").finish_non_exhaustive()
    }
}

impl<R: DeserializeOwned> Replies<R> {
    /// Returns the next item, or `None` once the handler has sent them all. An error ends the
    /// stream. The handler waits while items aren't being read. Cancel safe.
    pub async fn next(&mut self) -> Option<Result<R, CallFailed>> {
        while let Some(guard) = &self.guard {
            // The server may be waiting for the pending credit before it sends more.
            let item = tokio::select! {
                biased;
                item = self.items.recv() => item,
                permit = guard.requests.reserve(), if !self.pending.is_empty() => {
                    if let (Some(pending), Ok(permit)) = (pop_credit(&mut self.pending), permit) {
                        permit.send(pending);
                    }
                    continue;
                }
            };
            let Some(Item { bytes, session, attempt, credit }) = item else { break };
            self.return_credit(session, attempt, credit);
            return Some(decode(&bytes));
        }
        let ended = self.ended.as_mut()?.await;
        self.ended = None;
        if let Some(guard) = self.guard.take() {
            guard.disarm();
        }
        match ended {
            Ok(Ok(())) => None,
            Ok(Err(error)) => Some(Err(error)),
            Err(_) => Some(Err(Closed.into())),
        }
    }

    /// Returns a consumed item's flow control credit to its session, as soon as the request queue
    /// has capacity.
    fn return_credit(&mut self, session: u64, attempt: AttemptId, credit: usize) {
        *self.pending.entry((session, attempt)).or_default() += credit;
        if let Some(guard) = &self.guard
            && let Ok(permit) = guard.requests.try_reserve()
            && let Some(pending) = pop_credit(&mut self.pending)
        {
            permit.send(pending);
        }
    }
}

/// Flow control credit for consumed items that hasn't been returned to its session yet. There is
/// one entry, unless the call has moved to another instance.
type PendingCredit = BTreeMap<(u64, AttemptId), usize>;

/// Removes one session's pending flow control credit, and returns the request that reports it.
fn pop_credit(pending: &mut PendingCredit) -> Option<Request> {
    let ((session, attempt), credit) = pending.pop_first()?;
    Some(Request::Consumed { session, attempt, credit })
}

/// Returns the flow control credit that a finished reply still holds, whether or not its items were
/// read. An unfinished reply is cancelled, which also frees its credit.
impl<R> Drop for Replies<R> {
    fn drop(&mut self) {
        let Some(CancelGuard { requests, .. }) = &self.guard else { return };
        let mut pending = mem::take(&mut self.pending);
        self.items.close();
        while let Ok(Item { session, attempt, credit, .. }) = self.items.try_recv() {
            *pending.entry((session, attempt)).or_default() += credit;
        }
        while let Ok(permit) = requests.try_reserve() {
            let Some(next) = pop_credit(&mut pending) else { return };
            permit.send(next);
        }
        if let Ok(runtime) = Handle::try_current() {
            let requests = requests.clone();
            runtime.spawn_task(async move {
                while let Some(next) = pop_credit(&mut pending) {
                    if requests.send(next).await.is_err() {
                        return;
                    }
                }
            });
        }
    }
}

fn decode<R: DeserializeOwned>(bytes: &[u8]) -> Result<R, CallFailed> {
    // ciborium refuses nesting deeper than 256.
    cbor::decode(bytes).map_err(|reason| CallFailed::Decode { reason })
}

/// An instance of a service, as a client on this node sees it.
#[derive(Clone, Debug, PartialEq, serde::Serialize, serde::Deserialize)]
pub struct ServiceInstance {
    /// The serving node.
    pub peer: PeerId,
    /// This client's calls in flight at the instance.
    pub in_flight: usize,
    /// The balancer's latency estimate, which rises at once on a slow reply and falls slowly.
    pub latency: Option<Duration>,
    /// Whether the instance is excluded after repeated failures.
    pub is_broken: bool,
}

impl From<View> for ServiceInstance {
    fn from(view: View) -> Self {
        Self {
            peer: peer_id(&view.instance.peer),
            in_flight: view.in_flight,
            latency: view.latency,
            is_broken: view.breaker != BreakerState::Closed,
        }
    }
}

/// The error returned by a failed call.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum CallFailed {
    /// The handler's own error.
    #[error("the service returned error {}: {}", .0.code, .0.message)]
    Service(Failure),
    /// The instance can't handle the call: it has no such endpoint, can't decode the arguments,
    /// panicked, or produced too large a reply.
    #[error("the call failed: {0}")]
    Refused(CallError),
    /// No instance was found before the deadline.
    #[error(
        "no instance of service {service:?} found; check the name, and that the service is running"
    )]
    NoInstance {
        /// The service.
        service: String,
    },
    /// All usable instances are busy. Unless the call was set to fail fast, they remained so until
    /// the deadline.
    #[error("all instances are busy; try again in {retry_after:?}")]
    Overloaded {
        /// The suggested delay before retrying.
        retry_after: Duration,
    },
    /// All instances failed recently and are temporarily excluded.
    #[error("all instances failed recently; try again in {retry_after:?}")]
    Unavailable {
        /// The suggested delay before retrying.
        retry_after: Duration,
    },
    /// The deadline passed. The handler may have run.
    #[error("deadline exceeded")]
    DeadlineExceeded,
    /// The instance was lost during the call. The handler may have run.
    #[error("lost the connection to the instance before its reply was complete")]
    Lost,
    /// The instance couldn't be reached. The handler hasn't run.
    #[error("failed to reach the instance: {reason}")]
    Unreachable {
        /// The cause.
        reason: String,
    },
    /// The call was cancelled.
    #[error("the call was cancelled")]
    Cancelled,
    /// This client has too many calls in flight.
    #[error("too many concurrent calls to this service from this node; wait for some to finish")]
    Busy,
    /// The arguments are too large.
    #[error("arguments too large: {len} bytes encoded, the limit is {max}; send a blob id instead")]
    TooLarge {
        /// The encoded length in bytes.
        len: usize,
        /// The limit.
        max: usize,
    },
    /// The service or endpoint name is invalid.
    #[error("invalid service or endpoint name {name:?}: expected 1 to {MAX_NAME} bytes")]
    Name {
        /// The name.
        name: String,
    },
    /// serde can't encode the arguments.
    #[error("failed to encode the arguments as CBOR: {reason}")]
    Encode {
        /// The encoder's error message.
        reason: String,
    },
    /// The reply can't be decoded as the expected type.
    #[error("failed to decode the reply as the expected type: {reason}")]
    Decode {
        /// The decoder's error message.
        reason: String,
    },
    /// The node has stopped.
    #[error(transparent)]
    Closed(#[from] Closed),
}

impl CallFailed {
    /// Whether the handler certainly didn't start, so that repeating the call can't repeat an
    /// effect. For an [idempotent](CallBuilder::idempotent) call this describes only the last
    /// attempt: an earlier one may have run.
    pub const fn is_unstarted(&self) -> bool {
        match self {
            Self::Refused(error) => error.code.is_unstarted(),
            Self::NoInstance { .. }
            | Self::Overloaded { .. }
            | Self::Unavailable { .. }
            | Self::Unreachable { .. }
            | Self::Busy
            | Self::TooLarge { .. }
            | Self::Name { .. }
            | Self::Encode { .. } => true,
            Self::Service(_)
            | Self::DeadlineExceeded
            | Self::Lost
            | Self::Cancelled
            | Self::Decode { .. }
            | Self::Closed(_) => false,
        }
    }

    /// Returns the error's metric label.
    pub(super) const fn kind(&self) -> &'static str {
        match self {
            Self::Service(_) => "application_error",
            Self::NoInstance { .. } => "no_instance",
            Self::Overloaded { .. } | Self::Busy => "overloaded",
            Self::Unavailable { .. } => "unavailable",
            Self::DeadlineExceeded => "deadline",
            Self::Cancelled => "cancelled",
            _ => "failed",
        }
    }
}
