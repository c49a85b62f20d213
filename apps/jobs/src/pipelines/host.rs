//! Leases the parts that this member may run, and takes some over from members that have more.

use std::{collections::VecDeque, sync::Arc, time::Duration};

use aether_queue::{
    Broker,
    tasks::{Retry, Task, TaskState},
};
use aether_task::JoinSet;

use super::{
    catalog::{self, PartId},
    proto::{Held, worth_taking},
    runner::{self, End},
};
use crate::{
    config::Config,
    error::{Error, require},
    ids::{NodeId, decode},
    leases::{self, BACKOFF},
    program::Map,
};

/// The most queues that one lease request may name.
const MAX_QUEUES: usize = 1024;
const BALANCE_INTERVAL: Duration = Duration::from_secs(1);
/// The number of failed parts that a member remembers.
const MAX_FAILED: usize = 4096;

/// Returns the queues of all pipelines that a node may run.
pub(super) fn queues(config: &Config) -> Result<Vec<String>, Error> {
    let mut names = Vec::new();
    for &key in config.allowed.commands.union(&config.allowed.jobs) {
        let functions = config.engine.functions.names().into_iter().map(Map::Function);
        let command = config.allowed.commands.contains(&key).then(|| Map::Command(String::new()));
        names.push(catalog::queue(key, None));
        names.extend(functions.chain(command).map(|map| catalog::queue(key, Some(&map))));
    }
    require(names.len() <= MAX_QUEUES, || {
        format!("{} pairs of allowed key and kind of map: the limit is {MAX_QUEUES}", names.len())
    })?;
    Ok(names.iter().map(|name| leases::queue(name)).collect())
}

#[derive(Clone, Debug)]
pub(super) struct Host {
    pub(super) broker: Broker,
    pub(super) node: NodeId,
    pub(super) config: Arc<Config>,
    pub(super) queues: Arc<[String]>,
}

impl Host {
    /// Runs parts until this future is dropped.
    pub(super) async fn serve(&self) {
        let tasks = self.broker.with_reserved_names().tasks();
        let mut running = JoinSet::new();
        let mut failed = VecDeque::new();
        let lease = |pause| Box::pin(leases::lease_after(pause, &tasks, self.node, &self.queues));
        let mut leasing = lease(Duration::ZERO);
        let mut balancing = tokio::time::interval(BALANCE_INTERVAL);
        balancing.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        loop {
            let taken = tokio::select! {
                leased = &mut leasing => {
                    leasing = lease(Duration::ZERO);
                    leased
                }
                _ = balancing.tick() => Vec::from_iter(self.take_over(&failed).await),
                Some(ended) = running.join_next() => {
                    if let Ok(Some(id)) = ended {
                        failed.retain(|other| *other != id);
                        failed.push_front(id);
                        failed.truncate(MAX_FAILED);
                        leasing = lease(leases::PAUSE_AFTER_FAILURE);
                    }
                    Vec::new()
                }
            };
            for task in taken {
                running.spawn(self.clone().attend(task));
            }
        }
    }

    async fn take_over(&self, failed: &VecDeque<u64>) -> Option<Task> {
        let local = self.broker.with_reserved_names().with_stale_reads();
        let listings = catalog::read(&local).await.ok()?;
        let mut leased = Vec::new();
        for (pipeline, listing) in &listings {
            for id in &listing.tasks {
                let task = local.tasks().get(*id).await.ok();
                let task = task.filter(|task| task.state == TaskState::Leased);
                leased.extend(task.map(|task| (pipeline, task)));
            }
        }
        let mut parts = Vec::new();
        for (pipeline, task) in &leased {
            parts.push(Held { member: task.worker.as_deref()?, pipeline });
        }
        let name = self.node.to_string();
        let can_run =
            |task: &Task| self.queues.contains(&task.spec.queue) && !failed.contains(&task.id);
        let at = worth_taking(&parts, &name).into_iter().find(|at| can_run(&leased[*at].1))?;
        local.take_over(leased[at].1.lease(), &name).await.ok()
    }

    /// Runs a part while its lease lasts. Returns the task's id if the part failed.
    async fn attend(self, task: Task) -> Option<u64> {
        let tasks = self.broker.with_reserved_names().tasks();
        let part: PartId = decode("pipeline task", task.payload()).ok()?;
        let work = Box::pin(runner::run(&self.broker, &self.config, part));
        // If a report is lost, the lease runs out, and the next member comes to the same end.
        let (reason, retry) = match leases::hold(&tasks, &task, work).await? {
            Ok(End::Abandoned) => return tasks.complete(task.lease(), []).await.ok().and(None),
            Ok(End::Stopped(reason)) => (reason, Retry::Never),
            Err(error) => (format!("on node {}: {error}", self.node), Retry::After(BACKOFF)),
        };
        let prefix = catalog::failure_prefix(&part.progress(&self.broker).await.ok()?);
        tasks.fail(task.lease(), &format!("{prefix}{reason}"), retry).await.ok()?;
        if !task.error.is_some_and(|earlier| earlier.starts_with(&prefix)) {
            tracing::warn!(
                pipeline = task.spec.kind,
                part = part.number,
                reason,
                "pipeline failed"
            );
        }
        Some(task.id)
    }
}
