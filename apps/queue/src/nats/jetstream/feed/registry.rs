//! The feeds of a door, and what others tell them.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex},
};

use aether_mesh::Clock;
use tokio::{
    sync::{Notify, mpsc},
    task::JoinSet,
};

use crate::{
    Error, Kind, Rule,
    nats::jetstream::{JetStream, lock, pull::Pull},
    streams::{Consumer, ConsumerConfig, ConsumerStatus, Reader},
};

/// The maximum feeds of a door.
const MAX_FEEDS: usize = 1 << 16;
/// The same for the route of a closed mesh's reader.
const MAX_READ_ONLY_FEEDS: usize = 4096;
/// The maximum pulls that a feed has yet to look at.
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
    /// The number of the pulls that it has taken in.
    pub(super) waiting: usize,
    /// The consumer, if only this door knows it, and the status that clients are shown.
    pub(super) reader: Option<(Reader, ConsumerStatus)>,
    /// Whether a client has answered flow control.
    pub(super) is_confirmed: bool,
    /// Whether a consumer of its name was created since it last looked.
    pub(super) is_wanted: bool,
}

type Names = (String, String);

#[derive(Debug)]
pub(in super::super) struct Feeds {
    all: Mutex<BTreeMap<Names, Arc<Feed>>>,
    started: mpsc::Sender<Arc<Feed>>,
    max: usize,
}

/// Runs each feed that is started.
pub(in super::super) async fn run_all(
    door: &Arc<JetStream>,
    mut started: mpsc::Receiver<Arc<Feed>>,
) {
    let mut tasks = JoinSet::new();
    loop {
        tokio::select! {
            Some(feed) = started.recv() => drop(tasks.spawn(super::run(Arc::clone(door), feed))),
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

    /// Shows the reader's progress in its status. All that it has read must be sent by now: a
    /// client that is told of nothing pending before it has a message takes the stream for empty.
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

    /// Changes a consumer's feed, which is started if there is room.
    fn change<T>(&self, consumer: &Consumer, change: impl FnOnce(&mut State) -> T) -> Option<T> {
        let (mut all, names) = (lock(&self.all), names(consumer));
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

    /// Takes a feed out, unless it has something new to look at. Returns whether it did.
    pub(super) fn retire(&self, feed: &Feed) -> bool {
        let (mut all, state) = (lock(&self.all), lock(&feed.state));
        let is_idle = state.arrivals.is_empty() && !state.is_wanted && state.reader.is_none();
        is_idle && all.remove(&names(&feed.consumer)).is_some()
    }

    /// Starts the feed of a push consumer.
    pub(in super::super) fn start(&self, consumer: &Consumer) {
        if self.change(consumer, |state| state.is_wanted = true).is_none() {
            tracing::warn!(consumer.name, "the NATS door has too many consumers to serve this one");
        }
    }

    pub(super) fn add_pull(&self, consumer: &Consumer, pull: Pull) -> Result<(), &'static str> {
        let add =
            |it: &mut State| (it.arrivals.len() < MAX_ARRIVALS).then(|| it.arrivals.push(pull));
        self.change(consumer, add).flatten().ok_or("409 Exceeded MaxWaiting")
    }

    pub(super) fn confirm(&self, stream: &str, name: &str) {
        self.with(stream, name, |state| state.is_confirmed = true);
    }

    pub(in super::super) fn waiting(&self, stream: &str, name: &str) -> usize {
        self.with(stream, name, |state| state.waiting + state.arrivals.len()).unwrap_or(0)
    }

    /// Adds a reader, unless it exists with the same settings. Returns it as it was before it ran.
    pub(in super::super) fn add_reader(
        &self,
        consumer: &Consumer,
        config: ConsumerConfig,
        reader: Reader,
    ) -> Result<ConsumerStatus, Error> {
        let (name, now) = (consumer.name.clone(), Clock::wall_millis());
        let new = ConsumerStatus { name, config, created: now, active: now, ..Default::default() };
        let add = |state: &mut State| {
            if state.reader.is_none() {
                state.reader = Some((reader, new.clone()));
                state.show_progress();
            }
            let status = state.status().filter(|it| it.config == new.config);
            status.ok_or(Error::Exists(Kind::Consumer, new.name))
        };
        self.change(consumer, add).unwrap_or(Err(Rule::MaxConsumers.into()))
    }

    /// Removes a reader, and returns whether there was one.
    pub(in super::super) fn remove_reader(&self, stream: &str, name: &str) -> bool {
        self.with(stream, name, |state| state.reader.take()).flatten().is_some()
    }

    pub(in super::super) fn reader(&self, stream: &str, name: &str) -> Option<ConsumerStatus> {
        self.with(stream, name, |state| state.status()).flatten()
    }

    pub(in super::super) fn readers(&self, stream: &str) -> Vec<ConsumerStatus> {
        let all = lock(&self.all);
        let own = all.range((stream.to_owned(), String::new())..).take_while(|it| it.0.0 == stream);
        own.filter_map(|(_, feed)| lock(&feed.state).status()).collect()
    }
}
