//! Messages, streams and task queues without a server to host.
//!
//! A [`Broker`] is one Raft group. Every node that joins it stores a full copy and accepts every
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
//! - [`streams`]: stored messages and their consumers.
//! - [`nats`], [`faktory`] and [`beanstalkd`]: listeners for clients of these protocols.
//!
//! # Source layout
//!
//! In the table, a module imports only from the modules in the rows above it.
//!
//! | module | job |
//! |---|---|
//! | `limits` | the maximum payload size |
//! | `error` | errors of using a broker |
//! | `subjects` | matching subjects against patterns |
//! | `model` | data types: messages, tasks, schedules, and the settings of streams and queues |
//! | `machine` | the state machine, its operations and its row layout |
//! | `status` | the status of streams, consumers and queues, computed from the rows |
//! | `broker` | the broker handle: membership, batching, the leader's maintenance, backups |
//! | `streams` | handles to streams and consumers |
//! | `tasks` | the task handle, workers, the gateway and operator calls |
//! | `no_broker` | how listeners behave while their node has no broker |
//! | `door` | code shared by the listeners |
//! | `nats` | the NATS listener, with JetStream |
//! | `faktory` | the Faktory listener |
//! | `beanstalkd` | the beanstalkd listener |
//! | `fuzz` | the entry points of the fuzz targets |

pub mod beanstalkd;
mod broker;
mod door;
mod error;
pub mod faktory;
#[cfg(fuzzing)]
pub mod fuzz;
mod limits;
mod machine;
mod model;
pub mod nats;
mod no_broker;
mod status;
pub mod streams;
mod subjects;
pub mod tasks;

pub use aether_consensus::raft::{OpenError, Ticket};

pub use self::{
    broker::{Backup, Broker, BrokerSlot, Options, RestoreError, Status},
    error::{Error, Kind, Rule},
    limits::MAX_PAYLOAD,
};
