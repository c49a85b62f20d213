//! End-to-end tests of real `aether` processes on one machine, run as a sequence of stages.
//!
//! A lab starts the requested number of node processes and uses only their public interfaces: the
//! command line, `api.json` in the data folder, and the HTTP API. However it exits, it leaves no
//! processes or folders behind.
//!
//! Processes and reports are those of [`aether_chaos`]. Its program runs the stages that cut links,
//! set clocks or check histories, on nodes of their own.
//!
//! In reading order:
//!
//! - [`Options`] and [`tour`]: a whole run, from startup to a [`Report`].
//! - [`Stage`]: the scenarios, one per module. Add new stages here.
//! - [`Lab`]: the stages' shared context. [`Cluster`] starts, kills and restarts nodes; [`Traffic`]
//!   publishes through them and counts deliveries. [`Workers`] run services alongside the nodes.
//! - [`flood`](mod@flood): a peer that attacks one node; [`memory`](mod@memory): that node's memory
//!   usage.
//! - [`equivocator`](mod@equivocator): a validator that signs conflicting votes.
//! - [`hosts`](mod@hosts): virtual hosts for nodes, with routers and networks between them.
//! - [`Api`]: a client for one node's API.
//! - [`leash`]: kills the nodes when the lab dies.
//!
//! ```no_run
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> anyhow::Result<()> {
//! use aether_lab::{Lab, Options, Stage, tour};
//!
//! let options = Options {
//!     aether: "target/debug/aether".into(),
//!     leash: "target/debug/aether-lab".into(),
//!     nodes: 3,
//!     seed: 7,
//!     lines: vec!["one".to_owned(), "two".to_owned()],
//!     data: None,
//! };
//! let mut lab = Lab::new(options)?;
//! tour(&mut lab, &[Stage::Form, Stage::Publish]).await;
//! assert!(lab.report.is_ok());
//! # Ok(())
//! # }
//! ```

mod api;
mod cluster;
mod convergence;
pub mod equivocator;
pub mod flood;
pub mod hosts;
mod lab;
pub mod leash;
pub mod memory;
mod progress;
mod sse;
mod stages;
mod traffic;
mod workers;

use aether_chaos::report;
pub use aether_chaos::report::{Report, Row, percentile};

pub use self::{
    api::{
        Accused, Agreed, Answer, Api, CallError, Document, Events, Group, GroupStatus,
        LedgerAccount, MapPage, Mesh, Peer, Purged, Site, SpaceState, Status, Submitted,
    },
    cluster::{Cluster, Node},
    lab::{Lab, Options, TOPIC},
    sse::{SseEvent, SseParser},
    stages::{Stage, tour},
    traffic::{Outcome, Traffic},
    workers::Workers,
};

// An alias of `equivocator`, for backward compatibility.
