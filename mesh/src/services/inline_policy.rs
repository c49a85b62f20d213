//! The policy for polling a handler inline, in its session's task.
//!
//! Polling a handler inline is cheaper than spawning a task, if it completes on the first poll. But
//! a long computation would block the caller's other calls, which separate tasks would run in
//! parallel. After a slow inline poll, the session therefore spawns tasks for a number of calls.
//! That number doubles after each slow poll, until an inline poll is fast again.

use std::time::Duration;

/// The longest inline poll that counts as fast.
const MAX_INLINE_TIME: Duration = Duration::from_micros(50);

/// Number of calls spawned after the first slow inline poll.
const MIN_BACKOFF: u32 = 32;

/// Maximum number of calls spawned before polling inline again.
const MAX_BACKOFF: u32 = 1 << 20;

/// A session's backoff state for inline polling.
#[derive(Debug)]
pub(super) struct InlinePolicy {
    /// Calls left to spawn before the next inline poll.
    left: u32,
    /// How many calls to spawn after the next slow inline poll.
    next: u32,
}

impl Default for InlinePolicy {
    fn default() -> Self {
        Self { left: 0, next: MIN_BACKOFF }
    }
}

impl InlinePolicy {
    /// Counts a call, and returns whether to poll its handler inline.
    pub(super) fn should_inline(&mut self) -> bool {
        let is_inline = self.left == 0;
        self.left = self.left.saturating_sub(1);
        is_inline
    }

    /// Records the duration of an inline poll, whether or not the handler completed.
    pub(super) fn record(&mut self, time: Duration) {
        if time <= MAX_INLINE_TIME {
            self.next = MIN_BACKOFF;
        } else {
            self.left = self.next;
            self.next = (self.next * 2).min(MAX_BACKOFF);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the number of calls spawned before the next inline poll.
    fn tasks(policy: &mut InlinePolicy) -> u32 {
        (0..).take_while(|_| !policy.should_inline()).last().map_or(0, |last| last + 1)
    }

    #[test]
    fn slow_handlers_get_tasks_ever_longer_and_quick_ones_end_that() {
        let mut policy = InlinePolicy::default();
        assert_eq!(tasks(&mut policy), 0);
        policy.record(MAX_INLINE_TIME);
        assert_eq!(tasks(&mut policy), 0);
        for expected in [MIN_BACKOFF, 2 * MIN_BACKOFF, 4 * MIN_BACKOFF] {
            policy.record(2 * MAX_INLINE_TIME);
            assert_eq!(tasks(&mut policy), expected);
        }
        policy.record(MAX_INLINE_TIME);
        assert_eq!(tasks(&mut policy), 0);
        policy.record(2 * MAX_INLINE_TIME);
        assert_eq!(tasks(&mut policy), MIN_BACKOFF);
        for _ in 0..40 {
            policy.record(2 * MAX_INLINE_TIME);
            policy.left = 0;
        }
        assert_eq!(policy.next, MAX_BACKOFF);
    }
}
