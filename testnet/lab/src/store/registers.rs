//! Clients that read, put, increment and delete a few keys, and record the results.

use std::cell::{Cell, RefCell};

use anyhow::{Context as _, Result};
use data_encoding::BASE64;
use futures::future::try_join_all;
use serde_json::{Value, json};

use super::{
    endpoints::{Endpoints, number},
    history::{History, Register, Request, Response},
};

/// The number of operations on a key, after which the clients move on to a new one.
pub(crate) const HISTORY: usize = 1000;
/// The number of keys in use at a time.
const KEYS: usize = 2;
/// One in this many completed writes is resent, as if its response had been lost.
const REPEAT_EVERY: usize = 10;

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Counts {
    called: usize,
    answered: usize,
    /// Writes whose first attempt got no response.
    pub(super) retried: usize,
    /// The numbers of completed writes that were resent, and of those that got a different
    /// response.
    pub(super) repeated: usize,
    pub(super) contradicted: usize,
}

/// The state that the clients share.
#[derive(Default)]
pub(super) struct Registers {
    /// Each key's history and last known value.
    keys: RefCell<Vec<(History, u64)>>,
    counts: RefCell<Counts>,
}

impl Registers {
    pub(super) fn counts(&self) -> Counts {
        *self.counts.borrow()
    }

    pub(super) fn answered(&self) -> usize {
        self.counts().answered
    }

    /// Returns the history of each key.
    pub(super) fn take(&self) -> Vec<History> {
        self.keys.take().into_iter().map(|(history, _)| history).collect()
    }

    /// Runs one client.
    pub(super) async fn run(&self, endpoints: &Endpoints, is_over: &Cell<bool>) -> Result<()> {
        while !is_over.get() {
            let id = self.counts().called;
            self.counts.borrow_mut().called += 1;
            let key = id / (KEYS * HISTORY) * KEYS + id % KEYS;
            if key == self.keys.borrow().len() {
                self.keys.borrow_mut().push(Default::default());
            }
            let request = match endpoints.draw(20) {
                0..8 => Request::Read,
                // Space the values so far apart that increments never reach another put's value.
                8..12 => Request::Put(u64::try_from((id + 1) * HISTORY)?),
                12..19 => Request::Increment(self.keys.borrow()[key].1),
                _ => Request::Delete,
            };
            let id = (request != Request::Read).then_some(id);
            let response = self.perform(endpoints, None, key, request, id).await?;
            if id.is_some() && endpoints.draw(REPEAT_EVERY) == 0 {
                let again = endpoints.call(None, encode(key, request), id).await?;
                let mut counts = self.counts.borrow_mut();
                counts.repeated += 1;
                counts.contradicted += usize::from(decode(request, &again.body)? != response);
            }
        }
        Ok(())
    }

    /// Reads every key through every member, so that a read verifies the last write of each
    /// history.
    pub(super) async fn read_all(&self, endpoints: &Endpoints) -> Result<()> {
        let keys = self.keys.borrow().len();
        for key in 0..keys {
            let read = |node| self.perform(endpoints, Some(node), key, Request::Read, None);
            try_join_all(endpoints.nodes().into_iter().map(read)).await?;
        }
        Ok(())
    }

    /// Retries a request until it gets a response, and records the request and the response.
    async fn perform(
        &self,
        endpoints: &Endpoints,
        node: Option<usize>,
        key: usize,
        request: Request,
        id: Option<usize>,
    ) -> Result<Response> {
        let operation = self.keys.borrow_mut()[key].0.call(request);
        let reply = endpoints.call(node, encode(key, request), id).await?;
        let response = decode(request, &reply.body)?;
        let (history, latest) = &mut self.keys.borrow_mut()[key];
        history.answer(operation, response);
        *latest = match request {
            Request::Put(value) => value,
            _ => response.found.value + u64::from(response.is_swapped),
        };
        let mut counts = self.counts.borrow_mut();
        counts.answered += 1;
        counts.retried += usize::from(reply.is_retried && id.is_some());
        Ok(response)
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
