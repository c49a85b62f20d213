//! Services: remote calls between nodes, with single or streamed replies.
//!
//! - [`Service`], [`Call`], [`Items`], [`Failure`] and [`ServiceHandle`]: the server API.
//! - [`Client`], [`CallBuilder`], [`Replies`] and [`CallFailed`]: the client API.
//! - [`Context`]: the deadline and trace that a handler's nested calls inherit.
//!
//! A single driver task owns the [`directory`]. Each service that this node calls has a client task
//! with its [`balancer`] and [sessions](crate::proto::service::session), and each inbound stream
//! has a session task. A call goes from its handle through the client task and the remote session
//! to the handler, and returns the same way. The directory is not on that path.
//!
//! [`directory`]: proto::directory
//! [`balancer`]: proto::balancer

#[doc(hidden)]
pub mod proto;

#[cfg(feature = "net")]
mod client;
#[cfg(feature = "net")]
mod client_task;
#[cfg(feature = "net")]
mod config;
#[cfg(feature = "net")]
mod connector;
#[cfg(feature = "net")]
mod context;
#[cfg(feature = "net")]
mod handle;
#[cfg(feature = "net")]
mod inbound;
#[cfg(feature = "net")]
mod inline_policy;
#[cfg(feature = "net")]
mod metrics;
#[cfg(feature = "net")]
mod outbound;
#[cfg(feature = "net")]
mod registry;
#[cfg(feature = "net")]
mod service;
#[cfg(feature = "net")]
mod session_limits;
#[cfg(feature = "net")]
mod spans;
#[cfg(feature = "net")]
mod task;
#[cfg(feature = "net")]
mod wake_set;

#[cfg(feature = "net")]
pub(crate) use self::task::{Request, ServicesDriver, ServicesEvent};
#[cfg(feature = "net")]
pub use self::{
    client::{
        CallBuilder, CallFailed, Client, DEFAULT_DEADLINE, InstanceReply, Replies, ServiceInstance,
    },
    config::Config,
    context::Context,
    handle::{ServeError, ServiceHandle},
    proto::{
        balancer::Hedge,
        frame::{CallError, Code, Trace},
    },
    service::{Call, Failure, Items, Service},
    task::Announced,
};
