//! Runs with fixed steps. Each prints measurements, and fails at an error or a wrong measurement.
//!
//! These scripts build the programs first, and then run a scenario:
//!
//! - `testnet/run.sh --stages NAME` runs `store`, `outage`, `shards`, `queue` and `kills`.
//! - `apps/node/tests/disks.sh` runs `disks`, and `apps/kv/tests/disks.sh` runs `store-disks`.
//! - `apps/node/tests/edge-hosts.sh` runs `edge-hosts`.
//! - `testnet/compat/upgrade.sh` runs `upgrade`.
//!
//! In `store`, `outage` and `shards`, each key's history of 1,000 operations must be linearizable,
//! and no lease may end before its time to live. In `queue`, each history has 60 tasks and 60
//! messages. Nothing may be lost or stored twice, and no task may have two results. These four have
//! up to four members, which listen for QUIC and TCP and use the host's disk. With
//! `AETHER_CLOCK_JUMPS=1` their wall clocks jump, to at most 20 minutes off.
//!
//! A partition isolates a voter, cuts its link to one other voter, or drops its packets in one
//! direction. Clients still reach every member. In `store` and `queue`, every seventh partition
//! lasts 20 seconds, so that connections time out.

mod disks;
mod edge_hosts;
mod fleet;
mod histories;
mod kills;
mod store_disks;
mod upgrade;
pub(crate) mod writer;

use std::sync::{Mutex, MutexGuard};

use clap::Subcommand;

use self::{
    fleet::Fleet,
    histories::{Subject, outage, shards, voters},
};
use crate::{
    machine::Machine,
    needs::{CLOCKS, NAMESPACES, Need, STRACE},
    report::Report,
    run::Programs,
};

#[derive(Debug, Subcommand)]
pub(crate) enum Scenario {
    /// A store stays linearizable while one voter after another fails
    Store(histories::Options),
    /// A store stays linearizable while all members are killed at once
    Outage(histories::Options),
    /// A sharded map stays linearizable while shards move and split, and nodes fail
    Shards(histories::Options),
    /// A broker loses nothing while one voter after another fails
    Queue(histories::Options),
    /// A node that is killed during writes to a space loses nothing
    Kills(kills::Options),
    /// A ledger outlasts full disks, and a space a failed sync
    Disks,
    /// A store outlasts slow, full and corrupt disks
    StoreDisks {
        /// The faults to try
        #[arg(default_values = ["slow", "full", "journal", "table"])]
        faults: Vec<store_disks::Fault>,
    },
    /// One of three edges has a wrong clock or a full disk
    EdgeHosts,
    /// Five nodes are upgraded from --old under load, and lose nothing
    Upgrade,
}

impl Scenario {
    pub(crate) const fn name(&self) -> &'static str {
        match self {
            Self::Store(_) => "store",
            Self::Outage(_) => "outage",
            Self::Shards(_) => "shards",
            Self::Queue(_) => "queue",
            Self::Kills(_) => "kills",
            Self::Disks => "disks",
            Self::StoreDisks { .. } => "store-disks",
            Self::EdgeHosts => "edge-hosts",
            Self::Upgrade => "upgrade",
        }
    }

    /// Returns what the scenario can't run without.
    pub(crate) fn needs(&self) -> Vec<Need> {
        match self {
            Self::Store(options)
            | Self::Outage(options)
            | Self::Shards(options)
            | Self::Queue(options) => Vec::from_iter(options.clock_jumps.then_some(CLOCKS)),
            Self::Disks | Self::StoreDisks { .. } => vec![NAMESPACES, STRACE],
            Self::EdgeHosts => vec![NAMESPACES, CLOCKS],
            Self::Kills(_) | Self::Upgrade => Vec::new(),
        }
    }

    pub(crate) fn perform(&self, programs: Programs) -> Report {
        let mut fleet = Fleet::new(self.name(), programs);
        let result = match self {
            Self::Store(options) => options.run(&mut fleet, Subject::Store, voters::inject_faults),
            Self::Outage(options) => options.run(&mut fleet, Subject::Store, outage::kill_all),
            Self::Shards(options) => options.run(&mut fleet, Subject::Map, shards::change),
            Self::Queue(options) => options.run(&mut fleet, Subject::Broker, voters::inject_faults),
            Self::Kills(options) => kills::run(&mut fleet, options),
            Self::Disks => disks::run(&mut fleet),
            Self::StoreDisks { faults } => store_disks::run(&mut fleet, faults),
            Self::EdgeHosts => edge_hosts::run(&mut fleet),
            Self::Upgrade => upgrade::run(&mut fleet),
        };
        // A node that has crashed tells more than the errors of its clients.
        if let Err(error) = fleet.check().and(result) {
            fleet.none("aborted", 1);
            println!("  {error:#}");
            fleet.machines.iter().filter(|_| fleet.has_own_disks).for_each(Machine::keep_data);
        }
        fleet.report
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().expect("a panic ends the scenario")
}
