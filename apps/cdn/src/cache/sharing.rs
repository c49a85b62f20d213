//! Answers to other caches' lookups. They come only from responses that are stored or already in
//! flight: this cache never contacts the origin on another cache's behalf.

use std::{ops::Range, slice, sync::Arc, time::SystemTime};

use http::{Response, StatusCode, header, request::Parts};

use super::{
    EdgeCache,
    admission::BYPASS_TTL,
    conditions::apply_conditions,
    derived::Made,
    request::{KeyedRequest, Lookup},
    response::{respond, serve_failure, with_cache_status},
};
use crate::{
    body::Body,
    clock::clock,
    keys::{self, RowKeys},
    origin::Born,
    rules::{
        freshness::{State, is_reload},
        status::CacheStatus,
    },
    store::{FlightId, FlightOutcome, Row, Stored},
};

/// A cache's answer to another cache's lookup.
#[derive(Debug)]
pub(crate) enum Offer {
    /// A response that is fresh, that the lookup has waited for, or whose body is still arriving.
    Copy(Response<Body>),
    /// The head of such a response that is stored in slices, and the length of its body.
    Head(Response<Body>, u64),
    /// The error response of the fetch that the lookup waited for.
    Failed(Response<Body>),
    /// The URL's last response could not be stored.
    Uncacheable,
    /// This cache has no fresh response, so caches that fetched it earlier have none either.
    Stale,
    /// This cache lacks the variant or slice, but caches that fetched the URL earlier may have it.
    Other,
}

impl EdgeCache {
    /// Answers another cache's lookup, after waiting for the local fetch that the lookup refers to.
    pub(crate) async fn offer(&self, parts: Parts, lookup: &Lookup) -> Offer {
        let mut req = KeyedRequest::of_lookup(parts, lookup);
        if let Some(slice) = &lookup.slice {
            let offered = self.offer_slice(&req, slice, lookup.flight).await;
            return offered.map_or(Offer::Other, Offer::Copy);
        }
        if lookup.accepts_stale {
            return self.offer_stale(&mut req).await.unwrap_or(Offer::Other);
        }
        let asked = clock();
        // Subscribe to the fetch before reading the store, so that its completion can't be missed.
        let follower = self.store.follow(&req.keys.address, lookup.flight);
        let offer = self.offer_stored(&mut req, false).await;
        let Some(follower) = follower.filter(|_| matches!(offer, Offer::Stale | Offer::Other))
        else {
            return offer;
        };
        match follower.outcome().await {
            // A failure from before the lookup could be handed round for ever.
            FlightOutcome::Failed(failure) if failure.at < asked => Offer::Stale,
            FlightOutcome::Failed(failure) => {
                let mut response = serve_failure(&failure, &req);
                response.extensions_mut().insert(Born(failure.at));
                Offer::Failed(response)
            }
            FlightOutcome::Stored(stored) if req.find(slice::from_ref(&stored)).is_some() => {
                offer_copy(&mut req, &stored, clock())
            }
            _ => self.offer_stored(&mut req, true).await,
        }
    }

    async fn offer_stored(&self, req: &mut KeyedRequest, has_waited: bool) -> Offer {
        let row = self.store.find(&req.keys).await;
        let now = clock();
        if matches!(row, Some(Row::Bypass(until)) if until > now) {
            return Offer::Uncacheable;
        }
        let known = row.as_ref().map_or(&[][..], Row::responses);
        let is_fresh = |stored: &Arc<Stored>| {
            stored.policy.state(now) == State::Fresh || stored.is_arriving(now)
        };
        let Some(stored) = req.find(known) else {
            let has_others = known.iter().any(is_fresh) || known.is_empty() && !has_waited;
            return if has_others { Offer::Other } else { Offer::Stale };
        };
        let is_reload = is_reload(req.fields(), &stored.fields, stored.policy.age(now));
        if !is_fresh(&stored) || is_reload && !has_waited {
            return Offer::Stale;
        }
        offer_copy(req, &stored, now)
    }

    /// Returns a response that may stand in for a failing origin.
    async fn offer_stale(&self, req: &mut KeyedRequest) -> Option<Offer> {
        let stored = req.find(self.store.find(&req.keys).await?.responses())?;
        let now = clock();
        (stored.is_complete() && stored.may_serve_stale(now)).then(|| offer_copy(req, &stored, now))
    }

    /// Returns a slice of any version of the file. The requesting cache checks the version.
    async fn offer_slice(
        &self,
        req: &KeyedRequest,
        slice: &Range<u64>,
        flight: FlightId,
    ) -> Option<Response<Body>> {
        let head = req.find(self.store.find(&req.keys).await?.responses())?;
        let mut response = respond(&head, req, Some(clock()))?;
        let Some(slices) = head.slices else { return Some(response) };
        let number = slice.start / slices.each;
        (slice.start < slices.total && slices.range(number) == *slice).then_some(())?;
        let key = keys::derived(&head.key, head.generation, number);
        if let Some(follower) = self.store.follow(&key, flight) {
            follower.outcome().await;
        }
        let end = Some(slice.end - slice.start);
        *response.body_mut() = match self.store.find(&RowKeys::of(&key)).await {
            Some(row) => row.responses().first()?.content.read(0, end)?,
            // The other cache's client may be ahead of this one's.
            None => {
                let made = Made { body: head.feed.upgrade()?.take(slice.clone())?, backing: None };
                self.store_derived(&self.store.solo_flight(&key), (&head, key), made, (0, end))
            }
        };
        Some(response)
    }

    /// Makes the requests that are waiting for a lookup go directly to the origin, because another
    /// cache found the URL uncacheable.
    pub(crate) fn bypass(&self, lookup: &Lookup) {
        let keys = RowKeys::new(lookup.key[..].into(), lookup.base.as_deref());
        self.store.set_hint(&keys.own, Row::Bypass(clock() + BYPASS_TTL));
        self.store.dismiss(&keys.address, lookup.flight);
    }
}

fn offer_copy(req: &mut KeyedRequest, stored: &Arc<Stored>, now: SystemTime) -> Offer {
    if stored.slices.is_some() {
        req.parts.headers.remove(header::RANGE);
    }
    let Some(response) = respond(stored, req, Some(now)) else { return Offer::Stale };
    let hit = CacheStatus::Hit { left: stored.policy.left(now), is_stand_in: false };
    let mut response = with_cache_status(apply_conditions(response, req), hit, None);
    response.extensions_mut().insert(Born(stored.policy.born()));
    match stored.slices.filter(|_| response.status() == StatusCode::OK) {
        Some(slices) => Offer::Head(response, slices.total),
        None => Offer::Copy(response),
    }
}
