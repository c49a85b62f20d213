//! The door for beanstalkd's clients, by the protocol of its release 1.12.
//!
//! A tube is a queue, a job is a task of the same number, and a buried job is a dead task.
//! `command` parses, `session` serves a connection, and `stats` describes.

mod command;
mod session;
mod stats;

use std::{
    convert::Infallible,
    sync::{Arc, Mutex},
};

use tokio::net::TcpListener;

use self::stats::Counts;
use crate::{BrokerSlot, door::accept};

/// A server through which programs that were written for beanstalkd use a broker's tasks. The
/// protocol has no passwords: whoever reaches the door can do all that it offers.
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
        let door = Arc::new(self);
        accept(listener, |stream| session::serve(stream, Arc::clone(&door))).await
    }
}
