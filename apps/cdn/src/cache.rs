//! The cache: serves requests from stored responses, or forwards them and stores the result.

mod request;
mod response;

use std::{
    fmt,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::{Duration, SystemTime},
};

use aether_mesh::proto::blob::Eviction;
use http::{
    HeaderMap, HeaderName, HeaderValue, Method, Request, Response, StatusCode,
    header::{self, Entry},
};
use http_body_util::BodyExt as _;

pub(crate) use self::response::text_response;
use self::{
    request::{KeyedRequest, origin_request, resolve, shared_request},
    response::{
        apply_conditions, gateway_error, has_failed, respond, serve_collapsed, serve_stale,
        with_cache_status,
    },
};
use crate::{
    body::{Body, SharedBody},
    eviction::rows,
    origin::{CacheLayer, Origin},
    purge::{self, Purge, Scope},
    rules::{
        addresses::normal,
        conditions,
        control::Control,
        fields::remove_hops,
        freshness::{Defaults, Policy, State, Times},
        status::{CacheStatus, Forwarded},
        storing::{self, Audience, Uncacheable},
        vary::Selection,
    },
    store::{DiskTier, Flight, FlightOutcome, FlightRole, ResponseStore, Row, Stored},
};

/// How long requests for a URL aren't collapsed after it returned an uncacheable response.
const BYPASS_TTL: Duration = Duration::from_secs(120);

/// Size limits and default lifetimes of a cache.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Options {
    /// Memory budget for responses, in bytes.
    pub memory: u64,
    /// Maximum size of a stored response, in bytes. Larger responses pass through, as do those
    /// above an eighth of `memory`.
    pub largest: u64,
    /// Maximum responses per URL, for requests that differ in the headers named by `Vary`.
    pub variants: usize,
    /// Disk budget in bytes, if the cache has a disk. Excludes blobs, which have their own quota.
    pub disk: u64,
    /// The eviction policy for the memory.
    pub eviction: Eviction,
    /// Lifetimes for responses that don't specify their own.
    pub defaults: Defaults,
}

impl Default for Options {
    /// 256 MiB of memory, responses of up to an eighth of that, 16 variants per URL, 1 GiB of disk,
    /// and S3-FIFO. Stale responses may be served for a day if the origin fails, and errors are
    /// cached for ten seconds.
    fn default() -> Self {
        Self {
            memory: 256 << 20,
            largest: u64::MAX,
            variants: 16,
            disk: 1 << 30,
            eviction: Eviction::S3Fifo,
            defaults: Defaults {
                grace: Duration::from_secs(24 * 3600),
                errors: Duration::from_secs(10),
            },
        }
    }
}

/// Request counts since the cache was created, and its current size.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Stats {
    /// Requests served from stored responses.
    pub hits: u64,
    /// Requests forwarded to the origin, or collapsed into one that was.
    pub misses: u64,
    /// Number of cached URLs.
    pub addresses: usize,
    /// Memory in use, in bytes.
    pub bytes: u64,
}

impl Stats {
    pub(crate) fn read(store: &ResponseStore, counts: &Counts) -> Self {
        let (addresses, bytes) = store.size();
        let [hits, misses] = counts.each_ref().map(|count| count.load(Ordering::Relaxed));
        Self { hits, misses, addresses, bytes }
    }
}

/// A shared HTTP cache, in memory and [optionally](Self::on) on disk.
///
/// **Promise.** The cache follows RFC 9111, with RFC 5861 for stale responses, RFC 9211 for
/// `Cache-Status` and RFC 9213 for targeted directives. Concurrent misses for a URL are collapsed:
/// one request goes to the origin, and the others stream the same bytes. A purged response is never
/// reused, even if it was in flight during the purge.
///
/// Private responses stay private: requests with a `Cookie` or `Authorization` share only responses
/// marked as shareable ([`Audience`]), and are collapsed only for URLs that have returned such a
/// response. A response that sets a cookie isn't stored.
///
/// **Bounds.** [`Options`] sets the capacity and [`Eviction`] the eviction policy. A response that
/// isn't stored buffers at most 1 MiB in transit.
///
/// Cloning is cheap, and clones share the same cache.
#[derive(Clone)]
pub struct EdgeCache {
    store: Arc<ResponseStore>,
    options: Options,
    counts: Arc<Counts>,
}

/// The hit counter and the miss counter.
pub(crate) type Counts = [AtomicU64; 2];

impl fmt::Debug for EdgeCache {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "EdgeCache({:?})", self.stats())
    }
}

impl Default for EdgeCache {
    fn default() -> Self {
        Self::new(Options::default())
    }
}

#[expect(clippy::disallowed_methods, reason = "the clock for the pure rules")]
fn clock() -> SystemTime {
    SystemTime::now()
}

impl EdgeCache {
    /// Creates an empty cache.
    pub fn new(mut options: Options) -> Self {
        options.largest = options.largest.min(options.memory / 8);
        Self::with_disk(options, None)
    }

    /// Opens a cache that survives restarts and crashes. Responses are persisted in the node's
    /// store, and larger bodies as its blobs. Unreadable responses are fetched again. The cache's
    /// metrics are registered with the node's.
    ///
    /// # Errors
    /// Fails if the store can't be read.
    #[cfg(feature = "mesh")]
    pub fn on(node: &aether_mesh::Node, options: Options) -> Result<Self, crate::DiskError> {
        let options = Options { largest: options.largest.min(options.memory / 8), ..options };
        let disk = crate::disk::Disk::open(node, options.disk)?;
        let cache = Self::with_disk(options, Some(Box::new(disk)));
        let collector = Arc::downgrade(&cache.store);
        let collector = Box::new(crate::metrics::CacheCollector(collector, cache.counts.clone()));
        node.metrics().lock().register_collector(collector);
        Ok(cache)
    }

    fn with_disk(options: Options, disk: Option<Box<dyn DiskTier>>) -> Self {
        let store = Arc::new(ResponseStore::new(
            rows(options.eviction, options.memory),
            options.variants.max(1),
            disk,
        ));
        Self { store, options, counts: Arc::default() }
    }

    /// Returns a layer that puts this cache in front of a service, such as an `axum` route.
    pub fn layer(&self) -> CacheLayer {
        CacheLayer(self.clone())
    }

    /// Returns the request counts and the current size.
    pub fn stats(&self) -> Stats {
        Stats::read(&self.store, &self.counts)
    }

    /// Invalidates matching responses, stored or in flight, and returns how many were stored. Scans
    /// the whole cache unless the purge is for a single URL.
    pub fn purge(&self, purge: &Purge) -> usize {
        self.store.purge(&purge.clone().normalized(), clock())
    }

    /// Serves a request, forwarding it to the origin if necessary.
    pub async fn answer<O: Origin>(&self, request: Request<Body>, origin: &O) -> Response<Body> {
        let (parts, body) = request.into_parts();
        let Some(req) = KeyedRequest::new(parts) else {
            return text_response(StatusCode::BAD_REQUEST, "the request names no host");
        };
        // The body isn't part of the cache key, but could still affect the response.
        let is_bare = http_body::Body::is_end_stream(&body);
        let (response, outcome) = match req.parts.method {
            Method::GET if is_bare => self.look_up(&req, origin).await,
            Method::HEAD if is_bare => self.look_up(&req, origin).await,
            _ => self.write_through(&req, body, origin).await,
        };
        self.counts[usize::from(!outcome.is_hit())].fetch_add(1, Ordering::Relaxed);
        with_cache_status(response, outcome)
    }

    async fn look_up<O: Origin>(
        &self,
        req: &KeyedRequest,
        origin: &O,
    ) -> (Response<Body>, CacheStatus) {
        let mut has_waited = false;
        loop {
            let now = clock();
            let row = self.store.get(&req.key);
            let found = match &row {
                Some(Row::Stored(known, _)) => req.find(known),
                _ => None,
            };
            let why = match (&found, &row) {
                (Some(stored), _) => {
                    let (state, left) = (stored.policy.state(now), stored.policy.left(now));
                    let outcome = if has_waited {
                        CacheStatus::Collapsed
                    } else {
                        CacheStatus::Hit { left, is_stand_in: false }
                    };
                    if state != State::Stale
                        && let Some(response) = respond(stored, req, Some(now))
                    {
                        if state == State::Renewable {
                            self.revalidate(req, stored, origin);
                        }
                        return (response, outcome);
                    }
                    Forwarded::Stale
                }
                (None, Some(Row::Bypass(until))) if *until > now => Forwarded::Bypass,
                (None, Some(Row::Stored(..))) => Forwarded::Varies,
                (None, _) => Forwarded::Missing,
            };
            if Control::of(req.fields()).only_if_cached {
                let outcome = CacheStatus::Forwarded { why, status: None, is_stored: false };
                return (text_response(StatusCode::GATEWAY_TIMEOUT, "it isn't stored"), outcome);
            }
            // Responses to HEAD aren't stored, so these requests aren't collapsed.
            if req.parts.method == Method::HEAD {
                return self.pass(req, Body::empty(), origin, (why, found)).await;
            }
            let known = row.as_ref().map_or(Audience::Strangers, Row::audience);
            // Don't collapse: each user may get a different response, at a different time.
            if why == Forwarded::Bypass || known < req.audience {
                let flight = self.store.solo_flight(&req.key);
                return self.fetch(&flight, req, found, why, origin).await;
            }
            match self.store.join_flight(&req.key, row.as_ref()) {
                FlightRole::Leader(flight) => {
                    return self.fetch(&flight, req, found, why, origin).await;
                }
                FlightRole::Changed => {}
                FlightRole::Follower(_) if has_waited => {
                    let flight = self.store.solo_flight(&req.key);
                    return self.fetch(&flight, req, found, why, origin).await;
                }
                FlightRole::Follower(mut receiver) => {
                    // The channel closes when the flight ends.
                    while receiver.changed().await.is_ok() {}
                    let result = receiver.borrow().clone();
                    if let Some(answer) = serve_collapsed(req, result, found, clock()) {
                        return answer;
                    }
                    has_waited = true;
                }
            }
        }
    }

    /// Forwards a request without storing the response. `found` may be served if the origin fails.
    async fn pass<O: Origin>(
        &self,
        req: &KeyedRequest,
        body: Body,
        origin: &O,
        (why, found): (Forwarded, Option<Arc<Stored>>),
    ) -> (Response<Body>, CacheStatus) {
        let answer = origin.fetch(origin_request(req, req.fields().clone(), body)).await;
        let status = answer.as_ref().ok().map(Response::status);
        let outcome = CacheStatus::Forwarded { why, status, is_stored: false };
        let mut response = answer.unwrap_or_else(|error| gateway_error(&error));
        remove_hops(response.headers_mut());
        let fallback = found.filter(|_| has_failed(&response));
        let fallback = fallback.and_then(|stored| serve_stale(&stored, req, clock()));
        fallback.unwrap_or((response, outcome))
    }

    /// Fetches a missing or stale response from the origin, and stores it if allowed.
    async fn fetch<O: Origin>(
        &self,
        flight: &Flight,
        req: &KeyedRequest,
        mut found: Option<Arc<Stored>>,
        mut why: Forwarded,
        origin: &O,
    ) -> (Response<Body>, CacheStatus) {
        if why == Forwarded::Missing {
            found = req.find(&flight.load().await);
            if let Some(stored) = &found {
                let now = clock();
                let outcome =
                    CacheStatus::Hit { left: stored.policy.left(now), is_stand_in: false };
                let is_fresh = stored.policy.state(now) == State::Fresh;
                if let Some(response) = is_fresh.then(|| respond(stored, req, Some(now))).flatten()
                {
                    return (response, outcome);
                }
                why = Forwarded::Stale;
            }
        }
        let request = match flight.is_solo() {
            true => origin_request(req, req.fields().clone(), Body::empty()),
            false => shared_request(req, found.as_deref()),
        };
        let started = clock();
        let answer = origin.fetch(request).await;
        let times = Times { asked: started, came: clock() };
        let status = answer.as_ref().ok().map(Response::status);
        let response = answer.unwrap_or_else(|error| gateway_error(&error));
        if has_failed(&response) {
            flight.notify(FlightOutcome::Failed(response.status()));
            let fallback = found.as_ref().and_then(|stored| serve_stale(stored, req, times.came));
            if let Some(answer) = fallback {
                return answer;
            }
        }
        if status.is_none() {
            return (response, CacheStatus::Forwarded { why, status, is_stored: false });
        }
        // A solo flight sent the client's validators, not those of the stored response.
        let is_unchanged = status == Some(StatusCode::NOT_MODIFIED) && !flight.is_solo();
        let (response, is_stored) = match found.filter(|_| is_unchanged) {
            Some(stored) => match self.freshen(flight, req, &stored, response.headers(), times) {
                Some(answer) => answer,
                // The stored body has turned out to be too large in the meantime.
                None => return self.pass(req, Body::empty(), origin, (why, None)).await,
            },
            None => self.admit(flight, req, response, times),
        };
        (response, CacheStatus::Forwarded { why, status, is_stored })
    }

    /// Updates and serves a stored response that the origin has revalidated. Also returns whether
    /// it is still stored. Returns `None` if its body was discarded.
    fn freshen(
        &self,
        flight: &Flight,
        req: &KeyedRequest,
        stored: &Stored,
        new: &HeaderMap,
        times: Times,
    ) -> Option<(Response<Body>, bool)> {
        let mut stored = stored.clone();
        conditions::freshen(&mut stored.fields, new);
        let control = control(&stored.fields);
        let own = take_private(&mut stored.fields, &control);
        stored.policy =
            Policy::new(stored.status, &stored.fields, &control, times, self.options.defaults);
        stored.audience = Audience::of(&stored.fields, &control, &stored.policy);
        // The current request has no bearing on a response stored for earlier ones.
        let checked = storing::check(
            (&Method::GET, &HeaderMap::new()),
            (stored.status, &stored.fields),
            &control,
            &stored.policy,
        );
        let stored = Arc::new(stored);
        let is_stored = checked.is_ok() && flight.store(stored.clone());
        if checked.is_err() {
            self.store.finalize(flight.key(), &stored.content, (false, None));
        }
        let mut response = respond(&stored, req, None)?;
        response.headers_mut().extend(own);
        Some((response, is_stored))
    }

    /// Stores a response if allowed, and serves it. Also returns whether it was stored.
    fn admit(
        &self,
        flight: &Flight,
        req: &KeyedRequest,
        response: Response<Body>,
        times: Times,
    ) -> (Response<Body>, bool) {
        let (mut parts, body) = response.into_parts();
        remove_hops(&mut parts.headers);
        let control = control(&parts.headers);
        let policy =
            Policy::new(parts.status, &parts.headers, &control, times, self.options.defaults);
        let question = (&req.parts.method, req.fields());
        let check = |status| storing::check(question, (status, &parts.headers), &control, &policy);
        let checked = check(parts.status);
        let audience = Audience::of(&parts.headers, &control, &policy);
        let selection = Selection::new(req.fields(), &parts.headers);
        let len = http_body::Body::size_hint(&body).exact();
        let fits = len.is_none_or(|len| len <= self.options.largest);
        // A body of unknown length is treated as a stream: each client needs its own.
        let is_shareable = !flight.is_solo()
            && len.is_some()
            && storing::is_of_the_moment(parts.status, &parts.headers, &control)
            && matches!(checked, Ok(()) | Err(Uncacheable::Useless));
        if !(checked.is_ok() && selection.is_some() && fits) {
            let whole = check(StatusCode::OK).ok().map(|()| audience);
            record_hint(flight, req, (parts.status, whole), times.came);
        }
        let (true, Some(selection), true) = (checked.is_ok() || is_shareable, selection, fits)
        else {
            let response = Response::from_parts(parts, body);
            return (
                if flight.is_solo() { response } else { apply_conditions(response, req) },
                false,
            );
        };
        let own = take_private(&mut parts.headers, &control);
        let stored = Arc::new(Stored {
            status: parts.status,
            selection,
            spelling: req.spelling.clone(),
            audience,
            policy,
            content: SharedBody::new(true),
            len,
            tags: purge::tags(&parts.headers).into(),
            fields: parts.headers,
            name: None,
        });
        let mut response = respond(&stored, req, None).expect("all of it is still to come");
        response.headers_mut().extend(own);
        let is_stored = checked.is_ok() && flight.store(stored.clone());
        let is_shared = is_shareable && flight.share(&stored);
        if !(is_stored || is_shared) {
            stored.content.release();
        }
        self.fill(flight.key().clone(), stored.content.clone(), (body, is_stored));
        (response, is_stored)
    }

    /// Spawns a task that receives the body, then commits or removes the stored response.
    fn fill(&self, key: Arc<str>, content: Arc<SharedBody>, (body, is_stored): (Body, bool)) {
        let (store, largest) = (self.store.clone(), self.options.largest);
        #[expect(clippy::disallowed_methods, reason = "it ends with the body, or its last reader")]
        tokio::spawn(async move {
            let gone = || store.finalize(&key, &content, (false, None));
            let is_whole = pump(body, &content, (largest, gone)).await;
            let name = match store.disk().filter(|_| is_whole && is_stored) {
                Some(disk) => disk.hold(content.clone()).await,
                None => None,
            };
            store.finalize(&key, &content, (is_whole, name));
        });
    }

    /// Revalidates a stale response in the background while it is being served.
    fn revalidate<O: Origin>(&self, req: &KeyedRequest, stored: &Arc<Stored>, origin: &O) {
        // Do nothing if a revalidation is already in flight.
        let row = self.store.get(&req.key);
        let FlightRole::Leader(flight) = self.store.join_flight(&req.key, row.as_ref()) else {
            return;
        };
        let (cache, origin, stored) = (self.clone(), origin.clone(), stored.clone());
        let mut req = req.clone();
        // The original request may have been a HEAD.
        req.parts.method = Method::GET;
        #[expect(clippy::disallowed_methods, reason = "it ends with the origin's answer")]
        tokio::spawn(async move {
            drop(cache.fetch(&flight, &req, Some(stored), Forwarded::Stale, &origin).await);
        });
    }

    /// Forwards a request that no cache can serve, and invalidates the URLs that it may have
    /// changed (RFC 9111, section 4.4).
    async fn write_through<O: Origin>(
        &self,
        req: &KeyedRequest,
        body: Body,
        origin: &O,
    ) -> (Response<Body>, CacheStatus) {
        let method = &req.parts.method;
        let started = clock();
        let (response, outcome) = self.pass(req, body, origin, (Forwarded::Method, None)).await;
        let status = response.status();
        if method.is_safe() || !(status.is_success() || status.is_redirection()) {
            return (response, outcome);
        }
        let mut changed = vec![req.key.to_string()];
        for name in [header::LOCATION, header::CONTENT_LOCATION] {
            let location = response.headers().get(name).and_then(|location| location.to_str().ok());
            changed.extend(location.and_then(|location| resolve(&req.key, location)));
        }
        for address in changed {
            self.purge(&Purge { scope: Scope::Address(address), is_soft: false });
        }
        let location = response.headers().get(header::CONTENT_LOCATION);
        let is_of_itself =
            location.and_then(|location| location.to_str().ok()).is_some_and(|location| {
                resolve(&req.key, location).is_some_and(|location| normal(&location) == req.key[..])
            });
        if is_of_itself
            && method == Method::POST
            && let FlightRole::Leader(flight) = self.store.join_flight(&req.key, None)
        {
            let times = Times { asked: started, came: clock() };
            let (response, is_stored) = self.admit(&flight, req, response, times);
            let why = Forwarded::Method;
            return (response, CacheStatus::Forwarded { why, status: Some(status), is_stored });
        }
        (response, outcome)
    }
}

/// Returns the directives that apply to this cache.
pub(crate) fn control(fields: &HeaderMap) -> Control {
    Control::targeted(fields).unwrap_or_else(|| Control::of(fields))
}

/// Removes the headers meant only for the requester: cookies and those marked private.
fn take_private(fields: &mut HeaderMap, control: &Control) -> Vec<(HeaderName, HeaderValue)> {
    let mut own = Vec::new();
    for name in control.hidden.iter().chain([&header::SET_COOKIE]) {
        if let Entry::Occupied(entry) = fields.entry(name) {
            let (name, values) = entry.remove_entry_mult();
            own.extend(values.map(|value| (name.clone(), value)));
        }
    }
    own
}

/// Records a hint for a URL whose response wasn't stored. The response may be partial: `whole` is
/// the audience for which the full response could be stored.
fn record_hint(
    flight: &Flight,
    req: &KeyedRequest,
    (status, whole): (StatusCode, Option<Audience>),
    now: SystemTime,
) {
    let is_part = matches!(status, StatusCode::PARTIAL_CONTENT | StatusCode::NOT_MODIFIED);
    // If this request made the response uncacheable, others may still get a cacheable one.
    let is_own =
        req.parts.method != Method::GET || flight.is_solo() && req.audience > Audience::Strangers;
    match whole.filter(|_| is_part) {
        Some(audience) => flight.set_hint(Row::Partial(audience)),
        None if is_own || status.is_server_error() => {}
        None => flight.set_hint(Row::Bypass(now + BYPASS_TTL)),
    }
}

/// Reads a body until it ends or has no readers, and returns whether it is complete and may be
/// retained. For an oversized body, calls `gone` before discarding any bytes.
async fn pump(
    mut body: Body,
    content: &Arc<SharedBody>,
    (largest, gone): (u64, impl Fn()),
) -> bool {
    let mut is_retained = true;
    loop {
        match body.frame().await {
            None => {
                content.end(Ok(()));
                return is_retained;
            }
            Some(Err(error)) => {
                content.end(Err(&error));
                return false;
            }
            Some(Ok(frame)) => {
                let Ok(bytes) = frame.into_data() else { continue };
                match content.push(bytes).await {
                    Ok(len) if is_retained && len > largest => {
                        is_retained = false;
                        gone();
                        content.release();
                    }
                    Ok(_) => {}
                    Err(_) => return false,
                }
            }
        }
    }
}
