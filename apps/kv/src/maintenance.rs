//! The leader's background tasks: expiring leases and compacting the history.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use aether_consensus::raft::RaftGroup;
use aether_core::Time;
use aether_mesh::Clock;
use bytes::Bytes;
use futures::future::join_all;

use crate::{
    error::Error,
    machine::{
        Command, Expiry, Machine, Op, Outcome, has_garbage,
        rows::{LeaseRow, Rows},
    },
    rpc::TxnResponse,
};

/// The interval at which leases are checked.
const LEASE_TICK: Duration = Duration::from_millis(200);
/// How long a new leader gives lease holders to reconnect, capped at each lease's time to live.
const GRACE: Duration = Duration::from_secs(30);
/// The interval at which the timers of revoked leases are dropped.
const SWEEP: Duration = Duration::from_secs(60);
/// How far the local timer and the wall clock may disagree on a lease's remaining time.
#[cfg(feature = "door")]
const TOLERANCE: Duration = Duration::from_secs(1);
/// The maximum leases expired per tick.
const MAX_EXPIRIES: usize = 2048;
/// The interval at which the history is checked.
const COMPACTION_TICK: Duration = Duration::from_secs(1);
/// How many times per `history` period the current revision is sampled, to track the age of
/// revisions.
const STEPS: u32 = 12;

pub(crate) async fn submit(group: &RaftGroup<Machine>, op: Op) -> Result<TxnResponse, Error> {
    Ok(submit_once(group, Bytes::new(), op).await?.response)
}

/// Submits an operation. If the request id `once` is not empty, the operation runs at most once.
pub(crate) async fn submit_once(
    group: &RaftGroup<Machine>,
    once: Bytes,
    op: Op,
) -> Result<Outcome, Error> {
    group.submit(&Command { once, op: Some(op), slot: None, is_timed: true }).await?.reply
}

/// A timer for each lease, which every member runs on its own monotonic clock.
///
/// A timer starts when this member sees a renewal, which is after the holder sent it. So a lease
/// never expires early, regardless of wall clocks. A lease expires late if the leader has restarted
/// since the renewal.
#[derive(Debug)]
pub(crate) struct LeaseTimers {
    clock: Clock,
    timers: Mutex<Timers>,
}

#[derive(Debug, Default)]
struct Timers {
    leases: BTreeMap<i64, (LeaseRow, Time)>,
    by_deadline: BTreeSet<(Time, i64)>,
    /// The serial number of the latest renewal seen.
    seen: u64,
    /// The most recent term in which this member was the leader.
    term: u64,
    swept: Time,
}

fn ttl(lease: &LeaseRow) -> Duration {
    Duration::from_secs(lease.ttl.unsigned_abs())
}

impl Timers {
    fn set(&mut self, id: i64, timer: Option<(LeaseRow, Time)>) {
        if let Some((_, deadline)) = self.leases.remove(&id) {
            self.by_deadline.remove(&(deadline, id));
        }
        if let Some((lease, deadline)) = timer {
            self.leases.insert(id, (lease, deadline));
            self.by_deadline.insert((deadline, id));
        }
    }

    /// Restarts the timers of renewed leases. If this member is the leader (in term `leads_in`),
    /// returns the expiries to submit.
    fn tick(&mut self, rows: &impl Rows, now: Time, leads_in: Option<u64>) -> Vec<Expiry> {
        let serial = rows.meta().serial;
        if serial > self.seen {
            for id in rows.renewed(std::mem::replace(&mut self.seen, serial)) {
                self.set(id, rows.lease(id).map(|lease| (lease, now + ttl(&lease))));
            }
        }
        if now >= self.swept + SWEEP {
            self.swept = now;
            self.leases.retain(|id, _| rows.lease(*id).is_some());
            self.by_deadline.retain(|(_, id)| self.leases.contains_key(id));
        }
        let Some(term) = leads_in else { return Vec::new() };
        if std::mem::replace(&mut self.term, term) != term {
            // Holders could not renew during the election, so a new leader grants a grace period.
            for (id, (lease, deadline)) in self.leases.clone() {
                self.set(id, Some((lease, deadline.max(now + GRACE.min(ttl(&lease))))));
            }
        }
        let due = self.by_deadline.iter().take_while(|(deadline, _)| *deadline <= now);
        let due: Vec<i64> = due.map(|(_, id)| *id).take(MAX_EXPIRIES).collect();
        let expire = |id: i64| {
            let renewal = self.leases[&id].0.renewal;
            if rows.lease(id).is_none() {
                self.set(id, None);
                return None;
            }
            Some(Expiry { id, renewal, term })
        };
        due.into_iter().filter_map(expire).collect()
    }
}

impl Default for LeaseTimers {
    fn default() -> Self {
        Self { clock: Clock::start(), timers: Mutex::default() }
    }
}

impl LeaseTimers {
    fn lock(&self) -> MutexGuard<'_, Timers> {
        self.timers.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns a lower bound on a lease's remaining time that holds even if the leader changes.
    ///
    /// This member's timer started late if the member was down or lagging during the renewal. The
    /// log has the renewal's timestamp, but that comes from the leader's clock. So if the timer
    /// disagrees with this node's wall clock, a no-op command is submitted to get the current log
    /// timestamp.
    #[cfg(feature = "door")]
    pub(crate) async fn remaining(
        &self,
        group: &RaftGroup<Machine>,
        id: i64,
        lease: &LeaseRow,
    ) -> Duration {
        let timer = self.lock().leases.get(&id).filter(|(timed, _)| timed == lease).copied();
        let by_timer = timer.map_or(ttl(lease), |(_, deadline)| deadline.since(self.clock.now()));
        if lease.renewed_at == 0 {
            return by_timer;
        }
        let left_at = |time: u64| {
            ttl(lease).saturating_sub(Duration::from_millis(time.saturating_sub(lease.renewed_at)))
        };
        let mut by_log = left_at(Clock::wall_millis());
        if by_log.abs_diff(by_timer) > TOLERANCE {
            // This is a no-op, because renewal numbers start at 1.
            let nothing = submit_once(group, Bytes::new(), Op::Expire(Expiry::default())).await;
            by_log = nothing.map_or(by_log, |outcome| left_at(outcome.time));
        }
        by_timer.min(by_log)
    }

    /// Runs until the member stops.
    pub(crate) async fn run(self: Arc<Self>, group: RaftGroup<Machine>) {
        while let Ok(status) = group.status()
            && let Ok(snapshot) = group.local_snapshot()
        {
            // Read the clock after taking the snapshot, so that `now` is later than every renewal
            // in it.
            let now = self.clock.now();
            let term = status.is_leader().then_some(status.term);
            let due = snapshot.read(|view| self.lock().tick(view, now, term)).unwrap_or_default();
            let index = snapshot.index();
            drop(snapshot);
            join_all(due.into_iter().map(|expiry| submit(&group, Op::Expire(expiry)))).await;
            tokio::time::sleep(LEASE_TICK).await;
            if self.lock().leases.is_empty() {
                let _ = group.wait_for(|status| status.applied > index).await;
            }
        }
    }
}

/// Whether a store near its quota should drop its history. If the keys alone exceed the quota, it
/// may have been set by mistake, and that wouldn't make room.
const fn is_worth_compacting(size: u64, superseded: u64, quota: u64) -> bool {
    size.saturating_sub(superseded) < quota && (superseded > quota / 16 || size > quota / 16 * 15)
}

/// Compacts revisions once they are older than `history`, or sooner when the store nears its quota,
/// and purges the compacted records. Runs until the member stops.
pub(crate) async fn compact(group: RaftGroup<Machine>, history: Duration) {
    let clock = Clock::start();
    let mut samples = VecDeque::<(Time, i64)>::new();
    // The newest revision that is known to be older than `history`.
    let mut aged_revision = 0;
    let mut previous_revision = 0;
    let mut is_warned = false;
    let mut applied = 0;
    let mut is_near_quota = false;
    while let Ok(status) = group.status() {
        // While nothing is written, new work only arises as revisions age, so check less often.
        if std::mem::replace(&mut applied, status.applied) == status.applied && !is_near_quota {
            let written = group.wait_for(|status| status.applied > applied);
            let _ = tokio::time::timeout(history / STEPS, written).await;
        }
        tokio::time::sleep(COMPACTION_TICK).await;
        let now = clock.now();
        let Ok(meta) = group.query_local(|_, view| view.meta()) else { continue };
        if samples.back().is_none_or(|(at, _)| now >= *at + history / STEPS) {
            samples.push_back((now, meta.revision));
        }
        while let Some((_, revision)) = samples.front().filter(|(at, _)| now >= *at + history) {
            aged_revision = *revision;
            samples.pop_front();
        }
        is_near_quota = meta.size > meta.quota / 4 * 3;
        let is_worth_compacting = is_worth_compacting(meta.size, meta.superseded, meta.quota);
        let recent = std::mem::replace(&mut previous_revision, meta.revision);
        // Near the quota, keep only the history since the previous round.
        let through = if is_near_quota && is_worth_compacting { recent } else { aged_revision };
        let is_filling = meta.size.saturating_sub(meta.superseded) > meta.quota / 4 * 3;
        if !std::mem::replace(&mut is_warned, is_filling) && is_filling {
            tracing::warn!(
                store = group.name(),
                meta.size,
                meta.quota,
                "store is over 75% of its quota: delete keys or raise the quota"
            );
        }
        if !group.status().is_ok_and(|status| status.is_leader()) {
            continue;
        }
        if through > meta.compacted && meta.superseded > 0 {
            let _ = submit(&group, Op::Compact(through)).await;
        }
        let is_purged = meta.purged_revision == meta.revision;
        if is_near_quota && is_worth_compacting && is_purged && meta.superseded > 0 {
            let _ = submit(&group, Op::Skip(())).await;
        }
        // A purge uses the log timestamp, which comes from the voters' clocks.
        let is_due = || group.query_local(|_, view| has_garbage(view, group.clock()));
        while matches!(is_due(), Ok(true))
            && clock.now() < now + 10 * COMPACTION_TICK
            && submit(&group, Op::Purge(())).await.is_ok()
        {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_quota_below_the_keys_costs_no_history() {
        let by_quota = [0, 8, 600, 1000].map(|quota| is_worth_compacting(1000, 400, quota));
        assert_eq!(by_quota, [false, false, false, true]);
        assert!(!is_worth_compacting(400, 400, 0));
    }
}
