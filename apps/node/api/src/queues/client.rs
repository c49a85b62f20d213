//! Client methods for the broker and its tasks.

mod streams;

use std::{path::Path, time::Duration};

use aether_mesh::PeerId;
use reqwest::{Method, RequestBuilder};
use serde::{Serialize, de::DeserializeOwned};

use super::{
    BROKER, Broker, LeasedTask, NewBroker, NewSchedule, NewTask, Queue, QueuePause, QueueSettings,
    Schedule, Task, TaskCount, TaskDemand, TaskPushed, TaskReport, TaskState, Worker, WorkerBeat,
    WorkerOrder, WorkerSignal,
    batches::{TaskBatch, TaskBatchOutcome},
};
use crate::{
    client::{Client, ClientError, Query, REPLICATED_TIMEOUT, TIMEOUT},
    raft::{BackupFile, KvTicket},
    replication::kind::Cluster,
};

pub(super) type Answer<T = ()> = Result<T, ClientError>;

fn word(state: TaskState) -> String {
    format!("{state:?}").to_lowercase()
}

impl Client {
    /// Serves reads of queues, task lists, workers, schedules and streams from the node's own
    /// replica of the broker. Such reads need no majority, but may be arbitrarily stale.
    #[must_use]
    pub const fn with_stale_broker_reads(mut self) -> Self {
        self.allows_stale = true;
        self
    }

    pub(super) fn to_broker(
        &self,
        method: Method,
        path: &[&str],
        query: &[(&str, String)],
    ) -> Answer<RequestBuilder> {
        let mut url = self.path(["v1"].iter().chain(path).copied())?;
        query.iter().for_each(|(name, value)| _ = url.query_pairs_mut().append_pair(name, value));
        if self.allows_stale && method == Method::GET {
            url.query_pairs_mut().append_pair("stale", "true");
        }
        Ok(self.http.request(method, url))
    }

    pub(super) async fn of_broker<T: DeserializeOwned>(&self, path: &[&str]) -> Answer<T> {
        self.json(self.to_broker(Method::GET, path, &[])?.timeout(TIMEOUT)).await
    }

    async fn ask_broker<T: DeserializeOwned>(
        &self,
        path: &[&str],
        body: &impl Serialize,
    ) -> Answer<T> {
        self.json(self.to_broker(Method::POST, path, &[])?.json(body).timeout(REPLICATED_TIMEOUT))
            .await
    }

    pub(super) async fn tell_broker(
        &self,
        method: Method,
        path: &[&str],
        body: &impl Serialize,
    ) -> Answer {
        self.done(self.to_broker(method, path, &[])?.json(body)).await
    }

    /// Returns the node's view of its broker.
    pub async fn broker(&self) -> Answer<Broker> {
        self.of_broker(&["broker"]).await
    }

    /// Creates a broker with this target number of voters.
    pub async fn create_broker(&self, members: u8) -> Answer<Broker> {
        self.ask_broker(&["broker"], &NewBroker { members }).await
    }

    /// Joins a broker, without waiting until the node has caught up.
    pub async fn join_broker(&self, ticket: &str) -> Answer<Broker> {
        self.join_cluster(&BROKER, ticket).await
    }

    /// Returns a ticket for joining the broker.
    pub async fn broker_ticket(&self) -> Answer<KvTicket> {
        self.cluster_ticket(Cluster::BROKER).await
    }

    /// Removes a member of the broker.
    pub async fn remove_broker_member(&self, peer: PeerId) -> Answer {
        self.remove_cluster_member(Cluster::BROKER, peer).await
    }

    /// Leaves the broker. With `force`, deletes the node's replica without notifying the other
    /// members.
    pub async fn leave_broker(&self, force: bool) -> Answer {
        self.leave_cluster(Cluster::BROKER, force).await
    }

    /// Recovers a broker that has lost its majority, by creating a new broker from the node's
    /// replica.
    pub async fn recover_broker(&self) -> Answer<Broker> {
        self.recover_as(Cluster::BROKER, false).await
    }

    /// Sets the broker's quota.
    pub async fn set_broker_quota(&self, bytes: u64) -> Answer {
        self.set_cluster_quota(Cluster::BROKER, bytes).await
    }

    /// Lists the queues.
    pub async fn queues(&self) -> Answer<Vec<Queue>> {
        self.of_broker(&["queues"]).await
    }

    /// Returns a queue.
    pub async fn queue(&self, queue: &str) -> Answer<Queue> {
        self.of_broker(&["queues", queue]).await
    }

    /// Replaces a queue's settings.
    pub async fn configure_queue(&self, queue: &str, settings: &QueueSettings) -> Answer {
        self.tell_broker(Method::PUT, &["queues", queue], settings).await
    }

    /// Pauses a queue for `time`, or indefinitely if `None`. A zero duration resumes the queue.
    pub async fn pause_queue(&self, queue: &str, time: Option<Duration>) -> Answer {
        let pause = QueuePause { seconds: time.map(|time| time.as_secs_f64()) };
        self.tell_broker(Method::POST, &["queues", queue, "pause"], &pause).await
    }

    /// Lists up to `limit` of a queue's tasks in the given state.
    pub async fn tasks(&self, queue: &str, state: TaskState, limit: u32) -> Answer<Vec<Task>> {
        let query = [("state", word(state)), ("limit", limit.to_string())];
        let request = self.to_broker(Method::GET, &["queues", queue, "tasks"], &query)?;
        self.json(request.timeout(TIMEOUT)).await
    }

    /// Deletes all of a queue's tasks in a state. The request has no timeout.
    pub async fn purge_queue(&self, queue: &str, state: TaskState) -> Answer<TaskCount> {
        let query = [("state", word(state))];
        self.json(self.to_broker(Method::DELETE, &["queues", queue, "tasks"], &query)?).await
    }

    /// Makes all dead tasks of a queue ready. The request has no timeout.
    pub async fn redrive_queue(&self, queue: &str) -> Answer<TaskCount> {
        self.json(self.to_broker(Method::POST, &["queues", queue, "redrive"], &[])?).await
    }

    /// Pushes a task.
    pub async fn push_task(&self, task: &NewTask) -> Answer<TaskPushed> {
        self.ask_broker(&["tasks"], task).await
    }

    /// Returns a task once it has finished or `wait` has elapsed. `wait` is at most 25 seconds.
    pub async fn task(&self, task: u64, wait: Duration) -> Answer<Task> {
        let query = [("wait_seconds", wait.as_secs_f64().to_string())];
        let request = self.to_broker(Method::GET, &["tasks", &task.to_string()], &query)?;
        self.json(request.timeout(TIMEOUT + wait)).await
    }

    /// Leases tasks.
    pub async fn lease_tasks(&self, demand: &TaskDemand) -> Answer<Vec<Task>> {
        self.ask_broker(&["tasks", "lease"], demand).await
    }

    /// Leases tasks, with their trace contexts.
    #[doc(hidden)]
    pub async fn lease_traced_tasks(&self, demand: &TaskDemand) -> Answer<Vec<LeasedTask>> {
        self.ask_broker(&["tasks", "lease"], demand).await
    }

    /// Reports on a leased task.
    pub async fn report_task(&self, task: u64, report: &TaskReport) -> Answer {
        self.tell_broker(Method::POST, &["tasks", &task.to_string(), "report"], report).await
    }

    /// Cancels a task.
    pub async fn cancel_task(&self, task: u64) -> Answer {
        self.done(self.to_broker(Method::POST, &["tasks", &task.to_string(), "cancel"], &[])?).await
    }

    /// Makes a dead or delayed task ready.
    pub async fn redrive_task(&self, task: u64) -> Answer {
        self.done(self.to_broker(Method::POST, &["tasks", &task.to_string(), "redrive"], &[])?)
            .await
    }

    /// Cancels up to 1,000 tasks, each on its own.
    pub async fn cancel_tasks(&self, tasks: &[u64]) -> Answer<TaskBatchOutcome> {
        self.ask_broker(&["tasks", "cancel"], &TaskBatch { tasks: tasks.to_vec() }).await
    }

    /// Makes up to 1,000 dead or delayed tasks ready, each on its own.
    pub async fn redrive_tasks(&self, tasks: &[u64]) -> Answer<TaskBatchOutcome> {
        self.ask_broker(&["tasks", "redrive"], &TaskBatch { tasks: tasks.to_vec() }).await
    }

    /// Deletes a task.
    pub async fn discard_task(&self, task: u64) -> Answer {
        self.done(self.to_broker(Method::DELETE, &["tasks", &task.to_string()], &[])?).await
    }

    /// Lists the workers.
    pub async fn workers(&self) -> Answer<Vec<Worker>> {
        self.of_broker(&["workers"]).await
    }

    /// Sends a worker's heartbeat.
    pub async fn beat_worker(&self, worker: &str, beat: &WorkerBeat) -> Answer<WorkerOrder> {
        self.ask_broker(&["workers", worker, "beat"], beat).await
    }

    /// Sets the signal that a worker receives at its next heartbeat.
    pub async fn signal_worker(&self, worker: &str, signal: WorkerSignal) -> Answer {
        self.tell_broker(Method::PUT, &["workers", worker, "signal"], &WorkerOrder { signal }).await
    }

    /// Lists the schedules.
    pub async fn schedules(&self) -> Answer<Vec<Schedule>> {
        self.of_broker(&["schedules"]).await
    }

    /// Creates or replaces a schedule.
    pub async fn set_schedule(&self, name: &str, schedule: &NewSchedule) -> Answer {
        self.tell_broker(Method::PUT, &["schedules", name], schedule).await
    }

    /// Deletes a schedule.
    pub async fn delete_schedule(&self, name: &str) -> Answer {
        self.done(self.to_broker(Method::DELETE, &["schedules", name], &[])?).await
    }

    /// Creates the broker from a backup on the node's machine. With `replace`, replaces the node's
    /// existing broker, and proceeds even if the mesh has another. The request has no timeout.
    pub async fn restore_broker(
        &self,
        path: &Path,
        members: u8,
        replace: bool,
    ) -> Result<Broker, ClientError> {
        let query: Query<'_> = &[("members", &members), ("replace", &replace)];
        let request = self.request(Method::POST, &["broker", "restore"], query)?;
        self.json(request.json(&BackupFile { path: path.to_owned() })).await
    }

    /// Like [`create_broker`](Self::create_broker); with `force`, proceeds even if the mesh already
    /// has a broker.
    pub async fn create_another_broker(
        &self,
        members: u8,
        force: bool,
    ) -> Result<Broker, ClientError> {
        let request = self.request(Method::POST, &["broker"], &[("force", &force)])?;
        self.json(request.json(&NewBroker { members }).timeout(TIMEOUT)).await
    }
}
