//! The node itself: its status, peers, health and diagnosis.

pub(crate) mod cli;
mod client;
pub(crate) mod commands;
pub(crate) mod doctor;
pub(crate) mod routes;
pub(crate) mod types;

use std::path::PathBuf;

use tokio::time::Instant;

use crate::{
    feature::{Feature, Features, Finding, Startup},
    replication::Kind,
    server::{self, Routes},
};

type Api = server::Api<NodeFeature>;

pub(crate) struct NodeFeature {
    started: Instant,
    /// All other features.
    features: Features,
    raft_kinds: &'static [&'static Kind],
    data: PathBuf,
    /// What the doctor says about the API's settings.
    exposure: Option<Finding>,
}

impl NodeFeature {
    pub(crate) fn new(start: &Startup<'_>) -> Self {
        #[expect(clippy::disallowed_methods, reason = "the uptime is the program's own")]
        let started = Instant::now();
        Self {
            started,
            features: start.features.clone(),
            raft_kinds: start.raft_kinds,
            data: start.settings.node.data.clone(),
            exposure: start.settings.section().ok().and_then(|api| doctor::resources::api(&api)),
        }
    }
}

impl Feature for NodeFeature {
    fn routes(&self) -> Routes<Self> {
        routes::table()
    }
}
