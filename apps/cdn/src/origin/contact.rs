//! How the latest requests to an origin server have fared.

use std::{
    sync::{Mutex, MutexGuard, PoisonError},
    time::Instant,
};

use crate::clock::instant;

#[derive(Default)]
pub(super) struct Contact(Mutex<Latest>);

#[derive(Default)]
struct Latest {
    /// When the last request got a response, if it did.
    answered: Option<Instant>,
    /// The number of requests in a row that have ended without a response.
    failures: u32,
    /// When the first request since the last response was sent, and how many were.
    unanswered: Option<(Instant, u32)>,
}

impl Contact {
    fn latest(&self) -> MutexGuard<'_, Latest> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn note_request(&self) {
        let mut latest = self.latest();
        let (since, count) = latest.unanswered.unwrap_or_else(|| (instant(), 0));
        latest.unanswered = Some((since, count.saturating_add(1)));
    }

    pub(super) fn note_outcome(&self, has_response: bool) {
        let mut latest = self.latest();
        latest.unanswered.take_if(|_| has_response);
        latest.answered = has_response.then(instant);
        latest.failures = if has_response { 0 } else { latest.failures.saturating_add(1) };
    }

    #[cfg(feature = "mesh")]
    pub(super) fn failures(&self) -> u32 {
        self.latest().failures
    }

    /// Whether several requests in a row have failed, or have long had no response. The latter
    /// includes those whose clients have given up.
    #[cfg(feature = "mesh")]
    pub(super) fn is_in_doubt(&self) -> bool {
        const REQUESTS: u32 = 3;
        const SECONDS: u64 = 10;
        let latest = self.latest();
        let is_overdue = |(since, count): (Instant, u32)| {
            count >= REQUESTS && since.elapsed().as_secs() >= SECONDS
        };
        latest.failures >= REQUESTS || latest.unanswered.is_some_and(is_overdue)
    }

    #[cfg(feature = "mesh")]
    pub(super) fn has_just_answered(&self) -> bool {
        self.latest().answered.is_some_and(|at| at.elapsed().as_secs() < 1)
    }
}
