//! Load balancing across several servers of the same site.
//!
//! Server selection and circuit breaking are left to the [`Balancer`] that also routes the mesh's
//! service calls. This module feeds it the outcomes of HTTP requests.
//!
//! With several origins, a request without a body also goes to a second server if the first hasn't
//! begun to answer in 7.5 seconds.

use std::{
    collections::BTreeMap,
    fmt,
    hash::{BuildHasher as _, RandomState},
    num::NonZeroUsize,
    sync::{Arc, Mutex, MutexGuard, PoisonError, Weak},
    time::{Duration, Instant},
};

use aether_core::{Protocol as _, PublicKey, Time};
use aether_mesh::proto::service::balancer::{
    AttemptId, Balancer, BreakerState, Call, CallId, Config, Decision, Ended, Hedge, Input,
    InstanceId, Listed, Outcome, Output, Target, View,
};
use aether_task::JoinSet;
use futures::{StreamExt as _, future::join_all, stream::FuturesUnordered};
use http::{HeaderValue, Request, Response, Uri, uri::PathAndQuery};
use lru::LruCache;
use tokio::sync::mpsc;

use crate::{
    body::{Body, Failure},
    loops::LoopMark,
    origin::{FileVersion, Origin, TimedOut, Upstream, UpstreamError, is_retryable},
};

/// Interval between health checks.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// Delay before the next health check after a failed one.
const RECHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Consecutive failed or unanswered health checks after which a server gets no requests.
const MAX_FAILURES: u32 = 2;
/// Maximum requests in flight. Further ones are rejected.
const MAX_REQUESTS: usize = 16 << 10;
/// Overall timeout for a request with a body.
const UPLOAD_TIMEOUT: Duration = Duration::from_secs(24 * 3600);
/// Maximum delay before a hedged request is sent to another server.
const MAX_HEDGE: Duration = Duration::from_millis(7500);
/// Maximum balancer outputs queued for a request: a few attempts and the outcome.
const MAX_OUTPUTS: usize = 16;
/// The number of sliced files for which the server that has them is remembered.
const MAX_VERSIONS: NonZeroUsize = NonZeroUsize::new(256).expect("the constant is nonzero");

/// A set of interchangeable servers, such as two instances of one application.
///
/// **Promise.** A request goes to the better of two randomly chosen servers, judged by latency and
/// load. An attempt fails if the server is unreachable, disconnects or times out. A server that
/// fails five times in a row, or on half of its requests, is skipped for a second, then for longer,
/// until it responds again. An idempotent request (RFC 9110, section 9.2.2) without a body is sent
/// to another server if the first fails, returns 502, 503 or 504, or hasn't started to respond
/// within a quarter of the timeout or 7.5 seconds. Any response counts as healthy, whatever its
/// status: otherwise one broken page could take the site down. The slices of a large file come from
/// a server that has the same version.
///
/// If there is only one server, it gets every request. A request is then retried only if the
/// connection closes before the server responds.
///
/// Cloning is cheap.
#[derive(Clone)]
pub struct Upstreams {
    inner: Arc<Inner>,
}

struct Inner {
    servers: Vec<Upstream>,
    timeout: Duration,
    started: Instant,
    state: Mutex<State>,
    checks: Mutex<JoinSet<()>>,
}

struct State {
    balancer: Balancer,
    requests: BTreeMap<CallId, mpsc::Sender<Output>>,
    next: u64,
    /// For each file version, the server that last returned a slice of it.
    holders: LruCache<FileVersion, usize>,
    /// Whether every server fails its health checks. The balancer isn't told of that.
    all_fail_checks: bool,
}

/// The status of one upstream server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UpstreamStatus {
    /// The server's address.
    pub url: String,
    /// Whether the server currently gets requests.
    pub is_asked: bool,
    /// Time to the first byte of a response, as a moving average that reacts quickly to spikes.
    /// `None` until the first response.
    pub latency: Option<Duration>,
}

/// The error returned while no server is available.
#[derive(Clone, Copy, Debug, thiserror::Error)]
#[error("all origin servers are unavailable for the next {:.1} s", after.as_secs_f32())]
pub(crate) struct Unavailable {
    pub(crate) after: Duration,
}

/// Returns the balancer's id for the server at `index` in the list.
fn instance(index: usize) -> InstanceId {
    let number = u64::try_from(index).expect("a list index fits in a u64");
    InstanceId { peer: PublicKey::from_bytes([0; PublicKey::LEN]), number }
}

fn index_of(instance: &InstanceId) -> usize {
    usize::try_from(instance.number).expect("the instance number was made from a list index")
}

impl Upstreams {
    /// Creates a set of servers from addresses such as `https://example.org`. A response must start
    /// within `timeout`.
    ///
    /// If `health` is set, that path is requested from each server every five seconds, and this
    /// function must be called within a Tokio runtime. A server that twice in a row fails to return
    /// a status below 400 gets no requests until it recovers. If all are unhealthy, all get
    /// requests.
    ///
    /// # Errors
    /// Fails if there is no address, an address is invalid, or `health` isn't a path.
    pub fn new(
        addresses: &[String],
        timeout: Duration,
        health: Option<&str>,
    ) -> Result<Self, UpstreamError> {
        let servers = addresses.iter().map(|address| Upstream::new(address, timeout));
        Self::of(servers.collect::<Result<_, _>>()?, health)
    }

    /// Like [`new`](Self::new), but takes servers that may have [their own TLS
    /// settings](Upstream::with_tls).
    ///
    /// # Errors
    /// Fails if there is no server, or `health` isn't a path.
    pub fn of(servers: Vec<Upstream>, health: Option<&str>) -> Result<Self, UpstreamError> {
        Self::marked(servers, health, None)
    }

    /// Like [`of`](Self::of). Health checks carry `mark`, so they fail if they reach its site.
    pub(crate) fn marked(
        servers: Vec<Upstream>,
        health: Option<&str>,
        mark: Option<LoopMark>,
    ) -> Result<Self, UpstreamError> {
        let timeout = servers.iter().map(Upstream::timeout).max().ok_or(UpstreamError::Nobody)?;
        let health = health.map(|path| match path.parse::<PathAndQuery>() {
            Ok(health) if path.starts_with('/') => Ok(health),
            _ => Err(UpstreamError::Health { path: path.to_owned() }),
        });
        let health = health.transpose()?;
        let config = Config {
            max_calls: MAX_REQUESTS,
            max_instances: servers.len(),
            max_retries: u32::try_from(servers.len() - 1).unwrap_or(u32::MAX).min(3),
            ..Config::default()
        };
        // Seed randomly, so that two processes don't make the same choices.
        let seed = RandomState::new().hash_one(timeout);
        let balancer = Balancer::new(config, seed);
        let holders = LruCache::new(MAX_VERSIONS);
        let state =
            State { balancer, requests: BTreeMap::new(), next: 0, holders, all_fail_checks: false };
        #[expect(clippy::disallowed_methods, reason = "the clock for the pure balancer")]
        let started = Instant::now();
        let state = Mutex::new(state);
        let inner = Arc::new(Inner { servers, timeout, started, state, checks: Mutex::default() });
        inner.set_health(|_| true);
        // Only now: a task that started while `inner` was being built would take it for dropped.
        if let Some(path) = health {
            let checking = run_health_checks(Arc::downgrade(&inner), path.into(), mark);
            inner.checks.lock().unwrap_or_else(PoisonError::into_inner).spawn(checking);
        }
        Ok(Self { inner })
    }

    /// Returns the first server's host, with the port if its address has one.
    pub fn host(&self) -> HeaderValue {
        self.inner.servers[0].host()
    }

    #[cfg(feature = "mesh")]
    pub(crate) fn servers(&self) -> &[Upstream] {
        &self.inner.servers
    }

    /// Returns the status of each server, in list order.
    pub fn standings(&self) -> Vec<UpstreamStatus> {
        let state = self.inner.state();
        let known = state.balancer.instances().map(|one| {
            let url = self.inner.servers[index_of(&one.instance)].address();
            UpstreamStatus { url, is_asked: is_available(&one), latency: one.latency }
        });
        known.collect()
    }

    /// Returns whether every server fails its health checks. All of them then get requests, so
    /// [`standings`](Self::standings) doesn't show it.
    pub fn all_fail_checks(&self) -> bool {
        self.inner.state().all_fail_checks
    }

    /// Sends a request through the balancer. Returns the response and the server's index.
    async fn send(
        &self,
        request: &Request<()>,
        body: Body,
        retryable: bool,
    ) -> Result<(HttpResponse, usize), Failure> {
        // Upload time depends on the client, so the server's timeout applies only afterwards.
        let is_bare = http_body::Body::is_end_stream(&body);
        let timeout = if is_bare { self.inner.timeout } else { UPLOAD_TIMEOUT };
        let mut body = Some(body);
        let mut pending = PendingCall::start(&self.inner, retryable, timeout);
        let mut attempts = FuturesUnordered::new();
        let mut answers = BTreeMap::new();
        loop {
            tokio::select! {
                Some(output) = pending.outputs.recv() => match output {
                    Output::Attempt { attempt, instance, .. } => {
                        let index = index_of(&instance);
                        let body = body.take().unwrap_or_else(Body::empty);
                        let again = request.clone().map(|()| body);
                        let server = &self.inner.servers[index];
                        attempts.push(async move { (attempt, index, server.fetch(again).await) });
                    }
                    Output::Done { outcome, .. } => {
                        return finish(&outcome, answers, self.inner.timeout);
                    }
                    _ => {}
                },
                Some((attempt, index, answer)) = attempts.next() => {
                    // On failure, it is unknown whether the server started processing.
                    let ended = if answer.is_ok() { Ended::Ok } else { Ended::Failed };
                    answers.insert(attempt, (answer, index));
                    self.inner.handle(Input::Ended { attempt, ended });
                }
                () = self.inner.next_timeout() => self.inner.handle(Input::Timeout),
            }
        }
    }

    /// Fetches a slice from a server that has this version of the file, if there is one. Copies of
    /// a file on different servers have different modification times, and so different validators.
    async fn fetch_slice(
        &self,
        request: &Request<()>,
        version: &FileVersion,
    ) -> Result<HttpResponse, Failure> {
        let ask =
            |index: usize| self.inner.servers[index].fetch(request.clone().map(|()| Body::empty()));
        let mut servers = self.inner.available();
        let holder = self.inner.state().holders.get(version).copied();
        let (mut answer, mut index) = match holder.filter(|holder| servers.contains(holder)) {
            Some(holder) => (ask(holder).await, holder),
            None => self.send(request, Body::empty(), true).await.map(|(a, at)| (Ok(a), at))?,
        };
        servers.retain(|other| *other != index);
        while !answer.as_ref().is_ok_and(|answer| version.matches(answer)) {
            let Some(other) = servers.pop() else { return answer };
            (answer, index) = (ask(other).await, other);
        }
        self.inner.state().holders.put(version.clone(), index);
        answer
    }
}

type HttpResponse = Response<Body>;

/// Converts the balancer's outcome into the result for the client.
fn finish(
    outcome: &Outcome,
    mut answers: BTreeMap<AttemptId, (Result<HttpResponse, Failure>, usize)>,
    timeout: Duration,
) -> Result<(HttpResponse, usize), Failure> {
    match outcome {
        Outcome::Attempted { attempt, .. } => {
            let (answer, index) = answers.remove(attempt).expect("a finished attempt has a result");
            Ok((answer?, index))
        }
        Outcome::Unavailable { retry_after } | Outcome::Overloaded { retry_after } => {
            Err(Unavailable { after: *retry_after }.into())
        }
        Outcome::Busy => Err(Unavailable { after: Duration::from_secs(1) }.into()),
        _ => Err(TimedOut { after: timeout }.into()),
    }
}

/// Whether another server might do better (RFC 9110, sections 15.6.3 to 15.6.5).
fn is_gateway_error(answer: &HttpResponse) -> bool {
    matches!(answer.status().as_u16(), 502..=504)
}

impl Origin for Upstreams {
    async fn fetch(&self, request: Request<Body>) -> Result<HttpResponse, Failure> {
        if let [only] = &self.inner.servers[..] {
            return only.fetch(request).await;
        }
        let retryable = is_retryable(&request);
        let (parts, body) = request.into_parts();
        let request = Request::from_parts(parts, ());
        if let Some(version) = request.extensions().get() {
            return self.fetch_slice(&request, version).await;
        }
        let (answer, index) = self.send(&request, body, retryable).await?;
        if !(retryable && is_gateway_error(&answer)) {
            return Ok(answer);
        }
        let Some(other) = self.inner.next_available(index) else { return Ok(answer) };
        let other = other.fetch(request.map(|()| Body::empty())).await;
        Ok(other.ok().filter(|other| !is_gateway_error(other)).unwrap_or(answer))
    }
}

impl Inner {
    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Feeds an input to the balancer, and dispatches its outputs to their requests.
    fn handle(&self, input: Input) {
        let now = u64::try_from(self.started.elapsed().as_micros()).unwrap_or(u64::MAX);
        let mut state = self.state();
        let State { balancer, requests, .. } = &mut *state;
        balancer.handle(Time::from_micros(now), input);
        while let Some(output) = balancer.poll_output() {
            match output {
                Output::Attempt { call, .. } | Output::Done { call, .. } => {
                    if let Some(request) = requests.get(&call) {
                        request
                            .try_send(output)
                            .expect("the queue has room for all of a request's attempts");
                    }
                }
                Output::Decision(Decision::BreakerOpened { instance, length }) => {
                    let server = self.servers[index_of(&instance)].address();
                    tracing::warn!(
                        %server,
                        ?length,
                        "upstream is failing too often: out of rotation"
                    );
                }
                Output::Decision(Decision::BreakerClosed { instance }) => {
                    let server = self.servers[index_of(&instance)].address();
                    tracing::info!(%server, "upstream recovered: back in rotation");
                }
                _ => {}
            }
        }
    }

    /// Sleeps until the balancer's next deadline.
    async fn next_timeout(&self) {
        let at = self.state().balancer.poll_timeout();
        match at {
            None => std::future::pending().await,
            Some(at) => {
                let at = self.started + Duration::from_micros(at.as_micros());
                tokio::time::sleep_until(at.into()).await;
            }
        }
    }

    /// Updates the balancer's list of servers that accept requests.
    fn set_health(&self, healthy: impl Fn(usize) -> bool) {
        let listed = (0..self.servers.len()).map(|index| Listed {
            instance: instance(index),
            load: 0,
            draining: !healthy(index),
        });
        self.handle(Input::Instances(listed.collect()));
    }

    fn available(&self) -> Vec<usize> {
        let state = self.state();
        state.balancer.instances().filter(is_available).map(|one| index_of(&one.instance)).collect()
    }

    /// Returns the next available server in the list, other than the given one.
    fn next_available(&self, than: usize) -> Option<&Upstream> {
        let available = self.available();
        let (before, after): (Vec<_>, Vec<_>) =
            available.into_iter().filter(|index| *index != than).partition(|index| *index < than);
        after.first().or(before.first()).map(|index| &self.servers[*index])
    }
}

fn is_available(server: &View) -> bool {
    !server.draining && matches!(server.breaker, BreakerState::Closed)
}

/// A request in flight. Dropping it cancels the call in the balancer.
struct PendingCall<'a> {
    inner: &'a Inner,
    id: CallId,
    outputs: mpsc::Receiver<Output>,
}

impl<'a> PendingCall<'a> {
    fn start(inner: &'a Inner, idempotent: bool, timeout: Duration) -> Self {
        let (sender, outputs) = mpsc::channel(MAX_OUTPUTS);
        let id = {
            let mut state = inner.state();
            state.next += 1;
            let id = CallId(state.next);
            state.requests.insert(id, sender);
            id
        };
        let deadline = inner.started.elapsed() + timeout;
        let deadline = Time::ZERO + deadline;
        let hedge = Hedge::After(MAX_HEDGE.min(inner.timeout / 4));
        inner.handle(Input::Call(Call { id, deadline, idempotent, target: Target::Any, hedge }));
        Self { inner, id, outputs }
    }
}

impl Drop for PendingCall<'_> {
    fn drop(&mut self) {
        self.inner.state().requests.remove(&self.id);
        self.inner.handle(Input::Cancel(self.id));
    }
}

/// Runs health checks until the set of servers is dropped.
async fn run_health_checks(inner: Weak<Inner>, path: Uri, mark: Option<LoopMark>) {
    let mut failed = Vec::new();
    loop {
        let pause = {
            let Some(inner) = inner.upgrade() else { return };
            failed.resize(inner.servers.len(), 0);
            let attempts = inner.servers.iter().map(|server| is_healthy(server, &path, mark));
            for (index, healthy) in join_all(attempts).await.into_iter().enumerate() {
                let failed: &mut u32 = &mut failed[index];
                *failed = if healthy { 0 } else { *failed + 1 };
                if *failed == MAX_FAILURES {
                    let server = inner.servers[index].address();
                    tracing::warn!(
                        %server,
                        %path,
                        "upstream failed its health checks: out of rotation"
                    );
                }
            }
            let nobody = failed.iter().all(|failed| *failed >= MAX_FAILURES);
            inner.state().all_fail_checks = nobody;
            inner.set_health(|index| nobody || failed[index] < MAX_FAILURES);
            let is_unsure = failed.iter().any(|failed| (1..MAX_FAILURES).contains(failed));
            if is_unsure { RECHECK_INTERVAL } else { CHECK_INTERVAL }
        };
        tokio::time::sleep(pause).await;
    }
}

async fn is_healthy(server: &Upstream, path: &Uri, mark: Option<LoopMark>) -> bool {
    let mut request = Request::new(Body::empty());
    *request.uri_mut() = path.clone();
    if let Some(mark) = mark {
        mark.add_to(request.headers_mut());
    }
    let answer = tokio::time::timeout(CHECK_INTERVAL, server.fetch(request)).await;
    matches!(answer, Ok(Ok(answer)) if answer.status().as_u16() < 400)
}

impl fmt::Debug for Upstreams {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(&self.inner.servers).finish()
    }
}
