//! One voter after another, mostly the leader, is killed, suspended, replaced or partitioned.

use std::time::Duration;

use anyhow::{Context as _, Result};

use super::{
    Options,
    members::{Fault, Members, Partition},
    registers::HISTORY,
};
use crate::{clock::real, needs};

/// The maximum number of operations between faults, until each kind has been injected once. After
/// that, the maximum is the length of a history.
const MAX_BETWEEN: usize = 300;
/// The minimum duration of a partition: long enough for a leader without a quorum to step down.
const PARTITION: Duration = Duration::from_millis(2500);
/// One in this many partitions lasts long enough for connections to time out.
const LONG_EVERY: usize = 7;
const LONG_PARTITION: Duration = Duration::from_secs(20);
/// The number of faults between progress reports.
const PROGRESS_EVERY: usize = 25;

const FAULTS: [(Fault, &str); 7] = [
    (Fault::Kill, "kills"),
    (Fault::Suspend, "suspensions"),
    (Fault::Replace, "replacements"),
    (Fault::Cut(Partition::Isolated), "partitions: a voter is isolated"),
    (Fault::Cut(Partition::Bridge), "partitions: a bridge"),
    (Fault::Cut(Partition::Deaf), "partitions: a voter only sends"),
    (Fault::Cut(Partition::Mute), "partitions: a voter only receives"),
];
/// The number of faults at the start of [`FAULTS`] that need no firewall.
const WITHOUT_FIREWALL: usize = 3;
/// The number of entries of `FAULTS` that even the shortest run injects.
const ALWAYS: usize = 5;

/// Injects each kind of fault into the leader, then random faults until enough histories are
/// recorded.
pub(crate) fn inject_faults(members: &mut Members<'_>, options: &Options) -> Result<()> {
    let load = members.load;
    let mut kinds = &FAULTS[..];
    if members.fleet.sandbox.is_none() {
        needs::NAMESPACES.omit();
        kinds = &FAULTS[..WITHOUT_FIREWALL];
    }
    let mut faults = Vec::new();
    let mut of_leader = 0;
    // For each partition, the time from healing until all members answered.
    let mut recoveries = Vec::new();
    for count in 0.. {
        let (leader, followers) = members.settle()?;
        let follower = members.dice.pick(&followers);
        let jumping = members.dice.pick(&[leader, follower]);
        members.jump_clock(jumping)?;
        let max_between = if count < FAULTS.len() { MAX_BETWEEN } else { HISTORY };
        load.advance(1 + members.dice.below(max_between))?;
        if count >= ALWAYS.min(kinds.len()) && load.has_recorded(options.histories) {
            break;
        }
        if count > 0 && count.is_multiple_of(PROGRESS_EVERY) {
            let recorded = load.state().recorded;
            println!("  {count} faults, {recorded} of {} histories", options.histories);
        }
        let (fault, _) = kinds.get(count).copied().unwrap_or_else(|| members.dice.pick(kinds));
        let hits_leader = count < kinds.len() || !members.dice.one_in(3);
        let pair = if hits_leader { [leader, follower] } else { [follower, leader] };
        if let Fault::Cut(_) = fault {
            let is_long = (recoveries.len() + 1).is_multiple_of(LONG_EVERY);
            members.strike(fault, pair, if is_long { LONG_PARTITION } else { PARTITION })?;
            let healed = real();
            let reads = members.all.iter().try_for_each(|node| load.read(*node));
            reads.context("a member is still cut off after healing")?;
            recoveries.push(real() - healed);
        } else {
            members.strike(fault, pair, Duration::ZERO)?;
        }
        faults.push(fault);
        of_leader += usize::from(hits_leader);
    }
    for (kind, name) in kinds {
        members.fleet.count(name, faults.iter().filter(|fault| *fault == kind).count());
    }
    members.fleet.count("of these, of the leader", of_leader);
    members.fleet.count("clock jumps", members.jumps);
    if let Some(longest) = recoveries.into_iter().max() {
        members.fleet.time("longest until all answer, healed", longest);
    }
    Ok(())
}
