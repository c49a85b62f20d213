//! Three voters and a learner run a key-value store, and clients use it through all of them.
//! Meanwhile one voter after another, mostly the leader, is killed with SIGKILL, suspended,
//! replaced or partitioned. The clients' histories must be linearizable, and no lease may expire
//! early. In a lab with fewer nodes, the store has fewer members.
//!
//! A broker is tested with the same faults. It must lose nothing, and no task may have two results.

use std::time::Duration;

use anyhow::Result;

use crate::{
    firewall::Firewall,
    lab::Lab,
    report::float,
    store::{HISTORY, Load, Members, Partition, Subject, trial},
};

/// The minimum number of histories, unless [`super::HISTORIES_VARIABLE`] overrides it.
const HISTORIES: usize = 2;

/// The length of a fault, in client operations.
const DURING: usize = 100;
/// The maximum number of operations between faults, until each kind has been injected once. After
/// that, the maximum is the length of a history.
const MAX_BETWEEN: usize = 300;
/// The duration of a fault if it makes the store unavailable.
const DOWNTIME: Duration = Duration::from_secs(1);
/// The minimum duration of a partition: long enough for a leader without a quorum to step down.
const PARTITION: Duration = Duration::from_millis(2500);
/// One in this many partitions lasts long enough for connections to time out.
const LONG_EVERY: usize = 7;
const LONG_PARTITION: Duration = Duration::from_secs(20);
/// The number of faults between progress reports.
const PROGRESS_EVERY: usize = 25;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fault {
    Kill,
    Suspend,
    Replace,
    Cut(Partition),
}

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

/// Statistics of the faults injected so far.
#[derive(Default)]
struct Tally {
    faults: Vec<Fault>,
    of_leader: usize,
    jumps: usize,
    /// For each partition, the time from healing until all members answered.
    recoveries: Vec<Duration>,
}

pub(super) async fn run(lab: &mut Lab, stage: &str, subject: Subject) -> Result<()> {
    // Clients work on two histories at a time.
    let histories = super::setting(super::HISTORIES_VARIABLE, HISTORIES)?.next_multiple_of(2);
    let kinds = if Firewall::find().is_some() {
        &FAULTS[..]
    } else {
        println!(
            "  no partitions: they need network namespaces, unshare, ip and nft, and no --keep"
        );
        &FAULTS[..WITHOUT_FIREWALL]
    };
    trial(lab, (stage, subject), async |members, load| {
        inject_faults(members, load, kinds, histories).await?.report(members.lab, stage, kinds);
        Ok(())
    })
    .await
}

/// Injects each kind of fault into the leader, then random faults until enough histories are
/// recorded.
async fn inject_faults(
    members: &mut Members<'_>,
    load: &Load,
    kinds: &[(Fault, &str)],
    histories: usize,
) -> Result<Tally> {
    let mut tally = Tally::default();
    loop {
        let (leader, followers) = members.settle().await?;
        let follower = followers[members.lab.draw(followers.len())];
        let jumping = [leader, follower][members.lab.draw(2)];
        tally.jumps += usize::from(members.jump_clock(jumping)?);
        let count = tally.faults.len();
        let max_between = if count < FAULTS.len() { MAX_BETWEEN } else { HISTORY };
        load.advance(1 + members.lab.draw(max_between)).await;
        let recorded = load.recorded();
        if count >= ALWAYS.min(kinds.len()) && recorded >= histories {
            return Ok(tally);
        }
        if count > 0 && count.is_multiple_of(PROGRESS_EVERY) {
            println!("  {count} faults, {recorded} of {histories} histories");
        }
        let (fault, hits_leader) = match kinds.get(count) {
            Some((fault, _)) => (*fault, true),
            None => (kinds[members.lab.draw(kinds.len())].0, members.lab.draw(3) > 0),
        };
        let pair = if hits_leader { (leader, follower) } else { (follower, leader) };
        inject(members, load, fault, pair, &mut tally.recoveries).await?;
        tally.faults.push(fault);
        tally.of_leader += usize::from(hits_leader);
    }
}

/// Injects a fault into `victim` and heals it. `other` is a second voter, for faults that need one.
async fn inject(
    members: &mut Members<'_>,
    load: &Load,
    fault: Fault,
    (victim, other): (usize, usize),
    recoveries: &mut Vec<Duration>,
) -> Result<()> {
    members.last_fault = format!("the last fault: {fault:?} of node{victim}, with node{other}");
    let is_tolerated = members.tolerates_a_fault();
    let downtime = async {
        if is_tolerated { load.advance(DURING).await } else { tokio::time::sleep(DOWNTIME).await }
    };
    match fault {
        Fault::Kill => {
            members.kill(&[victim])?;
            downtime.await;
            members.restart(&[victim]).await
        }
        Fault::Suspend => members.suspend(victim, downtime).await,
        Fault::Replace => {
            if is_tolerated && members.lab.draw(2) == 0 {
                members.kill(&[victim])?;
            }
            members.remove(victim, other).await?;
            load.advance(DURING).await;
            members.rejoin(victim, other).await
        }
        Fault::Cut(partition) => {
            let is_long = (recoveries.len() + 1).is_multiple_of(LONG_EVERY);
            let least = if is_long { LONG_PARTITION } else { PARTITION };
            let meanwhile = async { tokio::join!(downtime, tokio::time::sleep(least)) };
            recoveries.push(members.partition(partition, (victim, other), meanwhile).await?);
            Ok(())
        }
    }
}

impl Tally {
    fn report(&self, lab: &mut Lab, stage: &str, kinds: &[(Fault, &str)]) {
        let report = &mut lab.report;
        for (fault, name) in kinds {
            let count = self.faults.iter().filter(|it| *it == fault).count();
            report.measure(stage, name, float(count), "");
        }
        report.measure(stage, "of these, of the leader", float(self.of_leader), "");
        report.measure(stage, "clock jumps", float(self.jumps), "");
        if let Some(longest) = self.recoveries.iter().max() {
            report.time(stage, "longest until all answer, healed", *longest);
        }
    }
}
