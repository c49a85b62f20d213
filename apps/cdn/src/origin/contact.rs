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
}

impl Contact {
    fn latest(&self) -> MutexGuard<'_, Latest> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn note(&self, has_response: bool) {
        let mut latest = self.latest();
        latest.answered = has_response.then(instant);
        latest.failures = if has_response { 0 } else { latest.failures.saturating_add(1) };
    }

    #[cfg(feature = "mesh")]
    pub(super) fn failures(&self) -> u32 {
        self.latest().failures
    }

    #[cfg(feature = "mesh")]
    pub(super) fn has_just_answered(&self) -> bool {
        self.latest().answered.is_some_and(|at| at.elapsed().as_secs() < 1)
    }
}
