//! The leader's maintenance: advancing the replicated clock when a timer is due, computing the next
//! run of schedules, and limiting the dead-letter stream.
//!
//! A replicated clock that is up to a day ahead runs at half speed until the clocks have caught up.
//! If it is further ahead, leases and delays take their usual time. Schedules run at their true
//! times, except that the first run after an outage is late by the length of the outage. Timestamps
//! stay ahead, and tasks for a fixed date run early.

use std::{sync::Arc, time::Duration};

use aether_consensus::{SubmitError, raft::RaftGroup};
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
    model::schedule::{Schedule, ScheduleStatus},
};

/// The pause after each round, so that timers which are close together share a log entry.
const PAUSE: Duration = Duration::from_millis(5);
/// The tick interval while the replicated clock is ahead of the local clock. Each tick advances the
/// replicated clock by half this interval, so leases still expire while the local clock catches up.
const SLOW_TICK_MS: u64 = 250;
/// The longest wait for a timer, after which the clock is read again in case it was set.
const MAX_WAIT_MS: u64 = 1000;
/// The greatest lead of the replicated clock that is worked off at half speed: a day.
const MAX_CATCH_UP_MS: u64 = 86_400_000;
/// More than the error in measuring a lead, and less than the time between two runs of a schedule.
const MARGIN_MS: u64 = 500;

/// The milliseconds by which the replicated clock stays ahead, after a jump too large to work off.
/// It then runs at full speed, and schedules are shifted by the lead.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Lead(u64);

impl Lead {
    fn update(&mut self, replicated: u64, now: u64) {
        let measured = replicated.saturating_sub(now);
        if measured <= MAX_CATCH_UP_MS {
            self.0 = 0;
        } else if measured > self.0 || self.0 - measured > 4 * MAX_WAIT_MS {
            // Between ticks the replicated clock stands still. A longer pause shortens the lead.
            self.0 = measured;
        }
    }

    /// Returns a schedule's first run after a time, both by the replicated clock.
    fn next_run(self, schedule: &Schedule, after: u64) -> Option<u64> {
        let after = after.saturating_sub(self.0.saturating_sub(MARGIN_MS));
        Some(schedule.next(after).ok()?.saturating_add(self.0))
    }
}

pub(super) async fn run(group: RaftGroup<Machine>, signals: Arc<Signals>, batcher: Arc<Batcher>) {
    let mut lead = Lead::default();
    while round(&group, &signals, &batcher, &mut lead).await.is_ok() {}
}

async fn round(
    group: &RaftGroup<Machine>,
    signals: &Signals,
    batcher: &Batcher,
    lead: &mut Lead,
) -> Result<(), SubmitError> {
    group.wait_for(|status| status.is_leader()).await?;
    let snapshot = group.local_snapshot()?;
    let meta = snapshot.read(|view| (view as &dyn Rows).meta())?;
    let clock = group.clock();
    lead.update(meta.time, clock);
    let now = clock + lead.0;
    let mut ops = snapshot.read(|view| plans(view, *lead))?;
    // With a lead, only ticks move the replicated clock.
    let is_ticking = lead.0 > 0 && meta.next_due < u64::MAX;
    let due = if is_ticking { meta.next_due.min(meta.time + SLOW_TICK_MS) } else { meta.next_due };
    // No time passes without timers, so the next one must start from a new measurement.
    if meta.next_due == u64::MAX && ops.is_empty() {
        *lead = Lead::default();
    }
    ops.extend(snapshot.read(|view| dead_letters::bound(view))?);
    let index = snapshot.index();
    drop(snapshot);
    if due <= now.max(meta.time) {
        ops.push(Op::Tick(now));
    } else if meta.time > now + SLOW_TICK_MS && meta.next_due < u64::MAX && ops.is_empty() {
        sleep(Duration::from_millis(SLOW_TICK_MS)).await;
        ops.push(Op::Tick(meta.time + SLOW_TICK_MS / 2));
    }
    if ops.is_empty() {
        let keys = [MAINTENANCE, CATALOG].map(|key| Key(key.to_vec()));
        let wait = Duration::from_millis((due - now).min(MAX_WAIT_MS));
        let _ = timeout(wait, signals.changed(group, &keys, index)).await;
    } else {
        join_all(ops.iter().map(|op| batcher.enqueue(Some(op), super::Names::All))).await;
        sleep(PAUSE).await;
    }
    Ok(())
}

/// Computes the next run time of up to 256 schedules that have none.
fn plans(rows: &dyn Rows, lead: Lead) -> Vec<Op> {
    let plan = |name: String| {
        let ScheduleStatus { schedule, plan: (after, number), .. } = rows.load(&name)?;
        Some(Op::Plan { name, number, next: lead.next_run(&schedule, after) })
    };
    rows.meta().unplanned.into_iter().take(256).filter_map(plan).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::task::TaskSpec;

    const DAY: u64 = MAX_CATCH_UP_MS;
    const MIDNIGHT: u64 = 20_000 * DAY;

    #[test]
    fn a_large_lead_is_kept_between_ticks_and_a_small_one_is_worked_off() {
        let mut lead = Lead::default();
        for (passed, kept) in [(0, 9 * DAY), (SLOW_TICK_MS, 9 * DAY), (DAY, 8 * DAY), (8 * DAY, 0)]
        {
            lead.update(MIDNIGHT + 9 * DAY, MIDNIGHT + passed);
            assert_eq!(lead, Lead(kept));
        }
    }

    #[test]
    fn a_schedule_runs_once_at_its_true_time_whatever_the_lead() {
        let daily = Schedule::new("@daily", TaskSpec::new("mail", "digest"));
        for lead in [0, DAY + 1234, 365 * DAY + DAY / 3] {
            let run = Lead(lead).next_run(&daily, MIDNIGHT - 5000 + lead).unwrap();
            assert_eq!(run, MIDNIGHT + lead);
            let remeasured = lead + 20;
            assert_eq!(Lead(remeasured).next_run(&daily, run), Some(MIDNIGHT + DAY + remeasured));
        }
    }
}
