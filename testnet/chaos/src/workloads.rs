//! What the nodes keep. A workload is one file, and an entry in [`ALL`].

mod broker;
mod chain;
mod ledger;
mod map;
mod store;

use std::collections::BTreeSet;

use anyhow::{Result, bail};

use crate::{
    http::Api,
    proto::{laws::View, plan::Family},
};

/// Seeds draw from this list, so a change gives each seed another plan. Ledgers and chains have
/// more ways to be founded, and stand in it twice. After a change, choose CI's seeds again.
pub(crate) const ALL: [&dyn Workload; 7] = [
    &store::Store,
    &map::Map,
    &broker::Broker,
    &ledger::Ledger,
    &ledger::Ledger,
    &chain::Chain,
    &chain::Chain,
];

/// The name of the map, ledger or chain.
pub(crate) const NAME: &str = "chaos";

/// Something that takes numbered writes, and tells which of them it has.
pub(crate) trait Workload: Sync {
    /// The word that `doctor` has for it.
    fn name(&self) -> &'static str;

    fn family(&self) -> Family;

    /// Returns the command for a verb such as `join` or `ticket`, up to its own arguments.
    fn command(&self, verb: &str) -> String;

    /// Returns the command that founds it, and prints a ticket.
    fn create(&self, voters: usize) -> String;

    /// Returns the lines of `[cluster]` that found it. Mistyped ones give another initial state.
    fn settings(&self, is_mistyped: bool) -> String;

    /// Returns the setting that opens its listener, if clients don't use the node's API.
    fn listener(&self) -> Option<&'static str> {
        None
    }

    /// Makes a write, and returns what the acknowledgement shows.
    fn write(&self, api: Api, write: u64) -> Result<View>;

    /// Looks for these writes, and may show others too.
    fn read(&self, api: Api, asked: &BTreeSet<u64>) -> Result<View>;

    /// Returns those of these writes that a second way of reading shows too, if there is one.
    fn confirm(&self, _api: Api, writes: BTreeSet<u64>) -> Result<BTreeSet<u64>> {
        Ok(writes)
    }

    /// Returns the requests of a client that changes nodes, if all nodes promise to act as one.
    fn payments(&self) -> Option<&dyn Payments> {
        None
    }

    /// Has the governor schedule a version of the rules, a few blocks ahead.
    fn schedule_rules(&self, _api: Api, version: u8) -> Result<()> {
        bail!("a {} has no rules of version {version}", self.name())
    }

    /// Returns the time of the latest block, in seconds since 1970.
    fn time(&self, _api: Api) -> Option<u64> {
        None
    }
}

/// The steps of a payment, from an account that nobody else uses. Each may go to another node.
pub(crate) trait Payments: Sync {
    /// Returns the number of the account's final transactions.
    fn nonce(&self, api: Api) -> Result<u64>;

    /// Makes a write, and returns the id of its transaction once that is final.
    fn pay(&self, api: Api, nonce: u64, write: u64) -> Result<String>;

    fn has_receipt(&self, api: Api, id: &str) -> Result<bool>;

    /// Returns the number of the latest block.
    fn height(&self, api: Api) -> Result<u64>;
}
