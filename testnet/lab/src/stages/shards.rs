//! Four nodes run a sharded map, and clients use it through all of them. In turn, a node is
//! drained, the node rejoins, and a shard splits. During each change, a node is killed with
//! SIGKILL, suspended or partitioned. The clients' histories must be linearizable.

use std::time::Duration;

use anyhow::{Result, ensure};

use crate::{
    firewall::Firewall,
    lab::Lab,
    report::float,
    store::{HISTORY, Load, Members, Partition, Subject, trial},
};

const STAGE: &str = "shards";

/// The minimum number of histories, unless [`super::HISTORIES_VARIABLE`] overrides it.
const HISTORIES: usize = 2;
/// A map of three replicas needs a fourth node to drain one.
const NODES: usize = 4;
/// Splitting stops at this many shards, since few additional shards would hold an active key.
const MAX_SHARDS: usize = 12;

/// A fault begins at most this many milliseconds after a change.
const MAX_DELAY: usize = 300;
/// The length of a fault in client operations, and its minimum duration.
const DURING: usize = 100;
const DOWNTIME: Duration = Duration::from_millis(1500);

const PARTITIONS: [Partition; 4] =
    [Partition::Isolated, Partition::Bridge, Partition::Deaf, Partition::Mute];

pub(super) async fn run(lab: &mut Lab) -> Result<()> {
    ensure!(lab.nodes() >= NODES, "the stage needs {NODES} nodes");
    let histories = super::setting(super::HISTORIES_VARIABLE, HISTORIES)?.next_multiple_of(2);
    trial(lab, (STAGE, Subject::Map), async |members, load| change(members, load, histories).await)
        .await
}

/// Keeps reconfiguring the map until enough histories are recorded.
async fn change(members: &mut Members<'_>, load: &Load, histories: usize) -> Result<()> {
    let (mut shards, mut rounds, mut jumps) = (1, 0, 0);
    while rounds == 0 || load.answered() / HISTORY < histories {
        let (node, by) = two_nodes(members);
        jumps += usize::from(members.jump_clock(by)?);
        if shards < MAX_SHARDS {
            let shard = members.lab.draw(shards);
            members.start_split(shard, by).await?;
            shards += 1;
            inject_fault(members, load, "split").await?;
            members.settle_map(None, shards).await?;
        }
        members.start_drain(node, by).await?;
        inject_fault(members, load, "drain").await?;
        members.settle_map(Some(node), shards).await?;
        members.start_join(node, by).await?;
        inject_fault(members, load, "join").await?;
        members.settle_map(None, shards).await?;
        rounds += 1;
    }
    let report = &mut members.lab.report;
    report.measure(STAGE, "splits, each with a fault", float(shards - 1), "");
    report.measure(STAGE, "drains and joins, each with a fault", float(2 * rounds), "");
    report.measure(STAGE, "clock jumps", float(jumps), "");
    Ok(())
}

/// Picks two distinct members at random.
fn two_nodes(members: &mut Members<'_>) -> (usize, usize) {
    let (first, one) = (members.nodes().start, members.lab.draw(NODES));
    (first + one, first + (one + 1 + members.lab.draw(NODES - 1)) % NODES)
}

/// Injects a random fault into a random node during a change, and heals it.
async fn inject_fault(members: &mut Members<'_>, load: &Load, change: &str) -> Result<()> {
    let delay = Duration::from_millis(u64::try_from(members.lab.draw(MAX_DELAY))?);
    tokio::time::sleep(delay).await;
    let (victim, other) = two_nodes(members);
    let fault = members.lab.draw(if Firewall::find().is_some() { 3 } else { 2 });
    let partition = PARTITIONS[members.lab.draw(PARTITIONS.len())];
    let name = ["a kill", "a suspension", &format!("{partition:?}")][fault].to_owned();
    members.last_fault = format!("the last fault: {name} of node{victim} during a {change}");
    let downtime = async { tokio::join!(load.advance(DURING), tokio::time::sleep(DOWNTIME)) };
    match fault {
        0 => {
            members.kill(&[victim])?;
            downtime.await;
            members.restart(&[victim]).await
        }
        1 => members.suspend(victim, downtime).await,
        _ => {
            let firewall = members.cut(partition, (victim, other))?;
            downtime.await;
            firewall.heal()
        }
    }
}
