//! Maps that are partitioned among the members of a space.

pub(crate) mod cli;
pub(crate) mod client;
pub(crate) mod commands;
mod routes;
pub(crate) mod types;

use aether_crdt::Spaces;

use crate::{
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
    fn routes(&self) -> Routes<Self> {
        routes::table()
    }
}
