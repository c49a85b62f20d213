//! Moving writes out of the journal by age.
//!
//! Damage to a journal costs every later write in it, and the engine retires a journal only after
//! 64 MB. That could be all that a quiet node has ever stored.

use std::time::{Duration, Instant};

use crate::queue::now;

/// The time after which a write is moved into the tables.
pub(crate) const MAX_AGE: Duration = Duration::from_secs(15 * 60);

/// Decides when the storage thread blanks the journals.
pub(crate) struct Age {
    max: Duration,
    /// When the oldest write arrived that only the journals have, and the newest journal then.
    oldest: Option<(Instant, u64)>,
}

impl Age {
    /// Starts with the writes of an earlier run, which count as new.
    pub(crate) fn new(max: Duration, journal: u64) -> Self {
        Self { max, oldest: Some((now(), journal)) }
    }

    /// Returns how often an idle thread should ask [`is_due`](Self::is_due).
    pub(crate) fn interval(&self) -> Duration {
        self.max / 15
    }

    pub(crate) fn on_write(&mut self, journal: u64) {
        self.oldest.get_or_insert_with(|| (now(), journal));
    }

    pub(crate) const fn on_blanked(&mut self) {
        self.oldest = None;
    }

    /// Whether the journals should be blanked now. An engine that has begun another journal
    /// meanwhile retires them by itself, and is too busy for the pause.
    pub(crate) fn is_due(&mut self, journal: u64) -> bool {
        let Some((since, first)) = self.oldest else { return false };
        if now() < since + self.max {
            return false;
        }
        self.oldest = Some((now(), journal));
        first == journal
    }
}
