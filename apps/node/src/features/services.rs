//! Calls to services on other nodes.

pub(crate) mod cli;
pub(crate) mod client;
pub(crate) mod commands;
mod routes;
pub(crate) mod types;

use crate::{
    feature::Feature,
    server::{self, Routes},
};

type Api = server::Api<ServicesFeature>;

pub(crate) struct ServicesFeature;

impl Feature for ServicesFeature {
    fn routes(&self) -> Routes<Self> {
        routes::table()
    }
}
