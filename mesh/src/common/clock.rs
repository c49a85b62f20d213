//! The drivers' clocks.

use std::{
    future::poll_fn,
    pin::Pin,
    task::{Context, Poll, ready},
    time::{Duration, Instant, SystemTime, UNIX_EPOCH},
};

use aether_core::Time;
use tokio::time::Sleep;

/// A driver's clock: supplies the time to a [`Protocol`](aether_core::Protocol), and waits for the
/// protocol's timeouts.
#[derive(Clone, Copy, Debug)]
pub struct Clock {
    origin: Instant,
}

impl Clock {
    /// Starts a monotonic clock at [`Time::ZERO`].
    #[expect(clippy::disallowed_methods, reason = "the drivers own the clock")]
    pub fn start() -> Self {
        Self { origin: Instant::now() }
    }

    /// Returns the time since the start.
    pub fn now(&self) -> Time {
        let micros = u64::try_from(self.origin.elapsed().as_micros()).unwrap_or(u64::MAX);
        Time::from_micros(micros)
    }

    /// Returns the wall clock in milliseconds since the Unix epoch, or 0 if it is set before that.
    #[expect(clippy::disallowed_methods, reason = "the drivers own the clock")]
    pub fn wall_millis() -> u64 {
        let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        u64::try_from(since.as_millis()).unwrap_or(u64::MAX)
    }

    /// Converts protocol time to an instant.
    pub fn instant(&self, time: Time) -> Instant {
        self.origin + Duration::from_micros(time.as_micros())
    }

    /// Converts an instant to protocol time.
    pub(crate) fn time(&self, instant: Instant) -> Time {
        let since = instant.saturating_duration_since(self.origin);
        Time::from_micros(u64::try_from(since.as_micros()).unwrap_or(u64::MAX))
    }

    /// Sleeps until `time`, or forever if it is `None`.
    pub async fn sleep_until(&self, time: Option<Time>) {
        match time {
            None => std::future::pending().await,
            Some(time) => {
                tokio::time::sleep_until(self.instant(time).into()).await;
            }
        }
    }
}

/// A reusable timer whose deadline is passed to each wait. Waiting is nearly free as long as each
/// deadline is no earlier than the previous one, which is typical of service call deadlines.
#[derive(Debug)]
pub(crate) struct Alarm {
    clock: Clock,
    /// The armed timer and its deadline. The timer may fire before the time being waited for, but
    /// never after.
    armed: Option<(Time, Pin<Box<Sleep>>)>,
}

impl Alarm {
    pub(crate) const fn new(clock: Clock) -> Self {
        Self { clock, armed: None }
    }

    /// Waits until `time`, or forever if it is `None`. Cancel safe.
    pub(crate) async fn wait(&mut self, time: Option<Time>) {
        match time {
            None => std::future::pending().await,
            Some(time) => poll_fn(|cx| self.poll(time, cx)).await,
        }
    }

    fn poll(&mut self, time: Time, cx: &mut Context<'_>) -> Poll<()> {
        let instant = self.clock.instant(time).into();
        let (set, sleep) =
            self.armed.get_or_insert_with(|| (time, Box::pin(tokio::time::sleep_until(instant))));
        loop {
            if *set > time {
                sleep.as_mut().reset(instant);
                *set = time;
            }
            ready!(sleep.as_mut().poll(cx));
            if *set == time {
                return Poll::Ready(());
            }
            sleep.as_mut().reset(instant);
            *set = time;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::future::Future as _;

    use super::*;

    #[tokio::test]
    async fn an_alarm_follows_its_deadline() {
        let clock = Clock::start();
        let mut alarm = Alarm::new(clock);
        let at = |millis: u64| Some(Time::from_micros(millis * 1000));
        let mut cx = Context::from_waker(std::task::Waker::noop());
        assert!(std::pin::pin!(alarm.wait(None)).poll(&mut cx).is_pending());
        assert!(std::pin::pin!(alarm.wait(at(3_600_000))).poll(&mut cx).is_pending());
        // A deadline earlier than the armed one.
        let soon = tokio::time::timeout(Duration::from_secs(60), alarm.wait(at(10)));
        soon.await.expect("it rings long before");
        // A later deadline: the timer fires early and is re-armed.
        assert!(
            std::pin::pin!(alarm.wait(at(20))).poll(&mut cx).is_pending()
                || at(20) <= Some(clock.now())
        );
        alarm.wait(at(50)).await;
        assert!(Some(clock.now()) >= at(50));
        // A past deadline is ready immediately.
        assert!(std::pin::pin!(alarm.wait(at(50))).poll(&mut cx).is_ready());
    }
}
