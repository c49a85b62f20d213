//! Content-addressed storage.

pub mod cli;
pub mod commands;
mod copies;
pub(crate) mod routes;

use aether_node_api::replication::OnlyCopy;
use aether_node_frame::{
    feature::{Departure, Feature, Startup},
    server::{self, Routes, limiter::Limiter},
};
use futures::future::{BoxFuture, FutureExt as _};

use self::copies::Copies;

type Api = server::Api<BlobsFeature>;

/// Maximum concurrent reads of blobs that must be fetched from peers; further ones wait.
const MAX_FETCHING: usize = 64;

pub(crate) struct BlobsFeature {
    /// Limits concurrent fetches separately from other work, so that waiting for an unavailable
    /// blob delays no other request.
    fetching: Limiter,
    copies: Copies,
}

impl BlobsFeature {
    pub(crate) async fn open(start: &mut Startup<'_>) -> anyhow::Result<Self> {
        Ok(Self { fetching: Limiter::new(MAX_FETCHING), copies: Copies::open(start).await? })
    }
}

impl Feature for BlobsFeature {
    fn routes(&self) -> Routes {
        routes::table()
    }

    fn only_copies(&self, departure: Departure) -> BoxFuture<'_, Vec<OnlyCopy>> {
        self.copies.only_here(departure).boxed()
    }
}
