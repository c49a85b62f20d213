//! Runs tasks for coordinators, after checking each job's signature itself.
//!
//! Attempts don't depend on a call. They go on while a coordinator is replaced, and their outcomes
//! are kept until an assignment no longer lists them.

mod attempt;
#[cfg(test)]
mod tests;

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

use aether_mesh::{Clock, Node, Service};
use aether_task::JoinSet;
use tokio::{
    sync::{Semaphore, watch},
    time::timeout,
};

use self::attempt::{Context, Machine};
use crate::{
    config::Config,
    error::Error,
    ids::{JobId, NodeId},
    job::{SignedJob, Terms},
    metrics::Metrics,
    program::query::REVISION,
    proto::{AttemptId, Outcome, Presence},
    rpc::{self, Answer, Assign, Describe, Progress},
    status::NodeInfo,
    storage::Storage,
};

/// The maximum number of jobs that a worker knows, and of ended ones that it remembers.
const MAX_JOBS: usize = 1024;
const MAX_ATTEMPTS: usize = 2 * Presence::MAX_SLOTS as usize;
const MAX_OUTCOMES_IN_REPLY: usize = 64;

#[derive(Clone, Debug)]
pub(crate) struct Worker {
    id: NodeId,
    machine: Arc<Machine>,
    storage: Arc<Storage>,
    jobs: Arc<Mutex<Table>>,
}

#[derive(Debug, Default)]
struct Table {
    running: BTreeMap<JobId, Assigned>,
    /// Recently ended jobs, which a coordinator that hasn't noticed must not start again.
    ended: VecDeque<JobId>,
}

#[derive(Debug)]
struct Assigned {
    context: Arc<Context>,
    version: (u64, u64),
    /// Dropping an attempt stops it.
    attempts: BTreeMap<AttemptId, JoinSet<()>>,
    outcomes: watch::Sender<BTreeMap<AttemptId, Outcome>>,
}

impl Worker {
    pub(crate) fn new(node: &Node, mut config: Config, storage: Arc<Storage>) -> Self {
        config.name.get_or_insert_with(|| node.id().to_string());
        let slots = Arc::new(Semaphore::new(config.slots));
        let machine = Arc::new(Machine { config, slots, metrics: Metrics::of(node) });
        Self { id: node.id().into(), machine, storage, jobs: Arc::default() }
    }

    pub(crate) fn service(&self) -> Service {
        let service = Service::new().concurrency(MAX_JOBS as u32);
        rpc::route::<Assign>(rpc::route::<Describe>(service, self), self)
    }

    pub(crate) fn info(&self) -> NodeInfo {
        let config = &self.machine.config;
        NodeInfo {
            is_up: true,
            slots: config.slots as u32,
            shares: config.shares.keys().cloned().collect(),
            allowed: config.allowed.clone(),
            functions: config.engine.functions.names(),
            revision: REVISION,
        }
    }

    fn jobs(&self) -> MutexGuard<'_, Table> {
        self.jobs.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn assigned(&self) -> BTreeSet<JobId> {
        self.jobs().running.keys().copied().collect()
    }

    /// Stops a job's attempts.
    pub(crate) fn end(&self, job: JobId) {
        let mut jobs = self.jobs();
        if jobs.running.remove(&job).is_some() {
            jobs.ended.push_front(job);
            jobs.ended.truncate(MAX_JOBS);
        }
    }

    /// Stops the jobs whose signature has expired at `now`.
    pub(crate) fn expire(&self, now: u64) {
        self.jobs().running.retain(|_, job| now < job.context.terms.expires);
    }

    /// Stops all attempts, and waits for their commands to end.
    pub(crate) async fn shutdown(&self) {
        self.expire(u64::MAX);
        let _all = self.machine.slots.acquire_many(self.machine.config.slots as u32).await;
        self.machine.slots.close();
    }

    async fn admit(&self, caller: NodeId, signed: &SignedJob) -> Result<(), Error> {
        let terms = signed.open()?;
        let id = terms.draft.id;
        self.info().accepts(signed.key(), &terms.job.program)?;
        authorize(&terms, caller)?;
        if !terms.job.includes(&self.id) {
            return Err(Error::Forbidden("it isn't among the job's --nodes".into()));
        }
        let hold = self.storage.hold(id).await;
        let mut jobs = self.jobs();
        if jobs.ended.contains(&id) {
            return Err(Error::Conflict(format!("job {id} has ended")));
        } else if jobs.running.len() >= MAX_JOBS {
            return Err(Error::Unavailable(format!("this worker has {MAX_JOBS} jobs")));
        }
        jobs.running.entry(id).or_insert_with(|| Assigned {
            context: Arc::new(Context::new(Arc::clone(&self.machine), terms, hold)),
            version: (0, 0),
            attempts: BTreeMap::new(),
            outcomes: watch::Sender::default(),
        });
        Ok(())
    }
}

fn authorize(terms: &Terms, caller: NodeId) -> Result<(), Error> {
    if !terms.draft.coordinators.contains(&caller) {
        return Err(Error::Forbidden(format!("the job wasn't signed for coordinator {caller}")));
    } else if Clock::wall_millis() >= terms.expires {
        return Err(Error::Forbidden("the job's signature has expired: check the clocks".into()));
    }
    Ok(())
}

impl Assigned {
    fn follow(&mut self, assign: &mut Assign) -> Result<(), Error> {
        if assign.version < self.version {
            return Err(Error::Unavailable("a newer assignment has come".into()));
        }
        self.version = assign.version;
        self.context.absent.send_replace(std::mem::take(&mut assign.absent));
        self.attempts.retain(|id, _| assign.attempts.contains(id));
        self.outcomes.send_modify(|all| all.retain(|id, _| assign.attempts.contains(id)));
        self.context.queued.send_modify(|all| all.retain(|id| assign.attempts.contains(id)));
        for (id, order) in assign.orders.drain(..).take(MAX_ATTEMPTS - self.attempts.len()) {
            let context = Arc::clone(&self.context);
            let outcomes = self.outcomes.clone();
            let run = async move {
                let outcome = context.run(id, order).await;
                outcomes.send_modify(|all| drop(all.insert(id, outcome)));
            };
            self.attempts.entry(id).or_insert_with(|| {
                let mut task = JoinSet::new();
                task.spawn(run);
                task
            });
        }
        Ok(())
    }
}

impl Answer<Describe> for Worker {
    async fn answer(&self, _: NodeId, _: Describe) -> Result<NodeInfo, Error> {
        Ok(self.info())
    }
}

impl Answer<Assign> for Worker {
    async fn answer(&self, caller: NodeId, mut assign: Assign) -> Result<Option<Progress>, Error> {
        if let Some(signed) = &assign.signed {
            self.admit(caller, signed).await?;
        }
        let (attempts, mut outcomes, queued) = {
            let mut jobs = self.jobs();
            let Some(job) = jobs.running.get_mut(&assign.job) else { return Ok(None) };
            authorize(&job.context.terms, caller)?;
            job.follow(&mut assign)?;
            let attempts = BTreeSet::from_iter(job.attempts.keys().copied());
            (attempts, job.outcomes.subscribe(), job.context.queued.subscribe())
        };
        let is_new = |id: &AttemptId| attempts.contains(id) && !assign.received.contains(id);
        drop(timeout(assign.wait, outcomes.wait_for(|all| all.keys().any(is_new))).await);
        let outcomes = outcomes.borrow();
        let outcomes = outcomes.iter().filter(|(id, _)| is_new(id)).take(MAX_OUTCOMES_IN_REPLY);
        let outcomes = outcomes.map(|(id, outcome)| (*id, outcome.clone())).collect();
        let queued = queued.borrow().clone();
        Ok(Some(Progress { slots: self.machine.config.slots as u32, attempts, outcomes, queued }))
    }
}
