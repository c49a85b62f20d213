//! Clients of a store, a sharded map or a broker record their operations while faults strike. The
//! histories are checked afterwards.
//!
//! - [`load`]: what the clients share, and how they fail over between members.
//! - [`registers`], [`holders`] and [`queues`]: the clients of keys, of leases and of a broker.
//! - [`members`]: the nodes, and the faults that can strike them.
//! - [`voters`], [`outage`] and [`shards`]: which faults strike when.

mod holders;
mod load;
mod members;
pub(super) mod outage;
mod queues;
mod registers;
pub(super) mod shards;
pub(super) mod voters;

use std::thread;

use anyhow::{Result, bail};
use clap::{Args, builder::FalseyValueParser, value_parser};

use self::{load::Load, members::Members, queues::Queues, registers::Registers};
use super::{fleet::Fleet, lock};
use crate::{clock::real, machine::faketime_library, proto::dice::Dice};

/// The largest number of members: three voters and a learner.
const MEMBERS: usize = 4;
/// The number of clients that hold leases.
const HOLDERS: usize = 3;

#[derive(Debug, Args)]
pub(crate) struct Options {
    /// Decides which faults strike which nodes
    #[arg(long, value_name = "N", default_value_t = 0)]
    seed: u64,
    /// The number of members; more than four aren't used
    #[arg(long, value_name = "N", default_value_t = 4)]
    #[arg(value_parser = value_parser!(u16).range(2..))]
    nodes: u16,
    /// How many histories are checked at least, except in an outage
    #[arg(long, value_name = "N", env = "AETHER_HISTORIES", default_value_t = 2)]
    histories: usize,
    /// How often an outage kills all members
    #[arg(long, value_name = "N", env = "AETHER_KILLS", default_value_t = 3)]
    kills: usize,
    /// Make the members' wall clocks jump; needs faketime
    #[arg(long, env = "AETHER_CLOCK_JUMPS", value_parser = FalseyValueParser::new())]
    pub(super) clock_jumps: bool,
}

/// The service under test.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Subject {
    Store,
    /// A sharded map. It has no leases.
    Map,
    Broker,
}

impl Subject {
    /// Returns the routes for creating the service, and for using it afterwards.
    const fn paths(self) -> [&'static str; 2] {
        match self {
            Self::Store => ["/v1/stores", "/v1/stores/default"],
            Self::Map => ["/v1/shardmaps", "/v1/shardmaps/default"],
            Self::Broker => ["/v1/broker", "/v1/broker"],
        }
    }
}

impl Options {
    /// Founds the service, runs clients until `faults` returns, and checks their histories.
    pub(super) fn run(
        &self,
        fleet: &mut Fleet,
        subject: Subject,
        faults: fn(&mut Members<'_>, &Self) -> Result<()>,
    ) -> Result<()> {
        let began = real();
        let listener = if subject == Subject::Broker { "nats.listen" } else { "kv.etcd" };
        let all = fleet.add(MEMBERS.min(self.nodes.into()), Some(listener))?;
        for machine in fleet.machines.iter_mut().filter(|_| self.clock_jumps) {
            machine.faketime = Some(faketime_library()?);
            machine.set_clock(0)?;
        }
        fleet.start(&all)?;
        let load = &Load::new(subject, &fleet.machines, !self.seed);
        let dice = Dice::new(self.seed);
        let mut members = Members { fleet, load, all, dice, jumps: 0, last_fault: String::new() };
        members.found()?;
        members.fleet.time("founded", real() - began);

        let began = real();
        let registers = Registers::default();
        let queues = Queues::default();
        let holders = if subject == Subject::Store { HOLDERS } else { 0 };
        let leases = thread::scope(|scope| {
            scope.spawn(|| load.watch(faults(&mut members, self).map(|()| load.finish())));
            scope.spawn(|| match subject {
                Subject::Broker => load.watch(queues.run(load)),
                Subject::Store | Subject::Map => load.watch(registers.run(load)),
            });
            load.together(holders, |_| holders::run(load))
        });
        let took = real() - began;
        if let Err(error) = load.check() {
            bail!("{error}\n  {}", members.describe());
        }

        if subject != Subject::Map {
            members.fleet.count("terms", members.term(0)?);
        }
        members.all.iter().try_for_each(|node| members.forget(*node))?;
        fleet.count("operations", load.answered());
        match subject {
            Subject::Broker => queues.report(fleet, load),
            Subject::Store | Subject::Map => registers.report(fleet, load, took)?,
        }
        if subject == Subject::Store {
            holders::report(fleet, &Vec::from_iter(leases?.into_iter().flatten()));
        }
        Ok(())
    }
}
