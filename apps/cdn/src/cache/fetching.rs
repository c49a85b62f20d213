//! A fetch from the origin, and what becomes of its response.

use std::{sync::Arc, time::Duration};

use futures::future::BoxFuture;
use http::{Request, Response, StatusCode};
use tokio::time::timeout;

use super::{
    EdgeCache,
    conditions::Evaluated,
    request::{KeyedRequest, Lookup, origin_request, shared_request},
    response::{Answer, gateway_error, has_failed, serve_stale},
};
use crate::{
    body::{Body, Failure},
    clock::clock,
    origin::{HeadOnly, Origin, OwnContent, TimedOut},
    rules::{
        freshness::Times,
        status::{CacheStatus, Forwarded},
    },
    store::{Flight, NO_FLIGHT, Stored},
};

/// How long requests wait for the origin when a stale response is available as a fallback.
const STALE_TIMEOUT: Duration = Duration::from_secs(if cfg!(test) { 1 } else { 30 });
/// How much longer that fetch goes on, so that a slow origin still renews the response.
const LATE_TIMEOUT: Duration = Duration::from_secs(270);

type Fetched = Result<Response<Body>, Failure>;

impl EdgeCache {
    /// Fetches a missing or stale response from the origin, and stores it if allowed.
    pub(super) async fn fetch<O: Origin>(
        &self,
        flight: &Flight,
        req: &KeyedRequest,
        (why, found): (Forwarded, Option<Arc<Stored>>),
        keeps_range: bool,
        origin: &O,
    ) -> Answer {
        let request = request_for(flight, req, (why, found.as_deref()), keeps_range);
        let found = found.filter(|stored| stored.is_complete());
        let asked = clock();
        let answer = match &found {
            Some(stale) if stale.may_serve_stale(asked + STALE_TIMEOUT) => {
                let origin = origin.clone();
                let pending = Box::pin(async move { origin.fetch(request).await });
                self.unless_late(pending, flight, req, stale).await
            }
            _ => origin.fetch(request).await,
        };
        let times = Times { asked, came: clock() };
        let status = answer.as_ref().ok().map(Response::status);
        let mut response = answer.unwrap_or_else(|error| gateway_error(&error));
        if flight.is_solo() {
            response.extensions_mut().insert(Evaluated);
        }
        if has_failed(&response) && response.extensions().get::<OwnContent>().is_none() {
            response = self.share_failure(flight, req, response, times);
            let fallback = found.as_ref().and_then(|stored| serve_stale(stored, req, times.came));
            if let Some(answer) = fallback {
                return answer;
            }
        }
        if status.is_none() {
            return (response, CacheStatus::Forwarded { why, status, is_stored: false });
        }
        // A fetch that wasn't collapsed sent the client's validators, not those of the stored
        // response.
        let found = found.filter(|_| !flight.is_solo());
        let (response, is_stored) = self.accept(flight, req, found, response, times);
        // Another edge returned an unusable head, and the origin hasn't been tried yet.
        if response.extensions().get::<HeadOnly>().is_some() {
            return self.pass(req, Body::empty(), origin, (why, None)).await;
        }
        (response, CacheStatus::Forwarded { why, status, is_stored })
    }

    /// Renews or replaces `found` by the origin's response. Also returns whether that was stored.
    fn accept(
        &self,
        flight: &Flight,
        req: &KeyedRequest,
        found: Option<Arc<Stored>>,
        response: Response<Body>,
        times: Times,
    ) -> (Response<Body>, bool) {
        let status = response.status();
        if let Some(stored) = found.as_ref().filter(|_| status == StatusCode::NOT_MODIFIED) {
            let renewed = self.freshen(flight, req, stored, &response.into_parts().0, times);
            return renewed.unwrap_or_else(|| {
                (gateway_error(&"the cached body is no longer available".into()), false)
            });
        }
        let admitted = self.admit(flight, req, response, times);
        // If a reload finds the page gone, the cached copy must not be served to the next visitor.
        if let Some(old) = found.filter(|_| !matches!(status.as_u16(), 416 | 429 | 500..)) {
            self.store.discard(&old);
        }
        admitted
    }

    /// Awaits the origin for a short time, since `stale` can be served instead. A response that
    /// comes later is still stored, unless another has replaced `stale` by then.
    async fn unless_late(
        &self,
        mut pending: BoxFuture<'static, Fetched>,
        flight: &Flight,
        req: &KeyedRequest,
        stale: &Arc<Stored>,
    ) -> Fetched {
        let asked = clock();
        if let Ok(answer) = timeout(STALE_TIMEOUT, &mut pending).await {
            return answer;
        }
        if !flight.is_solo() {
            let flight = flight.without_waiters();
            let cache = self.clone();
            let req = req.clone();
            let stale = stale.clone();
            #[expect(clippy::disallowed_methods, reason = "the task ends with the timeout")]
            aether_task::spawn(async move {
                let Ok(Ok(response)) = timeout(LATE_TIMEOUT, pending).await else { return };
                let Some(row) = cache.store.get(&req.keys) else { return };
                let is_current = row.responses().iter().any(|other| Arc::ptr_eq(other, &stale));
                if is_current && !has_failed(&response) {
                    let times = Times { asked, came: clock() };
                    cache.accept(&flight, &req, Some(stale), response, times);
                }
            });
        }
        Err(TimedOut { after: STALE_TIMEOUT }.into())
    }
}

/// Builds a flight's request, with a lookup if other caches may have the response.
fn request_for(
    flight: &Flight,
    req: &KeyedRequest,
    (why, found): (Forwarded, Option<&Stored>),
    keeps_range: bool,
) -> Request<Body> {
    let Some(id) = flight.id() else {
        let mut request = origin_request(req, req.fields().clone(), Body::empty());
        // Asking other caches costs a round trip, which would be wasted on private pages.
        if why == Forwarded::Missing {
            let is_last_resort = !req.is_for_an_asset();
            request
                .extensions_mut()
                .insert(Lookup { is_last_resort, ..req.lookup(NO_FLIGHT, None) });
        }
        return request;
    };
    // A body that is still arriving may never end, so a 304 must not renew it.
    let complete = found.filter(|stored| stored.is_complete());
    let mut request = shared_request(req, complete, keeps_range);
    // Other caches can't help with a response that must be revalidated on every use.
    if complete.is_none_or(|stored| stored.policy.is_of_use()) {
        let mut lookup = req.lookup(id, None);
        lookup.newer_than = found.map(|stored| stored.policy.born());
        request.extensions_mut().insert(lookup);
    }
    request
}

#[cfg(test)]
mod tests {
    use http_body_util::BodyExt as _;
    use tokio::{sync::Semaphore, time::sleep};

    use super::*;

    /// An origin that needs a permit for each response. The page lives for 600 seconds.
    #[derive(Clone)]
    struct Gated {
        text: &'static str,
        age: u32,
        permits: Arc<Semaphore>,
    }

    impl Origin for Gated {
        async fn fetch(&self, _: Request<Body>) -> Fetched {
            self.permits.acquire().await?.forget();
            let response = Response::builder().header("cache-control", "max-age=600");
            let response = response.header("age", self.age).header("etag", "\"1\"");
            Ok(response.body(Body::from(self.text.to_owned()))?)
        }
    }

    #[tokio::test]
    async fn a_response_that_comes_after_the_wait_still_renews_the_page() {
        let cache = EdgeCache::default();
        let get = async |origin: &Gated| {
            let request = Request::get("/").header("host", "a.example").body(Body::empty());
            let body = cache.answer(request.unwrap(), origin).await.into_body();
            body.collect().await.unwrap().to_bytes()
        };
        let permits = Arc::new(Semaphore::new(1));
        let renewal = async {
            get(&Gated { text: "old", age: 604, permits: permits.clone() }).await;
            let slow = Gated { text: "new", age: 0, permits };
            assert_eq!(get(&slow).await, "old");
            slow.permits.add_permits(1);
            while cache.explain("a.example/").await.stored[0].left <= 0 {
                sleep(Duration::from_millis(10)).await;
            }
            assert_eq!(get(&slow).await, "new");
        };
        timeout(Duration::from_secs(90), renewal).await.unwrap();
    }
}
