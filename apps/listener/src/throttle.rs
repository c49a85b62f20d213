//! Rate limiting for log lines that clients can trigger.

use std::{
    sync::{Mutex, PoisonError},
    time::Duration,
};

use tokio::time::Instant;

/// Maximum number of lines logged per window.
const MAX_LINES: u32 = 5;
const WINDOW: Duration = Duration::from_secs(60);

/// A rate limiter for one kind of log line: allows a few lines per minute, and counts the rest.
#[derive(Debug, Default)]
pub(crate) struct Throttle(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    window_end: Option<Instant>,
    logged: u32,
    skipped: u64,
}

impl Throttle {
    /// Returns the number of lines skipped since the last logged one, or `None` if this one is
    /// skipped too.
    pub(crate) fn admit(&self, now: Instant) -> Option<u64> {
        let mut state = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if state.window_end.is_none_or(|end| end <= now) {
            state.window_end = Some(now + WINDOW);
            state.logged = 0;
        }
        if state.logged == MAX_LINES {
            state.skipped += 1;
            return None;
        }
        state.logged += 1;
        Some(std::mem::take(&mut state.skipped))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flood_logs_a_few_lines_and_then_its_count() {
        let throttle = Throttle::default();
        let start = crate::now();
        assert_eq!((0..1000).filter_map(|_| throttle.admit(start)).collect::<Vec<_>>(), [0; 5]);
        assert_eq!(throttle.admit(start + WINDOW), Some(995));
        assert_eq!(throttle.admit(start + WINDOW), Some(0));
    }
}
