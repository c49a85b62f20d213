//! Content-addressed storage.

pub mod cli;
pub mod commands;
pub(crate) mod routes;

use aether_node_frame::{
    feature::Feature,
    server::{self, Routes, limiter::Limiter},
};

type Api = server::Api<BlobsFeature>;

/// Maximum concurrent reads of blobs that must be fetched from peers; further ones wait.
const MAX_FETCHING: usize = 64;

pub(crate) struct BlobsFeature {
    /// Limits concurrent fetches separately from other work, so that waiting for an unavailable
    /// blob delays no other request.
    fetching: Limiter,
}

impl BlobsFeature {
    pub(crate) fn new() -> Self {
        Self { fetching: Limiter::new(MAX_FETCHING) }
    }
}

impl Feature for BlobsFeature {
    fn routes(&self) -> Routes {
        routes::table()
    }
}
