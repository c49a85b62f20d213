//! A client at each node, which writes, reads, and tells the judge what it has seen.

mod roaming;

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, MutexGuard},
    thread,
    time::Duration,
};

use anyhow::anyhow;

use crate::{
    clock::{self, now},
    http::Api,
    proto::laws::{Judge, Visit},
    workloads::Workload,
};

/// The time between two visits, over all clients.
const PACE: Duration = Duration::from_millis(250);
/// A node's first moments are the most telling, so a new client that is refused retries at once.
const EAGER_PACE: Duration = Duration::from_millis(25);
const EAGER_FOR: Duration = Duration::from_secs(1);
/// A ready node that takes longer to say so lacks a processor.
const STARVED: Duration = Duration::from_millis(200);

/// All that the clients and the operator have seen.
#[derive(Default)]
pub(crate) struct Record {
    pub(crate) judge: Judge,
    /// The names that stand for peer ids in the history.
    pub(crate) names: BTreeMap<String, String>,
    pub(crate) acknowledged: u64,
    /// The payments of the client that changes nodes.
    pub(crate) balanced: u64,
    /// The id of its latest payment, and when that began.
    payment: Option<(String, Duration)>,
    /// The answers that have named the transaction of a request id.
    pub(crate) requests: u64,
    /// The answers about a payment that nodes gave while they weren't ready.
    pub(crate) unready_answers: u64,
    /// When the latest visit began whose write and read were answered.
    pub(crate) worked: Duration,
    /// For each node, when the latest such visit began during which it was ready too.
    pub(crate) served: BTreeMap<usize, Duration>,
    /// When each node's latest visit ended, whatever came of it.
    pub(crate) visited: BTreeMap<usize, Duration>,
    /// The number of each node's present client. Any other client ends.
    present: BTreeMap<usize, u64>,
    apis: BTreeMap<usize, Api>,
    /// The last number that was given to a client or a write.
    number: u64,
}

impl Record {
    pub(crate) fn with_names(&self, text: String) -> String {
        self.names.iter().fold(text, |text, (peer, name)| text.replace(peer, name))
    }

    fn note(&self, event: String) {
        clock::note(&self.with_names(event));
    }

    fn next_number(&mut self) -> u64 {
        self.number += 1;
        self.number
    }
}

#[derive(Clone)]
pub(crate) struct Clients {
    workload: &'static dyn Workload,
    record: Arc<Mutex<Record>>,
}

impl Clients {
    pub(crate) fn new(workload: &'static dyn Workload) -> Self {
        Self { workload, record: Arc::default() }
    }

    pub(crate) fn record(&self) -> MutexGuard<'_, Record> {
        self.record.lock().expect("no client panics")
    }

    pub(crate) fn note(&self, event: String) {
        self.record().note(event);
    }

    /// Gives a node a new client.
    pub(crate) fn attach(&self, node: usize, api: Api) {
        let id = self.record().next_number();
        self.record().apis.insert(node, api);
        self.record().present.insert(node, id);
        let client = Client { clients: self.clone(), id, node, api, last_outcome: None };
        thread::spawn(move || client.run());
    }

    /// Ends a node's client. Answers that are on their way no longer count.
    pub(crate) fn detach(&self, node: usize) {
        let mut record = self.record();
        record.present.remove(&node);
        record.served.remove(&node);
        record.visited.remove(&node);
        record.judge.on_silence(node);
    }

    /// Returns right after the next acknowledgement, or after `limit`.
    pub(crate) fn await_write(&self, limit: Duration) {
        let deadline = now() + limit;
        let before = self.record().acknowledged;
        while self.record().acknowledged == before && now() < deadline {
            thread::sleep(Duration::from_millis(2));
        }
    }

    /// Returns the nodes that have a client.
    pub(crate) fn attached(&self) -> Vec<usize> {
        self.record().present.keys().copied().collect()
    }
}

struct Client {
    clients: Clients,
    id: u64,
    node: usize,
    api: Api,
    /// Whether the node was last ready, took a write, and answered a read.
    last_outcome: Option<[bool; 3]>,
}

impl Client {
    fn run(mut self) {
        let eager_until = now() + EAGER_FOR;
        self.visit(true);
        while let Some(has_written) = self.visit(false) {
            let is_eager = !has_written && now() < eager_until;
            let count = self.clients.attached().len() as u32;
            clock::wait(if is_eager { EAGER_PACE } else { PACE * count }, || false);
        }
    }

    /// Returns the record, unless this client has been detached.
    fn record(&self) -> Option<MutexGuard<'_, Record>> {
        Some(self.clients.record())
            .filter(|record| record.present.get(&self.node) == Some(&self.id))
    }

    /// Asks for a payment that is final, as its payer might after a lost answer.
    fn ask_about_payment(&self) -> Option<()> {
        let (id, began) = self.record()?.payment.clone()?;
        let standing = self.clients.workload.payments()?.standing(self.api, &id).ok()?;
        let mut record = self.record()?;
        record.unready_answers += 1;
        record.judge.on_standing(now(), self.node, began, &standing);
        Some(())
    }

    fn visit(&mut self, is_first: bool) -> Option<bool> {
        let Self { node, api, .. } = *self;
        let began = now();
        let write = self.record()?.next_number();
        // A write may take long, and what a node shows before it has heard from others is telling.
        let written = match is_first {
            false => self.clients.workload.write(api, write),
            true => Err(anyhow!("not tried")),
        };
        if let Ok(view) = &written {
            let mut record = self.record()?;
            record.acknowledged += 1;
            record.judge.on_view(now(), node, began, view);
        }
        let asked = self.record()?.judge.sample(node);
        let asked_at = now();
        let ready = api.get("/health/ready");
        let is_starved = now() > asked_at + STARVED;
        let read = self.clients.workload.read(api, &asked);
        let ready = ready.and_then(|_| api.get("/health/ready"));
        if ready.is_err() {
            self.ask_about_payment();
        }

        let outcome = [ready.is_ok(), written.is_ok(), read.is_ok()];
        let has_changed = !is_first && self.last_outcome.replace(outcome) != Some(outcome);
        let mut record = self.record()?;
        if has_changed {
            let [ready, written, read] =
                [ready.as_ref().err(), written.as_ref().err(), read.as_ref().err()]
                    .map(|error| error.map_or("ok".to_owned(), ToString::to_string));
            let event =
                format!("client {node}: ready: {ready}; write {write}: {written}; read: {read}");
            record.note(event);
        }
        let [is_ready, has_written, has_read] = outcome;
        if has_written && has_read {
            record.worked = record.worked.max(began);
            record.served.extend(is_ready.then_some((node, began)));
        }
        let visit = Visit { began, is_ready, has_written, is_starved, asked, read: read.ok() };
        record.visited.insert(node, now());
        record.judge.on_visit(now(), node, &visit);
        Some(has_written)
    }
}
