//! Publishing the standing of each space, and answering those who wait for peers to hold writes.

use std::{
    collections::{BTreeMap, BTreeSet},
    mem,
    sync::PoisonError,
    time::Duration,
};

use aether_core::Time;
use tokio::sync::{oneshot, watch};

use super::{Driver, active_space, warnings::problem};
use crate::{
    log::proto::id::SpaceId,
    replication::{
        Problem, ProblemKind, Standing,
        proto::replica::{Delivery, SyncError},
    },
};

/// Minimum interval between reviews of the spaces that have handled an input.
const REVIEW_INTERVAL: Duration = Duration::from_millis(100);

#[derive(Debug)]
struct Waiter {
    delivery: Delivery,
    nodes: usize,
    reply: oneshot::Sender<Result<(), SyncError>>,
}

/// The watchers and waiters of all spaces. Dropping them tells each that the node has stopped.
#[derive(Debug, Default)]
pub(super) struct Observers {
    standings: BTreeMap<SpaceId, watch::Sender<Standing>>,
    waiters: BTreeMap<SpaceId, Vec<Waiter>>,
    /// The spaces whose standing may have changed.
    unreviewed: BTreeSet<SpaceId>,
    pub(super) review_at: Option<Time>,
}

impl Observers {
    /// Returns the most holders that anyone waits for in a space.
    pub(super) fn most_awaited(&self, space: &SpaceId) -> usize {
        self.waiters.get(space).into_iter().flatten().map(|it| it.nodes).max().unwrap_or(0)
    }

    /// Ends the watches and waits of a space that is being closed.
    pub(super) fn leave(&mut self, space: &SpaceId) {
        self.standings.remove(space);
        for waiter in self.waiters.remove(space).into_iter().flatten() {
            // The caller may have stopped waiting.
            let _ = waiter.reply.send(Err(SyncError::Left));
        }
    }
}

impl Driver {
    /// Answers the waiters of a space that has handled an input, and schedules its review.
    pub(super) fn notify_observers(&mut self, space: SpaceId) {
        if self.observers.unreviewed.insert(space) && self.observers.review_at.is_none() {
            self.observers.review_at = Some(self.now() + REVIEW_INTERVAL);
        }
        let Some(waiters) = self.observers.waiters.get_mut(&space) else { return };
        let Some(open) = self.spaces.get(&space) else { return };
        for mut waiter in mem::take(waiters) {
            match open.replica.is_delivered(&mut waiter.delivery, waiter.nodes) {
                Ok(false) if waiter.reply.is_closed() => {}
                Ok(false) => waiters.push(waiter),
                done => drop(waiter.reply.send(done.map(drop))),
            }
        }
    }

    pub(super) fn await_delivery(
        &mut self,
        space: SpaceId,
        nodes: usize,
        reply: oneshot::Sender<Result<(), SyncError>>,
    ) {
        let now = self.now();
        let open = active_space(&mut self.spaces, &space).ok_or(SyncError::Left);
        match open.and_then(|open| open.replica.track_delivery(now)) {
            Ok(delivery) => {
                let waiter = Waiter { delivery, nodes, reply };
                self.observers.waiters.entry(space).or_default().push(waiter);
                self.drain(space);
            }
            Err(error) => drop(reply.send(Err(error))),
        }
    }

    /// Reviews the spaces that are due.
    pub(super) fn review_all(&mut self) {
        let now = self.now();
        if self.observers.review_at.take_if(|at| *at <= now).is_some() {
            for space in mem::take(&mut self.observers.unreviewed) {
                self.review(space);
                self.update_interest(space);
                self.review_share(space);
            }
        }
    }

    /// Publishes a space's standing if it has changed, logs what is new, and returns a watch.
    pub(super) fn review(&mut self, space: SpaceId) -> Option<watch::Receiver<Standing>> {
        let now = self.now();
        let open = active_space(&mut self.spaces, &space)?;
        let clashes = open.opened.names.lock().unwrap_or_else(PoisonError::into_inner).problems();
        let problems = open.replica.problems(now).iter().map(problem).chain(clashes).collect();
        let standing = Standing { role: open.replica.role(), problems };
        let sender = self.observers.standings.entry(space).or_default();
        if *sender.borrow() != standing {
            log_news(space, &sender.borrow().problems, &standing.problems);
            sender.send_replace(standing);
        }
        Some(sender.subscribe())
    }
}

/// Logs new problems of syncing. The replica reports its other warnings when they arise.
fn log_news(space: SpaceId, before: &[Problem], after: &[Problem]) {
    use ProblemKind::{Demoted, Denied, Different, Expelled, Refused};
    for new in after {
        if matches!(new.kind, Expelled | Demoted | Denied | Refused | Different)
            && !before.iter().any(|old| old.kind == new.kind && old.peer == new.peer)
        {
            tracing::warn!(%space, "{new}");
        }
    }
}
