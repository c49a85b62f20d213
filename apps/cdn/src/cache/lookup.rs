//! Request handling: serve a stored response, wait for another request, or fetch from the origin.

use std::{
    sync::Arc,
    time::{Duration, SystemTime},
};

use http::{Method, Response, StatusCode, header};

use super::{
    EdgeCache,
    handover::Handover,
    request::{KeyedRequest, origin_request, shared_request},
    response::{
        Source, apply_range, gateway_error, has_failed, respond, serve_collapsed, serve_stale,
        text_response,
    },
};
use crate::{
    body::{Body, Failure},
    clock::clock,
    origin::{HeadOnly, Origin, OwnContent, TimedOut},
    purge::{Purge, Scope, normal_address},
    rules::{
        addresses::normal,
        control::Control,
        fields::remove_hops,
        freshness::{State, Times, is_reload},
        status::{CacheStatus, Forwarded},
        storing::Audience,
    },
    store::{Flight, FlightOutcome, FlightRole, NO_FLIGHT, Row, Stored},
};

/// Timeout for the origin when a stale response is available as a fallback.
const STALE_TIMEOUT: Duration = Duration::from_secs(30);

type Answer = (Response<Body>, CacheStatus);

impl EdgeCache {
    pub(super) async fn serve<O: Origin>(
        &self,
        req: &KeyedRequest,
        body: Body,
        origin: &O,
    ) -> Answer {
        // The body isn't part of the cache key, but could still affect the response.
        if !(req.is_plain_read() && http_body::Body::is_end_stream(&body)) {
            return Box::pin(self.write_through(req, body, origin)).await;
        }
        let (mut response, outcome) = self.look_up(req, origin).await;
        let sliced = response.extensions().get().and_then(|Source(stored, part)| {
            Some(((stored.clone(), stored.slices?), part.clone())).filter(|_| !part.is_empty())
        });
        let Some((head, part)) = sliced else { return (response, outcome) };
        let why = Forwarded::Missing;
        match Box::pin(self.read_slices(head, part, req, origin)).await {
            Ok((body, is_hit)) => {
                *response.body_mut() = body;
                let status = Some(StatusCode::PARTIAL_CONTENT);
                let miss = CacheStatus::Forwarded { why, status, is_stored: true };
                (response, if is_hit { outcome } else { miss })
            }
            Err(_) => Box::pin(self.pass(req, Body::empty(), origin, (why, None))).await,
        }
    }

    async fn look_up<O: Origin>(&self, req: &KeyedRequest, origin: &O) -> Answer {
        let mut has_waited = false;
        loop {
            let now = clock();
            let row = self.store.get(&req.key);
            let found = match &row {
                Some(Row::Stored(known, _)) => req.find(known),
                _ => None,
            };
            let why = match (&found, &row) {
                (Some(stored), _) => match self.hit(req, stored, origin, (now, has_waited)) {
                    Some(answer) => return answer,
                    None => Forwarded::Stale,
                },
                (None, Some(Row::Bypass(until))) if *until > now => Forwarded::Bypass,
                (None, Some(Row::Stored(..))) => Forwarded::Varies,
                (None, _) => Forwarded::Missing,
            };
            if Control::of(req.fields()).only_if_cached {
                let outcome = CacheStatus::Forwarded { why, status: None, is_stored: false };
                return (
                    text_response(
                        StatusCode::GATEWAY_TIMEOUT,
                        "the response is not cached, and the request specifies only-if-cached",
                    ),
                    outcome,
                );
            }
            // Responses to HEAD aren't stored, so these requests aren't collapsed.
            if req.parts.method == Method::HEAD {
                return Box::pin(self.pass(req, Body::empty(), origin, (why, found))).await;
            }
            let known = row.as_ref().map_or(Audience::Strangers, Row::audience);
            let is_small = matches!(row, Some(Row::Partial(_)));
            // Don't collapse: each user may get a different response, at a different time.
            let flight = if why == Forwarded::Bypass || known < req.audience {
                self.store.solo_flight(&req.key)
            } else {
                match self.store.join_flight(&req.key, row.as_ref()) {
                    FlightRole::Leader(flight) => flight,
                    FlightRole::Changed => continue,
                    // Wait a second time only if a partial response has shown that the full
                    // response is storable.
                    FlightRole::Follower(_) if has_waited && !is_small => {
                        self.store.solo_flight(&req.key)
                    }
                    FlightRole::Follower(follower) => {
                        let result = follower.outcome().await;
                        if let Some(answer) = serve_collapsed(req, result, found, clock()) {
                            return answer;
                        }
                        has_waited = true;
                        continue;
                    }
                }
            };
            return self.lead(flight, req, (why, found), is_small, origin).await;
        }
    }

    /// Serves a miss by fetching the response. If the client disconnects, the fetch continues for
    /// the waiting requests.
    fn lead<O: Origin>(
        &self,
        flight: Flight,
        req: &KeyedRequest,
        known: (Forwarded, Option<Arc<Stored>>),
        is_small: bool,
        origin: &O,
    ) -> Handover<Answer> {
        let store = self.store.clone();
        let key = req.key.clone();
        let id = flight.id();
        let cache = self.clone();
        let req = req.clone();
        let origin = origin.clone();
        Handover::new(
            async move { cache.load_or_fetch(&flight, &req, known, is_small, &origin).await },
            move || id.is_some_and(|id| store.has_followers(&key, id)),
        )
    }

    /// Serves a stored response if it is fresh enough.
    fn hit<O: Origin>(
        &self,
        req: &KeyedRequest,
        stored: &Arc<Stored>,
        origin: &O,
        (now, has_waited): (SystemTime, bool),
    ) -> Option<Answer> {
        // A reload that has already waited for the origin needs no further revalidation.
        let state = if has_waited { stored.policy.state(now) } else { state_for(req, stored, now) };
        let response = (state != State::Stale).then(|| respond(stored, req, Some(now)))??;
        if state == State::Renewable {
            self.revalidate(req, stored, origin);
        }
        let hit = CacheStatus::Hit { left: stored.policy.left(now), is_stand_in: false };
        Some((response, if has_waited { CacheStatus::Collapsed } else { hit }))
    }

    /// Forwards a request without storing the response. `found` may be served if the origin fails.
    async fn pass<O: Origin>(
        &self,
        req: &KeyedRequest,
        body: Body,
        origin: &O,
        (why, found): (Forwarded, Option<Arc<Stored>>),
    ) -> Answer {
        let answer = origin.fetch(origin_request(req, req.fields().clone(), body)).await;
        let status = answer.as_ref().ok().map(Response::status);
        let outcome = CacheStatus::Forwarded { why, status, is_stored: false };
        let mut response = answer.unwrap_or_else(|error| gateway_error(&error));
        if status != Some(StatusCode::SWITCHING_PROTOCOLS) {
            remove_hops(response.headers_mut());
        }
        let fallback = found.filter(|_| has_failed(&response));
        let fallback = fallback.and_then(|stored| serve_stale(&stored, req, clock()));
        fallback.unwrap_or((response, outcome))
    }

    /// Serves a miss from the disk, or else from the origin. `is_small` means that the whole body
    /// is known to fit in one row.
    async fn load_or_fetch<O: Origin>(
        &self,
        flight: &Flight,
        req: &KeyedRequest,
        (mut why, mut found): (Forwarded, Option<Arc<Stored>>),
        is_small: bool,
        origin: &O,
    ) -> Answer {
        if why == Forwarded::Missing {
            found = req.find(&flight.load().await);
            if let Some(stored) = &found {
                let now = clock();
                let is_fresh = state_for(req, stored, now) == State::Fresh;
                if let Some(response) = is_fresh.then(|| respond(stored, req, Some(now))).flatten()
                {
                    let left = stored.policy.left(now);
                    return (response, CacheStatus::Hit { left, is_stand_in: false });
                }
                why = Forwarded::Stale;
            }
        }
        // A body of unknown size may be a large video, so fetch only the requested range.
        let keeps_range = found.as_ref().map_or(!is_small, |stored| stored.slices.is_some());
        let (response, outcome) = self.fetch(flight, req, (why, found), keeps_range, origin).await;
        let is_more_than_wanted = !(keeps_range || flight.is_solo())
            && req.fields().contains_key(header::RANGE)
            && response.extensions().get::<Source>().is_none();
        (if is_more_than_wanted { apply_range(response, req) } else { response }, outcome)
    }

    /// Fetches a missing or stale response from the origin, and stores it if allowed.
    async fn fetch<O: Origin>(
        &self,
        flight: &Flight,
        req: &KeyedRequest,
        (why, found): (Forwarded, Option<Arc<Stored>>),
        keeps_range: bool,
        origin: &O,
    ) -> Answer {
        // A body that is still arriving may never end, so a 304 must not renew it.
        let found = found.filter(|stored| stored.is_complete());
        let request = match flight.id() {
            None => {
                let mut request = origin_request(req, req.fields().clone(), Body::empty());
                // Asking other caches costs a round trip, which would be wasted on private pages.
                if why == Forwarded::Missing && req.is_for_an_asset() {
                    request.extensions_mut().insert(req.lookup(NO_FLIGHT, None));
                }
                request
            }
            Some(id) => {
                let mut request = shared_request(req, found.as_deref(), keeps_range);
                // Other caches can't help with a response that must be revalidated on every use.
                if found.as_ref().is_none_or(|stored| stored.policy.is_of_use()) {
                    request.extensions_mut().insert(req.lookup(id, None));
                }
                request
            }
        };
        let started = clock();
        let answer = unless_late(origin.fetch(request), found.as_deref()).await;
        let times = Times { asked: started, came: clock() };
        let status = answer.as_ref().ok().map(Response::status);
        let response = answer.unwrap_or_else(|error| gateway_error(&error));
        if has_failed(&response) && response.extensions().get::<OwnContent>().is_none() {
            flight.notify(FlightOutcome::Failed(response.status()));
            let fallback = found.as_ref().and_then(|stored| serve_stale(stored, req, times.came));
            if let Some(answer) = fallback {
                return answer;
            }
        }
        let Some(code) = status else {
            return (response, CacheStatus::Forwarded { why, status, is_stored: false });
        };
        // A fetch that wasn't collapsed sent the client's validators, not those of the stored
        // response.
        let (response, is_stored) = match found.filter(|_| !flight.is_solo()) {
            Some(stored) if code == StatusCode::NOT_MODIFIED => {
                let renewed = self.freshen(flight, req, &stored, response.headers(), times);
                renewed.unwrap_or_else(|| {
                    (gateway_error(&"the cached body is no longer available".into()), false)
                })
            }
            found => {
                let admitted = self.admit(flight, req, response, times);
                // If a reload finds the page gone, the cached copy must not be served to the next
                // visitor.
                if let Some(old) = found.filter(|_| !matches!(code.as_u16(), 416 | 429 | 500..)) {
                    self.store.finalize(flight.key(), &old.content, (false, None));
                }
                // Another edge returned an unusable head, and the origin hasn't been tried yet.
                if admitted.0.extensions().get::<HeadOnly>().is_some() {
                    return self.pass(req, Body::empty(), origin, (why, None)).await;
                }
                admitted
            }
        };
        (response, CacheStatus::Forwarded { why, status, is_stored })
    }

    /// Revalidates a stale response in the background while it is being served.
    fn revalidate<O: Origin>(&self, req: &KeyedRequest, stored: &Arc<Stored>, origin: &O) {
        // Do nothing if a revalidation is already in flight.
        let row = self.store.get(&req.key);
        let FlightRole::Leader(flight) = self.store.join_flight(&req.key, row.as_ref()) else {
            return;
        };
        let cache = self.clone();
        let origin = origin.clone();
        let stored = stored.clone();
        let mut req = req.clone();
        // The original request may have been a HEAD.
        req.parts.method = Method::GET;
        #[expect(clippy::disallowed_methods, reason = "the task ends with the origin's response")]
        tokio::spawn(async move {
            drop(
                cache.fetch(&flight, &req, (Forwarded::Stale, Some(stored)), false, &origin).await,
            );
        });
    }

    /// Forwards a request that no cache can serve, and invalidates the URLs that it may have
    /// changed (RFC 9111, section 4.4).
    async fn write_through<O: Origin>(&self, req: &KeyedRequest, body: Body, origin: &O) -> Answer {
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
            let address = location.and_then(|location| req.resolve(location));
            changed.extend(address.map(|address| normal_address(&address)));
        }
        for address in &changed {
            self.purge(&Purge { scope: Scope::Address(address.clone()), is_soft: false });
        }
        origin.after_write(&changed).await;
        let location = response.headers().get(header::CONTENT_LOCATION);
        let is_of_itself =
            location.and_then(|location| location.to_str().ok()).is_some_and(|location| {
                req.resolve(location).is_some_and(|location| normal(&location) == req.key[..])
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

/// Returns a stored response's freshness for a request.
fn state_for(req: &KeyedRequest, stored: &Stored, now: SystemTime) -> State {
    let is_reload = is_reload(req.fields(), &stored.fields, stored.policy.age(now));
    if is_reload { State::Stale } else { stored.policy.state(now) }
}

/// Awaits the origin, with a short timeout if `found` can be served stale instead.
async fn unless_late(
    answer: impl Future<Output = Result<Response<Body>, Failure>>,
    found: Option<&Stored>,
) -> Result<Response<Body>, Failure> {
    if !found.is_some_and(|stored| stored.may_serve_stale(clock() + STALE_TIMEOUT)) {
        return answer.await;
    }
    let answer = tokio::time::timeout(STALE_TIMEOUT, answer).await;
    answer.unwrap_or_else(|_| Err(TimedOut { after: STALE_TIMEOUT }.into()))
}
