//! Event times, in milliseconds since 1970.
//!
//! When clocks are put back, a time without an offset has two meanings. For a window, a pipeline
//! first takes the meaning that is within ten minutes of the event's arrival.

use std::time::Duration;

use aether_tables::time::VALID;

/// The watermark of a part that has open windows, but may not close any yet.
pub(crate) const BEFORE_ALL: i64 = VALID.start;

pub(super) fn millis(duration: Duration) -> i64 {
    duration.as_millis().try_into().unwrap_or(i64::MAX)
}

/// The time, in milliseconds.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Now {
    /// Since 1970.
    pub(crate) wall: i64,
    /// Since the part was recovered. So the time in which nobody ran it isn't taken for quiet.
    pub(crate) running: i64,
}
