//! etcd's `Watch` service, which multiplexes many watches on one stream.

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
    hub::Filter,
    limits::{MAX_KEY, MAX_REQUEST},
    rpc::{
        Event,
        server::{WatchCreateRequest, WatchRequest, WatchResponse},
    },
    watch::{Update, Watcher},
};

/// The watch id in responses that don't belong to a particular watch.
const NO_WATCH: i64 = -1;
/// The filters that leave out puts and deletions.
const NO_PUT: i32 = 0;
const NO_DELETE: i32 = 1;
/// The maximum watches on one stream.
const MAX_WATCHES: usize = 100_000;
/// The interval between progress notifications, for watches that request them. etcd's default is
/// ten minutes, and Kubernetes sets five seconds.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(5);
/// The memory overhead of a watch, in addition to its keys.
const WATCH_OVERHEAD: usize = 512;

/// The memory budget for all watches. It is separate from the budget for requests, because watches
/// are long-lived.
static WATCHES: LazyLock<Budget> = LazyLock::new(|| Budget::new(Budget::global().capacity() / 4));

/// The stream's state for one watch, apart from its filter.
struct Settings {
    start: i64,
    wants_progress: bool,
    wants_fragments: bool,
    /// Whether the watch has had events since the last progress interval.
    has_events: bool,
    _memory: Reservation,
}

struct Session {
    caller: Caller,
    /// `None` once the client has half-closed the stream. Its watches keep running.
    requests: Option<Messages<WatchRequest>>,
    watcher: Watcher,
    watches: BTreeMap<i64, Settings>,
    next_id: i64,
    responses: VecDeque<WatchResponse>,
    /// The memory of the events in `responses`.
    memory: Reservation,
    ticks: Interval,
    /// Whether the client has requested a progress notification for the whole stream.
    is_stream_progress_due: bool,
    /// Whether the periodic progress notifications for individual watches are due.
    is_watch_progress_due: bool,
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
        is_stream_progress_due: false,
        is_watch_progress_due: false,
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
                _ = self.ticks.tick() => self.on_tick()?,
            }
        }
    }

    fn response(&self, watch_id: i64, revision: i64) -> WatchResponse {
        WatchResponse { header: self.caller.header_at(revision), watch_id, ..Default::default() }
    }

    fn on_tick(&mut self) -> Result<(), Error> {
        if self.watches.values().any(|watch| watch.wants_progress) {
            self.is_watch_progress_due = true;
            self.watcher.request_progress()?;
        }
        Ok(())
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
            self.is_stream_progress_due = true;
            self.watcher.request_progress()?;
        }
        Ok(())
    }

    /// Validates a new watch and reserves its memory. The error is the cancel reason for the
    /// client.
    fn admit(&self, request: &WatchCreateRequest) -> Result<Reservation, &'static str> {
        let WatchCreateRequest { key, range_end: end, watch_id, .. } = request;
        if !matches!(end[..], [] | [0]) && key >= end {
            Err("mvcc: watcher range is empty")
        } else if *watch_id != 0 && self.watches.contains_key(watch_id) {
            Err("mvcc: duplicate watch ID provided on the WatchStream")
        } else if key.len().max(end.len()) > MAX_KEY {
            Err("key too long: the limit is 32,768 bytes")
        } else if self.watches.len() >= MAX_WATCHES {
            Err("too many watches: the limit is 100,000 per stream")
        } else {
            let memory = WATCHES.reserve(WATCH_OVERHEAD + key.len() + end.len());
            memory.map_err(|_| "not enough memory for more watches: try another member")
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
            [NO_PUT, NO_DELETE].map(|kind| request.filters.contains(&kind));
        let filter = Filter { key, range_end, start, skips_puts, skips_deletes, prev_kv };
        let added = self.watcher.add(id, filter);
        let revision =
            added.clone().or_else(|_| self.caller.store.status().map(|status| status.revision))?;
        self.responses.push_back(WatchResponse { created: true, ..self.response(id, revision) });
        match added {
            Err(Error::Compacted { revision }) => {
                return self.on_update(Update::Compacted { id, revision });
            }
            added => added?,
        };
        let wants_progress = request.progress_notify;
        let wants_fragments = request.fragment;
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
        let mut response = self.response(id, revision);
        let mut len = 0;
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

    /// Sends the progress notifications that are due. Watches that start at a future revision get
    /// none, because their client would resume from the reported revision after a reconnect.
    fn on_progress(&mut self, revision: i64) {
        let for_stream = std::mem::take(&mut self.is_stream_progress_due);
        let for_watches = std::mem::take(&mut self.is_watch_progress_due);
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
