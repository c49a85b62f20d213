//! What a node does unasked: following its broker, announcing its shares, replacing lost copies
//! of results, and cleaning up.

use std::{sync::Arc, time::Duration};

use aether_mesh::Clock;
use aether_queue::{Broker, BrokerSlot};
use aether_task::JoinSet;
use tokio::{sync::watch, time::sleep};

use super::{Inner, copies};
use crate::{
    error::Error,
    leases::RETRY,
    rpc::{Announce, AskFates, Fate},
};

const CLEANUP_INTERVAL: Duration = Duration::from_secs(1);
/// Shares are announced again at this interval, in case the broker was replaced.
const ANNOUNCE_INTERVAL: Duration = Duration::from_secs(60);

pub(super) fn start(inner: &Arc<Inner>, slot: &BrokerSlot) -> JoinSet<()> {
    let mut brokers = slot.watch();
    inner.set_broker(brokers.borrow_and_update().clone());
    let runtime = inner.node.runtime();
    let mut tasks = JoinSet::new();
    tasks.spawn_on(follow_broker(Arc::clone(inner), brokers), runtime);
    tasks.spawn_on(clean_up(Arc::clone(inner)), runtime);
    tasks.spawn_on(copies::replace_lost(Arc::clone(inner)), runtime);
    if !inner.config.shares.is_empty() {
        tasks.spawn_on(announce_shares(Arc::clone(inner)), runtime);
    }
    tasks
}

async fn follow_broker(inner: Arc<Inner>, mut brokers: watch::Receiver<Option<Broker>>) {
    loop {
        let serve = async {
            if let Some(member) = inner.member() {
                member.run().await;
            }
            std::future::pending().await
        };
        tokio::select! {
            () = serve => {}
            Ok(()) = brokers.changed() => {}
        }
        inner.set_broker(brokers.borrow_and_update().clone());
    }
}

async fn announce_shares(inner: Arc<Inner>) {
    loop {
        match inner.ask(Announce(inner.worker.info().shares)).await {
            Ok(()) => sleep(ANNOUNCE_INTERVAL).await,
            Err(Error::Unavailable(_)) => sleep(RETRY).await,
            Err(error) => {
                tracing::warn!(%error, "failed to announce the shared folders");
                sleep(ANNOUNCE_INTERVAL).await;
            }
        }
    }
}

/// Asks the broker about each job that has anything here. A node that missed a job's end, or
/// crashed in the middle of one, thus cleans up like any other.
async fn clean_up(inner: Arc<Inner>) {
    loop {
        sleep(CLEANUP_INTERVAL).await;
        inner.worker.expire(Clock::wall_millis());
        let jobs = inner.storage.unsettled();
        if jobs.is_empty() {
            continue;
        }
        // Only a job that was here before the question can't have been submitted after the answer.
        let assigned = inner.worker.assigned();
        let fates = inner.ask(AskFates(jobs.clone())).await.unwrap_or_default();
        for (job, fate) in jobs.iter().zip(&fates) {
            if *fate != Fate::Running && assigned.contains(job) {
                inner.worker.end(*job);
            }
        }
        for (job, fate) in jobs.into_iter().zip(fates) {
            if let Err(error) = inner.storage.settle(job, fate).await {
                tracing::warn!(%job, %error, "failed to remove a job's blobs");
            }
        }
    }
}
