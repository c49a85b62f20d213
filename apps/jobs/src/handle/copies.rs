//! Keeping each result on two nodes.
//!
//! A node with results asks the workers which of them they keep. If it has the only copy of one, it
//! asks one worker after the other to fetch it.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Weak, atomic::Ordering},
    time::Duration,
};

use aether_mesh::Service;
use futures::{StreamExt as _, stream};
use tokio::time::{sleep, timeout};

use super::{Inner, Jobs};
use crate::{
    error::{Error, require},
    ids::{Blob, JobId, NodeId},
    rpc::{self, Answer, AskFates, AskKept, Fate, Keep, MAX_FATES},
};

/// How often a node looks whether the workers or its results have changed.
const INTERVAL: Duration = Duration::from_secs(5);
/// After this many intervals it asks anyway, since a worker may have lost its disk unnoticed.
const MAX_QUIET_INTERVALS: u32 = 60;
/// How long a worker may take to say what it keeps, beside the round trips.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(1);
/// How long one call waits for a worker to fetch a result.
const COPY_TIMEOUT: Duration = Duration::from_secs(60);
const COPIES_AT_ONCE: usize = 4;

impl Jobs {
    /// Returns the jobs whose result only this node keeps, after trying for `patience` to have
    /// other workers fetch them. Calling it again resumes those downloads.
    ///
    /// # Errors
    /// This node has something of a job, and the broker doesn't answer within `patience`.
    pub async fn only_copies(&self, patience: Duration) -> Result<Vec<JobId>, Error> {
        let silent = |_| Error::Unavailable(format!("the broker didn't answer in {patience:?}"));
        let results = timeout(patience, self.inner.kept_results()).await.map_err(silent)?;
        let mut results = results?;
        let _ = timeout(patience, self.inner.copy(&mut results)).await;
        Ok(results.into_keys().collect())
    }

    /// Says that this node leaves for good. It takes no more copies of results, and other nodes no
    /// longer count on those that it has.
    pub fn retire(&self) {
        self.inner.is_retiring.store(true, Ordering::Relaxed);
    }
}

pub(super) async fn replace_lost(inner: Arc<Inner>) {
    let mut checked = None;
    let mut quiet = 0;
    loop {
        sleep(INTERVAL).await;
        let results = inner.storage.results();
        if results.is_empty() {
            continue;
        }
        let workers = inner.workers.instances().await.unwrap_or_default();
        let workers = BTreeSet::from_iter(workers.into_iter().map(|worker| worker.peer));
        let seen = Some((results, workers));
        quiet += 1;
        if seen == checked && quiet < MAX_QUIET_INTERVALS {
            continue;
        }
        let Ok(mut results) = inner.kept_results().await else { continue };
        let is_settled = inner.copy(&mut results).await;
        checked = seen.filter(|_| is_settled);
        quiet = 0;
    }
}

impl Inner {
    async fn kept_results(&self) -> Result<BTreeMap<JobId, Blob>, Error> {
        let mut results = BTreeMap::new();
        for jobs in self.storage.all().chunks(MAX_FATES) {
            for (job, fate) in jobs.iter().zip(self.ask(AskFates(jobs.to_vec())).await?) {
                if let Fate::Ended(Some(result)) = fate
                    && self.storage.keeps(*job, result).await
                {
                    results.insert(*job, result);
                }
            }
        }
        Ok(results)
    }

    /// Has other workers keep results, and strikes out each that one keeps. Returns false if a
    /// worker didn't answer in time, so that trying again may help. Cancel safe.
    async fn copy(&self, results: &mut BTreeMap<JobId, Blob>) -> bool {
        let workers = self.strike_kept(results).await;
        let jobs = Vec::from_iter(results.keys().copied());
        let offers = stream::iter(jobs).map(|job| self.offer(job, &workers));
        let mut offers = offers.buffer_unordered(COPIES_AT_ONCE);
        let mut is_settled = true;
        while let Some(offer) = offers.next().await {
            match offer {
                Ok(job) => drop(results.remove(&job)),
                Err(error) => is_settled &= !matches!(error, Error::Unavailable(_)),
            }
        }
        is_settled
    }

    /// Strikes out the results that other workers keep, and returns the workers that stay.
    async fn strike_kept(&self, results: &mut BTreeMap<JobId, Blob>) -> BTreeSet<NodeId> {
        let deadline = ANSWER_TIMEOUT + rpc::transit(&self.node).await;
        let mut workers = BTreeSet::new();
        for some in Vec::from_iter(results.clone()).chunks(MAX_FATES) {
            let call = rpc::call(&self.workers, &AskKept(some.to_vec())).deadline(deadline);
            for reply in call.every().await.unwrap_or_default() {
                if reply.peer != self.node.id()
                    && self.node.may_write(&reply.peer)
                    && let Ok(Some(kept)) = rpc::reply::<AskKept>(reply.result)
                {
                    results.retain(|job, _| !kept.contains(job));
                    workers.insert(reply.peer.into());
                }
            }
        }
        workers
    }

    /// Asks workers until one keeps a result. Each job starts at another, and always at the same.
    async fn offer(&self, job: JobId, workers: &BTreeSet<NodeId>) -> Result<JobId, Error> {
        let mut refusal = Error::NotFound("there is no other worker".into());
        let mut workers = Vec::from_iter(workers.iter().copied());
        let first = usize::from(job.0[0]) % workers.len().max(1);
        workers.rotate_left(first);
        for worker in workers {
            let call = rpc::call(&self.workers, &Keep(job)).deadline(COPY_TIMEOUT);
            match rpc::reply::<Keep>(call.peer(&worker.into()).await) {
                Ok(()) => return Ok(job),
                Err(error) if !matches!(refusal, Error::Unavailable(_)) => refusal = error,
                Err(_) => {}
            }
        }
        tracing::debug!(%job, %refusal, "no other worker keeps a copy of the result");
        Err(refusal)
    }
}

/// Adds the endpoints for copies to a worker's service.
pub(super) fn route(service: Service, inner: &Arc<Inner>) -> Service {
    let keeper = Keeper(Arc::downgrade(inner));
    rpc::route::<Keep>(rpc::route::<AskKept>(service, &keeper), &keeper)
}

/// Answers for the node. Weak, because the node's state owns the service.
#[derive(Clone)]
struct Keeper(Weak<Inner>);

impl Keeper {
    fn staying(&self) -> Option<Arc<Inner>> {
        self.0.upgrade().filter(|inner| !inner.is_retiring.load(Ordering::Relaxed))
    }
}

impl Answer<AskKept> for Keeper {
    async fn answer(
        &self,
        _: NodeId,
        AskKept(results): AskKept,
    ) -> Result<Option<BTreeSet<JobId>>, Error> {
        require(results.len() <= MAX_FATES, || format!("too many jobs: the limit is {MAX_FATES}"))?;
        let Some(inner) = self.staying() else { return Ok(None) };
        let mut kept = BTreeSet::new();
        for (job, result) in results {
            if inner.storage.keeps(job, result).await {
                kept.insert(job);
            }
        }
        Ok(Some(kept))
    }
}

impl Answer<Keep> for Keeper {
    async fn answer(&self, caller: NodeId, Keep(job): Keep) -> Result<(), Error> {
        let inner = self.staying().filter(|inner| inner.node.may_write(&caller.into()));
        let refusal = || Error::Forbidden(format!("this node takes no copy from {caller}"));
        let inner = inner.ok_or_else(refusal)?;
        let status = inner.ask(job).await?;
        inner.config.allowed.check(status.key, false)?;
        inner.fetch_output(status, None).await.map(drop)
    }
}
