//! One connection, and what its commands do.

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
    Broker, Error, Kind, MAX_PAYLOAD,
    door::{hangup, random_name, read_command},
    error::missing,
    machine::{
        leases::MAX_QUEUES,
        op::{Action, Demand, Order, Report, TaskOp},
        queues::QueueRow,
        rows::Rows,
    },
    no_broker,
    tasks::{Retry, Task, TaskSpec, TaskState, find, listed},
};

/// The maximum size of a job, which leaves room for its notes.
pub(super) const MAX_JOB: usize = MAX_PAYLOAD - 64;
/// The time before the end of a reservation from which its holder isn't kept waiting.
const MARGIN: Duration = Duration::from_secs(1);
/// The interval at which a worker that waits is listed in the registry again.
const BEAT: Duration = Duration::from_secs(20);
/// The time limit for a client to take an answer.
const PATIENCE: Duration = Duration::from_secs(60);

struct Session {
    door: Arc<Door>,
    clock: Clock,
    /// Its name as a worker.
    name: String,
    client: Client,
    /// The token of each job that it has reserved, its time to run, and when that ends.
    held: BTreeMap<u64, (u64, Duration, Time)>,
    listed: Option<Time>,
}

pub(super) async fn serve(
    stream: TcpStream,
    accepted: Accepted,
    door: Arc<Door>,
) -> io::Result<()> {
    let (name, client) = (format!("beanstalkd-{}", random_name()), Client::default());
    let (held, clock, mut stream) = (BTreeMap::new(), Clock::start(), BufReader::new(stream));
    let mut session = Session { door, clock, name, client, held, listed: None };
    session.publish();
    loop {
        let line = read_command(&mut stream, MAX_LINE, &accepted).await?;
        accepted.set_established();
        let mut answer = match line.as_deref().ok_or("BAD_FORMAT").and_then(parse) {
            // Any web page may post to this port, and its body would be taken for commands.
            Err(_) if line.as_deref().is_some_and(is_http) => return Ok(()),
            Err(refusal) => refusal.into(),
            Ok((_, Command::Quit)) => return Ok(()),
            Ok((verb, command)) => {
                session.door.counts().note(verb);
                let may_wait =
                    matches!(command, Command::Reserve(it) if it != Some(Duration::ZERO));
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
        timeout(PATIENCE, stream.write_all(&answer)).await??;
    }
}

/// Reads what follows a command's line.
async fn read_body(
    stream: &mut BufReader<TcpStream>,
    command: Command<'_>,
) -> io::Result<Result<Vec<u8>, &'static str>> {
    let Command::Put { len, .. } = command else { return Ok(Ok(Vec::new())) };
    let (mut rest, mut body) = (stream.take(u64::from(len) + 2), Vec::new());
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
            tracing::warn!(%error, "a client of beanstalkd gets INTERNAL_ERROR");
            "INTERNAL_ERROR"
        }
    }
}

fn with_job(word: &str, task: &Task) -> Vec<u8> {
    let line = format!("{word} {} {}\r\n", task.id, task.payload().len());
    [line.as_bytes(), task.payload()].concat()
}

/// Returns a task that beanstalkd would still know.
pub(super) fn job(rows: &dyn Rows, id: u64) -> Result<Task, Error> {
    let is_known = |it: &Task| !matches!(it.state, TaskState::Completed | TaskState::Cancelled);
    find(rows, id).ok().filter(is_known).ok_or_else(|| missing(Kind::Task, &id))
}

/// Returns the job of a tube that is next to leave a state.
fn next(rows: &dyn Rows, tube: &String, state: TaskState) -> Option<Task> {
    let queue = rows.load::<QueueRow>(tube)?;
    let row = match state {
        TaskState::Ready => queue.next_lane()?.list.iter(rows).next(),
        TaskState::Delayed => listed(rows, queue, state).min_by_key(|it| it.task.due),
        _ => listed(rows, queue, state).next(),
    };
    row.map(|it| it.whole(rows))
}

impl Session {
    fn publish(&self) {
        self.door.counts().set(&self.name, Some(self.client.clone()));
    }

    fn change(&mut self, change: impl FnOnce(&mut Client)) {
        let before = self.client.clone();
        change(&mut self.client);
        if self.client != before {
            self.publish();
        }
    }

    /// Runs a command. Without a broker, the door is like a server that drains and has no jobs.
    async fn answer(&mut self, command: Command<'_>, body: Vec<u8>) -> Result<Vec<u8>, Error> {
        if let Some(broker) = self.door.broker.get() {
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
                let joined = timeout(wait.unwrap_or(Duration::MAX), self.door.broker.filled());
                let Ok(broker) = joined.await else { return Ok("TIMED_OUT".into()) };
                let left = wait.map(|wait| wait.saturating_sub(self.clock.now().since(start)));
                self.reserve(&broker, left).await?
            }
            // The protocol's only way to say "try again later". NOT_FOUND could be untrue.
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
                self.change(|it| it.is_producer = true);
                let mut spec = TaskSpec::new(used, body).with_priority(to_priority(priority));
                (spec.lease, spec.max_attempts) = (Some(ttr), Some(u32::MAX));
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
                self.give_back(broker, id, (priority, delay), Report::Release(delay)).await?;
                "RELEASED".into()
            }
            Command::Bury(id, priority) => {
                let report = Report::Fail("its worker has buried it".to_owned(), Retry::Never);
                self.give_back(broker, id, (priority, Duration::ZERO), report).await?;
                "BURIED".into()
            }
            Command::Touch(id) => {
                let held = self.held.get_mut(&id).ok_or_else(|| missing(Kind::Task, &id))?;
                broker.run(TaskOp::Report(id, held.0, Report::Renew)).await?;
                held.2 = self.clock.now() + held.1;
                "TOUCHED".into()
            }
            Command::Peek(id) => {
                return Ok(with_job("FOUND", &broker.read(|it| job(it, id)).await?));
            }
            Command::PeekNext(state) => {
                let found = broker.scan(move |rows| Ok(next(rows, &used, state))).await?;
                return Ok(found.map_or_else(|| "NOT_FOUND".into(), |it| with_job("FOUND", &it)));
            }
            Command::Kick(most) => format!("KICKED {}", kick(broker, &used, most as usize).await?),
            Command::KickJob(id) => broker.redrive(id).await.map(|()| "KICKED")?.into(),
            Command::Pause(tube, time) => {
                stats::tube(&self.door, broker, tube).await?;
                broker.pause(tube, time).await.map(|()| "PAUSED")?.into()
            }
            Command::Stats => stats::server(&self.door, broker).await?,
            Command::StatsJob(id) => stats::of_job(&broker.read(|rows| job(rows, id)).await?),
            Command::StatsTube(tube) => stats::tube(&self.door, broker, tube).await?,
            Command::ListTubes => stats::list(stats::tubes(&self.door, broker).await?.iter()),
            _ => self.choose_tubes(command),
        };
        Ok(answer.into())
    }

    fn choose_tubes(&mut self, command: Command<'_>) -> String {
        let watched = &self.client.watched;
        match command {
            Command::Use(tube) => self.change(|it| tube.clone_into(&mut it.used)),
            Command::Watch(tube) if watched.iter().any(|it| it == tube) => {}
            Command::Watch(_) if watched.len() == MAX_QUEUES => return "OUT_OF_MEMORY".into(),
            Command::Watch(tube) => self.change(|it| it.watched.push(tube.to_owned())),
            Command::Ignore(tube) if *watched == [tube] => return "NOT_IGNORED".into(),
            Command::Ignore(tube) => self.change(|it| it.watched.retain(|it| it != tube)),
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
        let (ttr, now) = (Duration::from_millis(task.due - task.since), self.clock.now());
        if self.held.len() >= 1024 && self.held.len().is_power_of_two() {
            self.held.retain(|_, it| it.2 > now);
        }
        self.held.insert(task.id, (task.token, ttr, now + ttr));
        with_job("RESERVED", task)
    }

    async fn reserve(&mut self, broker: &Broker, wait: Option<Duration>) -> Result<Vec<u8>, Error> {
        self.change(|it| it.is_worker = true);
        let (worker, queues) = (self.name.clone(), self.client.watched.clone());
        let (demand, start) =
            (Demand { worker, queues, most: 1, order: Order::Urgent }, self.clock.now());
        let soon = self.held.values().map(|it| it.2).filter(|it| *it > start).min();
        let soon = soon.map(|ends| ends.since(start).saturating_sub(MARGIN));
        let (limit, door) = (wait.into_iter().chain(soon).min(), Arc::clone(&self.door));
        let _waiting = door.wait(&self.name);
        loop {
            let now = self.clock.now();
            if self.listed.is_none_or(|it| it + BEAT <= now) {
                let Demand { worker, queues, .. } = demand.clone();
                drop(broker.run(TaskOp::Beat { worker, queues, about: "beanstalkd".to_owned() }));
                self.listed = Some(now);
            }
            let left = limit.map_or(Duration::MAX, |it| it.saturating_sub(now.since(start)));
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
        if let Some(&(token, ..)) = self.held.get(&id) {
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
        (priority, delay): (u32, Duration),
        report: Report,
    ) -> Result<(), Error> {
        let (token, ..) = *self.held.get(&id).ok_or_else(|| missing(Kind::Task, &id))?;
        let amend = Report::Amend(to_priority(priority), format!("{priority} {}", delay.as_secs()));
        drop(broker.run(TaskOp::Report(id, token, amend)));
        broker.run(TaskOp::Report(id, token, report)).await?;
        self.held.remove(&id);
        Ok(())
    }
}

/// Makes buried jobs ready, or if there are none, delayed ones.
async fn kick(broker: &Broker, tube: &str, most: usize) -> Result<u64, Error> {
    let tube = tube.to_owned();
    let choose = move |rows: &dyn Rows| {
        let queue = rows.load::<QueueRow>(&tube).unwrap_or_default();
        if queue.dead.len > 0 {
            let first = queue.dead.iter(rows).take(most);
            return Ok((TaskState::Dead, first.map(|it| it.task.id).collect()));
        }
        let mut all: Vec<_> =
            queue.delayed.iter(rows).map(|it| (it.task.due, it.task.id)).collect();
        all.sort_unstable();
        Ok((TaskState::Delayed, all.into_iter().take(most).map(|(_, id)| id).collect()))
    };
    let (state, ids) = broker.scan(choose).await?;
    broker.act_on_each(ids, Some(state), Action::Redrive).await
}

impl Drop for Session {
    fn drop(&mut self) {
        self.door.counts().set(&self.name, None);
        let Some(broker) = self.door.broker.get() else { return };
        for (id, (token, ..)) in &self.held {
            drop(broker.run(TaskOp::Report(*id, *token, Report::Release(Duration::ZERO))));
        }
    }
}
