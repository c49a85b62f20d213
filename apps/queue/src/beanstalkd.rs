//! The door for beanstalkd's clients, by the protocol of its release 1.12.
//!
//! A tube is a queue, a job is a task of the same number, and a buried job is a dead task.
//! `command` parses, `session` serves a connection, and `stats` describes.

mod command;
mod session;
mod stats;

use std::{
    convert::Infallible,
    future::pending,
    sync::{Arc, Mutex},
    time::Duration,
};

use aether_listener::Listener;
use tokio::net::TcpListener;

use self::stats::Counts;
use crate::BrokerSlot;

/// A server through which programs that were written for beanstalkd use a broker's tasks. The
/// protocol has no passwords: whoever reaches the door can do all that it offers. Requests from
/// web pages are refused.
///
/// **Consistency.** That of the [`Broker`](crate::Broker).
#[derive(Debug)]
pub struct Door {
    broker: BrokerSlot,
    counts: Mutex<Counts>,
}

impl Door {
    /// Returns a door to a broker.
    pub fn new(broker: impl Into<BrokerSlot>) -> Self {
        Self { broker: broker.into(), counts: Mutex::new(Counts::new()) }
    }

    /// Serves until the future is dropped, which closes all connections.
    pub async fn run(self, listener: TcpListener) -> Infallible {
        self.run_until(listener, pending()).await;
        pending().await
    }

    /// Serves until `stop` completes. Each connection is then closed once its current command is
    /// answered, or after five seconds; one that waits for a job is closed at once.
    pub async fn run_until(self, listener: TcpListener, stop: impl Future<Output = ()>) {
        let door = Arc::new(self);
        Listener::new("beanstalkd", listener)
            .refusal("OUT_OF_MEMORY\r\n")
            // There is no greeting, and producers connect long before their first job.
            .greeting_timeout(Duration::MAX)
            .serve(stop, |stream, accepted| session::serve(stream, accepted, Arc::clone(&door)))
            .await;
    }
}
