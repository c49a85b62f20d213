//! Ledgers: groups whose state is accounts and tokens, and the explorer that shows them.

mod application;
pub mod cli;
pub mod commands;
pub mod explorer;
mod routes;
mod wallet;
pub mod wallet_page;

use aether_ledger::{GenesisConfig, Setup};
use aether_node_frame::{
    feature::Feature,
    founding::{Founding, Terms},
    server::{self, Routes},
};

pub(crate) use self::application::LedgerApplication;
use crate::groups::Groups;

type Api = server::Api<LedgersFeature>;

pub(crate) struct LedgersFeature {
    groups: Groups,
}

impl LedgersFeature {
    pub(crate) async fn open(founding: &Founding, groups: &Groups) -> anyhow::Result<Self> {
        let accounts = founding.settings.accounts().map_err(anyhow::Error::msg)?;
        let accounts = accounts.into_iter().collect();
        let config = GenesisConfig { accounts, ..GenesisConfig::default() };
        for name in &founding.settings.ledgers {
            let kind = &application::LEDGER;
            let application = Setup::from(config.clone()).edition(2).encode();
            groups.found(founding, kind, name, application, terms).await?;
        }
        Ok(Self { groups: groups.clone() })
    }
}

/// Returns the settings of a cluster that would found a ledger with this configuration.
fn terms(application: &[u8]) -> Option<Terms> {
    let accounts = GenesisConfig::decode(application).ok()?.accounts.into_iter();
    let term = |(address, coins)| (format!("cluster.accounts for {address}"), format!("{coins}"));
    Some(accounts.map(term).collect())
}

impl Feature for LedgersFeature {
    fn routes(&self) -> Routes {
        routes::table()
    }
}
