//! The features on Raft: stores, sharded maps, queues, jobs and pipelines.
//!
//! This crate is a part of the `aether` program, and has no stable interface.
//!
//! # Source layout
//!
//! A module imports only from the modules in the rows above it.
//!
//! | module | job |
//! |---|---|
//! | `raft` | the lifecycle that all Raft applications share |
//! | `kv` | key-value stores and sharded maps |
//! | `queues` | the broker's tasks and streams |
//! | `jobs` | MapReduce |
//! | `pipelines` | filters and windows over streams |
//! | `commands` | the entry points of the commands |

#![allow(missing_docs, missing_debug_implementations, reason = "only the program uses this crate")]
#![allow(rustdoc::private_intra_doc_links, reason = "its readers see the private items")]

pub mod commands;
pub mod jobs;
pub mod kv;
pub mod pipelines;
pub mod queues;
pub mod raft;

use aether_node_api::{
    kv::{STORE, maps::MAP},
    queues::BROKER,
    replication::kind::Kind,
};
use aether_node_frame::feature::{Opening, Startup};

/// The kinds of Raft groups.
pub const RAFT_KINDS: &[&Kind] = &[&STORE, &MAP, &BROKER];

/// Opens these features.
pub fn open<'a>(start: &'a mut Startup<'_>) -> Opening<'a, ()> {
    Box::pin(async move {
        start.settings.section::<raft::config::RaftSettings>()?.install(start.node);
        let kv = kv::KvFeature::open(start).await?;
        start.add(kv);
        let queues = queues::QueuesFeature::open(start).await?;
        let broker = start.add(queues).slot.clone();
        let jobs = jobs::JobsFeature::open(start, broker).await?;
        let jobs = start.add(jobs);
        let pipelines = pipelines::PipelinesFeature::open(start.node, &jobs)?;
        start.add(pipelines);
        Ok(())
    })
}
