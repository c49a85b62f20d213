//! Maps that are partitioned among the members of a space.

pub mod cli;
pub(crate) mod commands;
mod routes;

use aether_crdt::Spaces;
use aether_node_frame::{
    feature::Feature,
    server::{self, Routes},
};

type Api = server::Api<PmapsFeature>;

pub(crate) struct PmapsFeature {
    spaces: Spaces,
}

impl PmapsFeature {
    pub(crate) fn new(spaces: &Spaces) -> Self {
        Self { spaces: spaces.clone() }
    }
}

impl Feature for PmapsFeature {
    fn routes(&self) -> Routes {
        routes::table()
    }
}
