//! What the clients share: the members that they know, their progress, and the first error. A
//! client tries random members until one responds.

use std::{
    collections::BTreeSet,
    str::FromStr,
    sync::{Mutex, MutexGuard},
    thread,
    time::Duration,
};

use anyhow::{Context as _, Result, anyhow, bail, ensure};
use serde_json::{Value, json};

use super::{Subject, lock};
use crate::{
    clock::{PATIENCE, now, real},
    http::Api,
    machine::Machine,
    proto::dice::Dice,
};

/// The timeout of the first attempt. Attempt n waits n times as long, to allow for slow machines.
const TIMEOUT: Duration = Duration::from_millis(500);
const MAX_TIMEOUT: Duration = Duration::from_secs(5);
/// The pause between attempts.
const PAUSE: Duration = Duration::from_millis(50);
/// The interval for polling the clients' progress.
const POLL: Duration = Duration::from_millis(10);

/// A successful response.
pub(super) struct Reply<T = Value> {
    pub(super) body: T,
    /// When the successful attempt was sent.
    pub(super) sent: Duration,
    pub(super) is_retried: bool,
}

pub(super) struct Load {
    pub(super) subject: Subject,
    apis: Vec<Api>,
    dice: Mutex<Dice>,
    state: Mutex<State>,
}

#[derive(Default)]
pub(super) struct State {
    /// The nodes that clients send requests to.
    pub(super) open: BTreeSet<usize>,
    /// The number of complete histories.
    pub(super) recorded: usize,
    answered: usize,
    last_answer: Option<Duration>,
    last_failure: String,
    error: Option<String>,
    is_over: bool,
}

impl Load {
    pub(super) fn new(subject: Subject, machines: &[Machine], seed: u64) -> Self {
        let apis = machines.iter().map(|machine| machine.api).collect();
        Self { subject, apis, dice: Dice::new(seed).into(), state: Mutex::default() }
    }

    pub(super) fn state(&self) -> MutexGuard<'_, State> {
        lock(&self.state)
    }

    pub(super) fn draw(&self, bound: usize) -> usize {
        lock(&self.dice).below(bound)
    }

    /// Counts a completed operation on a key, task or message, and returns the new total.
    pub(super) fn count_answer(&self) -> usize {
        let mut state = self.state();
        state.last_answer = Some(now());
        state.answered += 1;
        state.answered
    }

    pub(super) fn answered(&self) -> usize {
        self.state().answered
    }

    /// Whether so many histories are complete. Clients work on two at a time.
    pub(super) fn has_recorded(&self, histories: usize) -> bool {
        self.state().recorded >= histories.next_multiple_of(2)
    }

    /// Tells the clients to complete what they have begun.
    pub(super) fn finish(&self) {
        self.state().is_over = true;
    }

    pub(super) fn is_over(&self) -> bool {
        self.state().is_over
    }

    /// Takes a thread's result. The first error ends all other threads.
    pub(super) fn watch<T>(&self, result: Result<T>) -> Option<T> {
        if let Err(error) = &result {
            self.state().error.get_or_insert_with(|| format!("{error:#}"));
        }
        result.ok()
    }

    /// Fails if any thread has, or if the clients make no progress.
    pub(super) fn check(&self) -> Result<()> {
        let State { error, last_answer, last_failure, .. } = &mut *self.state();
        if let Some(error) = error {
            bail!("{error}");
        }
        let is_stalled = *last_answer.get_or_insert_with(now) + PATIENCE < now();
        ensure!(!is_stalled, "no progress for {PATIENCE:?}; the last failure: {last_failure}");
        Ok(())
    }

    /// Runs so many clients, each with its number, and returns their results.
    pub(super) fn together<T: Send>(
        &self,
        count: usize,
        client: impl Fn(usize) -> Result<T> + Sync,
    ) -> Result<Vec<T>> {
        let client = &client;
        let results = thread::scope(|scope| {
            let spawn = |number| scope.spawn(move || self.watch(client(number)));
            let threads: Vec<_> = (0..count).map(spawn).collect();
            threads.into_iter().filter_map(|thread| thread.join().ok()?).collect()
        });
        self.check().map(|()| results)
    }

    /// Waits until this many more operations have completed.
    pub(super) fn advance(&self, operations: usize) -> Result<()> {
        let wanted = self.answered() + operations;
        while self.answered() < wanted {
            self.check()?;
            thread::sleep(POLL);
        }
        Ok(())
    }

    /// Calls etcd's JSON API, through `node` if given. `id` is the idempotency key.
    pub(super) fn call(
        &self,
        node: Option<usize>,
        (path, body): (&str, Value),
        id: Option<usize>,
    ) -> Result<Reply> {
        // A sharded map only accepts transactions, so any other request is wrapped in one.
        let is_map = self.subject == Subject::Map;
        if let Some(step) = path.strip_prefix("kv/").filter(|step| is_map && *step != "txn") {
            let step = step.replace("deleterange", "delete_range");
            let txn = json!({ "success": [{ format!("request_{step}"): body }] });
            let mut reply = self.call(node, ("kv/txn", txn), id)?;
            reply.body = reply.body["responses"][0][format!("response_{step}")].take();
            return Ok(reply);
        }
        let [_, map] = Subject::Map.paths();
        let Reply { body, sent, is_retried } = self.repeat(node, |api| match is_map {
            true => attempt(api, "POST", &format!("{map}/txn"), &body, id),
            false => attempt(api.listener(), "POST", &format!("/v3/{path}"), &body, id),
        })?;
        Ok(Reply { body: body.context("the server reported a conflict")?, sent, is_retried })
    }

    /// Waits until a node answers a linearizable read.
    pub(super) fn read(&self, node: usize) -> Result<()> {
        if self.subject == Subject::Broker {
            let list = |api| attempt(api, "GET", "/v1/schedules", &Value::Null, None);
            return self.repeat(Some(node), list).map(drop);
        }
        self.call(Some(node), ("kv/range", json!({ "key": "AA==" })), None).map(drop)
    }

    /// Tries `node`, or any member, until one responds. Only an attempt's inner error is retried.
    pub(super) fn repeat<T>(
        &self,
        node: Option<usize>,
        attempt: impl Fn(Api) -> Result<Result<T>>,
    ) -> Result<Reply<T>> {
        let deadline = node.map_or(Duration::MAX, |_| now() + PATIENCE);
        let mut timeout = TIMEOUT;
        loop {
            self.check()?;
            let open = Vec::from_iter(self.state().open.iter().copied());
            if let Some(node) = node.or_else(|| lock(&self.dice).some(1, &open).pop()) {
                let sent = real();
                match attempt(self.apis[node].with_timeout(timeout))? {
                    Ok(body) => return Ok(Reply { body, sent, is_retried: timeout > TIMEOUT }),
                    Err(error) if now() > deadline => bail!("node{node} doesn't answer: {error:#}"),
                    Err(error) => self.state().last_failure = format!("node{node}: {error:#}"),
                }
                timeout = MAX_TIMEOUT.min(timeout + TIMEOUT);
            }
            thread::sleep(PAUSE);
        }
    }
}

/// Sends a request once. The inner error is worth a retry, and `None` stands for a conflict.
pub(super) fn attempt(
    api: Api,
    method: &str,
    path: &str,
    body: &Value,
    id: Option<usize>,
) -> Result<Result<Option<Value>>> {
    let mut headers = "Content-Type: application/json\r\n".to_owned();
    headers.extend(id.map(|id| format!("Idempotency-Key: {id}\r\n")));
    let body = if body.is_null() { String::new() } else { body.to_string() };
    let text = match api.exchange(method, path, &headers, body.as_bytes()) {
        Ok((200, text)) => text,
        Ok((204, _)) => return Ok(Ok(Some(Value::Null))),
        Ok((409, _)) => return Ok(Ok(None)),
        // A node that was drained from a sharded map responds with 404.
        Ok((404 | 429 | 503 | 504, text)) => return Ok(Err(anyhow!(text))),
        Ok((status, text)) => bail!("{path} returned {status}: {text}"),
        Err(error) => return Ok(Err(error)),
    };
    let body: Value = match serde_json::from_str(&text) {
        // The node was killed in the middle of its response.
        Err(error) if error.is_eof() => return Ok(Err(error.into())),
        parsed => parsed.with_context(|| format!("malformed response {text:?}"))?,
    };
    // Streaming responses report errors in the body. But a task's `error` field only describes a
    // failed attempt at the task.
    let has_failed = body.get("error").is_some() && body.get("task").is_none();
    Ok(if has_failed { Err(anyhow!(text)) } else { Ok(Some(body)) })
}

/// Parses a 64-bit field. etcd's JSON API encodes these as strings, and omits them if they are 0.
pub(super) fn number<T: FromStr>(field: &Value) -> Result<T> {
    let text = if field.is_null() { Some("0") } else { field.as_str() };
    text.and_then(|text| text.parse().ok()).with_context(|| format!("{field} is not a number"))
}
