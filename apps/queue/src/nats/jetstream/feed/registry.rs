//! The registry of a server's feeds (one delivery task per consumer), and the state that they share
//! with request handlers.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex},
};

use aether_mesh::Clock;
use aether_task::JoinSet;
use tokio::sync::{Notify, mpsc};

use crate::{
    error::{Error, Kind, Rule},
    nats::jetstream::{JetStream, lock, pull::Pull},
    streams::{Consumer, ConsumerConfig, ConsumerStatus, Reader},
};

/// The maximum number of consumer delivery tasks on one server.
const MAX_FEEDS: usize = 1 << 16;
/// The maximum number of consumer delivery tasks for the route to a node with the reader role in a
/// closed mesh.
const MAX_READ_ONLY_FEEDS: usize = 4096;
/// The maximum number of pull requests that are queued until the consumer's delivery task accepts
/// them.
const MAX_ARRIVALS: usize = 4096;

#[derive(Debug)]
pub(in super::super) struct Feed {
    pub(super) consumer: Consumer,
    pub(super) state: Mutex<State>,
    pub(super) wake: Notify,
}

#[derive(Debug, Default)]
pub(super) struct State {
    pub(super) arrivals: Vec<Pull>,
    /// The number of admitted pull requests that are waiting for messages.
    pub(super) waiting: usize,
    /// The reader and its status as shown to clients, if the consumer exists only on this server.
    pub(super) reader: Option<(Reader, ConsumerStatus)>,
    /// Whether the client has replied to a flow control request.
    pub(super) is_confirmed: bool,
    /// Whether a consumer with this name was created since the feed last checked.
    pub(super) is_wanted: bool,
}

type Names = (String, String);

#[derive(Debug)]
pub(in super::super) struct Feeds {
    all: Mutex<BTreeMap<Names, Arc<Feed>>>,
    started: mpsc::Sender<Arc<Feed>>,
    max: usize,
}

/// Spawns a task for each new feed.
pub(in super::super) async fn run_all(
    server: &Arc<JetStream>,
    mut started: mpsc::Receiver<Arc<Feed>>,
) {
    let mut tasks = JoinSet::new();
    loop {
        tokio::select! {
            Some(feed) = started.recv() => drop(tasks.spawn(super::run(Arc::clone(server), feed))),
            Some(_) = tasks.join_next() => {}
        }
    }
}

fn names(consumer: &Consumer) -> Names {
    (consumer.stream.name.clone(), consumer.name.clone())
}

impl State {
    fn status(&self) -> Option<ConsumerStatus> {
        self.reader.as_ref().map(|(_, status)| status.clone())
    }

    /// Copies the reader's progress into its status. Call this only after sending every message
    /// that was read: a client that sees nothing pending before its first message assumes that the
    /// stream is empty.
    pub(super) fn show_progress(&mut self) {
        let Some((reader, status)) = &mut self.reader else { return };
        status.delivered = reader.delivered;
        status.ack_floor = reader.delivered;
        status.pending = if reader.cursor.has_more() { reader.cursor.pending } else { 0 };
    }
}

impl Feeds {
    pub(in super::super) fn new(is_read_only: bool) -> (Self, mpsc::Receiver<Arc<Feed>>) {
        let max = if is_read_only { MAX_READ_ONLY_FEEDS } else { MAX_FEEDS };
        let (started, receiver) = mpsc::channel(max);
        (Self { all: Mutex::default(), started, max }, receiver)
    }

    /// Updates the state of a consumer's feed, starting the feed if needed. Returns `None` if there
    /// are too many feeds.
    fn change<T>(&self, consumer: &Consumer, change: impl FnOnce(&mut State) -> T) -> Option<T> {
        let mut all = lock(&self.all);
        let names = names(consumer);
        let is_new = !all.contains_key(&names);
        if is_new && all.len() >= self.max {
            return None;
        }
        let new =
            || Feed { consumer: consumer.clone(), state: Mutex::default(), wake: Notify::new() };
        let feed = all.entry(names).or_insert_with(|| Arc::new(new()));
        let result = change(&mut lock(&feed.state));
        match is_new {
            true => drop(self.started.try_send(Arc::clone(feed))),
            false => feed.wake.notify_one(),
        }
        Some(result)
    }

    fn with<T>(&self, stream: &str, name: &str, ask: impl FnOnce(&mut State) -> T) -> Option<T> {
        let feed = Arc::clone(lock(&self.all).get(&(stream.to_owned(), name.to_owned()))?);
        let result = ask(&mut lock(&feed.state));
        feed.wake.notify_one();
        Some(result)
    }

    /// Removes a feed unless it has new work. Returns whether it was removed.
    pub(super) fn retire(&self, feed: &Feed) -> bool {
        let mut all = lock(&self.all);
        let state = lock(&feed.state);
        let is_idle = state.arrivals.is_empty() && !state.is_wanted && state.reader.is_none();
        is_idle && all.remove(&names(&feed.consumer)).is_some()
    }

    /// Starts the feed of a push consumer.
    pub(in super::super) fn start(&self, consumer: &Consumer) {
        if self.change(consumer, |state| state.is_wanted = true).is_none() {
            tracing::warn!(
                consumer.name,
                "not serving a push consumer: the NATS listener has reached its consumer limit"
            );
        }
    }

    pub(super) fn add_pull(&self, consumer: &Consumer, pull: Pull) -> Result<(), &'static str> {
        let add = |state: &mut State| {
            (state.arrivals.len() < MAX_ARRIVALS).then(|| state.arrivals.push(pull))
        };
        self.change(consumer, add).flatten().ok_or("409 Exceeded MaxWaiting")
    }

    pub(super) fn confirm(&self, stream: &str, name: &str) {
        self.with(stream, name, |state| state.is_confirmed = true);
    }

    pub(in super::super) fn waiting(&self, stream: &str, name: &str) -> usize {
        self.with(stream, name, |state| state.waiting + state.arrivals.len()).unwrap_or(0)
    }

    /// Adds a consumer that exists only on this server, and returns its initial status. If one with
    /// this name exists, returns its status, or fails if its configuration differs.
    pub(in super::super) fn add_reader(
        &self,
        consumer: &Consumer,
        config: ConsumerConfig,
        reader: Reader,
    ) -> Result<ConsumerStatus, Error> {
        let name = consumer.name.clone();
        let now = Clock::wall_millis();
        let new = ConsumerStatus { name, config, created: now, active: now, ..Default::default() };
        let add = |state: &mut State| {
            if state.reader.is_none() {
                state.reader = Some((reader, new.clone()));
                state.show_progress();
            }
            let status = state.status().filter(|status| status.config == new.config);
            status.ok_or(Error::Exists(Kind::Consumer, new.name))
        };
        self.change(consumer, add).unwrap_or(Err(Rule::MaxConsumers.into()))
    }

    /// Removes a consumer that exists only on this server, and returns whether it existed.
    pub(in super::super) fn remove_reader(&self, stream: &str, name: &str) -> bool {
        self.with(stream, name, |state| state.reader.take()).flatten().is_some()
    }

    pub(in super::super) fn reader(&self, stream: &str, name: &str) -> Option<ConsumerStatus> {
        self.with(stream, name, |state| state.status()).flatten()
    }

    pub(in super::super) fn readers(&self, stream: &str) -> Vec<ConsumerStatus> {
        let all = lock(&self.all);
        let own = all
            .range((stream.to_owned(), String::new())..)
            .take_while(|((name, _), _)| name == stream);
        own.filter_map(|(_, feed)| lock(&feed.state).status()).collect()
    }
}
