//! The interface between the program and its features.
//!
//! Readiness checks, status, `aether doctor`, the startup banner, reloading and shutdown all
//! iterate over the open [`Features`], so none of that code refers to a specific feature.

use std::{
    any::Any,
    sync::{Arc, OnceLock, Weak},
    time::Duration,
};

use aether_mesh::Node;
use aether_node_api::{
    diagnosis::Finding,
    problem::Problem,
    replication::{
        OnlyCopy,
        kind::{Cluster, Kind},
    },
};
use axum::{http::HeaderMap, response::Response};
use futures::future::{BoxFuture, FutureExt as _, LocalBoxFuture, join_all};
use serde::{Deserialize, Serialize};

use crate::{
    founding::Founding,
    replication::Replicated,
    server::{Listeners, Routes, Server},
    settings::Sources,
};

/// Free disk space in bytes below which the disk counts as full.
pub const MIN_FREE_SPACE: u64 = 1 << 20;

/// A subsystem of a running node. Only [`routes`](Self::routes) must be implemented.
pub trait Feature: Any + Send + Sync {
    /// Returns the feature's HTTP routes. Their handlers receive the feature as their state.
    fn routes(&self) -> Routes;

    /// Reports the feature's current state. Health probes call this, so it must be fast and must
    /// not contact peers.
    fn report(&self) -> BoxFuture<'_, Report> {
        async { Report::default() }.boxed()
    }

    /// Returns findings for `aether doctor`, in addition to those derived from the replicas in the
    /// feature's report.
    fn diagnose(&self) -> BoxFuture<'_, Vec<Finding>> {
        async { Vec::new() }.boxed()
    }

    /// Returns the resources that the feature stores, in addition to the replicas in its report, so
    /// that `aether repair` can name those that are lost. `None` if that can't be told now.
    fn stored(&self) -> BoxFuture<'_, Option<Vec<Stored>>> {
        async { Some(Vec::new()) }.boxed()
    }

    /// Returns the data that no other node keeps, apart from the replicas in the feature's report.
    /// A copy that isn't confirmed within the departure's patience doesn't count.
    fn only_copies(&self, _departure: Departure) -> BoxFuture<'_, Vec<OnlyCopy>> {
        async { Vec::new() }.boxed()
    }

    /// Whether a change to this config key takes effect on [`reload`](Self::reload).
    fn reloads(&self, _key: &str) -> bool {
        false
    }

    /// Applies changed settings on SIGHUP. If this fails, the old settings stay in effect.
    fn reload<'a>(&'a self, _settings: &'a Sources) -> BoxFuture<'a, anyhow::Result<()>> {
        async { Ok(()) }.boxed()
    }

    /// Runs this feature's work for one stage of a graceful shutdown.
    fn stop(&self, _stage: StopStage) -> BoxFuture<'_, ()> {
        async {}.boxed()
    }

    /// Whether the feature must not be dropped until the mesh node has stopped.
    fn outlives_node(&self) -> bool {
        false
    }
}

/// Answers `/metrics`. It reads from the other features, so it opens after the route's own.
pub trait Exporter: Send + Sync {
    fn export<'a>(&'a self, request: &'a HeaderMap) -> BoxFuture<'a, Result<Response, Problem>>;
}

/// The stages of a graceful shutdown, in order. The mesh node keeps running during all of them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StopStage {
    /// Listeners still accept clients.
    Announce,
    /// Listeners are finishing their requests.
    Drain,
    /// All requests have ended.
    Close,
}

/// Why a node is drained.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Departure {
    /// It will start again with its data folder.
    Restart,
    /// It leaves for good, so features hand over what they can.
    Retirement,
}

impl Departure {
    /// Returns how long other nodes get to confirm their copies.
    pub const fn patience(self) -> Duration {
        match self {
            Self::Restart => Duration::from_secs(2),
            Self::Retirement => Duration::from_secs(8),
        }
    }
}

/// A feature's current state.
#[derive(Default)]
pub struct Report {
    /// The reasons why the node isn't ready. They are served without authentication, so they must
    /// not contain resource names.
    pub failures: Vec<String>,
    /// Further reasons, which no other node is free of. A load balancer should keep the node.
    pub shared_failures: Vec<String>,
    /// Further reasons, which rest on what peers say. A local check skips them.
    pub peer_failures: Vec<String>,
    /// Whether the node serves clients even while it reaches no peer.
    pub serves_alone: bool,
    /// Everything that the feature replicates by consensus.
    pub replicas: Vec<Box<dyn Replicated>>,
    pub endpoints: Vec<Endpoint>,
    /// Subcommands that the startup banner suggests instead of the default ones.
    pub suggestions: Vec<&'static str>,
}

/// An address at which a feature serves clients.
#[derive(Clone, Debug)]
pub struct Endpoint {
    pub protocol: &'static str,
    pub url: String,
    /// The kind and name of the resource that is served, if there can be several.
    pub resource: Option<(&'static Kind, String)>,
}

/// A resource that the node stores.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Stored {
    /// The kind, as it is written in JSON.
    pub kind: String,
    pub name: String,
    /// The id, if names of this kind need not be unique.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub id: Option<String>,
}

/// A right that a data folder gives to somebody.
#[derive(Clone, Debug, Serialize)]
pub struct StoredAccess {
    /// `token`, `guest`, `grant` or `invite`.
    pub kind: &'static str,
    pub what: String,
    /// The command that takes it away.
    pub revoke: String,
}

/// The opening of a crate's features. It is boxed, because the body of an `async fn` would be
/// compiled in the crate that awaits it.
pub type Opening<'a, T> = LocalBoxFuture<'a, anyhow::Result<T>>;

/// Everything that a feature needs in order to open.
pub struct Startup<'a> {
    pub node: &'a Node,
    pub settings: &'a Sources,
    pub server: &'a mut Server,
    pub listeners: &'a mut Listeners,
    /// All kinds of Raft groups in the program.
    pub raft_kinds: &'static [&'static Kind],
    pub founding: Arc<Founding>,
    /// The features that are open so far.
    pub features: Features,
}

impl Startup<'_> {
    /// Serves a feature's routes, and adds it to the open features.
    pub fn add<F: Feature>(&mut self, feature: F) -> Arc<F> {
        let feature = Arc::new(feature);
        self.server.mount(feature.routes(), feature.clone());
        self.features.open.push(feature.clone());
        feature
    }
}

/// Open features, in the order in which they were opened.
#[derive(Clone, Default)]
pub struct Features {
    open: Vec<Arc<dyn Feature>>,
    /// Shared with earlier clones. Weak, because the exporter holds one of them.
    exporter: Arc<OnceLock<Weak<dyn Exporter>>>,
}

impl Features {
    pub fn iter(&self) -> impl Iterator<Item = &dyn Feature> {
        self.open.iter().map(|feature| &**feature)
    }

    /// Returns the feature of a type.
    pub fn get<F: Feature>(&self) -> Option<&F> {
        self.iter().find_map(|feature| (feature as &dyn Any).downcast_ref())
    }

    pub fn set_exporter(&self, exporter: &Arc<dyn Exporter>) {
        self.exporter.get_or_init(|| Arc::downgrade(exporter));
    }

    /// Returns the exporter of metrics, unless the node is starting or has stopped.
    pub fn exporter(&self) -> Option<Arc<dyn Exporter>> {
        self.exporter.get()?.upgrade()
    }

    /// Merges the reports of all features.
    pub async fn report(&self) -> Report {
        let mut merged = Report::default();
        for report in join_all(self.iter().map(Feature::report)).await {
            merged.failures.extend(report.failures);
            merged.shared_failures.extend(report.shared_failures);
            merged.peer_failures.extend(report.peer_failures);
            merged.serves_alone |= report.serves_alone;
            merged.replicas.extend(report.replicas);
            merged.endpoints.extend(report.endpoints);
            merged.suggestions.extend(report.suggestions);
        }
        merged
    }

    /// Collects the resources that all features store, with their replicas.
    pub async fn stored(&self) -> Option<Vec<Stored>> {
        let mut all = Vec::new();
        for replica in self.report().await.replicas {
            let Cluster { kind, name } = replica.cluster();
            all.push(Stored { kind: kind.id.as_str().to_owned(), name: name.to_owned(), id: None });
        }
        for feature in self.iter() {
            all.extend(feature.stored().await?);
        }
        Some(all)
    }

    /// Collects the findings of all features.
    pub async fn diagnose(&self) -> Vec<Finding> {
        join_all(self.iter().map(Feature::diagnose)).await.concat()
    }

    /// Collects the only copies of all features.
    pub async fn only_copies(&self, departure: Departure) -> Vec<OnlyCopy> {
        join_all(self.iter().map(|feature| feature.only_copies(departure))).await.concat()
    }

    /// Runs one stage of a graceful shutdown on all features concurrently.
    pub async fn stop(&self, stage: StopStage) {
        join_all(self.iter().map(|feature| feature.stop(stage))).await;
    }

    /// Drops all features except those that must outlive the mesh node.
    pub fn release(&mut self) {
        self.open.retain(|feature| feature.outlives_node());
    }
}
