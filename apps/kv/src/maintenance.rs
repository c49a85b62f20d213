//! The leader's chores: expiring leases, and compacting the history.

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
/// The time that a new leader gives holders to reconnect, unless their lease is shorter.
const GRACE: Duration = Duration::from_secs(30);
/// The interval at which the timers of revoked leases are dropped.
const SWEEP: Duration = Duration::from_secs(60);
/// The difference up to which a timer and the wall clock agree on the time that a lease has left.
#[cfg(feature = "door")]
const TOLERANCE: Duration = Duration::from_secs(1);
/// The maximum leases expired per tick.
const MAX_EXPIRIES: usize = 2048;
/// The interval at which the history is checked.
const COMPACTION_TICK: Duration = Duration::from_secs(1);
/// The number of steps in which the history's age is tracked.
const STEPS: u32 = 12;

pub(crate) async fn submit(group: &RaftGroup<Machine>, op: Op) -> Result<TxnResponse, Error> {
    Ok(submit_once(group, Bytes::new(), op).await?.response)
}

/// Submits an operation, at most once for an id that isn't empty.
pub(crate) async fn submit_once(
    group: &RaftGroup<Machine>,
    once: Bytes,
    op: Op,
) -> Result<Outcome, Error> {
    group.submit(&Command { once, op: Some(op), point: None, is_timed: true }).await?.reply
}

/// A timer for each lease, which every member runs on its own monotonic clock.
///
/// A timer starts when this member sees a renewal, which is after the holder sent it. So no lease
/// ends early, whatever the wall clocks do. It ends late if the leader has restarted meanwhile.
#[derive(Debug)]
pub(crate) struct LeaseTimers {
    clock: Clock,
    timers: Mutex<Timers>,
}

#[derive(Debug, Default)]
struct Timers {
    leases: BTreeMap<i64, (LeaseRow, Time)>,
    by_deadline: BTreeSet<(Time, i64)>,
    /// The number of the latest renewal seen.
    seen: u64,
    /// The term in which this member has led most recently.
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

    /// Follows the renewals, and returns the expiries that a leader of this term should submit.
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

    /// Returns the time that a lease has left at least, whichever member leads when it ends.
    ///
    /// This member's timer started late if it was down or behind at the renewal. The time of that
    /// is in the log, but by the leader's clock. So if the timer and this node's wall clock
    /// disagree, a command without effect finds out the log's time.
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
            // No lease has the renewal 0.
            let nothing = submit_once(group, Bytes::new(), Op::Expire(Expiry::default())).await;
            by_log = nothing.map_or(by_log, |outcome| left_at(outcome.time));
        }
        by_timer.min(by_log)
    }

    /// Runs until the member stops.
    pub(crate) async fn run(self: Arc<Self>, group: RaftGroup<Machine>) {
        while let (Ok(status), Ok(snapshot)) = (group.status(), group.local_snapshot()) {
            // Read after the snapshot was taken, so that it is later than each renewal in it.
            let (now, term) = (self.clock.now(), status.is_leader().then_some(status.term));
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

/// Compacts revisions once they are older than `history`, or sooner near the quota, and deletes
/// what is compacted. Runs until the member stops.
pub(crate) async fn compact(group: RaftGroup<Machine>, history: Duration) {
    let (clock, mut samples) = (Clock::start(), VecDeque::<(Time, i64)>::new());
    let (mut old, mut previous, mut is_warned) = (0, 0, false);
    let (mut applied, mut is_tight) = (0, false);
    while let Ok(status) = group.status() {
        // After a round in which nothing was written, only the history's age can make work.
        if std::mem::replace(&mut applied, status.applied) == status.applied && !is_tight {
            let written = group.wait_for(|status| status.applied > applied);
            let _ = tokio::time::timeout(history / STEPS, written).await;
        }
        tokio::time::sleep(COMPACTION_TICK).await;
        let (now, Ok(meta)) = (clock.now(), group.query_local(|_, view| view.meta())) else {
            continue;
        };
        if samples.back().is_none_or(|(at, _)| now >= *at + history / STEPS) {
            samples.push_back((now, meta.revision));
        }
        while let Some((_, revision)) = samples.front().filter(|(at, _)| now >= *at + history) {
            old = *revision;
            samples.pop_front();
        }
        is_tight = meta.size > meta.quota / 4 * 3;
        let is_worth_it = meta.superseded > meta.quota / 16 || meta.size > meta.quota / 16 * 15;
        let recent = std::mem::replace(&mut previous, meta.revision);
        let through = if is_tight && is_worth_it { recent } else { old };
        let is_filling = meta.size.saturating_sub(meta.superseded) > meta.quota / 4 * 3;
        if !std::mem::replace(&mut is_warned, is_filling) && is_filling {
            tracing::warn!(store = group.name(), meta.size, meta.quota, "a store nears its quota");
        }
        if !group.status().is_ok_and(|status| status.is_leader()) {
            continue;
        }
        if through > meta.compacted && meta.superseded > 0 {
            let _ = submit(&group, Op::Compact(through)).await;
        }
        let is_purged = meta.purged_revision == meta.revision;
        if is_tight && is_worth_it && is_purged && meta.superseded > 0 {
            let _ = submit(&group, Op::Skip(())).await;
        }
        // The log's time decides what a purge deletes, and the leader's clock sets it.
        let is_due = || group.query_local(|_, view| has_garbage(view, Clock::wall_millis()));
        while matches!(is_due(), Ok(true))
            && clock.now() < now + 10 * COMPACTION_TICK
            && submit(&group, Op::Purge(())).await.is_ok()
        {}
    }
}
