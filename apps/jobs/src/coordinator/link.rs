//! Keeps one worker in step with the journal, and reports its presence and its outcomes.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use aether_mesh::{Client, Clock, Node};
use tokio::{
    sync::{mpsc, watch},
    time::sleep,
};

use super::Coordinator;
use crate::{
    error::Error,
    ids::{JobId, NodeId, encode},
    job::SignedJob,
    leases::RETRY,
    proto::{AttemptId, Entry, Order, Outcome, Presence, State},
    rpc::{self, Assign, Progress},
};

/// Once its orders have this size, a call takes no more.
const FULL_CALL_BYTES: usize = 256 << 10;
/// The slowest link for which a call's deadline allows.
const MIN_BYTES_PER_MILLI: u64 = 100;

/// What the journal wants of a worker.
#[derive(Clone, Debug)]
pub(super) struct Assignment {
    pub(super) version: (u64, u64),
    pub(super) orders: BTreeMap<AttemptId, Arc<Order>>,
    pub(super) absent: BTreeSet<NodeId>,
}

impl Assignment {
    pub(super) fn is_like(&self, other: &Self) -> bool {
        self.orders.keys().eq(other.orders.keys()) && self.absent == other.absent
    }
}

pub(super) struct Link {
    node: Node,
    workers: Client,
    lease: Duration,
    job: JobId,
    signed: SignedJob,
    worker: NodeId,
    /// Whether the job lets this node work. The asker has a link in any case.
    is_included: bool,
    observed: mpsc::Sender<Entry>,
    presence: Option<Presence>,
    needs_job: bool,
    /// The attempts that the worker had at its last reply.
    started: BTreeSet<AttemptId>,
    /// The attempts that were passed on to the planner.
    received: BTreeSet<AttemptId>,
    /// Whether each attempt waited for a slot, as the planner was last told.
    queued: BTreeMap<AttemptId, bool>,
}

impl Link {
    pub(super) fn new(
        coordinator: &Coordinator,
        state: &State,
        worker: NodeId,
        observed: mpsc::Sender<Entry>,
    ) -> Self {
        Self {
            node: coordinator.node.clone(),
            workers: coordinator.workers.clone(),
            lease: coordinator.lease,
            job: state.terms.draft.id,
            signed: state.signed.clone(),
            worker,
            is_included: state.terms.job.includes(&worker),
            observed,
            presence: None,
            needs_job: true,
            started: BTreeSet::new(),
            received: BTreeSet::new(),
            queued: BTreeMap::new(),
        }
    }

    pub(super) async fn run(mut self, mut assignment: watch::Receiver<Assignment>) {
        let clock = Clock::start();
        let mut heard = clock.now();
        loop {
            let request = self.request(&assignment.borrow_and_update());
            let left = self.lease.saturating_sub(clock.now().since(heard)).max(self.lease / 3);
            let transfer = encode(&request).len() as u64 / MIN_BYTES_PER_MILLI;
            let call = rpc::call(&self.workers, &request).peer(&self.worker.into());
            let call = call.deadline(left + Duration::from_millis(transfer)).into_future();
            let reply = tokio::select! {
                called = call => rpc::reply::<Assign>(called),
                Ok(()) = assignment.changed(), if !request.wait.is_zero() => continue,
            };
            self.needs_job = matches!(reply, Ok(None));
            match reply {
                Err(Error::Unavailable(_)) => {
                    if clock.now().since(heard) >= self.lease {
                        self.see(Presence::Absent).await;
                    }
                    sleep(RETRY).await;
                    continue;
                }
                Ok(None) if request.signed.is_none() => {}
                Ok(None) => self.refused("it didn't take the job".into()).await,
                Err(refusal) => self.refused(refusal.to_string()).await,
                Ok(Some(_)) if !self.is_included => self.refused("it wasn't asked".into()).await,
                Ok(Some(_)) if !self.node.may_write(&self.worker.into()) => {
                    self.refused("it has the role reader, and workers need writer".into()).await;
                }
                Ok(Some(progress)) => self.on_progress(&request.attempts, progress).await,
            }
            heard = clock.now();
        }
    }

    fn request(&mut self, assignment: &Assignment) -> Assign {
        self.received.retain(|id| assignment.orders.contains_key(id));
        let mut orders = Vec::new();
        let mut bytes = 0;
        for (id, order) in &assignment.orders {
            if !self.started.contains(id) && !self.received.contains(id) && bytes < FULL_CALL_BYTES
            {
                bytes += encode(&**order).len();
                orders.push((*id, Order::clone(order)));
            }
        }
        let is_in_step = orders.is_empty() && !self.needs_job;
        Assign {
            job: self.job,
            signed: self.needs_job.then(|| self.signed.clone()),
            version: assignment.version,
            attempts: assignment.orders.keys().copied().collect(),
            orders,
            received: self.received.clone(),
            absent: assignment.absent.clone(),
            wait: match self.presence {
                Some(Presence::Works(_)) if is_in_step => self.lease / 6,
                _ => Duration::ZERO,
            },
        }
    }

    /// Passes on outcomes, but only those of this worker's own attempts.
    async fn on_progress(&mut self, own: &BTreeSet<AttemptId>, progress: Progress) {
        self.see(Presence::Works(progress.slots)).await;
        let lost = &self.started - &progress.attempts;
        self.started = progress.attempts;
        let lost = lost.into_iter().map(|attempt| (attempt, Outcome::Interrupted));
        for (attempt, outcome) in progress.outcomes.into_iter().chain(lost) {
            if own.contains(&attempt) && self.received.insert(attempt) {
                let draw = rand::random_range(0..100);
                let report = Entry::Reported { attempt, outcome: outcome.bounded(), draw };
                let _ = self.observed.send(report).await;
            }
        }
        self.queued.retain(|attempt, _| own.contains(attempt));
        for attempt in own - &self.received {
            let is_queued = progress.queued.contains(&attempt);
            if self.queued.insert(attempt, is_queued) != Some(is_queued) {
                let _ = self.observed.send(Entry::Queued(attempt, is_queued)).await;
            }
        }
    }

    async fn refused(&mut self, reason: String) {
        self.see(Presence::Refuses(reason)).await;
        sleep(self.lease / 3).await;
    }

    async fn see(&mut self, presence: Presence) {
        let presence = presence.bounded();
        if self.presence.replace(presence.clone()).as_ref() != Some(&presence) {
            let _ = self.observed.send(Entry::Seen(self.worker, presence)).await;
        }
    }
}
