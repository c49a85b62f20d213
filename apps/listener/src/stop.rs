//! Stopping a server without making it generic.

use tokio::sync::oneshot;

/// The signal to stop, which [`run_until`] gives to a server.
#[derive(Debug)]
pub struct Stop(oneshot::Receiver<()>);

impl Stop {
    /// Waits until the server should stop.
    pub async fn requested(self) {
        // Dropping the sender is the signal.
        let _ = self.0.await;
    }
}

/// Runs a server to its end, and signals it to stop once `stop` completes.
///
/// A server that took `stop` itself would be generic, and compiled in each crate that runs it.
/// Boxing `stop` instead would require it to be `Send`.
pub async fn run_until<F: Future>(
    stop: impl Future<Output = ()>,
    server: impl FnOnce(Stop) -> F,
) -> F::Output {
    let (running, stopped) = oneshot::channel();
    let mut server = std::pin::pin!(server(Stop(stopped)));
    tokio::select! {
        biased;
        () = stop => drop(running),
        output = &mut server => return output,
    }
    server.await
}

#[cfg(test)]
mod tests {
    use std::{cell::Cell, future::pending};

    use tokio::task::yield_now;

    use super::*;

    #[tokio::test]
    async fn a_server_is_signalled_after_the_stop_and_may_drain() {
        let has_stopped = Cell::new(false);
        let stop = async {
            yield_now().await;
            has_stopped.set(true);
        };
        let server = async |stop: Stop| {
            stop.requested().await;
            assert!(has_stopped.get());
            yield_now().await;
            "drained"
        };
        assert_eq!(run_until(stop, server).await, "drained");
    }

    #[tokio::test]
    async fn a_server_may_end_without_a_stop() {
        assert_eq!(run_until(pending(), async |_| "ended").await, "ended");
    }
}
