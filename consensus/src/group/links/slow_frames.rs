//! Holding timers while a frame is slowly arriving.
//!
//! The frame may be what the member is about to ask for again, or a proposal may be behind it. A
//! faulty peer could send slowly on purpose, so a timer is held only for a limited time.

use std::{
    future::poll_fn,
    io,
    pin::pin,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use aether_mesh::{ByteCount, FrameReader};
use tokio::time::Instant;
use tokio_util::bytes::Bytes;

use crate::env::now;

/// A frame is slow once its bytes have been arriving for this long.
const SLOW: Duration = Duration::from_millis(50);
/// The longest gap in its bytes, as after a lost packet.
const MAX_GAP: Duration = Duration::from_millis(500);
const MAX_HOLD: Duration = Duration::from_secs(3);
const LENGTH_PREFIX: u64 = 4;

/// When bytes of a slow frame last arrived, on any link of a member.
#[derive(Clone, Debug, Default)]
pub(in crate::group) struct SlowFrames(Arc<Mutex<Option<Instant>>>);

impl SlowFrames {
    fn last(&self) -> MutexGuard<'_, Option<Instant>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the time at which a timer fires, unless further bytes arrive.
    pub(in crate::group) fn hold(&self, due: Instant) -> Instant {
        self.last().map_or(due, |last| (last + MAX_GAP).clamp(due, due + MAX_HOLD))
    }

    pub(super) fn watch(self, frames: FrameReader) -> WatchedReader {
        WatchedReader { received: frames.received(), frames, framed: 0, slow: self }
    }
}

/// A reader that notes its slow frames.
pub(super) struct WatchedReader {
    frames: FrameReader,
    received: ByteCount,
    /// The bytes of the whole frames so far.
    framed: u64,
    slow: SlowFrames,
}

impl WatchedReader {
    pub(super) async fn next(&mut self) -> io::Result<Option<Bytes>> {
        let mut next = pin!(self.frames.next());
        let mut seen = self.framed;
        let mut began = None;
        let frame = poll_fn(|cx| {
            let polled = next.as_mut().poll(cx);
            if polled.is_pending() && self.received.get() > seen {
                seen = self.received.get();
                let now = now();
                if now >= *began.get_or_insert(now) + SLOW {
                    *self.slow.last() = Some(now);
                }
            }
            polled
        });
        let frame = frame.await?;
        self.framed += frame.as_ref().map_or(0, |frame| LENGTH_PREFIX + frame.len() as u64);
        Ok(frame)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_timer_is_held_while_bytes_arrive_but_not_for_long() {
        let start = now();
        let due = start + 2 * MAX_GAP;
        let cases = [
            (None, due),
            (Some(start), due),
            (Some(due), due + MAX_GAP),
            (Some(due + MAX_HOLD), due + MAX_HOLD),
        ];
        for (last, expected) in cases {
            assert_eq!(SlowFrames(Arc::new(Mutex::new(last))).hold(due), expected);
        }
    }
}
