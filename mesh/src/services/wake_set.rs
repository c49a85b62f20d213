//! Per-session wakers for a client task.

use std::{
    collections::BTreeSet,
    mem,
    sync::{Arc, Mutex, PoisonError},
    task::{Context, Wake, Waker},
};

use futures::task::AtomicWaker;

/// The set of sessions that need polling. A client may have many, of which few are active.
#[derive(Debug, Default)]
pub(super) struct WakeSet {
    woken: Mutex<BTreeSet<u64>>,
    waker: AtomicWaker,
}

struct SessionWaker {
    number: u64,
    set: Arc<WakeSet>,
}

impl WakeSet {
    /// Returns a waker that marks session `number` as woken and wakes the polling task.
    pub(super) fn waker(set: &Arc<Self>, number: u64) -> Waker {
        Waker::from(Arc::new(SessionWaker { number, set: Arc::clone(set) }))
    }

    /// Marks a session as woken without waking the task.
    pub(super) fn mark(&self, number: u64) {
        self.woken.lock().unwrap_or_else(PoisonError::into_inner).insert(number);
    }

    /// Takes the sessions woken since the last call and registers this task's waker.
    pub(super) fn take_woken(&self, cx: &Context<'_>) -> BTreeSet<u64> {
        self.waker.register(cx.waker());
        mem::take(&mut *self.woken.lock().unwrap_or_else(PoisonError::into_inner))
    }
}

impl Wake for SessionWaker {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        self.set.mark(self.number);
        self.set.waker.wake();
    }
}
