//! EVM chains: groups that run Solidity contracts, and the listener for Ethereum's JSON-RPC.

mod application;
pub mod cli;
pub mod commands;
pub mod config;
mod explorer;
mod first;
mod listener;
mod routes;

use aether_node_frame::{
    feature::{Endpoint, Feature, Report, Startup},
    server::{self, Routes},
};
use futures::future::{BoxFuture, FutureExt as _};

pub(crate) use self::application::ChainApplication;
use self::first::FirstChain;
use crate::groups::Groups;

type Api = server::Api<EvmFeature>;

pub(crate) struct EvmFeature {
    groups: Groups,
    first: FirstChain,
    /// The URL of the listener, if there is one.
    url: Option<String>,
}

impl EvmFeature {
    pub(crate) async fn open(start: &mut Startup<'_>, groups: &Groups) -> anyhow::Result<Self> {
        let mut listed = Vec::new();
        for (name, chain) in config::founded(start.settings)? {
            let kind = &application::CHAIN;
            groups.found(&start.founding, kind, &name, chain.encode(), config::terms).await?;
            listed.push(name);
        }
        let first = FirstChain::new(groups, listed);
        let url = listener::listen(&first, start.settings.section()?, start.listeners).await?;
        Ok(Self { groups: groups.clone(), first, url })
    }
}

impl Feature for EvmFeature {
    fn routes(&self) -> Routes {
        routes::table()
    }

    fn report(&self) -> BoxFuture<'_, Report> {
        let endpoint = |url| Endpoint { protocol: "evm", url, resource: None };
        let endpoints = self.url.clone().map(endpoint).into_iter().collect();
        async { Report { endpoints, ..Report::default() } }.boxed()
    }
}
