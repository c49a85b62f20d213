//! The state of one connection, and the handling of its commands.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use aether_core::Time;
use aether_listener::Accepted;
use aether_mesh::{Clock, memory::Reservation};
use tokio::{
    io::{self, AsyncReadExt as _, AsyncWriteExt as _, BufReader},
    net::TcpStream,
    time::timeout,
};

use super::{
    Door,
    command::{Command, MAX_LINE, is_http, parse, to_priority},
    stats::{self, Client},
};
use crate::{
    broker::Broker,
    door::{hangup, random_name, read_command, refusal_of_stranger},
    error::{Error, Kind, missing},
    limits::MAX_PAYLOAD,
    machine::{
        leases::MAX_QUEUES,
        op::{Action, Demand, Order, Report, TaskOp},
        queues::QueueRow,
        rows::Rows,
    },
    no_broker,
    tasks::{Retry, Task, TaskSpec, TaskState, find, listed},
};

/// The maximum size of a job's body. It leaves room for the metadata that is stored with the task.
pub(super) const MAX_JOB: usize = MAX_PAYLOAD - 64;
/// beanstalkd's safety margin. If one of a client's reservations expires within this time, its
/// `reserve` returns `DEADLINE_SOON` instead of waiting.
const MARGIN: Duration = Duration::from_secs(1);
/// The interval at which a waiting worker renews its entry in the worker registry.
const BEAT: Duration = Duration::from_secs(20);
/// The timeout for writing a reply to a client.
const WRITE_TIMEOUT: Duration = Duration::from_secs(60);

struct Session {
    server: Arc<Door>,
    clock: Clock,
    /// The session's worker name.
    name: String,
    client: Client,
    /// The jobs that this session has reserved, by id.
    held: BTreeMap<u64, Held>,
    /// When the session last renewed its entry in the worker registry.
    listed: Option<Time>,
}

/// The reservation of a job.
struct Held {
    token: u64,
    /// The job's time to run.
    ttr: Duration,
    expires: Time,
}

pub(super) async fn serve(
    stream: TcpStream,
    accepted: Accepted,
    server: Arc<Door>,
) -> io::Result<()> {
    if let Some(why) = refusal_of_stranger(&stream, &accepted, server.stranger_advice).await {
        // The protocol has no error for this. Clients report an unknown answer with its text.
        accepted.reject(stream, format!("NOT_PERMITTED {why}\r\n").as_bytes()).await;
        return Ok(());
    }
    let name = format!("beanstalkd-{}", random_name());
    let client = Client::default();
    let held = BTreeMap::new();
    let clock = Clock::start();
    let mut stream = BufReader::new(stream);
    let mut session = Session { server, clock, name, client, held, listed: None };
    session.publish();
    loop {
        let line = read_command(&mut stream, MAX_LINE, &accepted).await?;
        accepted.set_established();
        let mut answer = match line.as_deref().ok_or("BAD_FORMAT").and_then(parse) {
            // Any web page can POST to this port, and the body would be run as commands.
            Err(_) if line.as_deref().is_some_and(is_http) => return Ok(()),
            Err(refusal) => refusal.into(),
            Ok((_, Command::Quit)) => return Ok(()),
            Ok((verb, command)) => {
                session.server.counts().note(verb);
                let may_wait =
                    matches!(command, Command::Reserve(wait) if wait != Some(Duration::ZERO));
                let done = match read_body(&mut stream, command).await? {
                    Err(refusal) => Ok(refusal.into()),
                    Ok(body) => tokio::select! {
                        biased;
                        done = Box::pin(session.answer(command, body)) => done,
                        () = hangup(&mut stream), if may_wait => {
                            Ok("TIMED_OUT".into())
                        }
                        () = accepted.stopping(), if may_wait => return Ok(()),
                    },
                };
                done.unwrap_or_else(|error| refusal(&error).into())
            }
        };
        answer.extend_from_slice(b"\r\n");
        timeout(WRITE_TIMEOUT, stream.write_all(&answer)).await??;
    }
}

/// Reads the job body that follows a `put`. Other commands have an empty body.
async fn read_body(
    stream: &mut BufReader<TcpStream>,
    command: Command<'_>,
) -> io::Result<Result<Vec<u8>, &'static str>> {
    let Command::Put { len, .. } = command else { return Ok(Ok(Vec::new())) };
    let mut rest = stream.take(u64::from(len) + 2);
    let mut body = Vec::new();
    if len as usize > MAX_JOB {
        return io::copy(&mut rest, &mut io::sink()).await.map(|_| Err("JOB_TOO_BIG"));
    }
    let mut memory = Reservation::default();
    while rest.read_buf(&mut body).await? > 0 {
        if memory.resize(body.capacity()).is_err() {
            drop((body, memory));
            return io::copy(&mut rest, &mut io::sink()).await.map(|_| Err("OUT_OF_MEMORY"));
        }
    }
    let is_whole = body.get(len as usize..) == Some(b"\r\n");
    body.truncate(len as usize);
    Ok(if is_whole { Ok(body) } else { Err("EXPECTED_CRLF") })
}

fn refusal(error: &Error) -> &'static str {
    match error {
        Error::NotFound(..) | Error::Stale(_) => "NOT_FOUND",
        Error::Full(_) => "DRAINING",
        Error::NoSpace | Error::Busy => "OUT_OF_MEMORY",
        _ => {
            tracing::warn!(%error, "beanstalkd command failed: replying INTERNAL_ERROR");
            "INTERNAL_ERROR"
        }
    }
}

fn with_job(word: &str, task: &Task) -> Vec<u8> {
    let line = format!("{word} {} {}\r\n", task.id, task.payload().len());
    [line.as_bytes(), task.payload()].concat()
}

/// Looks up a task, unless it is completed or cancelled: beanstalkd would have deleted such a job.
pub(super) fn job(rows: &dyn Rows, id: u64) -> Result<Task, Error> {
    let is_known = |task: &Task| !matches!(task.state, TaskState::Completed | TaskState::Cancelled);
    find(rows, id).ok().filter(is_known).ok_or_else(|| missing(Kind::Task, &id))
}

/// Returns the first of a tube's jobs in `state`: the one that will leave that state next.
fn next(rows: &dyn Rows, tube: &String, state: TaskState) -> Option<Task> {
    let queue = rows.load::<QueueRow>(tube)?;
    let row = match state {
        TaskState::Ready => queue.next_lane()?.list.iter(rows).next(),
        TaskState::Delayed => listed(rows, queue, state).min_by_key(|row| row.task.due),
        _ => listed(rows, queue, state).next(),
    };
    row.map(|row| row.whole(rows))
}

impl Session {
    fn publish(&self) {
        self.server.counts().set(&self.name, Some(self.client.clone()));
    }

    fn change(&mut self, change: impl FnOnce(&mut Client)) {
        let before = self.client.clone();
        change(&mut self.client);
        if self.client != before {
            self.publish();
        }
    }

    /// Runs a command. Without a broker, behaves like a beanstalkd in drain mode that has no jobs.
    async fn answer(&mut self, command: Command<'_>, body: Vec<u8>) -> Result<Vec<u8>, Error> {
        if let Some(broker) = self.server.broker.get() {
            return self.run(&broker, command, body).await;
        }
        no_broker::warn("beanstalkd");
        Ok(match command {
            Command::Put { .. } => "DRAINING".into(),
            Command::Use(_)
            | Command::Watch(_)
            | Command::Ignore(_)
            | Command::ListUsed
            | Command::ListWatched => self.choose_tubes(command).into(),
            Command::Reserve(wait) => {
                let start = self.clock.now();
                let joined = timeout(wait.unwrap_or(Duration::MAX), self.server.broker.filled());
                let Ok(broker) = joined.await else { return Ok("TIMED_OUT".into()) };
                let left = wait.map(|wait| wait.saturating_sub(self.clock.now().since(start)));
                self.reserve(&broker, left).await?
            }
            // `OUT_OF_MEMORY` is the protocol's only way to say "try again later". `NOT_FOUND`
            // would be wrong if the job exists.
            _ => "OUT_OF_MEMORY".into(),
        })
    }

    async fn run(
        &mut self,
        broker: &Broker,
        command: Command<'_>,
        body: Vec<u8>,
    ) -> Result<Vec<u8>, Error> {
        let used = self.client.used.clone();
        let answer = match command {
            Command::Put { priority, delay, ttr, .. } => {
                self.change(|client| client.is_producer = true);
                let mut spec = TaskSpec::new(used, body).with_priority(to_priority(priority));
                spec.lease = Some(ttr);
                spec.max_attempts = Some(u32::MAX);
                spec.notes = Some(format!("{priority} {}", delay.as_secs()));
                format!("INSERTED {}", broker.tasks().push(spec.with_delay(delay)).await?.id)
            }
            Command::Reserve(wait) => return self.reserve(broker, wait).await,
            Command::ReserveJob(id) => {
                let claim = TaskOp::Act(id, None, Action::Claim(self.name.clone()));
                let task = broker.run(claim).await?.tasks()?.pop();
                return Ok(self.hold(&task.ok_or_else(|| missing(Kind::Task, &id))?));
            }
            Command::Delete(id) => self.delete(broker, id).await.map(|()| "DELETED")?.into(),
            Command::Release(id, priority, delay) => {
                self.give_back(broker, id, priority, delay, Report::Release(delay)).await?;
                "RELEASED".into()
            }
            Command::Bury(id, priority) => {
                let report = Report::Fail("its worker has buried it".to_owned(), Retry::Never);
                self.give_back(broker, id, priority, Duration::ZERO, report).await?;
                "BURIED".into()
            }
            Command::Touch(id) => {
                let held = self.held.get_mut(&id).ok_or_else(|| missing(Kind::Task, &id))?;
                broker.run(TaskOp::Report(id, held.token, Report::Renew)).await?;
                held.expires = self.clock.now() + held.ttr;
                "TOUCHED".into()
            }
            Command::Peek(id) => {
                return Ok(with_job("FOUND", &broker.read(|rows| job(rows, id)).await?));
            }
            Command::PeekNext(state) => {
                let found = broker.scan(move |rows| Ok(next(rows, &used, state))).await?;
                return Ok(
                    found.map_or_else(|| "NOT_FOUND".into(), |task| with_job("FOUND", &task))
                );
            }
            Command::Kick(most) => format!("KICKED {}", kick(broker, &used, most as usize).await?),
            Command::KickJob(id) => broker.redrive(id).await.map(|()| "KICKED")?.into(),
            Command::Pause(tube, time) => {
                stats::tube(&self.server, broker, tube).await?;
                broker.pause(tube, time).await.map(|()| "PAUSED")?.into()
            }
            Command::Stats => stats::server(&self.server, broker).await?,
            Command::StatsJob(id) => stats::of_job(&broker.read(|rows| job(rows, id)).await?),
            Command::StatsTube(tube) => stats::tube(&self.server, broker, tube).await?,
            Command::ListTubes => stats::list(stats::tubes(&self.server, broker).await?.iter()),
            _ => self.choose_tubes(command),
        };
        Ok(answer.into())
    }

    fn choose_tubes(&mut self, command: Command<'_>) -> String {
        let watched = &self.client.watched;
        match command {
            Command::Use(tube) => self.change(|client| tube.clone_into(&mut client.used)),
            Command::Watch(tube) if watched.iter().any(|name| name == tube) => {}
            Command::Watch(_) if watched.len() == MAX_QUEUES => return "OUT_OF_MEMORY".into(),
            Command::Watch(tube) => self.change(|client| client.watched.push(tube.to_owned())),
            Command::Ignore(tube) if *watched == [tube] => return "NOT_IGNORED".into(),
            Command::Ignore(tube) => {
                self.change(|client| client.watched.retain(|name| name != tube))
            }
            Command::ListWatched => return stats::list(watched.iter()),
            _ => {}
        }
        match command {
            Command::Watch(_) | Command::Ignore(_) => {
                format!("WATCHING {}", self.client.watched.len())
            }
            _ => format!("USING {}", self.client.used),
        }
    }

    fn hold(&mut self, task: &Task) -> Vec<u8> {
        let ttr = Duration::from_millis(task.due - task.since);
        let now = self.clock.now();
        // Prune expired reservations only when their count reaches a power of two, to amortize the
        // cost.
        if self.held.len() >= 1024 && self.held.len().is_power_of_two() {
            self.held.retain(|_, held| held.expires > now);
        }
        self.held.insert(task.id, Held { token: task.token, ttr, expires: now + ttr });
        with_job("RESERVED", task)
    }

    async fn reserve(&mut self, broker: &Broker, wait: Option<Duration>) -> Result<Vec<u8>, Error> {
        self.change(|client| client.is_worker = true);
        let worker = self.name.clone();
        let queues = self.client.watched.clone();
        let demand = Demand { worker, queues, most: 1, order: Order::Urgent };
        let start = self.clock.now();
        let soon = self.held.values().map(|held| held.expires).filter(|ends| *ends > start).min();
        let soon = soon.map(|ends| ends.since(start).saturating_sub(MARGIN));
        let limit = wait.into_iter().chain(soon).min();
        let server = Arc::clone(&self.server);
        let _waiting = server.wait(&self.name);
        loop {
            let now = self.clock.now();
            if self.listed.is_none_or(|listed| listed + BEAT <= now) {
                let Demand { worker, queues, .. } = demand.clone();
                drop(broker.run(TaskOp::Beat { worker, queues, about: "beanstalkd".to_owned() }));
                self.listed = Some(now);
            }
            let left = limit.map_or(Duration::MAX, |limit| limit.saturating_sub(now.since(start)));
            match broker.lease(&demand, left.min(BEAT)).await.map(|mut tasks| tasks.pop()) {
                Ok(Some(task)) => return Ok(self.hold(&task)),
                Ok(None) if left > BEAT => {}
                Ok(None) if limit == soon => return Ok("DEADLINE_SOON".into()),
                Ok(None) => return Ok("TIMED_OUT".into()),
                Err(error) if left.is_zero() || broker.status().is_err() => return Err(error),
                Err(_) => tokio::time::sleep(MARGIN / 4).await,
            }
        }
    }

    async fn delete(&mut self, broker: &Broker, id: u64) -> Result<(), Error> {
        if let Some(&Held { token, .. }) = self.held.get(&id) {
            match broker.run(TaskOp::Report(id, token, Report::Complete(Vec::new()))).await {
                Err(Error::Stale(_)) => self.held.remove(&id),
                done => return done.map(|_| _ = self.held.remove(&id)),
            };
        }
        match broker.read(|rows| job(rows, id)).await?.state {
            TaskState::Leased => Err(missing(Kind::Task, &id)),
            state => broker.run(TaskOp::Act(id, Some(state), Action::Discard)).await.map(drop),
        }
    }

    async fn give_back(
        &mut self,
        broker: &Broker,
        id: u64,
        priority: u32,
        delay: Duration,
        report: Report,
    ) -> Result<(), Error> {
        let token = self.held.get(&id).ok_or_else(|| missing(Kind::Task, &id))?.token;
        let amend = Report::Amend(to_priority(priority), format!("{priority} {}", delay.as_secs()));
        drop(broker.run(TaskOp::Report(id, token, amend)));
        broker.run(TaskOp::Report(id, token, report)).await?;
        self.held.remove(&id);
        Ok(())
    }
}

/// Makes up to `most` buried jobs ready. If no job is buried, makes delayed jobs ready instead.
async fn kick(broker: &Broker, tube: &str, most: usize) -> Result<u64, Error> {
    let tube = tube.to_owned();
    let choose = move |rows: &dyn Rows| {
        let queue = rows.load::<QueueRow>(&tube).unwrap_or_default();
        if queue.dead.len > 0 {
            let first = queue.dead.iter(rows).take(most);
            return Ok((TaskState::Dead, first.map(|row| row.task.id).collect()));
        }
        let mut all: Vec<_> =
            queue.delayed.iter(rows).map(|row| (row.task.due, row.task.id)).collect();
        all.sort_unstable();
        Ok((TaskState::Delayed, all.into_iter().take(most).map(|(_, id)| id).collect()))
    };
    let (state, ids) = broker.scan(choose).await?;
    broker.act_on_each(ids, Some(state), Action::Redrive).await
}

impl Drop for Session {
    fn drop(&mut self) {
        self.server.counts().set(&self.name, None);
        let Some(broker) = self.server.broker.get() else { return };
        for (id, Held { token, .. }) in &self.held {
            drop(broker.run(TaskOp::Report(*id, *token, Report::Release(Duration::ZERO))));
        }
    }
}
