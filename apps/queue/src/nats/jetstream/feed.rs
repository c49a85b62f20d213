//! A feed delivers one consumer's messages to the clients that wait for them on this server.
//!
//! A pull request is served by the server that receives it. A push consumer is served by the server
//! that rendezvous hashing picks for its id. A *reader* is a consumer that exists only on this
//! server and stores nothing in the broker.
//!
//! Clients can observe these rules:
//!
//! - Each delivery is counted in the broker's log before it is sent. A late acknowledgement counts.
//! - The workers in a push consumer's queue group get equal shares, wherever they are connected.
//! - A push consumer that has a subscriber can't be moved to another subject or group (error
//!   10013).
//! - The messages that a push consumer delivers are not stored in another stream.
//! - Each node serves the pulls of its own clients in turn, and `num_waiting` and `max_waiting`
//!   count only those pulls. While messages are scarce, pulls at the leader's node get a larger
//!   share.

mod inactivity;
mod registry;

use std::{collections::VecDeque, pin::pin, sync::Arc, time::Duration};

use aether_core::Time;
use futures::future::join_all;
use tokio::time::sleep_until;

use self::registry::Feed;
pub(super) use self::registry::{Feeds, run_all};
use super::{JetStream, consumers::Notes, lock, pull::Pull};
use crate::{
    broker::max_fetches,
    error::{Error, Kind, missing},
    machine::{
        consumers::{ConsumerRow, Progress},
        deliveries::Batch,
        op::{ConsumerOp, Reply},
        rows::{Key, Row as _, Rows},
    },
    nats::protocol::Message,
    streams::{ConsumerConfig, Delivery},
};

/// The maximum number of messages in one fetch.
const MAX_FETCH_MESSAGES: u64 = 4096;
/// The maximum size of one fetch. Any single message fits.
const MAX_FETCH_BYTES: u64 = 2 << 20;
/// The flow control window: the maximum bytes sent but not confirmed. A flow control request is
/// sent when half of it is used.
const WINDOW: u64 = 4 << 20;
/// How long the feed of a pull consumer keeps running without pull requests.
const LINGER: Duration = Duration::from_secs(30);
/// The delay before retrying after a broker error.
const RETRY_DELAY: Duration = Duration::from_millis(200);
/// The interval for polling a congested client. Also the minimum interval between reports of the
/// consumer's activity to the broker.
const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// A snapshot of a consumer's progress.
struct View {
    /// The key of the row to watch: when it changes, more messages may be available.
    key: Key,
    /// An estimate of the number of messages that can be delivered now. 0 means none.
    available: u64,
    delivered: (u64, u64),
}

/// The state of the task that runs a feed.
struct Driver<'a> {
    server: &'a JetStream,
    feed: &'a Feed,
    /// The consumer's id in the broker. `None` until it is looked up, and always `None` for a
    /// consumer that exists only on this server.
    id: Option<u64>,
    config: ConsumerConfig,
    notes: Notes,
    pulls: VecDeque<Pull>,
    /// When the feed last had a pull request.
    used: Time,
    /// When the feed last reported the consumer's activity to the broker.
    touched: Time,
    /// Since when this server has been responsible for the push consumer while the consumer has had
    /// no subscriber.
    unbound_since: Option<Time>,
    /// The bytes sent that the client has not confirmed through flow control.
    unconfirmed: u64,
    /// How many of the unconfirmed bytes the outstanding flow control request covers, if there is
    /// one.
    asked: Option<u64>,
}

/// One pull request's part of a fetch.
#[derive(Clone, Copy)]
struct Share {
    /// The request's position in [`Driver::pulls`].
    index: usize,
    max_messages: u64,
    max_bytes: u64,
}

impl JetStream {
    /// Handles a pull request. `names` has the form `STREAM.CONSUMER`.
    pub(super) fn pull(&self, names: &str, inbox: &[u8], body: &[u8]) {
        let (stream, name) = names.split_once('.').unwrap_or_default();
        let consumer = self.broker.stream(stream).consumer(name);
        let pull = Pull::parse(inbox, body, self.clock.now());
        if let Err(status) = pull.and_then(|pull| self.feeds.add_pull(&consumer, pull)) {
            self.client.status(inbox, status);
        }
    }

    /// Handles a client's flow control reply on `$JS.FC.SERVER.STREAM.CONSUMER`.
    pub(super) fn on_flow(&self, subject: &str) {
        if let [_, _, _, stream, name] = subject.split('.').collect::<Vec<_>>()[..] {
            self.feeds.confirm(stream, name);
        }
    }
}

async fn run(server: Arc<JetStream>, feed: Arc<Feed>) {
    let now = server.clock.now();
    let mut driver = Driver {
        server: &server,
        feed: &feed,
        id: None,
        config: ConsumerConfig::default(),
        notes: Notes::default(),
        pulls: VecDeque::new(),
        used: now,
        touched: Time::default(),
        unbound_since: None,
        unconfirmed: 0,
        asked: None,
    };
    loop {
        let resolved = driver.resolve().await;
        let round =
            if let Err(error) = &resolved { Err(error.clone()) } else { driver.round().await };
        let is_idle = match round {
            Ok(is_idle) => is_idle,
            Err(Error::NotFound(..)) => {
                driver.release_pulls().await;
                // The name may already belong to a new consumer, so resolve it again.
                driver.id = None;
                driver.unbound_since = None;
                resolved.is_err()
            }
            Err(_) => {
                tokio::time::sleep(RETRY_DELAY).await;
                false
            }
        };
        if is_idle && server.feeds.retire(&feed) {
            return;
        }
    }
}

impl Driver<'_> {
    /// Looks up the consumer's id. On failure, rejects the pull requests that arrived before the
    /// lookup began.
    async fn resolve(&mut self) -> Result<(), Error> {
        let earlier = {
            let mut state = lock(&self.feed.state);
            state.is_wanted = false;
            if state.reader.is_some() || self.id.is_some() {
                return Ok(());
            }
            state.arrivals.len()
        };
        let consumer = &self.feed.consumer;
        let mut found = self.server.broker.read(|rows| consumer.find(rows)).await;
        let mut status = "503";
        if found.is_ok() && self.server.client.is_read_only() {
            found = Err(missing(Kind::Consumer, &consumer.name));
            status = "403 Consuming Needs The Role Writer";
        }
        if found.is_err() {
            let pulls: Vec<_> = lock(&self.feed.state).arrivals.drain(..earlier).collect();
            pulls.iter().for_each(|pull| self.server.client.status(&pull.inbox, status));
        }
        self.id = Some(found?);
        Ok(())
    }

    /// Ends the pull requests of a deleted consumer, unless another has its name. They then go to
    /// that one: this member may have lagged, and admitted requests that were made for it.
    async fn release_pulls(&mut self) {
        let mut pulls = std::mem::take(&mut self.pulls);
        pulls.retain(|_| self.notes.deliver_subject.is_none());
        if self.id.is_some() && !pulls.is_empty() {
            let found = self.server.broker.read(|rows| self.feed.consumer.find(rows)).await;
            if !matches!(found, Err(Error::NotFound(..))) {
                lock(&self.feed.state).arrivals.splice(..0, pulls);
                return;
            }
        }
        for pull in pulls {
            self.server.client.status(&pull.inbox, "409 Consumer Deleted");
        }
    }

    fn view(&mut self, rows: &dyn Rows) -> Result<View, Error> {
        let gone = || missing(Kind::Consumer, &self.feed.consumer.name);
        let (config, view) = if let Some(id) = self.id {
            let config = rows.load::<ConsumerRow>(&id).ok_or_else(gone)?.config;
            let progress = rows.load::<Progress>(&id).ok_or_else(gone)?;
            let new = progress.cursor.pending.min(progress.room(&config));
            let available = (progress.due + new).max(1);
            let available = if progress.can_deliver(&config) { available } else { 0 };
            let delivered = (progress.delivered, progress.last);
            (config, View { key: Progress::key(&id), available, delivered })
        } else {
            let mut state = lock(&self.feed.state);
            let (mut reader, status) = state.reader.take().ok_or_else(gone)?;
            let has_more = reader.step(rows, &mut Batch::new(0, 0, 0))?;
            let available = if has_more { reader.cursor.pending.max(1) } else { 0 };
            let view = View { key: reader.key(), available, delivered: reader.delivered };
            let config = status.config.clone();
            state.reader = Some((reader, status));
            state.show_progress();
            (config, view)
        };
        if config != self.config {
            self.notes = Notes::of(&self.feed.consumer.name, &config);
            self.config = config;
        }
        Ok(view)
    }

    /// Delivers available messages and handles timers, then waits for more work. Returns whether
    /// the feed is no longer needed.
    async fn round(&mut self) -> Result<bool, Error> {
        let server = self.server;
        let feed = self.feed;
        let (view, index) = server.broker.look(|rows| self.view(rows))?;
        let view = view?;
        let subject = self.notes.deliver_subject.clone();
        let subscribed =
            server.client.router.subscribed(subject.as_deref().unwrap_or("").as_bytes());
        let subscribed = pin!(subscribed.notified());
        if !self.admit() {
            return server.broker.snapshot().await.map(|_| false);
        }
        let is_served = view.available > 0 && self.serve(view.available).await?;
        if !is_served && self.pulls.iter().any(|pull| pull.ends_when_dry() && !pull.is_synced) {
            // This member may lag. Catch up with the leader before reporting "no messages".
            self.pulls.iter_mut().for_each(|pull| pull.is_synced = true);
            return server.broker.snapshot().await.map(|_| false);
        }
        let due = self.review(&view).into_iter().chain(self.end_if_inactive().await?);
        let limit = self.config.inactive_threshold.filter(|_| self.id.is_none());
        let ends = limit.or(subject.is_none().then_some(LINGER)).map(|timeout| self.used + timeout);
        if self.pulls.is_empty() && ends.is_some_and(|end| end <= server.clock.now()) {
            lock(&feed.state).reader = None;
            return Ok(true);
        } else if is_served {
            tokio::task::yield_now().await;
            return Ok(false);
        }
        let due = due.chain(ends.filter(|_| self.pulls.is_empty())).min();
        let due = due.unwrap_or(server.clock.now() + LINGER);
        let keys = [view.key];
        tokio::select! {
            () = feed.wake.notified() => {}
            () = server.broker.changed(&keys, index) => {}
            () = subscribed, if subject.is_some() => {}
            () = sleep_until(server.clock.instant(due).into()) => {}
        }
        Ok(false)
    }

    /// Admits new pull requests, and drops those whose clients are gone. Returns `false` if this
    /// member must first catch up with the leader, because settings that may be old forbid one.
    fn admit(&mut self) -> bool {
        let client = &self.server.client;
        let now = self.server.clock.now();
        let (arrivals, is_confirmed) = {
            let mut state = lock(&self.feed.state);
            let is_doubted = |pull: &Pull| {
                self.id.is_some() && !pull.is_synced && pull.refusal(&self.notes, 0).is_some()
            };
            let doubted = state.arrivals.iter().position(is_doubted);
            if doubted == Some(0) {
                state.arrivals.iter_mut().for_each(|pull| pull.is_synced = true);
                return false;
            }
            let later = doubted.map(|at| state.arrivals.split_off(at)).unwrap_or_default();
            doubted.inspect(|_| self.feed.wake.notify_one());
            (std::mem::replace(&mut state.arrivals, later), std::mem::take(&mut state.is_confirmed))
        };
        if let Some(bytes) = self.asked.take_if(|_| is_confirmed) {
            self.unconfirmed -= bytes;
        }
        if !self.pulls.is_empty() || !arrivals.is_empty() {
            self.used = now;
        }
        if let Some(subject) = self.notes.deliver_subject.as_deref().map(str::as_bytes) {
            let is_own = self.id.is_none_or(|id| client.is_chosen(id));
            let is_bound = is_own && self.server.is_bound(&self.notes);
            self.unbound_since = (is_own && !is_bound).then(|| self.unbound_since.unwrap_or(now));
            self.pulls.retain(|pull| is_bound && pull.inbox == subject);
            if is_bound && self.pulls.is_empty() {
                let heartbeat = self.notes.idle_heartbeat.map(Duration::from_nanos);
                self.pulls.push_back(Pull::endless(subject, heartbeat, now));
                self.unconfirmed = 0;
                self.asked = None;
                self.used = now;
            }
        } else {
            self.pulls.retain(|pull| client.has_interest(&pull.inbox));
        }
        for pull in arrivals.into_iter().filter(|pull| client.has_interest(&pull.inbox)) {
            match pull.refusal(&self.notes, self.pulls.len()) {
                Some(status) => client.status(&pull.inbox, &status),
                None => self.pulls.push_back(pull),
            }
        }
        true
    }

    /// Divides the available messages among the pull requests. Returns whether anything was fetched
    /// for at least one, even if the fetch came back empty.
    async fn serve(&mut self, available: u64) -> Result<bool, Error> {
        let is_stalled = self.unconfirmed >= WINDOW;
        let mut left = available;
        let share = available.div_ceil(self.pulls.len().max(1) as u64).min(MAX_FETCH_MESSAGES);
        let mut shares = Vec::new();
        for (index, pull) in self.pulls.iter().enumerate() {
            if left > 0 && shares.len() < max_fetches() && !is_stalled && !pull.is_congested() {
                let max_messages = pull.messages.min(share);
                let max_bytes = pull.bytes.unwrap_or(u64::MAX).min(MAX_FETCH_BYTES);
                shares.push(Share { index, max_messages, max_bytes });
                left = left.saturating_sub(max_messages);
            }
        }
        let fetched = self.fetch(&shares).await;
        // Hold the lock while sending, so that the status of a server-local consumer reflects
        // either none or all of these messages.
        let feed = self.feed;
        let state = self.id.is_none().then(|| lock(&feed.state));
        let mut served = Vec::new();
        let mut outcome = Ok(!shares.is_empty());
        for (taken, (share, fetched)) in shares.into_iter().zip(fetched).enumerate() {
            let Some(mut pull) = self.pulls.remove(share.index - taken) else { continue };
            match fetched {
                Ok((deliveries, is_too_large)) => {
                    let is_limited = pull.bytes.is_some_and(|bytes| bytes <= MAX_FETCH_BYTES);
                    deliveries.iter().for_each(|delivery| self.deliver(&mut pull, delivery));
                    let status = match (pull.messages, pull.bytes) {
                        (0, None | Some(0)) => continue,
                        (0, _) => "409 Batch Completed",
                        _ if is_too_large && is_limited => "409 Message Size Exceeds MaxBytes",
                        _ => "",
                    };
                    if !status.is_empty() {
                        self.server.client.status(&pull.inbox, &pull.unfinished(status));
                        continue;
                    }
                }
                Err(error) => outcome = Err(error),
            }
            served.push(pull);
        }
        state.into_iter().for_each(|mut state| state.show_progress());
        // Served requests go to the back, so that the others get the next messages.
        self.pulls.extend(served);
        if outcome.is_err() {
            self.pulls
                .retain(|pull| pull.expires.is_none_or(|expiry| expiry > self.server.clock.now()));
        }
        outcome
    }

    async fn fetch(&self, shares: &[Share]) -> Vec<Result<(Vec<Delivery>, bool), Error>> {
        let consumer = &self.feed.consumer;
        if self.id.is_some() {
            let fetch = |&Share { max_messages, max_bytes, .. }: &Share| async move {
                let op = ConsumerOp::Fetch { most: max_messages as u32, max_bytes };
                let Reply::Fetched(all, is_too_large) = consumer.submit(op).await? else {
                    unreachable!("a fetch always returns Reply::Fetched")
                };
                Ok((all, is_too_large))
            };
            return join_all(shares.iter().map(fetch)).await;
        }
        let read = |&Share { max_messages, max_bytes, .. }: &Share| {
            let names = consumer.stream.name.len() + consumer.name.len();
            let mut batch = Batch::new(max_messages, max_bytes, names);
            let mut state = lock(&self.feed.state);
            let gone = || missing(Kind::Consumer, &consumer.name);
            let (reader, _) = state.reader.as_mut().ok_or_else(gone)?;
            self.server.broker.local(|rows| reader.step(rows, &mut batch))??;
            Ok((batch.deliveries, batch.is_too_large))
        };
        shares.iter().map(read).collect()
    }

    fn flow_subject(&self) -> String {
        let consumer = &self.feed.consumer;
        format!(
            "$JS.FC.{}.{}.{}",
            self.server.client.router.rank, consumer.stream.name, consumer.name
        )
    }

    fn deliver(&mut self, pull: &mut Pull, delivery: &Delivery) {
        let stream = &self.feed.consumer.stream.name;
        let name = &self.feed.consumer.name;
        let [count, sequence, number, time, pending] = delivery.numbers();
        let message = &delivery.message;
        let reply = format!("$JS.ACK.{stream}.{name}.{count}.{sequence}.{number}.{time}.{pending}");
        let sized = self
            .notes
            .headers_only
            .then(|| message.headers_with(&[("Nats-Msg-Size", &message.payload.len())]));
        let sent = self.server.client.send(&Message {
            subject: &pull.inbox,
            alias: Some(message.subject.as_bytes()),
            reply: Some(reply.as_bytes()),
            headers: sized.as_ref().unwrap_or(&message.headers),
            payload: if sized.is_some() { b"" } else { &message.payload },
        });
        let size = delivery.wire_size(stream.len() + name.len());
        pull.messages -= 1;
        pull.bytes = pull.bytes.map(|bytes| bytes - size);
        pull.has_had_any = true;
        pull.last_sent = self.server.clock.now();
        pull.congested = sent.congested;
        if self.notes.flow_control {
            self.unconfirmed += size;
            if self.unconfirmed >= WINDOW / 2 && self.asked.is_none() {
                let reply = self.flow_subject();
                let headers = b"NATS/1.0 100 FlowControl Request\r\n\r\n";
                let subject = &pull.inbox;
                let reply = Some(reply.as_bytes());
                self.server.client.send(&Message { subject, reply, headers, ..Message::default() });
                self.asked = Some(self.unconfirmed);
            }
        }
    }

    /// Ends expired pull requests and sends heartbeats. Returns the time of the next timer.
    fn review(&mut self, view: &View) -> Option<Time> {
        let client = &self.server.client;
        let now = self.server.clock.now();
        let (number, sequence) = view.delivered;
        let stalled = (self.unconfirmed >= WINDOW).then(|| self.flow_subject());
        let is_push = self.notes.deliver_subject.is_some();
        self.pulls.retain_mut(|pull| {
            let is_dry = view.available == 0 && pull.ends_when_dry();
            let status = match pull.expires {
                None if is_dry => "404 No Messages".to_owned(),
                time if is_dry || time.is_some_and(|expiry| expiry <= now) => {
                    pull.unfinished("408 Request Timeout")
                }
                _ if pull.next_heartbeat().is_some_and(|due| due <= now) => {
                    let mut beat = "100 Idle Heartbeat".to_owned();
                    beat += &format!(
                        "\r\nNats-Last-Consumer: {number}\r\nNats-Last-Stream: {sequence}"
                    );
                    beat.extend(
                        stalled
                            .iter()
                            .map(|subject| format!("\r\nNats-Consumer-Stalled: {subject}")),
                    );
                    client.status(&pull.inbox, &beat);
                    pull.last_sent = now;
                    return true;
                }
                _ => return true,
            };
            client.status(&pull.inbox, &status);
            false
        });
        lock(&self.feed.state).waiting = if is_push { 0 } else { self.pulls.len() };
        let threshold = self.config.inactive_threshold.filter(|_| self.id.is_some());
        let next_touch =
            |touched: Time| threshold.map(|threshold| touched + (threshold / 3).max(POLL_INTERVAL));
        if self.used > self.touched && next_touch(self.touched).is_some_and(|due| due <= now) {
            drop(self.feed.consumer.submit(ConsumerOp::Touch));
            self.touched = now;
        }
        let is_used = self.used > self.touched || !self.pulls.is_empty();
        let times = self.pulls.iter().flat_map(|pull| {
            [
                pull.expires,
                pull.next_heartbeat(),
                pull.congested.as_ref().filter(|_| view.available > 0).map(|_| now + POLL_INTERVAL),
            ]
        });
        times.chain([next_touch(self.touched).filter(|_| is_used)]).flatten().min()
    }
}
