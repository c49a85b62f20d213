//! A Faktory-compatible server for producers and workers, using protocol version 2.
//!
//! A job is a task: `jid` is its id, `jobtype` its kind, and the JSON `args` its payload. `job`
//! converts between jobs and tasks, `session` serves a connection, and `admin` handles the
//! administrative commands.
//!
//! A late `ACK` counts, as in Faktory. A `FAIL` counts only from the worker that has the job.

mod admin;
#[cfg(fuzzing)]
pub(crate) mod fuzz;
mod job;
mod session;

use std::{
    convert::Infallible,
    fmt,
    future::pending,
    sync::{Arc, atomic::AtomicU64},
};

use aether_listener::{Listener, Stop};
use aether_mesh::Clock;
use futures::future::BoxFuture;
use tokio::net::TcpListener;

use crate::{broker::BrokerSlot, door::GREETING_TIMEOUT};

/// A Faktory-compatible server that lets unmodified Faktory clients use a broker's task queues.
///
/// **Consistency.** The same as the [`Broker`](crate::Broker)'s. As in Faktory, an `ACK` completes
/// the job no matter which worker holds it. A `FAIL` takes effect only if it comes from the worker
/// that holds the job.
pub struct Door {
    broker: BrokerSlot,
    password: Option<String>,
    /// What other accounts are told, if they are refused.
    stranger_advice: Option<&'static str>,
    started: u64,
    connections: AtomicU64,
    commands: AtomicU64,
}

impl fmt::Debug for Door {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Door").finish_non_exhaustive()
    }
}

impl Door {
    /// Creates a server that requires no password.
    pub fn new(broker: impl Into<BrokerSlot>) -> Self {
        let broker = broker.into();
        let started = Clock::wall_millis();
        Self {
            broker,
            password: None,
            stranger_advice: None,
            started,
            connections: 0.into(),
            commands: 0.into(),
        }
    }

    /// Requires clients to know a password. The password itself is never sent, but all other
    /// traffic is unencrypted.
    #[must_use]
    pub fn password(self, password: impl Into<String>) -> Self {
        Self { password: Some(password.into()), ..self }
    }

    /// Serves only the [account](aether_listener::account) that runs this process. Any other client
    /// is refused with `advice`, which is one line without quotes.
    #[must_use]
    pub fn own_account_only(self, advice: &'static str) -> Self {
        Self { stranger_advice: Some(advice), ..self }
    }

    /// Serves until the future is dropped, which closes all connections.
    pub async fn run(self, listener: TcpListener) -> Infallible {
        self.run_until(listener, pending()).await;
        pending().await
    }

    /// Serves until `stop` completes. Each connection is then closed once its current command is
    /// answered, or after five seconds.
    pub async fn run_until(self, listener: TcpListener, stop: impl Future<Output = ()>) {
        aether_listener::run_until(stop, |stop| self.run_boxed(listener, stop)).await;
    }

    /// Boxed, so that the server is compiled in this crate.
    fn run_boxed(self, listener: TcpListener, stop: Stop) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            let server = Arc::new(self);
            Listener::new("faktory", listener)
                .refusal("-ERR too many connections\r\n")
                .greeting_timeout(GREETING_TIMEOUT)
                .serve(stop.requested(), |stream, accepted| {
                    session::serve(stream, accepted, Arc::clone(&server))
                })
                .await;
        })
    }
}
