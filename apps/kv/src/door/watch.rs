//! The service `Watch`: many watches on one stream.

use std::{
    collections::{BTreeMap, VecDeque},
    sync::LazyLock,
    time::Duration,
};

use aether_mesh::memory::{Budget, Reservation};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use prost::Message as _;
use tokio::time::{Interval, MissedTickBehavior};
use tonic::Status;

use super::exchange::{Caller, Messages};
use crate::{
    error::Error,
    machine::{MAX_KEY, MAX_REQUEST},
    rpc::{
        Event,
        door::{WatchCreateRequest, WatchRequest, WatchResponse},
    },
    watch::{Filter, Update, Watcher},
};

/// The id in responses that concern no single watch.
const NO_WATCH: i64 = -1;
/// The filters that leave out puts and deletions.
const NO_PUT: i32 = 0;
const NO_DELETE: i32 = 1;
/// The maximum watches on one stream.
const MAX_WATCHES: usize = 100_000;
/// The interval at which watches that asked for it are told how far they are. etcd's default is ten
/// minutes, and Kubernetes sets five seconds.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(5);
/// The memory that a watch takes besides its keys.
const WATCH_OVERHEAD: usize = 512;

/// The memory for all watches. They last, so they are kept apart from the memory for requests.
static WATCHES: LazyLock<Budget> = LazyLock::new(|| Budget::new(Budget::global().capacity() / 4));

/// What the stream knows of a watch besides its filter.
struct Settings {
    start: i64,
    wants_progress: bool,
    wants_fragments: bool,
    /// Whether it has had events since the last interval.
    has_events: bool,
    _memory: Reservation,
}

struct Session {
    caller: Caller,
    /// `None` once the client has closed its side, which ends no watch.
    requests: Option<Messages<WatchRequest>>,
    watcher: Watcher,
    watches: BTreeMap<i64, Settings>,
    next_id: i64,
    responses: VecDeque<WatchResponse>,
    /// The memory of the events in `responses`.
    memory: Reservation,
    ticks: Interval,
    /// Whether progress is due for the whole stream, and for the watches that want it regularly.
    progress: (bool, bool),
}

pub(super) fn serve(caller: Caller, requests: Messages<WatchRequest>) -> Messages<WatchResponse> {
    let mut ticks = tokio::time::interval(PROGRESS_INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    ticks.reset();
    let session = Session {
        watcher: Watcher::new(&caller.store, caller.cost),
        caller,
        requests: Some(requests),
        watches: BTreeMap::new(),
        next_id: 0,
        responses: VecDeque::new(),
        memory: Reservation::default(),
        ticks,
        progress: (false, false),
    };
    let next =
        |mut session: Box<Session>| async move { Ok(Some((session.next().await?, session))) };
    stream::try_unfold(Box::new(session), next).boxed()
}

impl Session {
    async fn next(&mut self) -> Result<WatchResponse, Status> {
        loop {
            if let Some(response) = self.responses.pop_front() {
                if self.responses.is_empty() {
                    self.caller.hold(std::mem::take(&mut self.memory));
                }
                return Ok(response);
            }
            let request = async { Some(self.requests.as_mut()?.try_next().await) };
            tokio::select! {
                Some(request) = request => match request? {
                    Some(request) => self.on_request(request)?,
                    None => self.requests = None,
                },
                update = self.watcher.next() => self.on_update(update?)?,
                _ = self.ticks.tick() => if self.watches.values().any(|it| it.wants_progress) {
                    self.progress.1 = true;
                    self.watcher.request_progress()?;
                },
            }
        }
    }

    fn response(&self, watch_id: i64, revision: i64) -> WatchResponse {
        WatchResponse { header: self.caller.header_at(revision), watch_id, ..Default::default() }
    }

    fn on_request(&mut self, request: WatchRequest) -> Result<(), Error> {
        if let Some(create) = request.create_request {
            self.create(create)?;
        } else if let Some(cancel) = request.cancel_request {
            if self.watches.remove(&cancel.watch_id).is_some() {
                self.watcher.remove(cancel.watch_id);
                let response = self.response(cancel.watch_id, self.caller.store.status()?.revision);
                self.responses.push_back(WatchResponse { canceled: true, ..response });
            }
        } else if request.progress_request.is_some() {
            self.progress.0 = true;
            self.watcher.request_progress()?;
        }
        Ok(())
    }

    /// Returns the memory for a new watch, or the reason to refuse it.
    fn admit(&self, request: &WatchCreateRequest) -> Result<Reservation, &'static str> {
        let WatchCreateRequest { key, range_end: end, watch_id, .. } = request;
        if !matches!(end[..], [] | [0]) && key >= end {
            Err("mvcc: watcher range is empty")
        } else if *watch_id != 0 && self.watches.contains_key(watch_id) {
            Err("mvcc: duplicate watch ID provided on the WatchStream")
        } else if key.len().max(end.len()) > MAX_KEY {
            Err("a key has at most 32,768 bytes")
        } else if self.watches.len() >= MAX_WATCHES {
            Err("a stream has at most 100,000 watches")
        } else {
            let memory = WATCHES.reserve(WATCH_OVERHEAD + key.len() + end.len());
            memory.map_err(|_| "this node has no memory for more watches: ask another")
        }
    }

    fn refuse(&mut self, reason: &str) -> Result<(), Error> {
        self.responses.push_back(WatchResponse {
            created: true,
            canceled: true,
            cancel_reason: reason.to_owned(),
            ..self.response(NO_WATCH, self.caller.store.status()?.revision)
        });
        Ok(())
    }

    fn create(&mut self, request: WatchCreateRequest) -> Result<(), Error> {
        let memory = match self.admit(&request) {
            Ok(memory) => memory,
            Err(reason) => return self.refuse(reason),
        };
        let WatchCreateRequest { key, range_end, start_revision: start, prev_kv, .. } = request;
        let mut id = request.watch_id;
        if id == 0 {
            id = (self.next_id..).find(|id| !self.watches.contains_key(id)).unwrap_or_default();
            self.next_id = id + 1;
        }
        let [skips_puts, skips_deletes] =
            [NO_PUT, NO_DELETE].map(|it| request.filters.contains(&it));
        let filter = Filter { key, range_end, start, skips_puts, skips_deletes, prev_kv };
        let added = self.watcher.add(id, filter);
        let revision =
            added.clone().or_else(|_| self.caller.store.status().map(|it| it.revision))?;
        self.responses.push_back(WatchResponse { created: true, ..self.response(id, revision) });
        match added {
            Err(Error::Compacted { revision }) => {
                return self.on_update(Update::Compacted { id, revision });
            }
            added => added?,
        };
        let (wants_progress, wants_fragments) = (request.progress_notify, request.fragment);
        let start = if start > 0 { start } else { revision + 1 };
        self.watches.insert(
            id,
            Settings { start, wants_progress, wants_fragments, has_events: false, _memory: memory },
        );
        Ok(())
    }

    fn on_update(&mut self, update: Update) -> Result<(), Error> {
        match update {
            Update::Events { id, events, revision, memory } => {
                self.memory.merge(memory);
                self.on_events(id, events, revision);
            }
            Update::Compacted { id, revision: compact_revision } => {
                self.watches.remove(&id);
                let response = self.response(id, self.caller.store.status()?.revision);
                self.responses.push_back(WatchResponse {
                    canceled: true,
                    compact_revision,
                    ..response
                });
            }
            Update::Progress(revision) => self.on_progress(revision),
        }
        Ok(())
    }

    fn on_events(&mut self, id: i64, events: Vec<Event>, revision: i64) {
        let Some(settings) = self.watches.get_mut(&id) else { return };
        settings.has_events = true;
        let max = if settings.wants_fragments { MAX_REQUEST } else { usize::MAX };
        let (mut response, mut len) = (self.response(id, revision), 0);
        for event in events {
            len += event.encoded_len();
            if len > max && !response.events.is_empty() {
                let full = std::mem::replace(&mut response, self.response(id, revision));
                self.responses.push_back(WatchResponse { fragment: true, ..full });
                len = event.encoded_len();
            }
            response.events.push(event);
        }
        self.responses.push_back(response);
    }

    /// Reports progress, except to a watch that starts later: its client would resume from there.
    fn on_progress(&mut self, revision: i64) {
        let (for_stream, for_watches) = std::mem::take(&mut self.progress);
        let has_begun = |settings: &Settings| settings.start <= revision + 1;
        if for_stream && self.watches.values().all(has_begun) {
            self.responses.push_back(self.response(NO_WATCH, revision));
        }
        let template = self.response(NO_WATCH, revision);
        for (id, settings) in self.watches.iter_mut().filter(|_| for_watches) {
            let was_quiet = !std::mem::take(&mut settings.has_events);
            if was_quiet && settings.wants_progress && has_begun(settings) {
                self.responses.push_back(WatchResponse { watch_id: *id, ..template.clone() });
            }
        }
    }
}
