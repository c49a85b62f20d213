//! What the nodes keep. A workload is one file, and an entry in [`ALL`].

mod broker;
mod chain;
pub(crate) mod ledger;
mod map;
mod store;

use std::{collections::BTreeSet, thread};

use anyhow::{Result, bail};

use crate::{
    http::Api,
    proto::{
        books::Telling,
        laws::{Standing, View},
        plan::{Family, Setting},
    },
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

pub(crate) const STORE: &dyn Workload = &store::Store;
pub(crate) const LEDGER: &dyn Workload = &ledger::Ledger;

/// The name of the map, ledger or chain.
pub(crate) const NAME: &str = "chaos";

/// The bytes that one call of [`Workload::age`] writes, at least.
pub(crate) const BULK: usize = 480 << 10;

/// Something that takes numbered writes, and tells which of them it has.
pub(crate) trait Workload: Sync {
    /// The word that `doctor` has for it.
    fn name(&self) -> &'static str;

    fn family(&self) -> Family;

    /// Returns the command for a verb such as `join` or `ticket`, up to its own arguments.
    fn command(&self, verb: &str) -> String;

    /// Returns the command that founds it, and prints a ticket.
    fn create(&self, setting: &Setting, voters: usize) -> String;

    /// Returns the lines of `[cluster]` that found it. Mistyped ones give another initial state.
    fn settings(&self, is_mistyped: bool) -> String;

    /// Returns the setting that opens its listener, if clients don't use the node's API.
    fn listener(&self) -> Option<&'static str> {
        None
    }

    /// Makes a write, and returns what the acknowledgement shows.
    fn write(&self, api: Api, write: u64) -> Result<View>;

    /// Makes a few large writes that no client looks for, so that a snapshot comes soon.
    fn age(&self, api: Api) -> Result<()>;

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

    /// Returns each history that a node tells, as far as it has them.
    fn tell(&self, _api: Api) -> Result<Vec<Telling>> {
        Ok(Vec::new())
    }

    /// Reads once in each way that should make no block, and returns the number of reads.
    fn peruse(&self, _api: Api) -> Result<usize> {
        Ok(0)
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
/// A number that is said to be old is an error.
pub(crate) trait Payments: Sync {
    /// Returns the number of the account's final transactions.
    fn nonce(&self, api: Api) -> Result<u64>;

    /// Makes a write, and returns the id of its transaction once that is final.
    fn pay(&self, api: Api, nonce: u64, write: u64) -> Result<String>;

    fn standing(&self, api: Api, id: &str) -> Result<Standing>;

    /// Returns the number of the latest block.
    fn height(&self, api: Api) -> Result<u64>;
}

/// Makes so many requests at once, each with its number.
fn at_once(count: usize, request: impl Fn(usize) -> Result<()> + Sync) -> Result<()> {
    let request = &request;
    thread::scope(|scope| {
        let threads: Vec<_> = (0..count).map(|index| scope.spawn(move || request(index))).collect();
        threads.into_iter().try_for_each(|thread| thread.join().expect("no request panics"))
    })
}
