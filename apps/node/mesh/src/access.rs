//! Private and closed meshes and their members, and tokens for the HTTP API.

pub mod admin;
pub mod cli;
pub(crate) mod commands;
pub(crate) mod routes;
pub mod tokens;

use aether_node_frame::{
    feature::Feature,
    server::{self, Routes},
};

type Api = server::Api<AccessFeature>;

pub(crate) struct AccessFeature;

impl Feature for AccessFeature {
    fn routes(&self) -> Routes {
        routes::table()
    }
}
