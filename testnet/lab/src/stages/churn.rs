//! In each of three rounds, a seeded random fifth of the nodes is killed at once with SIGKILL and
//! restarted, before or after the others notice. Once membership has converged, published messages
//! must reach every node.

use std::time::Duration;

use anyhow::Result;

use super::form;
use crate::{
    lab::{Lab, now},
    report::float,
};

const STAGE: &str = "churn";

const ROUNDS: usize = 3;
/// The maximum downtime in milliseconds, roughly the time that failure detection takes.
const MAX_DOWNTIME: usize = 10_000;
/// Lines per node.
const LINES: usize = 20;

pub(super) async fn run(lab: &mut Lab) -> Result<()> {
    let mut killed = 0;
    for round in 1..=ROUNDS {
        let fifth = (lab.nodes() / 5).max(1);
        let victims = lab.draw_nodes(fifth);
        let downtime = Duration::from_millis(u64::try_from(lab.draw(MAX_DOWNTIME))?);
        println!("  kill -9 of {victims:?}, away for {downtime:?}");
        lab.kill(&victims)?;
        tokio::time::sleep(downtime).await;
        let started = now();
        let timeout = lab.timeout();
        lab.cluster.launch(&victims, timeout).await?;
        form::wait(lab).await?;
        lab.report.time(STAGE, &format!("settled after round {round}"), started.elapsed());
        killed += victims.len();
    }
    lab.report.measure(STAGE, "killed and restarted", float(killed), "nodes");
    lab.exchange(STAGE, LINES).await.map(drop)
}
