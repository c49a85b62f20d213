//! Clients that read, put, increment and delete a few keys, and record the results.

use std::{fs, sync::Mutex, time::Duration};

use anyhow::{Context as _, Result};
use data_encoding::BASE64;
use serde_json::{Value, json};

use super::{
    Fleet,
    load::{Load, number},
    lock,
};
use crate::{
    clock::real,
    proto::history::{History, Register, Request, Response},
    report::float,
};

const CLIENTS: usize = 12;
/// The number of operations on a key, after which the clients move on to a new one.
pub(super) const HISTORY: usize = 1000;
/// The number of keys in use at a time.
const KEYS: usize = 2;
/// One in this many completed writes is resent, as if its response had been lost.
const REPEAT_EVERY: usize = 10;

/// The state that the clients share.
#[derive(Default)]
pub(super) struct Registers(Mutex<State>);

#[derive(Default)]
struct State {
    /// Each key's history and last known value.
    keys: Vec<(History, u64)>,
    called: usize,
    /// Writes whose first attempt got no response.
    retried: usize,
    /// Completed writes that were resent, and those of them that got a different response.
    repeated: usize,
    contradicted: usize,
}

impl Registers {
    /// Runs the clients. Then reads every key through every member, which verifies its last write.
    pub(super) fn run(&self, load: &Load) -> Result<()> {
        load.together(CLIENTS, |_| self.run_client(load))?;
        let keys = lock(&self.0).keys.len();
        let nodes = load.state().open.clone();
        for key in 0..keys {
            for &node in &nodes {
                self.perform(load, Some(node), key, Request::Read, None)?;
            }
        }
        Ok(())
    }

    fn run_client(&self, load: &Load) -> Result<()> {
        while !load.is_over() {
            let mut state = lock(&self.0);
            let id = state.called;
            state.called += 1;
            let key = id / (KEYS * HISTORY) * KEYS + id % KEYS;
            if key == state.keys.len() {
                state.keys.push(Default::default());
            }
            let (_, latest) = state.keys[key];
            drop(state);
            let request = match load.draw(20) {
                0..8 => Request::Read,
                // Space the values so far apart that increments never reach another put's value.
                8..12 => Request::Put(u64::try_from((id + 1) * HISTORY)?),
                12..19 => Request::Increment(latest),
                _ => Request::Delete,
            };
            let id = (request != Request::Read).then_some(id);
            let response = self.perform(load, None, key, request, id)?;
            if id.is_some() && load.draw(REPEAT_EVERY) == 0 {
                let again = load.call(None, encode(key, request), id)?;
                let mut state = lock(&self.0);
                state.repeated += 1;
                state.contradicted += usize::from(decode(request, &again.body)? != response);
            }
        }
        Ok(())
    }

    /// Retries a request until it gets a response, and records the request and the response.
    fn perform(
        &self,
        load: &Load,
        node: Option<usize>,
        key: usize,
        request: Request,
        id: Option<usize>,
    ) -> Result<Response> {
        let operation = lock(&self.0).keys[key].0.call(request);
        let reply = load.call(node, encode(key, request), id)?;
        let response = decode(request, &reply.body)?;
        let mut state = lock(&self.0);
        let (history, latest) = &mut state.keys[key];
        history.answer(operation, response);
        *latest = match request {
            Request::Put(value) => value,
            _ => response.found.value + u64::from(response.is_swapped),
        };
        state.retried += usize::from(reply.is_retried && id.is_some());
        let answered = load.count_answer();
        load.state().recorded = answered / HISTORY;
        Ok(response)
    }

    /// Checks each history, and leaves those that aren't linearizable beside the logs.
    pub(super) fn report(&self, fleet: &mut Fleet, load: &Load, took: Duration) -> Result<()> {
        let state = lock(&self.0);
        let rate = float(load.answered()) / took.as_secs_f64();
        fleet.report.measure(fleet.name, "rate, with all that happened", rate, "operations/s");
        fleet.count("writes retried for want of an answer", state.retried);
        fleet.count("writes repeated after their answer", state.repeated);
        fleet.none("repeats with another answer", state.contradicted);
        let mut wrong = 0;
        let mut times = Vec::new();
        for (key, (history, _)) in state.keys.iter().enumerate() {
            let began = real();
            if !history.is_linearizable() {
                let file = format!("{}-history{key}.txt", fleet.name);
                fs::write(&file, history.to_string())?;
                println!("  not linearizable: {file}");
                wrong += 1;
            }
            times.push(real() - began);
        }
        let full = state.keys.iter().filter(|(history, _)| history.len() >= HISTORY);
        fleet.count(&format!("histories of {HISTORY} operations"), full.count());
        fleet.none("histories not linearizable", wrong);
        fleet.time("checked", times.iter().sum());
        fleet.time("longest check of a history", times.into_iter().max().unwrap_or_default());
        Ok(())
    }
}

/// Returns a request's path and body.
fn encode(key: usize, request: Request) -> (&'static str, Value) {
    let key = BASE64.encode(format!("key{key}").as_bytes());
    let text = |value: u64| BASE64.encode(value.to_string().as_bytes());
    match request {
        Request::Read => ("kv/range", json!({ "key": key })),
        Request::Put(to) => ("kv/put", json!({ "key": key, "value": text(to), "prev_kv": true })),
        Request::Delete => ("kv/deleterange", json!({ "key": key, "prev_kv": true })),
        Request::Increment(from) => {
            let read = json!({ "request_range": { "key": key } });
            let put = json!({ "request_put": { "key": key, "value": text(from + 1) } });
            let compare = json!({ "key": key, "target": "VALUE", "value": text(from) });
            ("kv/txn", json!({ "compare": [compare], "success": [read, put], "failure": [read] }))
        }
    }
}

fn decode(request: Request, body: &Value) -> Result<Response> {
    let kv = match request {
        Request::Read => &body["kvs"][0],
        Request::Put(_) => &body["prev_kv"],
        Request::Delete => &body["prev_kvs"][0],
        Request::Increment(_) => &body["responses"][0]["response_range"]["kvs"][0],
    };
    let parse =
        |text: &str| String::from_utf8(BASE64.decode(text.as_bytes()).ok()?).ok()?.parse().ok();
    let value = kv["value"].as_str().map_or(Some(0), parse);
    let value = value.with_context(|| format!("read {kv}, which was never written"))?;
    let found = Register { value, version: number(&kv["version"])? };
    Ok(Response { found, is_swapped: body["succeeded"] == true })
}
