//! Concurrency limits for requests.
//!
//! A stream may never end, so it gets a permit immediately or is rejected. Finite requests queue
//! for a permit, so a client that sends many at once, as with `Promise.all`, gets a response to
//! each. The connection limit bounds the queue, and no request waits longer than 30 seconds.

use std::{sync::Arc, time::Duration};

use aether_node_api::problem::Problem;
use axum::{
    extract::{Request, State},
    middleware::Next,
    response::{IntoResponse as _, Response},
};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// Maximum time a request waits for a permit.
const QUEUE_TIMEOUT: Duration = Duration::from_secs(30);

/// A limit on concurrent requests.
#[derive(Clone, Debug)]
pub struct Limiter(Arc<Semaphore>);

impl Limiter {
    pub fn new(permits: usize) -> Self {
        Self(Arc::new(Semaphore::new(permits)))
    }

    /// Returns a permit if one is available.
    pub fn try_acquire(&self) -> Option<OwnedSemaphorePermit> {
        self.0.clone().try_acquire_owned().ok()
    }

    /// Waits for a permit, in FIFO order.
    pub async fn acquire(&self) -> OwnedSemaphorePermit {
        self.0.clone().acquire_owned().await.expect("the semaphore is never closed")
    }

    /// Waits for a permit, or tells the client to retry after a timeout.
    pub async fn admit(&self) -> Result<OwnedSemaphorePermit, Problem> {
        self.admit_within(QUEUE_TIMEOUT).await
    }

    async fn admit_within(&self, timeout: Duration) -> Result<OwnedSemaphorePermit, Problem> {
        let late = |_| {
            let detail = "too many concurrent requests: timed out waiting in the queue; retry with \
                          fewer requests at a time";
            Problem::busy(detail)
        };
        tokio::time::timeout(timeout, self.acquire()).await.map_err(late)
    }
}

/// Middleware that limits the concurrent requests to a route.
pub async fn limit(State(limiter): State<Limiter>, request: Request, next: Next) -> Response {
    match limiter.admit().await {
        Ok(_permit) => next.run(request).await,
        Err(problem) => problem.into_response(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn whoever_comes_late_waits_for_a_while() {
        let limiter = Limiter::new(1);
        let place = limiter.try_acquire().unwrap();
        assert!(limiter.try_acquire().is_none());
        let refused = limiter.admit_within(Duration::from_millis(10)).await.unwrap_err();
        assert_eq!(refused.status, 503);
        let waiting = tokio::join!(limiter.admit(), async { drop(place) });
        assert!(waiting.0.is_ok());
    }
}
