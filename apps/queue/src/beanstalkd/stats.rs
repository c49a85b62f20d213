//! The YAML replies. Job counts cover the whole broker. Command and connection counts cover only
//! this server.
//!
//! `job-timeouts`, `rusage-*`, `binlog-*` and a tube's `cmd-pause-tube` are 0.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{MutexGuard, PoisonError},
};

use aether_mesh::Clock;

use super::{
    Door,
    command::{VERBS, from_priority, to_priority},
    session::MAX_JOB,
};
use crate::{
    broker::Broker,
    door::random_name,
    error::{Error, Kind, missing},
    machine::queues::QueueRow,
    tasks::{Task, TaskState},
};

/// The priority below which a job is urgent.
const URGENT: u32 = 1024;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Client {
    pub(super) used: String,
    pub(super) watched: Vec<String>,
    pub(super) is_producer: bool,
    pub(super) is_worker: bool,
}

impl Default for Client {
    fn default() -> Self {
        let used = "default".to_owned();
        Self { watched: vec![used.clone()], used, is_producer: false, is_worker: false }
    }
}

#[derive(Debug)]
pub(super) struct Counts {
    id: String,
    started: u64,
    commands: BTreeMap<&'static str, u64>,
    /// The clients by name, each with whether it is waiting for a job.
    clients: BTreeMap<String, (Client, bool)>,
    connections: u64,
}

impl Counts {
    pub(super) fn new() -> Self {
        let id = random_name();
        let started = Clock::wall_millis();
        let commands = VERBS.split(' ').map(|verb| (verb, 0)).collect();
        Self { id, started, commands, clients: BTreeMap::new(), connections: 0 }
    }

    pub(super) fn note(&mut self, verb: &str) {
        self.commands.get_mut(verb).into_iter().for_each(|count| *count += 1);
    }

    pub(super) fn set(&mut self, name: &str, client: Option<Client>) {
        let old = self.clients.remove(name);
        self.connections += u64::from(old.is_none());
        self.clients.extend(client.map(|client| (name.to_owned(), (client, false))));
    }

    fn count(&self, is: impl Fn(&Client, bool) -> bool) -> u64 {
        self.clients.values().filter(|(client, is_waiting)| is(client, *is_waiting)).count() as u64
    }
}

/// A guard that marks a client as waiting until the guard is dropped.
pub(super) struct Waiting<'a> {
    server: &'a Door,
    name: String,
}

impl Waiting<'_> {
    fn set(&self, is_waiting: bool) {
        if let Some((_, flag)) = self.server.counts().clients.get_mut(&self.name) {
            *flag = is_waiting;
        }
    }
}

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        self.set(false);
    }
}

impl Door {
    pub(super) fn counts(&self) -> MutexGuard<'_, Counts> {
        self.counts.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn wait(&self, name: &str) -> Waiting<'_> {
        let waiting = Waiting { server: self, name: name.to_owned() };
        waiting.set(true);
        waiting
    }
}

fn yaml(lines: impl Iterator<Item = String>) -> String {
    let text: String =
        ["---".to_owned()].into_iter().chain(lines).map(|line| line + "\n").collect();
    format!("OK {}\r\n{text}", text.len())
}

/// Returns a `name: value` line for each of the space-separated `names`.
fn numbers<const N: usize>(names: &str, values: [u64; N]) -> impl Iterator<Item = String> {
    names.split(' ').zip(values).map(|(name, value)| format!("{name}: {value}"))
}

pub(super) fn list<'a>(names: impl Iterator<Item = &'a String>) -> String {
    yaml(names.map(|name| format!("- {name}")))
}

fn jobs(queues: &[QueueRow]) -> impl Iterator<Item = String> {
    let sum = |count: fn(&QueueRow) -> u64| queues.iter().map(count).sum();
    let urgent = |queue: &QueueRow| {
        let lanes = queue.lanes.iter().filter(|lane| lane.priority > to_priority(URGENT));
        lanes.map(|lane| lane.list.len).sum()
    };
    let counts = [
        sum(urgent),
        sum(|queue| queue.ready() + queue.waiting),
        sum(|queue| queue.leased.len),
        sum(|queue| queue.delayed.len),
        sum(|queue| queue.dead.len),
    ];
    let states = numbers("urgent ready reserved delayed buried", counts);
    let total = format!("total-jobs: {}", sum(|queue| queue.pushed));
    states.map(|line| format!("current-jobs-{line}")).chain([total])
}

async fn queues(broker: &Broker) -> Result<Vec<QueueRow>, Error> {
    broker.scan(|rows| Ok(rows.all(b'q').collect())).await
}

/// Returns the tubes that have jobs, or that a client of this server uses or watches.
fn live(counts: &Counts, queues: &[QueueRow]) -> BTreeSet<String> {
    let filled =
        queues.iter().filter(|queue| queue.depth() + queue.dead.len > 0).map(|queue| &queue.name);
    let named =
        counts.clients.values().flat_map(|(client, _)| client.watched.iter().chain([&client.used]));
    filled.chain(named).cloned().chain([Client::default().used]).collect()
}

pub(super) async fn tubes(server: &Door, broker: &Broker) -> Result<BTreeSet<String>, Error> {
    let queues = queues(broker).await?;
    Ok(live(&server.counts(), &queues))
}

pub(super) async fn server(server: &Door, broker: &Broker) -> Result<String, Error> {
    let queues = queues(broker).await?;
    let counts = server.counts();
    let commands = counts.commands.iter().map(|(verb, count)| format!("cmd-{verb}: {count}"));
    let names = "max-job-size current-tubes current-connections current-producers current-workers \
                 current-waiting total-connections pid uptime";
    let values = [
        MAX_JOB as u64,
        live(&counts, &queues).len() as u64,
        counts.clients.len() as u64,
        counts.count(|client, _| client.is_producer),
        counts.count(|client, _| client.is_worker),
        counts.count(|_, is_waiting| is_waiting),
        counts.connections,
        std::process::id().into(),
        Clock::wall_millis().saturating_sub(counts.started) / 1000,
    ];
    // These are not tracked and always 0, but clients that parse stats into a struct need them.
    let unknown = "job-timeouts rusage-utime rusage-stime binlog-oldest-index binlog-current-index \
                   binlog-records-migrated binlog-records-written binlog-max-size";
    let os = std::env::consts::OS;
    let platform = std::env::consts::ARCH;
    let id = &counts.id;
    let texts = format!(
        "version: \"1.12\"\ndraining: false\nid: {id}\nhostname: aether\n\
         os: {os}\nplatform: {platform}"
    );
    let all = jobs(&queues).chain(commands).chain(numbers(names, values));
    Ok(yaml(all.chain(numbers(unknown, [0; 8])).chain([texts])))
}

pub(super) async fn tube(server: &Door, broker: &Broker, name: &str) -> Result<String, Error> {
    let name = name.to_owned();
    let queue = broker.read(|rows| Ok(rows.load::<QueueRow>(&name))).await?;
    let queues = queue.as_slice();
    let counts = server.counts();
    if !live(&counts, queues).contains(&name) {
        return Err(missing(Kind::Queue, &name));
    }
    let until = queue.as_ref().and_then(|queue| queue.paused_until).unwrap_or(0);
    let pause = until.saturating_sub(Clock::wall_millis());
    let names = "current-using current-watching current-waiting cmd-delete cmd-pause-tube pause \
                 pause-time-left";
    let values = [
        counts.count(|client, _| client.used == name),
        counts.count(|client, _| client.watched.contains(&name)),
        counts.count(|client, is_waiting| is_waiting && client.watched.contains(&name)),
        queue.as_ref().map_or(0, |queue| queue.completed),
        0,
        pause.div_ceil(1000),
        pause / 1000,
    ];
    Ok(yaml(
        [format!("name: {name}")].into_iter().chain(jobs(queues)).chain(numbers(names, values)),
    ))
}

pub(super) fn of_job(task: &Task) -> String {
    let Task { spec, history, .. } = task;
    let noted = || {
        let (priority, delay) = spec.notes.as_ref()?.split_once(' ')?;
        Some((priority.parse().ok()?, delay.parse().ok()?))
    };
    let (priority, delay) = noted().unwrap_or_else(|| (from_priority(spec.priority).into(), 0));
    let now = Clock::wall_millis();
    let (state, left) = match task.state {
        TaskState::Delayed => ("delayed", task.due.saturating_sub(now)),
        TaskState::Leased => ("reserved", task.due.saturating_sub(now)),
        TaskState::Dead => ("buried", 0),
        _ => ("ready", 0),
    };
    let age = now.saturating_sub(task.pushed);
    let ttr = spec.lease.unwrap_or_default().as_secs();
    let times = numbers(
        "pri age delay ttr time-left file",
        [priority, age / 1000, delay, ttr, left / 1000, 0],
    );
    let counts =
        [history.leases, history.timeouts, history.releases, history.deaths, history.redrives];
    let head = format!("id: {}\ntube: {}\nstate: {state}", task.id, spec.queue);
    yaml(
        [head]
            .into_iter()
            .chain(times)
            .chain(numbers("reserves timeouts releases buries kicks", counts)),
    )
}
