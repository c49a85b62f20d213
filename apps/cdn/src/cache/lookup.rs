//! The road of a request: a response from memory or disk, from another request's fetch, or from its
//! own. Then its preconditions are evaluated, and a sliced body is attached.

use std::{sync::Arc, time::SystemTime};

use http::{Method, Response, StatusCode, header};

use super::{
    EdgeCache,
    conditions::{Evaluated, apply_conditions, is_other_version},
    handover::Handover,
    request::{KeyedRequest, origin_request},
    response::{
        Answer, Source, apply_range, gateway_error, has_failed, respond, serve_collapsed,
        serve_stale, text_response,
    },
};
use crate::{
    body::{Body, Feed},
    clock::clock,
    origin::Origin,
    purge::{Purge, Scope, normal_address},
    rules::{
        addresses::normal,
        control::Control,
        fields::remove_hops,
        freshness::{State, Times, is_reload},
        status::{CacheStatus, Forwarded},
        storing::Audience,
    },
    store::{Flight, FlightOutcome, FlightRole, Row, Stored},
};

/// Maximum number of fetches that a request waits for in vain before it makes its own.
const MAX_WAITS: usize = 3;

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
        let pass = |why| Box::pin(self.pass(req, Body::empty(), origin, (why, None)));
        let (mut response, mut outcome) = match req.placement.is_bypassed {
            true => pass(Forwarded::Bypass).await,
            false => self.look_up(req, origin).await,
        };
        // Only the origin knows whether the client's version is the older one.
        if is_other_version(&response, req) && !req.placement.is_bypassed {
            (response, outcome) = pass(Forwarded::Stale).await;
        }
        let mut response = apply_conditions(response, req);
        let sliced = response.extensions().get().and_then(|Source(stored, part)| {
            Some(((stored.clone(), stored.slices?), part.clone())).filter(|_| !part.is_empty())
        });
        let Some((head, part)) = sliced else { return (response, outcome) };
        let why = Forwarded::Missing;
        match Box::pin(self.read_slices(head, part, req, origin)).await {
            Ok((body, is_hit)) => {
                *response.body_mut() = body;
                response.extensions_mut().remove::<Option<Arc<Feed>>>();
                let status = Some(StatusCode::PARTIAL_CONTENT);
                let miss = CacheStatus::Forwarded { why, status, is_stored: true };
                (response, if is_hit || !outcome.is_hit() { outcome } else { miss })
            }
            Err(_) => {
                let (response, outcome) = pass(why).await;
                (apply_conditions(response, req), outcome)
            }
        }
    }

    async fn look_up<O: Origin>(&self, req: &KeyedRequest, origin: &O) -> Answer {
        let mut waits = 0;
        let mut is_worth_waiting = true;
        let mut changes = 0;
        loop {
            let row = self.store.find(&req.keys).await;
            let now = clock();
            let found = row.as_ref().and_then(|row| req.find(row.responses()));
            let why = match (&found, &row) {
                (Some(stored), _) => match self.hit(req, stored, origin, (now, waits > 0)) {
                    Some(answer) => return answer,
                    None => Forwarded::Stale,
                },
                (None, Some(Row::Bypass(until))) if *until > now => Forwarded::Bypass,
                (None, Some(Row::Stored(_))) => Forwarded::Varies,
                (None, _) => Forwarded::Missing,
            };
            if Control::of(req.fields()).only_if_cached {
                let text = "the response is not cached, and the request specifies only-if-cached";
                let outcome = CacheStatus::Forwarded { why, status: None, is_stored: false };
                return (text_response(StatusCode::GATEWAY_TIMEOUT, text), outcome);
            }
            // Responses to HEAD aren't stored, so these requests aren't collapsed.
            if req.parts.method == Method::HEAD {
                return Box::pin(self.pass(req, Body::empty(), origin, (why, found))).await;
            }
            let known = row.as_ref().map_or(Audience::Strangers, Row::audience);
            let known = known.max(req.placement.shared_with.unwrap_or(known));
            let is_small = matches!(row, Some(Row::Partial(_)));
            // Don't collapse: each user may get a different response, at a different time.
            let flight = if why == Forwarded::Bypass || known < req.audience {
                self.store.solo_flight(&req.keys.address)
            } else {
                match self.store.join_flight(&req.keys, req.variant(row.as_ref()), row.as_ref()) {
                    FlightRole::Leader(flight) => flight,
                    FlightRole::Changed if changes < MAX_WAITS => {
                        changes += 1;
                        continue;
                    }
                    FlightRole::Changed => self.store.solo_flight(&req.keys.address),
                    // Wait again only if the URL has proved to be storable.
                    FlightRole::Follower(_)
                        if waits >= MAX_WAITS || !(is_worth_waiting || is_small) =>
                    {
                        self.store.solo_flight(&req.keys.address)
                    }
                    FlightRole::Follower(follower) => {
                        let outcome = follower.outcome().await;
                        if let Some(answer) = serve_collapsed(req, &outcome, found, clock()) {
                            return answer;
                        }
                        waits += 1;
                        is_worth_waiting =
                            matches!(outcome, FlightOutcome::Purged | FlightOutcome::Stored(_));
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
        let key = req.keys.address.clone();
        let id = flight.id();
        let cache = self.clone();
        let req = req.clone();
        let origin = origin.clone();
        Handover::new(
            async move { cache.fetch_wanted(&flight, &req, known, is_small, &origin).await },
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
        let is_reload = !has_waited && reloads(req, stored, now);
        let state = if is_reload { State::Stale } else { stored.policy.state(now) };
        if state != State::Fresh && stored.is_arriving(now) && !reloads(req, stored, now) {
            let joined = respond(stored, req, Some(now))?;
            return Some((joined, CacheStatus::Collapsed));
        }
        let response = (state != State::Stale).then(|| respond(stored, req, Some(now)))??;
        if state == State::Renewable {
            self.revalidate(req, stored, origin);
        }
        let hit = CacheStatus::Hit { left: stored.policy.left(now), is_stand_in: false };
        Some((response, if has_waited { CacheStatus::Collapsed } else { hit }))
    }

    /// Forwards a request without storing the response. `found` may be served if the origin fails.
    pub(super) async fn pass<O: Origin>(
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
        response.extensions_mut().insert(Evaluated);
        let fallback = found.filter(|_| has_failed(&response));
        let fallback = fallback.and_then(|stored| serve_stale(&stored, req, clock()));
        fallback.unwrap_or((response, outcome))
    }

    /// Fetches a response, or the client's part of it. `is_small` means that the whole body is
    /// known to fit in one row.
    async fn fetch_wanted<O: Origin>(
        &self,
        flight: &Flight,
        req: &KeyedRequest,
        (why, found): (Forwarded, Option<Arc<Stored>>),
        is_small: bool,
        origin: &O,
    ) -> Answer {
        // A body of unknown size may be a large video, so fetch only the requested range.
        let keeps_range = found.as_ref().map_or(!is_small, |stored| stored.slices.is_some());
        let (response, outcome) = self.fetch(flight, req, (why, found), keeps_range, origin).await;
        let is_more_than_wanted = !(keeps_range || flight.is_solo())
            && req.fields().contains_key(header::RANGE)
            && response.extensions().get::<Source>().is_none();
        (if is_more_than_wanted { apply_range(response, req) } else { response }, outcome)
    }

    /// Revalidates a stale response in the background while it is being served.
    fn revalidate<O: Origin>(&self, req: &KeyedRequest, stored: &Arc<Stored>, origin: &O) {
        // Do nothing if a revalidation is already in flight.
        let row = self.store.get(&req.keys);
        let variant = req.variant(row.as_ref());
        let FlightRole::Leader(flight) = self.store.join_flight(&req.keys, variant, row.as_ref())
        else {
            return;
        };
        let cache = self.clone();
        let origin = origin.clone();
        let stored = stored.clone();
        let mut req = req.clone();
        // The original request may have been a HEAD.
        req.parts.method = Method::GET;
        #[expect(clippy::disallowed_methods, reason = "the task ends with the origin's response")]
        aether_task::spawn(async move {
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
        let mut changed = vec![req.keys.address.to_string()];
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
                req.resolve(location).is_some_and(|location| normal(&location) == *req.keys.address)
            });
        if is_of_itself
            && method == Method::POST
            && !req.placement.is_bypassed
            && let FlightRole::Leader(flight) =
                self.store.join_flight(&req.keys, req.variant(None), None)
        {
            let times = Times { asked: started, came: clock() };
            let (response, is_stored) = self.admit(&flight, req, response, times);
            let why = Forwarded::Method;
            return (response, CacheStatus::Forwarded { why, status: Some(status), is_stored });
        }
        (response, outcome)
    }
}

fn reloads(req: &KeyedRequest, stored: &Stored, now: SystemTime) -> bool {
    is_reload(req.fields(), &stored.fields, stored.policy.age(now))
}
