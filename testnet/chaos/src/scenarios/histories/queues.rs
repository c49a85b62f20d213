//! Clients of a broker. Each history covers one queue and one stream, accessed through all members.
//! Producers sometimes send duplicates, and workers sometimes fail, abandon their work or respond
//! late.

use std::{
    io::{BufRead as _, BufReader, Read as _, Write as _},
    sync::{
        Mutex,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
    thread::sleep,
    time::Duration,
};

use anyhow::{Context as _, Result, anyhow, bail, ensure};
use serde_json::{Value, json};

use super::{
    Fleet,
    load::{Load, attempt},
    lock,
};
use crate::{
    clock::real,
    http::{Api, number},
    proto::effects::{Effects, Grant, Sent},
};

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
    begun: AtomicUsize,
    /// The guarantees that finished histories have violated.
    broken: Mutex<Vec<String>>,
    /// The numbers of results rejected as stale, and of redelivered messages.
    stale: AtomicUsize,
    redelivered: AtomicUsize,
}

struct History<'a> {
    all: &'a Queues,
    load: &'a Load,
    name: String,
    tasks: Mutex<Effects>,
    messages: Mutex<Effects>,
}

impl Queues {
    /// Records and checks histories, two at a time.
    pub(super) fn run(&self, load: &Load) -> Result<()> {
        let client = |_| {
            while !load.is_over() {
                let name = format!("history{}", self.begun.fetch_add(1, Relaxed));
                let (tasks, messages) = Default::default();
                History { all: self, load, name, tasks, messages }.run()?;
                load.state().recorded += 1;
            }
            Ok(())
        };
        load.together(2, client).map(drop)
    }

    pub(super) fn report(&self, fleet: &mut Fleet, load: &Load) {
        fleet.count("stale results refused", self.stale.load(Relaxed));
        fleet.count("messages delivered again", self.redelivered.load(Relaxed));
        fleet.count("histories", load.state().recorded);
        let broken = lock(&self.broken);
        broken.iter().for_each(|promise| println!("  {promise}"));
        fleet.none("promises broken", broken.len());
    }
}

/// Sends a NATS request on a new connection. Returns the response's reply subject and payload.
fn request(api: Api, subject: &str, headers: &str, body: &str) -> Result<(String, String)> {
    static INBOXES: AtomicUsize = AtomicUsize::new(0);
    let inbox = format!("inbox.{}", INBOXES.fetch_add(1, Relaxed));
    let mut stream = BufReader::new(api.listener().connect()?);
    let len = headers.len();
    let connect = r#"CONNECT {"verbose":false,"headers":true,"no_responders":true}"#;
    let publish = format!("HPUB {subject} {inbox} {len} {}\r\n{headers}{body}", len + body.len());
    stream
        .get_mut()
        .write_all(format!("{connect}\r\nSUB {inbox} 1\r\n{publish}\r\n").as_bytes())?;
    let mut line = String::new();
    while !line.contains("MSG ") {
        line.clear();
        ensure!(stream.read_line(&mut line)? > 0, "the NATS listener closed the connection");
    }
    let mut content = vec![0; line.split_whitespace().next_back().unwrap_or("").parse()?];
    stream.read_exact(&mut content)?;
    let reply = line.split(' ').find(|word| word.starts_with("$JS.ACK.")).unwrap_or_default();
    Ok((reply.to_owned(), String::from_utf8(content)?))
}

impl History<'_> {
    /// Calls the API, retrying until it responds. Returns `None` on a conflict.
    fn api(&self, method: &str, path: &str, body: Value) -> Result<Option<Value>> {
        let path = format!("/v1/{path}");
        let answer = self.load.repeat(None, |api| attempt(api, method, &path, &body, None))?.body;
        self.load.count_answer();
        Ok(answer)
    }

    fn post(&self, path: &str, body: Value) -> Result<Option<Value>> {
        self.api("POST", path, body)
    }

    fn get(&self, path: &str) -> Result<Value> {
        self.api("GET", path, Value::Null)?.context("a read conflicts")
    }

    fn nats(&self, subject: &str, headers: &str, body: &str) -> Result<(String, String)> {
        let is_unavailable =
            |text: &str| text.starts_with("NATS/1.0 503") || text.contains(":503,");
        let attempt = |api| match request(api, subject, headers, body) {
            Ok((_, text)) if is_unavailable(&text) => Ok(Err(anyhow!(text))),
            Ok((_, text)) if text.contains(r#""error""#) => bail!("{subject}: {text}"),
            answer => Ok(answer),
        };
        let answer = self.load.repeat(None, attempt)?.body;
        self.load.count_answer();
        Ok(answer)
    }

    fn run(&self) -> Result<()> {
        let name = &self.name;
        let lease = LEASE.as_secs_f64();
        let settings =
            json!({"lease_seconds": lease, "max_attempts": 9999, "backoff_seconds": 0.0});
        self.api("PUT", &format!("queues/{name}"), settings)?;
        let stream = json!({"name": name, "duplicate_window": 3_600_000_000_000_u64});
        self.nats(&format!("$JS.API.STREAM.CREATE.{name}"), "", &stream.to_string())?;
        let config =
            json!({"durable_name": "c", "ack_policy": "explicit", "ack_wait": lease * 1e9});
        let consumer = json!({"stream_name": name, "config": config}).to_string().replace(".0", "");
        self.nats(&format!("$JS.API.CONSUMER.CREATE.{name}.c"), "", &consumer)?;
        self.load.together(PRODUCERS + 2 * WORKERS, |client| match client {
            0..PRODUCERS => self.produce(client),
            _ if client < PRODUCERS + WORKERS => self.work(),
            _ => self.consume(),
        })?;

        let tasks = &mut *lock(&self.tasks);
        for &(id, ..) in &tasks.accepted {
            let result = self.get(&format!("tasks/{id}"))?["result"]["text"].clone();
            tasks.results.insert(id, result.as_str().and_then(|token| token.parse().ok()));
        }
        let queue = self.get(&format!("queues/{name}"))?;
        let counts = ["completed", "ready", "delayed", "leased"].map(|state| number(&queue[state]));
        let info = self.nats(&format!("$JS.API.STREAM.INFO.{name}"), "", "")?.1;
        let stored = number(&serde_json::from_str::<Value>(&info)?["state"]["messages"])?;
        for (kind, broken) in [
            ("a task", tasks.check(counts.into_iter().sum::<Result<u64>>()?)),
            ("a message", lock(&self.messages).check(stored)),
        ] {
            lock(&self.all.broken).extend(broken.iter().map(|how| format!("{name}: {kind} {how}")));
        }
        Ok(())
    }

    /// Pushes and publishes one producer's share of the items, some of them twice.
    fn produce(&self, first: usize) -> Result<()> {
        for item in (first..ITEMS).step_by(PRODUCERS) {
            for _ in 0..=usize::from(self.load.draw(8) == 0) {
                let text = item.to_string();
                let sent = real();
                let task = json!({"queue": self.name, "id": text, "payload": {"text": text}});
                let id = number(&self.post("tasks", task)?.unwrap_or_default()["task"])?;
                lock(&self.tasks).sent.push(Sent { item, id, sent, answered: real() });
                let headers = format!("NATS/1.0\r\nNats-Msg-Id: {item}\r\n\r\n");
                let sent = real();
                let answer = self.nats(&self.name, &headers, &text)?.1;
                let id = number(&serde_json::from_str::<Value>(&answer)?["seq"])?;
                lock(&self.messages).sent.push(Sent { item, id, sent, answered: real() });
            }
        }
        Ok(())
    }

    fn work(&self) -> Result<()> {
        let demand =
            json!({"worker": "w", "queues": [self.name], "wait_seconds": WAIT.as_secs_f64()});
        while lock(&self.tasks).done() < ITEMS {
            let asked = real();
            let task = self.post("tasks/lease", demand.clone())?.unwrap_or_default()[0].clone();
            let Some(text) = task["payload"]["text"].as_str() else { continue };
            let item = text.parse()?;
            let id = number(&task["task"])?;
            let token = number(&task["token"])?;
            lock(&self.tasks).grants.push(Grant { item, id, token, asked });
            let path = format!("tasks/{id}/report");
            let result = json!({"text": token.to_string()});
            match self.load.draw(20) {
                0 => continue,
                1 => sleep(2 * LEASE),
                2 | 3 => {
                    self.post(&path, json!({"token": token, "outcome": "fail"}))?;
                    continue;
                }
                _ => {}
            }
            let report = json!({"token": token, "outcome": "complete", "result": result});
            if self.post(&path, report)?.is_some() {
                lock(&self.tasks).accepted.push((id, token, real()));
            } else {
                self.all.stale.fetch_add(1, Relaxed);
            }
        }
        Ok(())
    }

    fn consume(&self) -> Result<()> {
        let next = format!("$JS.API.CONSUMER.MSG.NEXT.{}.c", self.name);
        let pull = json!({"batch": 1, "expires": WAIT.as_nanos() as u64}).to_string();
        while lock(&self.messages).done() < ITEMS {
            let asked = real();
            let (reply, text) = self.nats(&next, "", &pull)?;
            let [_, _, _, _, token, id, ..] = reply.split('.').collect::<Vec<_>>()[..] else {
                continue;
            };
            let item = text.rsplit('\n').next().unwrap_or_default().parse()?;
            let id = id.parse()?;
            let token = token.parse()?;
            lock(&self.messages).grants.push(Grant { item, id, token, asked });
            self.all.redelivered.fetch_add(usize::from(token > 1), Relaxed);
            match self.load.draw(20) {
                0 => {}
                1 | 2 => drop(self.nats(&reply, "", "-NAK")?),
                _ => {
                    self.nats(&reply, "", "+ACK")?;
                    lock(&self.messages).accepted.push((id, token, real()));
                }
            }
        }
        Ok(())
    }
}
