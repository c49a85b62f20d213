//! How tests wait for what takes real time: for a result or a condition, and never for a guessed
//! duration.

#![expect(clippy::disallowed_methods, reason = "these waits take real time")]

use std::time::Duration;

use tokio::time::{Instant, sleep, timeout};

/// How long a test waits. Only a bug reaches this, even on a slow and busy machine.
pub const DEADLINE: Duration = Duration::from_secs(120);

const MIN_PAUSE: Duration = Duration::from_millis(20);
const MAX_PAUSE: Duration = Duration::from_millis(300);

/// Awaits a future.
///
/// # Panics
/// Panics with `what` after [`DEADLINE`].
pub async fn soon<T>(what: &str, future: impl Future<Output = T>) -> T {
    // The box keeps the future of a test with many waits small.
    let result = timeout(DEADLINE, Box::pin(future)).await;
    result.unwrap_or_else(|_| panic!("timed out after {DEADLINE:?} waiting for {what}"))
}

/// Checks a condition until it holds. A slow check, such as one that runs a program, is repeated
/// less often, so that it leaves the processor to the nodes.
///
/// # Panics
/// Panics with `what` after [`DEADLINE`].
pub async fn until(what: &str, mut holds: impl AsyncFnMut() -> bool) {
    soon(what, async {
        loop {
            let started = Instant::now();
            if holds().await {
                return;
            }
            sleep((4 * started.elapsed()).clamp(MIN_PAUSE, MAX_PAUSE)).await;
        }
    })
    .await;
}
