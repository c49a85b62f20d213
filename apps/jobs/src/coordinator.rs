//! Runs the planner for one job, on the member that has leased the job's task.

mod difference;
mod link;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use aether_mesh::{Client, Clock, Node};
use aether_queue::{Broker, tasks::Task};
use aether_task::JoinSet;
use tokio::{
    sync::{mpsc, watch},
    time::{MissedTickBehavior, interval},
};

use self::link::{Assignment, Link};
use crate::{
    error::Error,
    history::{self, History, Stage},
    ids::{NodeId, decode},
    job::MAX_NODES,
    journal::Journal,
    metrics::{Counted, Metrics},
    proto::{End, Entry, Record, State},
    storage::Storage,
};

/// The broker's queue of running jobs.
pub(crate) const QUEUE: &str = "jobs";
/// How often the planner looks at the time, and the coordinator for workers and a cancellation.
const TICK: Duration = Duration::from_millis(500);
/// The maximum number of observations in one step, so that it fits into a record.
const MAX_OBSERVED: usize = 32;

#[derive(Clone, Debug)]
pub(crate) struct Coordinator {
    pub(crate) node: Node,
    pub(crate) broker: Broker,
    pub(crate) workers: Client,
    pub(crate) storage: Arc<Storage>,
    pub(crate) lease: Duration,
}

/// One coordinator's time in charge of a job.
struct Term<'a> {
    coordinator: &'a Coordinator,
    journal: Journal,
    state: Box<State>,
    assignments: BTreeMap<NodeId, watch::Sender<Assignment>>,
    links: JoinSet<()>,
    observed: mpsc::Sender<Entry>,
}

impl Coordinator {
    /// Returns the members of the broker.
    pub(crate) fn members(&self) -> Result<BTreeSet<NodeId>, Error> {
        Ok(self.broker.status()?.group.membership.members().map(|id| id.node.into()).collect())
    }

    /// Runs a job to its end. The task's payload is the first record of the job's journal.
    pub(crate) async fn run(self, task: Task) -> Result<(), Error> {
        let _counted = Counted::new(&Metrics::of(&self.node).coordinated);
        let job = task.spec.id.as_deref().unwrap_or_default().parse()?;
        loop {
            let mut history = History::new(&self.broker, job);
            history.begin(&decode("job", task.payload())?).await?;
            let History { journal, stage: Stage::Running(state) } = history else { return Ok(()) };
            if state.token() > task.token {
                return Err(Error::Conflict("another member coordinates the job now".into()));
            }
            let (observed, observations) = mpsc::channel(MAX_OBSERVED);
            let links = JoinSet::new();
            let assignments = BTreeMap::new();
            let term = Term { coordinator: &self, journal, state, assignments, links, observed };
            match term.run(task.token, observations).await {
                // A predecessor, a successor or a cancellation has written. The journal says which.
                Err(Error::Conflict(_)) => {}
                ended => return ended,
            }
        }
    }
}

impl Term<'_> {
    async fn run(mut self, token: u64, mut reports: mpsc::Receiver<Entry>) -> Result<(), Error> {
        let node = self.coordinator.node.id().into();
        if !self.state.terms.draft.coordinators.contains(&node) {
            return self.decline().await;
        }
        let mut ticks = interval(TICK);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        ticks.reset();
        let mut observed = vec![Entry::Leads { node, token }];
        loop {
            let time = Clock::wall_millis();
            match self.state.step(time, std::mem::take(&mut observed)) {
                Ok(entries) if entries.is_empty() => {}
                Ok(entries) => {
                    self.journal.append(&Record::Step { time, entries }).await?;
                    self.assign();
                }
                Err(end) => return self.end(end).await,
            }
            tokio::select! {
                _ = reports.recv_many(&mut observed, MAX_OBSERVED) => {}
                _ = ticks.tick() => self.look_around().await?,
            }
        }
    }

    /// Leaves the job to a member whom workers will obey, if there still is one.
    async fn decline(self) -> Result<(), Error> {
        let now = Clock::wall_millis();
        let terms = &self.state.terms;
        if now < terms.expires
            && !self.coordinator.members()?.is_disjoint(&terms.draft.coordinators)
        {
            return Err(Error::Forbidden("the job was signed before this member joined".into()));
        }
        let message = "the broker's members were replaced since the job was signed: run it again";
        self.end(End::failed(now, message.into())).await
    }

    async fn look_around(&mut self) -> Result<(), Error> {
        let foreign = |_: Record| Err(Error::Conflict("another member has written".into()));
        self.journal.catch_up(foreign).await?;
        let Coordinator { node, workers, .. } = self.coordinator;
        for worker in workers.instances().await.unwrap_or_default() {
            let is_wanted = self.state.terms.job.includes(&worker.peer.into());
            if is_wanted && node.may_write(&worker.peer) && self.assignments.len() < MAX_NODES {
                self.link(worker.peer.into(), self.assignment());
            }
        }
        Ok(())
    }

    /// Returns the current assignment for a node without attempts.
    fn assignment(&self) -> Assignment {
        let state = &self.state;
        Assignment {
            version: (state.token(), self.journal.position),
            orders: BTreeMap::new(),
            absent: state.nodes().filter(|node| !state.is_present(node)).collect(),
        }
    }

    /// Tells the links what the journal says.
    fn assign(&mut self) {
        let empty = self.assignment();
        let mut all: BTreeMap<_, _> =
            self.state.nodes().map(|node| (node, empty.clone())).collect();
        for (attempt, node) in self.state.attempts() {
            let earlier = self.assignments.get(&node);
            let order = earlier.and_then(|earlier| earlier.borrow().orders.get(&attempt).cloned());
            let order = order.unwrap_or_else(|| Arc::new(self.state.order(attempt)));
            all.entry(node).and_modify(|next| drop(next.orders.insert(attempt, order)));
        }
        for (node, next) in all {
            match self.assignments.get(&node) {
                Some(current) if current.borrow().is_like(&next) => {}
                Some(current) => drop(current.send_replace(next)),
                None => self.link(node, next),
            }
        }
    }

    /// Starts the link to a node, unless it has one.
    fn link(&mut self, node: NodeId, first: Assignment) {
        self.assignments.entry(node).or_insert_with(|| {
            let (sender, assignment) = watch::channel(first);
            let link = Link::new(self.coordinator, &self.state, node, self.observed.clone());
            self.links.spawn(link.run(assignment));
            sender
        });
    }

    async fn end(mut self, mut end: End) -> Result<(), Error> {
        let job = self.state.terms.draft.id;
        if let End::Failed(failure, Some(outputs)) = &mut end {
            let hold = self.coordinator.storage.hold(job).await;
            let reducers = self.state.terms.job.program.reducers;
            let described = difference::describe(hold, *outputs.clone(), reducers).await;
            failure.details.message.extend(described);
        }
        let ended = self.state.ended(Clock::wall_millis(), end);
        let state = ended.status.state;
        history::end(&mut self.journal, ended).await?;
        tracing::info!(%job, %state, "job ended");
        Metrics::of(&self.coordinator.node).count_end(state);
        Ok(())
    }
}
