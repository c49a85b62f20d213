//! Ledgers: groups whose state is accounts and tokens, and the explorer that shows them.

mod application;
pub(crate) mod cli;
mod client;
pub(crate) mod commands;
mod explorer;
mod routes;
pub(crate) mod types;
mod wallet;

pub(crate) use self::application::LedgerApplication;
use super::groups::Groups;
use crate::{
    feature::Feature,
    server::{self, Routes},
};

type Api = server::Api<LedgersFeature>;

pub(crate) struct LedgersFeature {
    groups: Groups,
}

impl LedgersFeature {
    pub(crate) fn new(groups: &Groups) -> Self {
        Self { groups: groups.clone() }
    }
}

impl Feature for LedgersFeature {
    fn routes(&self) -> Routes<Self> {
        routes::table()
    }
}
