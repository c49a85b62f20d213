//! Messages, streams and task queues without a server to host.
//!
//! A [`Broker`] is one Raft group. Every node that has joined it holds all of it, and takes every
//! call.
//!
//! ```
//! use std::time::Duration;
//!
//! use aether_mesh::{Node, Preset};
//! use aether_queue::{Broker, Options, tasks::TaskSpec};
//!
//! # #[tokio::main]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! let node = Node::spawn(Preset::Local).await?;
//! let broker = Broker::create(&node, "shop", 3, Options::default()).await?;
//! let pushed = broker.tasks().push(TaskSpec::new("mail", "welcome, Ada")).await?;
//!
//! // Another node needs only the ticket.
//! let other = Node::spawn(Preset::Local).await?;
//! let ticket = broker.ticket(&node).await?;
//! let tasks = Broker::join(&other, &ticket, Options::default()).await?.tasks();
//! let leased = tasks.lease("postman", &["mail".into()], 1, Duration::from_secs(30)).await?;
//! tasks.complete(leased[0].lease(), "sent").await?;
//!
//! assert_eq!(broker.tasks().finished(pushed.id).await?.result.unwrap(), b"sent");
//! # Ok(())
//! # }
//! ```
//!
//! In reading order:
//!
//! - [`tasks`]: queues, workers and schedules.
//! - [`streams`]: messages that are kept, and their consumers.
//! - [`nats`], [`faktory`] and [`beanstalkd`]: the servers for the clients of those.
//!
//! The state machine and its row layout are in `machine`.

pub mod beanstalkd;
mod broker;
mod door;
mod error;
pub mod faktory;
mod machine;
pub mod nats;
mod no_broker;
pub mod streams;
mod subjects;
pub mod tasks;

pub use aether_consensus::raft::{OpenError, Ticket};

pub use self::{
    broker::{Backup, Broker, BrokerSlot, Options, RestoreError, Status},
    error::{Error, Kind, Rule},
};

/// The maximum size of a message with its headers, of a task's payload, and of its result.
pub const MAX_PAYLOAD: usize = 1 << 20;
