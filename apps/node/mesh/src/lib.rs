//! The features of the mesh itself: status, access, topics, services and blobs.
//!
//! This crate is a part of the `aether` program, and has no stable interface.
//!
//! # Source layout
//!
//! A module imports only from the modules in the rows above it.
//!
//! | module | job |
//! |---|---|
//! | `node` | status, peers, health and diagnosis |
//! | `traces` | exporting traces by OTLP |
//! | `access` | closed meshes and API tokens |
//! | `topics` | publish and subscribe |
//! | `services` | calls to other nodes |
//! | `blobs` | content-addressed storage |
//! | `commands` | the entry points of the commands |

#![allow(missing_docs, missing_debug_implementations, reason = "only the program uses this crate")]
#![allow(rustdoc::private_intra_doc_links, reason = "its readers see the private items")]

pub mod access;
pub mod blobs;
pub mod commands;
pub mod node;
pub mod services;
pub mod topics;
pub mod traces;

use aether_node_frame::feature::{Opening, Startup};

/// Opens these features, except for `node`, which reports on all others and so opens late.
pub fn open<'a>(start: &'a mut Startup<'_>) -> Opening<'a, ()> {
    Box::pin(async move {
        let traces = traces::TracesFeature::open(start).await?;
        start.add(traces);
        start.add(access::AccessFeature);
        start.add(topics::TopicsFeature::default());
        start.add(services::ServicesFeature);
        let blobs = blobs::BlobsFeature::open(start).await?;
        start.add(blobs);
        Ok(())
    })
}
