//! Files that belong to a space.

pub mod cli;
pub(crate) mod commands;
pub mod config;
pub mod routes;

use aether_crdt::Spaces;
use aether_node_frame::{
    feature::Feature,
    server::{self, Routes, limiter::Limiter},
};

type Api = server::Api<AttachmentsFeature>;

/// Maximum concurrent requests for files that must be fetched from peers; further ones wait.
const MAX_FETCHING: usize = 64;

pub(crate) struct AttachmentsFeature {
    spaces: Spaces,
    /// Apart from other work, so that waiting for an absent peer delays no other request.
    fetching: Limiter,
}

impl AttachmentsFeature {
    pub(crate) fn new(spaces: &Spaces) -> Self {
        Self { spaces: spaces.clone(), fetching: Limiter::new(MAX_FETCHING) }
    }
}

impl Feature for AttachmentsFeature {
    fn routes(&self) -> Routes {
        crate::spaces::routes::refusals::explained(routes::table(), &self.spaces)
    }
}
