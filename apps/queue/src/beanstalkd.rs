//! A beanstalkd-compatible server, using the protocol of beanstalkd 1.12.
//!
//! A tube is a queue, a job is the task with the same id, and a buried job is a dead task.
//! `command` parses commands, `session` serves a connection, and `stats` reports statistics.
//!
//! A connection that speaks HTTP is closed, so that no web page can post commands. At a node that
//! is in no broker, `put` gets `DRAINING`, `reserve` waits for the node to join one, and other
//! commands on jobs get `OUT_OF_MEMORY`.

mod command;
#[cfg(fuzzing)]
pub(crate) mod fuzz;
mod session;
mod stats;

use std::{
    convert::Infallible,
    future::pending,
    sync::{Arc, Mutex},
    time::Duration,
};

use aether_listener::{Listener, Stop};
use futures::future::BoxFuture;
use tokio::net::TcpListener;

use self::stats::Counts;
use crate::broker::BrokerSlot;

/// A beanstalkd-compatible server that lets unmodified beanstalkd clients use a broker's task
/// queues. The protocol has no authentication: anyone who can connect can run every command, unless
/// the server is for its [own account only](Self::own_account_only). HTTP requests, such as those
/// from web pages, are rejected.
///
/// **Consistency.** The same as the [`Broker`](crate::Broker)'s.
#[derive(Debug)]
pub struct Door {
    broker: BrokerSlot,
    counts: Mutex<Counts>,
    /// What other accounts are told, if they are refused.
    stranger_advice: Option<&'static str>,
}

impl Door {
    /// Creates a server for a broker.
    pub fn new(broker: impl Into<BrokerSlot>) -> Self {
        Self { broker: broker.into(), counts: Mutex::new(Counts::new()), stranger_advice: None }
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
    /// answered, or after five seconds. A connection that is waiting for a job is closed at once.
    pub async fn run_until(self, listener: TcpListener, stop: impl Future<Output = ()>) {
        aether_listener::run_until(stop, |stop| self.run_boxed(listener, stop)).await;
    }

    /// Boxed, so that the server is compiled in this crate.
    fn run_boxed(self, listener: TcpListener, stop: Stop) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            let server = Arc::new(self);
            Listener::new("beanstalkd", listener)
                .refusal("OUT_OF_MEMORY\r\n")
                // The protocol has no handshake, and producers may connect long before they send
                // their first job.
                .greeting_timeout(Duration::MAX)
                .serve(stop.requested(), |stream, accepted| {
                    session::serve(stream, accepted, Arc::clone(&server))
                })
                .await;
        })
    }
}
