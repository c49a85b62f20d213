//! Accepts jobs and reports on them, on a member of the broker.

mod admission;
mod roster;

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

use aether_mesh::{Clock, Service};
use futures::future::try_join_all;

use self::admission::MAX_RUNNING;
use crate::{
    coordinator::{Coordinator, QUEUE},
    error::{Error, require},
    history::{self, History, Stage},
    ids::{JobId, NodeId},
    job::SignedJob,
    leases,
    metrics::Metrics,
    permission::Allowed,
    proto::{End, Record},
    rpc::{
        self, Announce, Answer, AskFates, AskJobs, AskMembers, AskNodes, Fate, MAX_FATES, Prepare,
        Stop,
    },
    status::{JobState, JobStatus},
};

const MAX_LISTED: usize = 500;

#[derive(Clone, Debug)]
pub(crate) struct Member {
    pub(crate) coordinator: Coordinator,
    allowed: Allowed,
    /// Running jobs that were asked for lately, so that a status reads only new records.
    recent: Arc<Mutex<VecDeque<(JobId, History)>>>,
}

fn not_found(job: JobId) -> Error {
    Error::NotFound(format!("job {job} not found: `aether job list` shows those of the last week"))
}

impl Member {
    pub(crate) fn new(coordinator: Coordinator, allowed: Allowed) -> Self {
        Self { coordinator, allowed, recent: Arc::default() }
    }

    /// Returns a member for reads of the local copy. It has a cache of its own, since a cached
    /// history keeps reading with the consistency that it started with.
    pub(crate) fn with_stale_reads(&self) -> Self {
        let broker = self.coordinator.broker.with_stale_reads();
        Self::new(Coordinator { broker, ..self.coordinator.clone() }, self.allowed.clone())
    }

    fn id(&self) -> NodeId {
        self.coordinator.node.id().into()
    }

    /// Serves other nodes and coordinates jobs, until this member of the broker stops.
    pub(crate) async fn run(&self) {
        let routes = [
            rpc::route::<Announce>,
            rpc::route::<AskNodes>,
            rpc::route::<AskMembers>,
            rpc::route::<Prepare>,
            rpc::route::<SignedJob>,
            rpc::route::<JobId>,
            rpc::route::<AskJobs>,
            rpc::route::<Stop>,
            rpc::route::<AskFates>,
        ];
        let service = routes.iter().fold(Service::new(), |service, route| route(service, self));
        let Coordinator { node, broker, .. } = &self.coordinator;
        let served = node.serve(rpc::MEMBER, service).await;
        if let Err(error) = &served {
            tracing::error!(%error, "failed to offer jobs to nodes outside the broker");
        }
        let queues = [QUEUE.to_owned()];
        let coordinate = |task| Box::pin(self.coordinator.clone().run(task));
        tokio::select! {
            () = leases::serve(broker, self.id(), &queues, coordinate) => {}
            _ = broker.wait_for(|_| false) => {}
        }
    }

    fn recent(&self) -> MutexGuard<'_, VecDeque<(JobId, History)>> {
        self.recent.lock().unwrap_or_else(PoisonError::into_inner)
    }

    async fn status(&self, job: JobId) -> Result<JobStatus, Error> {
        let broker = &self.coordinator.broker;
        let cached = {
            let mut recent = self.recent();
            recent.iter().position(|(id, _)| *id == job).and_then(|at| recent.remove(at))
        };
        // The end of a job may have come and gone since, but not before its signature expired.
        let cached = cached.map(|(_, history)| history).filter(|history| match &history.stage {
            Stage::Running(state) => state.terms.expires > Clock::wall_millis(),
            Stage::Unknown | Stage::Ended(_) => false,
        });
        let mut history = cached.unwrap_or_else(|| History::new(broker, job));
        history.catch_up().await?;
        let mut status = match &history.stage {
            Stage::Unknown => return Err(not_found(job)),
            Stage::Ended(ended) => return Ok(history::outcome(ended)),
            Stage::Running(state) => state.status(),
        };
        let usage = broker.status()?;
        if usage.size >= usage.quota {
            status.stall = Some(aether_queue::Error::NoSpace.to_string());
        }
        let mut recent = self.recent();
        recent.push_front((job, history));
        recent.truncate(MAX_RUNNING as usize);
        Ok(status)
    }

    async fn fate(&self, job: JobId) -> Result<Fate, Error> {
        Ok(match History::new(&self.coordinator.broker, job).journal.last().await? {
            None => Fate::Unknown,
            Some(Record::Submitted(_) | Record::Step { .. }) => Fate::Running,
            Some(Record::Ended(ended)) => {
                Fate::Ended(history::outcome(&ended).result.map(|result| result.collection))
            }
        })
    }
}

impl Answer<JobId> for Member {
    async fn answer(&self, _: NodeId, job: JobId) -> Result<JobStatus, Error> {
        self.status(job).await
    }
}

impl Answer<AskMembers> for Member {
    async fn answer(&self, _: NodeId, _: AskMembers) -> Result<BTreeSet<NodeId>, Error> {
        self.coordinator.members()
    }
}

impl Answer<AskFates> for Member {
    async fn answer(&self, _: NodeId, AskFates(jobs): AskFates) -> Result<Vec<Fate>, Error> {
        require(jobs.len() <= MAX_FATES, || format!("too many jobs: the limit is {MAX_FATES}"))?;
        try_join_all(jobs.into_iter().map(|job| self.fate(job))).await
    }
}

impl Answer<AskJobs> for Member {
    async fn answer(&self, _: NodeId, _: AskJobs) -> Result<Vec<JobStatus>, Error> {
        let mut running = Vec::new();
        let mut newest = BTreeMap::new();
        let mut add = |mut status: JobStatus| {
            status.tasks.clear();
            status.log.clear();
            status.sharers.clear();
            if let Some(failure) = &mut status.failure {
                failure.details.stderr.clear();
                failure.details.repeat = None;
            }
            let is_running = status.state == JobState::Running;
            newest.insert((is_running, status.submitted, status.id), status);
            if newest.len() > MAX_LISTED {
                newest.pop_first();
            }
        };
        let read = |record| {
            match record {
                Record::Submitted(job) => running.push(job.signed.open()?.draft.id),
                Record::Step { .. } => {}
                Record::Ended(ended) => add(history::outcome(&ended)),
            }
            Ok(())
        };
        History::all(&self.coordinator.broker).catch_up(read).await?;
        for job in running {
            add(self.status(job).await?);
        }
        Ok(newest.into_values().rev().collect())
    }
}

impl Answer<Stop> for Member {
    async fn answer(&self, caller: NodeId, stop: Stop) -> Result<JobStatus, Error> {
        let Stop { job, consent, drops_result } = stop;
        let mut history = History::new(&self.coordinator.broker, job);
        loop {
            history.catch_up().await?;
            let mut ended = match &history.stage {
                Stage::Unknown => return Err(not_found(job)),
                Stage::Running(state) => state.ended(Clock::wall_millis(), End::Cancelled),
                Stage::Ended(ended) => *ended.clone(),
            };
            let owner = ended.status.key;
            if caller != self.id()
                && !consent.as_ref().is_some_and(|given| given.covers(job, owner))
            {
                return Err(Error::Forbidden(format!(
                    "job {job} belongs to key {owner}: use that key, or a member of the broker"
                )));
            }
            let is_running = matches!(history.stage, Stage::Running(_));
            if is_running && drops_result {
                let message = format!("job {job} is running: `aether job cancel {job}` stops it");
                return Err(Error::Conflict(message));
            }
            let dropped = ended.status.result.take_if(|_| drops_result);
            let status = history::outcome(&ended);
            if !is_running && dropped.is_none() {
                return Ok(status);
            }
            match history::end(&mut history.journal, ended).await {
                Err(Error::Conflict(_)) => continue,
                written => written?,
            }
            if is_running {
                Metrics::of(&self.coordinator.node).count_end(status.state);
            }
            return Ok(status);
        }
    }
}
