//! Three voters and a learner hold a key-value store, and clients use it through all of them.
//! Meanwhile one voter after another, mostly the leader, is killed with SIGKILL, suspended (which
//! looks like a partition to the others), or replaced. What the clients see is linearizable, and no
//! lease ends early. A lab with fewer nodes has fewer members.

use std::time::Duration;

use anyhow::Result;

use crate::{
    lab::Lab,
    report::float,
    store::{HISTORY, Load, Members, trial},
};

const STAGE: &str = "store";

/// The minimum number of histories, unless the environment variable overrides it.
const HISTORIES: usize = 2;
const HISTORIES_VARIABLE: &str = "AETHER_HISTORIES";

/// The number of operations that a fault lasts, and the most between two faults.
const DURING: usize = 100;
const MAX_BETWEEN: usize = 300;
/// The time that a fault lasts if the store can't work meanwhile.
const DOWNTIME: Duration = Duration::from_secs(1);

#[derive(Clone, Copy, PartialEq, Eq)]
enum Fault {
    Kill,
    Suspend,
    Replace,
}

const FAULTS: [(Fault, &str); 3] =
    [(Fault::Kill, "kills"), (Fault::Suspend, "suspensions"), (Fault::Replace, "replacements")];

pub(super) async fn run(lab: &mut Lab) -> Result<()> {
    // Clients work on two histories at a time.
    let histories = super::setting(HISTORIES_VARIABLE, HISTORIES)?.next_multiple_of(2);
    trial(lab, STAGE, async |members, load| inject_faults(members, load, histories).await).await
}

/// Injects each fault into the leader, and then random ones until there are enough histories.
async fn inject_faults(members: &mut Members<'_>, load: &Load, histories: usize) -> Result<()> {
    let (mut faults, mut of_leader, mut jumps) = (Vec::new(), 0, 0);
    loop {
        let (leader, followers) = members.settle().await?;
        let follower = followers[members.lab.draw(followers.len())];
        let jumping = [leader, follower][members.lab.draw(2)];
        jumps += usize::from(members.jump_clock(jumping)?);
        load.advance(1 + members.lab.draw(MAX_BETWEEN)).await;
        let (fault, hits_leader) = match FAULTS.get(faults.len()) {
            Some((fault, _)) => (*fault, true),
            None if load.answered() >= histories * HISTORY => break,
            None => (FAULTS[members.lab.draw(FAULTS.len())].0, members.lab.draw(3) > 0),
        };
        let (victim, other) = if hits_leader { (leader, follower) } else { (follower, leader) };
        inject(members, load, fault, victim, other).await?;
        faults.push(fault);
        of_leader += usize::from(hits_leader);
    }
    let report = &mut members.lab.report;
    for (fault, name) in FAULTS {
        report.measure(STAGE, name, float(faults.iter().filter(|it| **it == fault).count()), "");
    }
    report.measure(STAGE, "of these, of the leader", float(of_leader), "");
    report.measure(STAGE, "clock jumps", float(jumps), "");
    Ok(())
}

/// Injects a fault into `victim`, and heals it with the help of the voter `other`.
async fn inject(
    members: &mut Members<'_>,
    load: &Load,
    fault: Fault,
    victim: usize,
    other: usize,
) -> Result<()> {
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
    }
}
