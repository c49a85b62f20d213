//! A client that makes the writes 1, 2, 3 and so on, and repeats each until it is acknowledged.

use std::{
    sync::{Arc, Mutex},
    thread::{self, JoinHandle},
    time::Duration,
};

use anyhow::{Result, ensure};

use super::lock;
use crate::{
    clock::{self, PATIENCE, real},
    http::Api,
};

/// The pause after a failure.
const RETRY: Duration = Duration::from_millis(50);

/// When the client moves on to the next node.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Route {
    InTurn,
    AfterFailure,
}

/// The client's thread, which runs until [`Writer::finish`] or the end of the scenario.
pub(crate) struct Writer {
    state: Arc<Mutex<State>>,
    thread: JoinHandle<()>,
}

#[derive(Default)]
struct State {
    count: usize,
    longest_wait: Duration,
    last_failure: String,
    is_over: bool,
}

impl Writer {
    pub(crate) fn start(
        mut apis: Vec<Api>,
        pause: Duration,
        route: Route,
        write: impl Fn(Api, usize) -> Result<()> + Send + 'static,
    ) -> Self {
        let state = Arc::<Mutex<State>>::default();
        let shared = Arc::clone(&state);
        let thread = thread::spawn(move || {
            for number in (1..).take_while(|_| !lock(&shared).is_over) {
                let began = real();
                while let Err(error) = write(apis[0], number) {
                    lock(&shared).last_failure = format!("{error:#}");
                    apis.rotate_left(1);
                    thread::sleep(RETRY);
                }
                let mut state = lock(&shared);
                state.count = number;
                state.longest_wait = state.longest_wait.max(real() - began);
                drop(state);
                apis.rotate_left(usize::from(route == Route::InTurn));
                thread::sleep(pause);
            }
        });
        Self { state, thread }
    }

    /// Returns the number of acknowledged writes.
    pub(crate) fn count(&self) -> usize {
        lock(&self.state).count
    }

    /// Waits until so many more writes are acknowledged.
    pub(crate) fn advance(&self, writes: usize) -> Result<()> {
        let wanted = self.count() + writes;
        self.wait(|| self.count() >= wanted)
    }

    /// Completes the last write, and returns the longest time that any took.
    pub(crate) fn finish(&self) -> Result<Duration> {
        lock(&self.state).is_over = true;
        self.wait(|| self.thread.is_finished())?;
        Ok(lock(&self.state).longest_wait)
    }

    fn wait(&self, holds: impl FnMut() -> bool) -> Result<()> {
        ensure!(clock::wait(PATIENCE, holds), "writes fail: {}", lock(&self.state).last_failure);
        Ok(())
    }
}
