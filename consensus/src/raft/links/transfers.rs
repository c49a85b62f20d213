//! Timeouts that wait for large messages on slow links.

use std::{
    pin::pin,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use aether_mesh::Node;
use tokio::time::{Instant, timeout_at};

use crate::env::now;

/// The most timeouts that a request waits for.
const MAX_PERIODS: usize = 20;

/// Counts how often bytes of large messages were seen to arrive, from a node or at it.
#[derive(Debug, Default)]
pub(in crate::raft) struct Transfers(AtomicU64);

impl Transfers {
    pub(in crate::raft) fn of(node: &Node) -> Arc<Self> {
        node.metrics().shared(|_| Self::default())
    }

    pub(super) fn note_progress(&self) {
        self.0.fetch_add(1, Relaxed);
    }

    /// Starts a request's timeout.
    pub(in crate::raft) fn deadline(&self, timeout: Duration) -> Deadline<'_> {
        // Unlike an addition, this takes any timeout.
        let at = tokio::time::sleep(timeout).deadline();
        Deadline { transfers: self, timeout, at, progress: self.0.load(Relaxed) }
    }
}

#[derive(Clone, Copy, Debug)]
pub(in crate::raft) struct Deadline<'a> {
    transfers: &'a Transfers,
    timeout: Duration,
    at: Instant,
    progress: u64,
}

impl Deadline<'_> {
    /// Waits for an answer. The timeout begins again if large messages have moved during it, unless
    /// the request is hopeless anyway.
    pub(in crate::raft) async fn wait<T>(
        mut self,
        answer: impl Future<Output = T>,
        is_hopeless: impl Fn() -> bool,
    ) -> Option<T> {
        let mut answer = pin!(answer);
        for _ in 0..MAX_PERIODS {
            if let Ok(answer) = timeout_at(self.at, &mut answer).await {
                return Some(answer);
            }
            let progress = self.transfers.0.load(Relaxed);
            if progress == self.progress || is_hopeless() {
                break;
            }
            self.progress = progress;
            self.at = now() + self.timeout;
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use std::{cell::Cell, future::pending};

    use super::*;

    #[tokio::test]
    async fn a_timeout_begins_again_only_while_bytes_move_and_not_for_ever() {
        for (moving, is_hopeless, expected) in
            [(0, false, 0), (3, false, 3), (3, true, 1), (1000, false, MAX_PERIODS)]
        {
            let transfers = Transfers::default();
            let deadline = transfers.deadline(Duration::from_millis(1));
            let periods = Cell::new(0);
            let go_on = || (periods.get() < moving).then(|| transfers.note_progress());
            go_on();
            let after_progress = || {
                periods.set(periods.get() + 1);
                go_on();
                is_hopeless
            };
            assert_eq!(deadline.wait(pending::<()>(), after_progress).await, None);
            assert_eq!(periods.get(), expected);
        }
    }
}
