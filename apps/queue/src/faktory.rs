//! The door for Faktory's clients and workers, by version 2 of its protocol.
//!
//! A job is a task: `jid` is its id, `jobtype` its kind, and `args`, in JSON, its payload. `job`
//! converts between them, `session` serves a connection, and `admin` serves operators.

mod admin;
mod job;
mod session;

use std::{
    convert::Infallible,
    fmt,
    future::pending,
    sync::{Arc, atomic::AtomicU64},
};

use aether_listener::Listener;
use aether_mesh::Clock;
use tokio::net::TcpListener;

use crate::{BrokerSlot, door::GREETING_TIMEOUT};

/// A server through which programs that were written for Faktory use a broker's tasks.
///
/// **Consistency.** That of the [`Broker`](crate::Broker). As in Faktory, an `ACK` counts whoever
/// holds the job by then. A `FAIL` counts only from the worker that does.
pub struct Door {
    broker: BrokerSlot,
    password: Option<String>,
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
    /// Returns a door that asks for no password.
    pub fn new(broker: impl Into<BrokerSlot>) -> Self {
        let (broker, started) = (broker.into(), Clock::wall_millis());
        Self { broker, password: None, started, connections: 0.into(), commands: 0.into() }
    }

    /// Sets the password that clients must know. It is never sent, but all else is in the clear.
    #[must_use]
    pub fn password(self, password: impl Into<String>) -> Self {
        Self { password: Some(password.into()), ..self }
    }

    /// Serves until the future is dropped, which closes all connections.
    pub async fn run(self, listener: TcpListener) -> Infallible {
        self.run_until(listener, pending()).await;
        pending().await
    }

    /// Serves until `stop` completes. Each connection is then closed once its current command is
    /// answered, or after five seconds.
    pub async fn run_until(self, listener: TcpListener, stop: impl Future<Output = ()>) {
        let door = Arc::new(self);
        Listener::new("faktory", listener)
            .refusal("-ERR too many connections\r\n")
            .greeting_timeout(GREETING_TIMEOUT)
            .serve(stop, |stream, accepted| session::serve(stream, accepted, Arc::clone(&door)))
            .await;
    }
}
