//! Notification that a store has closed, for programs that are about to exit.

use std::{
    sync::{Arc, Condvar, Mutex, PoisonError},
    time::Duration,
};

/// A flag that is set when the store has closed.
type Latch = (Mutex<bool>, Condvar);

/// A handle for waiting until a store has closed, without keeping it open; see
/// [`Store::ending`](crate::Store::ending).
#[derive(Clone, Debug, Default)]
pub struct CloseWaiter(Arc<Latch>);

impl CloseWaiter {
    /// Waits up to `at_most` until the store's last handle is dropped, all data is on disk and the
    /// data folder is unlocked. Returns `false` on timeout.
    pub fn wait(&self, at_most: Duration) -> bool {
        let (has_ended, changed) = &*self.0;
        let has_ended = has_ended.lock().unwrap_or_else(PoisonError::into_inner);
        let waited = changed.wait_timeout_while(has_ended, at_most, |has_ended| !*has_ended);
        *waited.unwrap_or_else(PoisonError::into_inner).0
    }
}

/// A guard that signals the store's closing when dropped.
#[derive(Debug, Default)]
pub(crate) struct CloseGuard(CloseWaiter);

impl CloseGuard {
    pub(crate) fn waiter(&self) -> CloseWaiter {
        self.0.clone()
    }
}

impl Drop for CloseGuard {
    fn drop(&mut self) {
        let (has_ended, changed) = &*self.0.0;
        *has_ended.lock().unwrap_or_else(PoisonError::into_inner) = true;
        changed.notify_all();
    }
}
