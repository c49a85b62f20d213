//! The features for operators: maintenance, backups, metrics, the dashboard and the testnet.
//!
//! This crate is a part of the `aether` program, and has no stable interface.
//!
//! # Source layout
//!
//! A module imports only from the modules in the rows above it.
//!
//! | module | job |
//! |---|---|
//! | `maintenance` | starting the mesh node; lost copies; `key`, `config`, `doctor`, `drain` and `repair` |
//! | `backup` | saving and restoring a whole node |
//! | `upgrade` | whether this release and the last one open the data folder |
//! | `metrics` | the list of metrics, their last hour, and the port for monitoring |
//! | `diagnostics` | the audit log, the log's level, and debug bundles |
//! | `overview` | the whole mesh, gathered from its nodes |
//! | `dashboard` | the pages that show it |
//! | `testnet` | a cluster on this machine |
//! | `commands` | the entry points of the commands |

#![allow(missing_docs, missing_debug_implementations, reason = "only the program uses this crate")]
#![allow(rustdoc::private_intra_doc_links, reason = "its readers see the private items")]

pub mod backup;
pub mod commands;
pub mod dashboard;
pub mod diagnostics;
pub mod maintenance;
pub mod metrics;
pub mod overview;
pub mod testnet;
pub mod upgrade;

use aether_node_frame::feature::{Opening, Startup};
use aether_node_mesh::node::NodeFeature;

/// Opens these features. All others must be open by now.
pub fn open<'a>(start: &'a mut Startup<'_>) -> Opening<'a, ()> {
    Box::pin(async move {
        let diagnostics = diagnostics::DiagnosticsFeature::open(start).await?;
        start.add(diagnostics);
        let backup = backup::BackupFeature::new(start);
        start.add(backup);
        // These come last, because they report on the other features.
        start.founding.start(start.listeners).await?;
        start.add(maintenance::cluster::ClusterFeature(start.founding.clone()));
        maintenance::inventory::keep(start);
        let lost_copies = maintenance::lost_copies::LostCopiesFeature::open(start).await?;
        start.add(lost_copies);
        let node = NodeFeature::new(start);
        start.add(node);
        let metrics = metrics::MetricsFeature::open(start).await?;
        start.add(metrics);
        let overview = overview::OverviewFeature::open(start).await?;
        start.add(overview);
        start.add(dashboard::DashboardFeature);
        testnet::open(start);
        Ok(())
    })
}
