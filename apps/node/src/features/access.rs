//! Closed meshes and their members, and tokens for the HTTP API.

pub(crate) mod admin;
pub(crate) mod cli;
mod client;
pub(crate) mod commands;
pub(crate) mod routes;
pub(crate) mod tokens;
pub(crate) mod types;

use crate::{
    feature::Feature,
    server::{self, Routes},
};

type Api = server::Api<AccessFeature>;

pub(crate) struct AccessFeature;

impl Feature for AccessFeature {
    fn routes(&self) -> Routes<Self> {
        routes::table()
    }
}
