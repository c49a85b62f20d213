//! Clients of a broker. Each history covers one queue and one stream, accessed through all members.
//! Producers sometimes send duplicates, and workers sometimes fail, abandon their work or respond
//! late.

use std::{
    cell::{Cell, RefCell},
    time::Duration,
};

use anyhow::{Context as _, Result, bail};
use futures::future::try_join_all;
use serde_json::{Value, json};
use tokio::{
    io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader},
    net::TcpStream,
    time::sleep,
};

use super::{
    effects::{Effects, Grant, Sent},
    endpoints::Endpoints,
};
use crate::lab::now;

/// The number of tasks, and of messages, in each history.
const ITEMS: usize = 60;
const PRODUCERS: usize = 2;
const WORKERS: usize = 3;
/// The duration of a task lease, and the acknowledgement deadline of a message.
const LEASE: Duration = Duration::from_millis(400);
/// How long a worker's request waits for a task or message.
const WAIT: Duration = Duration::from_millis(100);

/// All histories so far.
#[derive(Default)]
pub(super) struct Queues {
    answered: Cell<usize>,
    begun: Cell<usize>,
    /// The guarantees violated by each finished history.
    pub(super) checked: RefCell<Vec<Vec<String>>>,
    /// The numbers of results rejected as stale, and of redelivered messages.
    pub(super) stale: Cell<usize>,
    pub(super) redelivered: Cell<usize>,
}

struct History<'a> {
    all: &'a Queues,
    endpoints: &'a Endpoints,
    name: String,
    tasks: RefCell<Effects>,
    messages: RefCell<Effects>,
}

impl Queues {
    pub(super) fn answered(&self) -> usize {
        self.answered.get()
    }

    /// Records and checks one history after the other.
    pub(super) async fn run(&self, endpoints: &Endpoints, is_over: &Cell<bool>) -> Result<()> {
        while !is_over.get() {
            let name = format!("history{}", self.begun.replace(self.begun.get() + 1));
            let (tasks, messages) = Default::default();
            let broken = History { all: self, endpoints, name, tasks, messages }.run().await?;
            self.checked.borrow_mut().push(broken);
        }
        Ok(())
    }
}

/// Sends a NATS request on a new connection. Returns the response's reply subject and payload.
async fn request(
    address: &str,
    subject: &str,
    headers: &str,
    body: &str,
) -> Result<(String, String)> {
    let inbox = format!("inbox.{}", getrandom::u64()?);
    let (mut stream, len) = (BufReader::new(TcpStream::connect(address).await?), headers.len());
    let connect = r#"CONNECT {"verbose":false,"headers":true,"no_responders":true}"#;
    let publish = format!("HPUB {subject} {inbox} {len} {}\r\n{headers}{body}", len + body.len());
    stream.write_all(format!("{connect}\r\nSUB {inbox} 1\r\n{publish}\r\n").as_bytes()).await?;
    let mut line = String::new();
    while !line.contains("MSG ") {
        line.clear();
        anyhow::ensure!(
            stream.read_line(&mut line).await? > 0,
            "the NATS listener closed the connection"
        );
    }
    let mut content = vec![0; line.split_whitespace().next_back().unwrap_or("").parse()?];
    stream.read_exact(&mut content).await?;
    let reply = line.split(' ').find(|word| word.starts_with("$JS.ACK.")).unwrap_or_default();
    Ok((reply.to_owned(), String::from_utf8(content)?))
}

fn number(value: &Value) -> Result<u64> {
    value.as_u64().with_context(|| format!("{value} is not a number"))
}

impl History<'_> {
    /// Calls the API, retrying until it responds. Returns `None` on a conflict.
    async fn api(&self, method: reqwest::Method, path: &str, body: Value) -> Result<Option<Value>> {
        let answer = self.endpoints.call_api(None, method, path, &body).await?;
        self.all.answered.set(self.all.answered() + 1);
        Ok(answer)
    }

    async fn post(&self, path: &str, body: Value) -> Result<Option<Value>> {
        self.api(reqwest::Method::POST, path, body).await
    }

    async fn get(&self, path: &str) -> Result<Value> {
        self.api(reqwest::Method::GET, path, Value::Null).await?.context("a read conflicts")
    }

    async fn nats(&self, subject: &str, headers: &str, body: &str) -> Result<(String, String)> {
        let attempt = async |endpoint: &str| {
            let address = endpoint.split_once(' ').context("the member has no NATS listener")?.1;
            Ok(match request(address, subject, headers, body).await {
                Ok((_, text)) if text.starts_with("NATS/1.0 503") || text.contains(":503,") => {
                    Err(text)
                }
                Ok((_, text)) if text.contains(r#""error""#) => bail!("{subject}: {text}"),
                answer => answer.map_err(|error| format!("{error:#}")),
            })
        };
        let answer = self.endpoints.repeat(None, attempt).await?.0;
        self.all.answered.set(self.all.answered() + 1);
        Ok(answer)
    }

    async fn run(self) -> Result<Vec<String>> {
        let (name, lease) = (&self.name, LEASE.as_secs_f64());
        let settings =
            json!({"lease_seconds": lease, "max_attempts": 9999, "backoff_seconds": 0.0});
        self.api(reqwest::Method::PUT, &format!("queues/{name}"), settings).await?;
        let stream = json!({"name": name, "duplicate_window": 3_600_000_000_000_u64});
        self.nats(&format!("$JS.API.STREAM.CREATE.{name}"), "", &stream.to_string()).await?;
        let config =
            json!({"durable_name": "c", "ack_policy": "explicit", "ack_wait": lease * 1e9});
        let consumer = json!({"stream_name": name, "config": config}).to_string().replace(".0", "");
        self.nats(&format!("$JS.API.CONSUMER.CREATE.{name}.c"), "", &consumer).await?;
        futures::try_join!(
            try_join_all((0..PRODUCERS).map(|first| self.produce(first))),
            try_join_all((0..WORKERS).map(|_| self.work())),
            try_join_all((0..WORKERS).map(|_| self.consume())),
        )?;

        let (mut tasks, messages) = (self.tasks.take(), self.messages.take());
        for id in tasks.accepted.iter().map(|it| it.0).collect::<Vec<_>>() {
            let result = self.get(&format!("tasks/{id}")).await?["result"]["text"].clone();
            tasks.results.insert(id, result.as_str().and_then(|it| it.parse().ok()));
        }
        let queue = self.get(&format!("queues/{name}")).await?;
        let counts = ["completed", "ready", "delayed", "leased"].map(|it| number(&queue[it]));
        let info = self.nats(&format!("$JS.API.STREAM.INFO.{name}"), "", "").await?.1;
        let stored = number(&serde_json::from_str::<Value>(&info)?["state"]["messages"])?;
        let broken =
            [tasks.check(counts.into_iter().sum::<Result<u64>>()?), messages.check(stored)];
        let kinds = ["a task", "a message"].into_iter().zip(broken);
        Ok(kinds
            .flat_map(|(kind, all)| all.into_iter().map(move |it| format!("{name}: {kind} {it}")))
            .collect())
    }

    /// Pushes and publishes one producer's share of the items, some of them twice.
    async fn produce(&self, first: usize) -> Result<()> {
        for item in (first..ITEMS).step_by(PRODUCERS) {
            for _ in 0..=usize::from(self.endpoints.draw(8) == 0) {
                let (text, sent) = (item.to_string(), now());
                let task = json!({"queue": self.name, "id": text, "payload": {"text": text}});
                let id = number(&self.post("tasks", task).await?.unwrap_or_default()["task"])?;
                self.tasks.borrow_mut().sent.push(Sent { item, id, sent, answered: now() });
                let (headers, sent) = (format!("NATS/1.0\r\nNats-Msg-Id: {item}\r\n\r\n"), now());
                let answer = self.nats(&self.name, &headers, &text).await?.1;
                let id = number(&serde_json::from_str::<Value>(&answer)?["seq"])?;
                self.messages.borrow_mut().sent.push(Sent { item, id, sent, answered: now() });
            }
        }
        Ok(())
    }

    async fn work(&self) -> Result<()> {
        let demand =
            json!({"worker": "w", "queues": [self.name], "wait_seconds": WAIT.as_secs_f64()});
        while self.tasks.borrow().done() < ITEMS {
            let asked = now();
            let task =
                self.post("tasks/lease", demand.clone()).await?.unwrap_or_default()[0].clone();
            let Some(text) = task["payload"]["text"].as_str() else { continue };
            let (item, id, token) =
                (text.parse()?, number(&task["task"])?, number(&task["token"])?);
            self.tasks.borrow_mut().grants.push(Grant { item, id, token, asked });
            let (path, result) = (format!("tasks/{id}/report"), json!({"text": token.to_string()}));
            match self.endpoints.draw(20) {
                0 => continue,
                1 => sleep(2 * LEASE).await,
                2 | 3 => {
                    self.post(&path, json!({"token": token, "outcome": "fail"})).await?;
                    continue;
                }
                _ => {}
            }
            match self
                .post(&path, json!({"token": token, "outcome": "complete", "result": result}))
                .await?
            {
                Some(_) => self.tasks.borrow_mut().accepted.push((id, token, now())),
                None => self.all.stale.set(self.all.stale.get() + 1),
            }
        }
        Ok(())
    }

    async fn consume(&self) -> Result<()> {
        let next = format!("$JS.API.CONSUMER.MSG.NEXT.{}.c", self.name);
        let pull = json!({"batch": 1, "expires": WAIT.as_nanos() as u64}).to_string();
        while self.messages.borrow().done() < ITEMS {
            let (asked, (reply, text)) = (now(), self.nats(&next, "", &pull).await?);
            let [_, _, _, _, token, id, ..] = reply.split('.').collect::<Vec<_>>()[..] else {
                continue;
            };
            let item = text.rsplit('\n').next().unwrap_or_default().parse()?;
            let (id, token) = (id.parse()?, token.parse()?);
            self.messages.borrow_mut().grants.push(Grant { item, id, token, asked });
            self.all.redelivered.set(self.all.redelivered.get() + usize::from(token > 1));
            match self.endpoints.draw(20) {
                0 => {}
                1 | 2 => drop(self.nats(&reply, "", "-NAK").await?),
                _ => {
                    self.nats(&reply, "", "+ACK").await?;
                    self.messages.borrow_mut().accepted.push((id, token, now()));
                }
            }
        }
        Ok(())
    }
}
