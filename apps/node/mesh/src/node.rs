//! The node itself: its status, peers, health and diagnosis.

pub mod cli;
pub(crate) mod commands;
pub mod doctor;
pub(crate) mod routes;

use std::path::PathBuf;

use aether_node_api::{diagnosis::Finding, replication::kind::Kind};
use aether_node_frame::{
    feature::{Feature, Features, Startup},
    server::{self, Routes},
};
use tokio::time::Instant;

type Api = server::Api<NodeFeature>;

pub struct NodeFeature {
    started: Instant,
    /// All other features.
    features: Features,
    raft_kinds: &'static [&'static Kind],
    data: PathBuf,
    /// What the doctor says about the API's settings.
    exposure: Option<Finding>,
}

impl NodeFeature {
    pub fn new(start: &Startup<'_>) -> Self {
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
    fn routes(&self) -> Routes {
        routes::table()
    }
}
