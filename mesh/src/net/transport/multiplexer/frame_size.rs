//! The size of a stream's frames, which follows the stream's rate.
//!
//! Large frames cost less processor time. But other streams wait while a frame is sent, and the
//! peer sees nothing of it before its end. At 1 Mbit/s, the largest takes half a second.

use std::time::Duration;

use aether_core::Time;

use super::MAX_BODY;

/// The body of a slow stream's frames. With its header, it fits one record of TLS.
pub(super) const SMALL_BODY: usize = 16 * 1024 - 64;
/// The body of a stream's frames while a narrow link holds it up.
pub(super) const NARROW_BODY: usize = 4 * 1024;
/// A link is narrow if a stream that had to wait wrote less than this within a [`PERIOD`].
const NARROW: usize = 128 * 1024;
/// A stream counts as held up for so long. On such a link, it may wait through whole periods.
const NARROW_FOR: Duration = Duration::from_secs(1);
/// A stream is fast if it writes this much within a [`PERIOD`]. That is more than the queues of
/// Yamux and of the socket take at once.
const FAST: usize = 512 * 1024;
const PERIOD: Duration = Duration::from_millis(100);

#[derive(Debug, Default)]
pub(super) struct FrameSize {
    period_end: Time,
    written: usize,
    has_waited: bool,
    fast_until: Time,
    narrow_until: Time,
}

impl FrameSize {
    pub(super) fn max_body(&self, now: Time) -> usize {
        if now < self.fast_until {
            MAX_BODY
        } else if now < self.narrow_until && self.written < NARROW {
            NARROW_BODY
        } else {
            SMALL_BODY
        }
    }

    pub(super) const fn on_blocked(&mut self) {
        self.has_waited = true;
    }

    pub(super) fn on_written(&mut self, now: Time, len: usize) {
        if now >= self.period_end {
            if std::mem::take(&mut self.has_waited) {
                self.narrow_until = if self.written < NARROW { now + NARROW_FOR } else { now };
            }
            self.period_end = now + PERIOD;
            self.written = 0;
        }
        self.written += len;
        if self.written >= FAST {
            self.fast_until = self.period_end + PERIOD;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn frames_are_as_large_as_the_stream_is_fast() {
        let mut size = FrameSize::default();
        let mut now = Time::ZERO;
        for (megabits, body) in [
            (1, NARROW_BODY),
            (1000, MAX_BODY),
            (100, MAX_BODY),
            (20, SMALL_BODY),
            (5, NARROW_BODY),
        ] {
            for frame in 0..500 {
                let len = size.max_body(now);
                assert!(frame < 100 || len == body, "{len} bytes at {megabits} Mbit/s");
                size.on_blocked();
                size.on_written(now, len);
                now = now + Duration::from_micros(8 * len as u64 / megabits);
            }
        }
    }
}
