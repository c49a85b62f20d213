//! One connection: the handshake, and the commands of producers and workers.

use std::{
    sync::{Arc, atomic::Ordering::Relaxed},
    time::Duration,
};

use aether_listener::Accepted;
use data_encoding::HEXLOWER;
use futures::future::join_all;
use serde::{Deserialize, de::DeserializeOwned};
use serde_json::{Map, Value, json, value::RawValue};
use sha2::{Digest as _, Sha256};
use tokio::{
    io::{self, AsyncWriteExt as _, BufReader},
    net::TcpStream,
    time::timeout,
};

use super::{Door, admin, job};
use crate::{
    broker::Broker,
    door::{hangup, random_name, read_command, read_line, refusal_of_stranger},
    error::{Error, Kind, missing, require},
    machine::{
        op::{Action, Demand, Order, Report, TaskOp},
        rows::Rows,
        tasks::TaskRow,
    },
    no_broker,
    tasks::{Retry, Signal, Task, TaskState, brief},
};

/// The maximum length of the `HELLO` line.
const MAX_GREETING: usize = 16 << 10;
/// The maximum length of a command line.
const MAX_COMMAND: usize = 8 << 20;
/// The timeout for writing a reply to a client.
const WRITE_TIMEOUT: Duration = Duration::from_secs(30);
/// How long a `FETCH` waits for a job.
const FETCH_WAIT: Duration = Duration::from_secs(2);
/// The number of hash iterations for a password.
const ITERATIONS: usize = 4096;
const NOT_UNIQUE: &str = "NOTUNIQUE Job not unique";

pub(super) enum Answer {
    Ok,
    Json(String),
    Nothing,
}

impl From<Value> for Answer {
    fn from(value: Value) -> Self {
        Self::Json(value.to_string())
    }
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct Hello {
    wid: Option<String>,
    hostname: Option<String>,
    pid: Value,
    labels: Option<Vec<String>>,
    pwdhash: Option<String>,
}

#[derive(Debug, Deserialize)]
pub(super) struct Outcome {
    jid: String,
    errtype: Option<String>,
    message: Option<String>,
    backtrace: Option<Vec<String>>,
}

struct Session {
    server: Arc<Door>,
    worker: String,
    about: String,
    /// The queues of the last `FETCH`.
    queues: Vec<String>,
    /// Whether the worker has been added to the worker registry.
    is_listed: bool,
}

pub(super) fn parse<T: DeserializeOwned>(json: &str) -> Result<T, Error> {
    serde_json::from_str(json).map_err(|error| Error::Invalid(format!("invalid JSON: {error}")))
}

fn hash(password: &str, salt: &str) -> String {
    let first = Sha256::new_with_prefix(password).chain_update(salt).finalize();
    HEXLOWER.encode(&(1..ITERATIONS).fold(first, |hash, _| Sha256::digest(hash)))
}

async fn send(stream: &mut BufReader<TcpStream>, answer: Result<Answer, Error>) -> io::Result<()> {
    let text = match answer {
        Ok(Answer::Ok) => "+OK\r\n".to_owned(),
        Ok(Answer::Nothing) => "$-1\r\n".to_owned(),
        Ok(Answer::Json(json)) => format!("${}\r\n{json}\r\n", json.len()),
        Err(Error::Invalid(reason)) if reason == NOT_UNIQUE => format!("-{reason}\r\n"),
        Err(error) => format!("-ERR {}\r\n", error.to_string().replace(char::is_control, " ")),
    };
    timeout(WRITE_TIMEOUT, stream.write_all(text.as_bytes())).await?
}

pub(super) async fn serve(
    stream: TcpStream,
    accepted: Accepted,
    server: Arc<Door>,
) -> io::Result<()> {
    let refusal = refusal_of_stranger(&stream, &accepted, server.stranger_advice).await;
    let mut stream = BufReader::new(stream);
    let salt = random_name();
    let challenge = server.password.as_ref().map(|_| format!(r#","i":{ITERATIONS},"s":"{salt}""#));
    let greeting = format!("+HI {{\"v\":2{}}}\r\n", challenge.unwrap_or_default());
    stream.write_all(greeting.as_bytes()).await?;
    let line = read_line(&mut stream, MAX_GREETING).await?.unwrap_or_default();
    if let Some(why) = refusal {
        accepted.reject(stream, format!("-ERR {why}\r\n").as_bytes()).await;
        return Ok(());
    }
    let mut session = match Session::greet(server, &String::from_utf8_lossy(&line), &salt) {
        Ok(session) => session,
        Err(error) => return send(&mut stream, Err(error)).await,
    };
    accepted.set_established();
    send(&mut stream, Ok(Answer::Ok)).await?;
    loop {
        let line = read_command(&mut stream, MAX_COMMAND, &accepted).await?;
        let answer = match line.as_deref().map(str::from_utf8) {
            None => {
                let reason = "command too large: it must be at most 8 MiB and fit in memory";
                Err(Error::Invalid(reason.into()))
            }
            Some(Err(_)) => Err(Error::Invalid("command is not valid UTF-8".to_owned())),
            Some(Ok("END")) => return Ok(()),
            Some(Ok(line)) => tokio::select! {
                answer = Box::pin(session.command(line)) => answer,
                () = hangup(&mut stream), if line.starts_with("FETCH") => return Ok(()),
            },
        };
        send(&mut stream, answer).await?;
    }
}

impl Session {
    fn greet(server: Arc<Door>, line: &str, salt: &str) -> Result<Self, Error> {
        let json = line
            .strip_prefix("HELLO ")
            .ok_or(Error::Invalid("expected HELLO as the first command".into()))?;
        let hello: Hello = parse(json)?;
        // The salt is fresh for each connection, so the timing of the comparison reveals nothing.
        let is_admitted =
            server.password.iter().all(|password| hello.pwdhash == Some(hash(password, salt)));
        require(is_admitted, "Invalid password")?;
        let host = hello.hostname.unwrap_or_default();
        let labels = hello.labels.unwrap_or_default();
        let about = format!("Faktory, process {} on {host}, {}", hello.pid, labels.join(" "));
        let about = about.trim_end_matches([',', ' ']).chars().take(200).collect();
        let worker = hello.wid.filter(|id| !id.is_empty());
        let worker = worker.unwrap_or_else(|| format!("faktory-{}", random_name()));
        server.connections.fetch_add(1, Relaxed);
        Ok(Self { server, worker, about, queues: Vec::new(), is_listed: false })
    }

    async fn command(&mut self, line: &str) -> Result<Answer, Error> {
        self.server.commands.fetch_add(1, Relaxed);
        let Some(broker) = &self.server.broker.get() else {
            no_broker::warn("faktory");
            return Err(Error::Invalid(no_broker::REASON.to_owned()));
        };
        let (verb, rest) = line.split_once(' ').unwrap_or((line, ""));
        match verb {
            "PUSH" => push(broker, rest).await?,
            "PUSHB" => return Ok(push_all(broker, parse(rest)?).await),
            "FETCH" => return Ok(self.fetch(broker, rest).await),
            "ACK" => acknowledge(broker, &parse::<Outcome>(rest)?.jid).await?,
            "FAIL" => self.fail(broker, parse(rest)?).await?,
            "BEAT" => return Ok(self.beat(broker).await),
            "INFO" => return admin::info(&self.server, broker).await.map(Answer::from),
            "FLUSH" => admin::flush(broker).await?,
            "MUTATE" => admin::mutate(broker, parse(rest)?).await?,
            "QUEUE" => return admin::queues(broker, rest).await,
            _ => require(false, &format!("unsupported command {verb:.32}"))?,
        }
        Ok(Answer::Ok)
    }

    /// Leases a job. If the broker is unavailable, replies "no job", because workers exit on
    /// errors.
    async fn fetch(&mut self, broker: &Broker, queues: &str) -> Answer {
        self.queues = queues.split_whitespace().map(str::to_owned).collect();
        if self.queues.is_empty() {
            self.queues.push("default".to_owned());
        }
        if !std::mem::replace(&mut self.is_listed, true) {
            drop(broker.run(self.beat_op()));
        }
        let worker = self.worker.clone();
        let queues = self.queues.clone();
        match broker
            .lease(&Demand { worker, queues, most: 1, order: Order::Listed }, FETCH_WAIT)
            .await
        {
            Ok(tasks) => tasks.first().map(job::from_task).map_or(Answer::Nothing, Answer::Json),
            Err(error) => {
                tracing::warn!(%error, self.worker, "failed to fetch a job for a Faktory worker");
                tokio::time::sleep(FETCH_WAIT / 4).await;
                Answer::Nothing
            }
        }
    }

    fn beat_op(&self) -> TaskOp {
        let worker = self.worker.clone();
        let queues = self.queues.clone();
        let about = self.about.clone();
        TaskOp::Beat { worker, queues, about }
    }

    async fn beat(&self, broker: &Broker) -> Answer {
        match broker.run(self.beat_op()).await.and_then(|reply| reply.signal()) {
            Ok(Signal::Quiet) => json!({"state": "quiet"}).into(),
            Ok(Signal::Terminate) => json!({"state": "terminate"}).into(),
            Ok(Signal::Run) | Err(_) => Answer::Ok,
        }
    }

    async fn fail(&self, broker: &Broker, outcome: Outcome) -> Result<(), Error> {
        let task = broker.read(|rows| load(rows, &outcome.jid)).await?;
        if task.state != TaskState::Leased || task.worker.as_ref() != Some(&self.worker) {
            return Ok(());
        }
        let kind =
            outcome.errtype.filter(|kind| !kind.is_empty()).unwrap_or_else(|| "unknown".into());
        let lines = [format!("{kind}: {}", outcome.message.unwrap_or_default())];
        let error = [&lines[..], &outcome.backtrace.unwrap_or_default()].concat().join("\n");
        let retry = job::backoff(&task).map_or(Retry::Backoff, Retry::After);
        let report = Report::Fail(brief(&error).to_owned(), retry);
        let failed = broker.run(TaskOp::Report(task.id, task.token, report));
        if job::is_ephemeral(&task) {
            drop(broker.run(TaskOp::Act(task.id, Some(TaskState::Dead), Action::Discard)));
        }
        match failed.await {
            Err(Error::Stale(_)) => Ok(()),
            failed => failed.map(drop),
        }
    }
}

impl Drop for Session {
    fn drop(&mut self) {
        self.server.connections.fetch_sub(1, Relaxed);
    }
}

fn load(rows: &dyn Rows, jid: &str) -> Result<Task, Error> {
    let row = job::find(rows, jid).and_then(|id| rows.load::<TaskRow>(&id));
    row.map(|row| row.task).ok_or_else(|| missing(Kind::Task, jid))
}

async fn push(broker: &Broker, job: &str) -> Result<(), Error> {
    let spec = job::to_task(job)?;
    let jid = spec.id.clone().filter(|_| spec.unique.is_some());
    let pushed = broker.tasks().push(spec).await.map_err(|error| match error {
        Error::NoSpace => Error::Invalid(broker.explain(&error)),
        error => error,
    })?;
    let holder =
        jid.filter(|_| pushed.is_duplicate).map(|jid| broker.local(|rows| job::find(rows, &jid)));
    // A duplicate is an error only if a different job holds the unique key. Pushing the same `jid`
    // again succeeds.
    require(holder.transpose()?.is_none_or(|id| id == Some(pushed.id)), NOT_UNIQUE)
}

/// Pushes jobs, and returns the errors by `jid`.
async fn push_all(broker: &Broker, jobs: Vec<Box<RawValue>>) -> Answer {
    let mut errors = Map::new();
    let mut jobs = jobs.into_iter().peekable();
    while jobs.peek().is_some() {
        let one = async |job: Box<RawValue>| {
            let error = push(broker, job.get()).await.err()?.to_string().into();
            Some((parse::<Outcome>(job.get()).map(|job| job.jid).unwrap_or_default(), error))
        };
        errors.extend(join_all(jobs.by_ref().take(1024).map(one)).await.into_iter().flatten());
    }
    Value::from(errors).into()
}

async fn acknowledge(broker: &Broker, jid: &str) -> Result<(), Error> {
    let complete =
        |task: Task| broker.run(TaskOp::Report(task.id, task.token, Report::Complete(vec![])));
    // Try the local state first, which saves a round trip to the leader.
    if let Ok(task @ Task { state: TaskState::Leased, .. }) =
        broker.local(|rows| load(rows, jid))?
        && complete(task).await.is_ok()
    {
        return Ok(());
    }
    // Acknowledging a completed, cancelled or deleted job is not an error.
    match async { complete(broker.read(|rows| load(rows, jid)).await?).await }.await {
        Err(Error::Stale(_) | Error::NotFound(..)) => Ok(()),
        done => done.map(drop),
    }
}
