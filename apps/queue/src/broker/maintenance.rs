//! The leader's maintenance: advancing the replicated clock when a timer is due, computing the next
//! run of schedules, and limiting the dead-letter stream.

use std::{sync::Arc, time::Duration};

use aether_consensus::{SubmitError, raft::RaftGroup};
use aether_mesh::Clock;
use futures::future::join_all;
use tokio::time::{sleep, timeout};

use super::{batcher::Batcher, dead_letters};
use crate::{
    machine::{
        MAINTENANCE, Machine,
        op::Op,
        rows::{Key, Rows},
        signals::Signals,
        streams::CATALOG,
    },
    model::schedule::ScheduleStatus,
};

/// The pause after each round, so that timers which are close together share a log entry.
const PAUSE: Duration = Duration::from_millis(5);
/// The tick interval while the replicated clock is ahead of the local clock. Each tick advances the
/// replicated clock by half this interval, so leases still expire while the local clock catches up.
const SLOW_TICK_MS: u64 = 250;

pub(super) async fn run(group: RaftGroup<Machine>, signals: Arc<Signals>, batcher: Arc<Batcher>) {
    while round(&group, &signals, &batcher).await.is_ok() {}
}

async fn round(
    group: &RaftGroup<Machine>,
    signals: &Signals,
    batcher: &Batcher,
) -> Result<(), SubmitError> {
    group.wait_for(|status| status.is_leader()).await?;
    let snapshot = group.local_snapshot()?;
    let now = Clock::wall_millis();
    let (meta, mut ops) = snapshot.read(|view| ((view as &dyn Rows).meta(), plans(view)))?;
    ops.extend(snapshot.read(|view| dead_letters::bound(view))?);
    let index = snapshot.index();
    drop(snapshot);
    if meta.next_due <= now.max(meta.time) {
        ops.push(Op::Tick(now));
    } else if meta.time > now + SLOW_TICK_MS && meta.next_due < u64::MAX && ops.is_empty() {
        sleep(Duration::from_millis(SLOW_TICK_MS)).await;
        ops.push(Op::Tick(meta.time + SLOW_TICK_MS / 2));
    }
    if ops.is_empty() {
        let keys = [MAINTENANCE, CATALOG].map(|key| Key(key.to_vec()));
        let due = Duration::from_millis(meta.next_due - now);
        let _ = timeout(due, signals.changed(group, &keys, index)).await;
    } else {
        join_all(ops.iter().map(|op| batcher.enqueue(Some(op), super::Names::All))).await;
        sleep(PAUSE).await;
    }
    Ok(())
}

/// Computes the next run time of up to 256 schedules that have none.
fn plans(rows: &dyn Rows) -> Vec<Op> {
    let plan = |name: String| {
        let ScheduleStatus { schedule, plan: (after, number), .. } = rows.load(&name)?;
        Some(Op::Plan { name, number, next: schedule.next(after).ok() })
    };
    rows.meta().unplanned.into_iter().take(256).filter_map(plan).collect()
}
