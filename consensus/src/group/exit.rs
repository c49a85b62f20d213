//! The reason a request went unanswered: a panic of the group's task, or an orderly stop.
//!
//! Unwinding drops the reply channels before the panic is caught. So before a handle looks for a
//! panic message, it pings the supervisor. The supervisor runs only between polls of the task, so
//! by then any panic is recorded.

use std::{
    panic::AssertUnwindSafe,
    sync::{Arc, OnceLock},
};

use futures::FutureExt as _;
use tokio::sync::{mpsc, oneshot};

use crate::error::{SubmitError, panic_message};

/// The handles' side.
#[derive(Debug)]
pub(super) struct Exit {
    pings: mpsc::Sender<oneshot::Sender<()>>,
    panic: OnceLock<String>,
}

/// The task's side.
pub(super) struct Supervisor {
    pings: mpsc::Receiver<oneshot::Sender<()>>,
    exit: Arc<Exit>,
}

impl Exit {
    pub(super) fn new() -> (Arc<Self>, Supervisor) {
        let (sender, pings) = mpsc::channel(1);
        let exit = Arc::new(Self { pings: sender, panic: OnceLock::new() });
        (exit.clone(), Supervisor { pings, exit })
    }

    /// Replaces the error of a closed channel with the reason that it closed.
    pub(super) async fn explain<T, E>(&self, result: Result<T, E>) -> Result<T, SubmitError> {
        match result {
            Ok(value) => Ok(value),
            // Boxed to keep the futures of successful requests small.
            Err(_) => Err(Box::pin(self.reason()).await),
        }
    }

    /// Waits until the task has ended.
    pub(super) async fn ended(self: Arc<Self>) {
        self.pings.closed().await;
    }

    async fn reason(&self) -> SubmitError {
        let (ping, dropped) = oneshot::channel();
        if self.pings.send(ping).await.is_ok() {
            // Also watch for the channel closing: a ping that races with the supervisor's exit may
            // never be received.
            tokio::select! {
                _ = dropped => {}
                () = self.pings.closed() => {}
            }
        }
        let panic = self.panic.get().cloned();
        panic.map_or(SubmitError::Closed, |message| SubmitError::Panicked { message })
    }
}

impl Supervisor {
    /// Runs the task, and records its panic. The task's state is dropped without being written.
    pub(super) async fn run(mut self, task: impl Future<Output = ()>) {
        let mut task = std::pin::pin!(AssertUnwindSafe(task).catch_unwind());
        let result = loop {
            tokio::select! {
                result = &mut task => break result,
                Some(ping) = self.pings.recv() => drop(ping),
            }
        };
        let Err(panic) = result else { return };
        let text = panic_message(&*panic);
        tracing::error!(panic = text, "a group stopped after a panic");
        self.exit.panic.get_or_init(|| text.to_owned());
    }
}
