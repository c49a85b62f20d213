//! Calls to services on other nodes.

pub mod cli;
pub(crate) mod commands;
mod routes;

use aether_node_frame::{
    feature::Feature,
    server::{self, Routes},
};

type Api = server::Api<ServicesFeature>;

pub(crate) struct ServicesFeature;

impl Feature for ServicesFeature {
    fn routes(&self) -> Routes {
        routes::table()
    }
}
