//! Progress-based timeouts, for work whose duration depends on the machine's load.

use std::time::Duration;

const PAUSE: Duration = Duration::from_millis(100);

/// Awaits `work` for as long as `progress` keeps changing. Returns `None` once there has been no
/// progress for `timeout`.
pub(crate) async fn unless_stalled<T>(
    timeout: Duration,
    progress: impl Fn() -> usize,
    work: impl Future<Output = T>,
) -> Option<T> {
    let standstill = async {
        let (mut last, mut stalled) = (progress(), Duration::ZERO);
        while stalled < timeout {
            tokio::time::sleep(PAUSE).await;
            let reached = progress();
            stalled = if reached == last { stalled + PAUSE } else { Duration::ZERO };
            last = reached;
        }
    };
    tokio::select! {
        biased;
        done = work => Some(done),
        () = standstill => None,
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    #[tokio::test]
    async fn what_is_slow_is_waited_for_and_what_stands_still_is_not() {
        // Both timers run on the same runtime, so a stall delays both equally.
        let (timeout, steps) = (4 * PAUSE, Cell::new(0));
        let work = async |count: usize| {
            while steps.get() < count {
                tokio::time::sleep(PAUSE).await;
                steps.set(steps.get() + 1);
            }
        };
        assert_eq!(unless_stalled(timeout, || steps.get(), work(10)).await, Some(()));
        let stuck = std::future::pending::<()>();
        assert_eq!(unless_stalled(timeout, || steps.get(), stuck).await, None);
    }
}
