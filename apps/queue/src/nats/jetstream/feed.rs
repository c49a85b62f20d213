//! Feeds: each hands one consumer's messages to the clients that wait for them at this door.
//!
//! Pulls are served by the door that gets them, and a push consumer by the door that its id falls
//! to. A *reader* is a consumer that only this door knows, and that costs the broker nothing.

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
    Error, Kind,
    broker::max_fetches,
    error::missing,
    machine::{
        consumers::{ConsumerRow, Progress},
        deliveries::Batch,
        op::{ConsumerOp, Reply},
        rows::{Key, Row as _, Rows},
    },
    nats::protocol::Message,
    streams::{ConsumerConfig, Delivery},
};

/// The maximum messages and bytes of one fetch. Any one message fits.
const MAX_FETCH: (u64, u64) = (4096, 2 << 20);
/// The bytes that a client with flow control may be behind. It is asked at half of them.
const WINDOW: u64 = 4 << 20;
/// The time for which the feed of a pull consumer stays without pulls.
const LINGER: Duration = Duration::from_secs(30);
/// The pause after a failure, and while a client is congested.
const PAUSE: (Duration, Duration) = (Duration::from_millis(200), Duration::from_millis(5));

/// A consumer at one moment.
struct View {
    /// The row whose change may let it deliver more.
    key: Key,
    /// The messages that it may deliver now, roughly, or 0.
    available: u64,
    delivered: (u64, u64),
}

/// The task of a feed.
struct Driver<'a> {
    door: &'a JetStream,
    feed: &'a Feed,
    /// The consumer's id, once that is known, unless it is a reader.
    id: Option<u64>,
    config: ConsumerConfig,
    notes: Notes,
    pulls: VecDeque<Pull>,
    /// The times at which it last had a pull, and last told the broker so.
    used: Time,
    touched: Time,
    /// The time since which its push consumer has fallen to this door, and had no subscriber.
    unbound_since: Option<Time>,
    /// The bytes that are sent and not confirmed, and those of them that the client was asked for.
    unconfirmed: u64,
    asked: Option<u64>,
}

impl JetStream {
    /// Takes a request for messages of `STREAM.CONSUMER`.
    pub(super) fn pull(&self, names: &str, inbox: &[u8], body: &[u8]) {
        let (stream, name) = names.split_once('.').unwrap_or_default();
        let consumer = self.broker.stream(stream).consumer(name);
        let pull = Pull::parse(inbox, body, self.clock.now());
        if let Err(status) = pull.and_then(|pull| self.feeds.add_pull(&consumer, pull)) {
            self.client.status(inbox, status);
        }
    }

    /// Takes a client's answer on `$JS.FC.DOOR.STREAM.CONSUMER`.
    pub(super) fn on_flow(&self, subject: &str) {
        if let [_, _, _, stream, name] = subject.split('.').collect::<Vec<_>>()[..] {
            self.feeds.confirm(stream, name);
        }
    }
}

async fn run(door: Arc<JetStream>, feed: Arc<Feed>) {
    let now = door.clock.now();
    let mut driver = Driver {
        door: &door,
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
                let gone =
                    driver.pulls.drain(..).filter(|_| driver.notes.deliver_subject.is_none());
                gone.for_each(|pull| door.client.status(&pull.inbox, "409 Consumer Deleted"));
                // Another consumer may have its name by now.
                driver.id = None;
                driver.unbound_since = None;
                resolved.is_err()
            }
            Err(_) => {
                tokio::time::sleep(PAUSE.0).await;
                false
            }
        };
        if is_idle && door.feeds.retire(&feed) {
            return;
        }
    }
}

impl Driver<'_> {
    /// Finds the consumer's id. If there is none, the pulls that came before are told so.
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
        let mut found = self.door.broker.read(|rows| consumer.find(rows)).await;
        let mut status = "503";
        if found.is_ok() && self.door.client.is_read_only() {
            found = Err(missing(Kind::Consumer, &consumer.name));
            status = "403 Consuming Needs The Role Writer";
        }
        if found.is_err() {
            let pulls: Vec<_> = lock(&self.feed.state).arrivals.drain(..earlier).collect();
            pulls.iter().for_each(|pull| self.door.client.status(&pull.inbox, status));
        }
        self.id = Some(found?);
        Ok(())
    }

    fn view(&mut self, rows: &dyn Rows) -> Result<View, Error> {
        let gone = || missing(Kind::Consumer, &self.feed.consumer.name);
        let (config, view) = if let Some(id) = self.id {
            let config = rows.load::<ConsumerRow>(&id).ok_or_else(gone)?.config;
            let it = rows.load::<Progress>(&id).ok_or_else(gone)?;
            let available = (it.due + it.cursor.pending.min(it.room(&config))).max(1);
            let available = if it.can_deliver(&config) { available } else { 0 };
            (
                config,
                View { key: Progress::key(&id), available, delivered: (it.delivered, it.last) },
            )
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
            (self.notes, self.config) = (Notes::of(&self.feed.consumer.name, &config), config);
        }
        Ok(view)
    }

    /// Does what is due, and waits until more is. Returns whether the feed has no use any more.
    async fn round(&mut self) -> Result<bool, Error> {
        let (door, feed) = (self.door, self.feed);
        let (view, index) = door.broker.look(|rows| self.view(rows))?;
        let (view, subject) = (view?, self.notes.deliver_subject.clone());
        let subscribed = door.client.router.subscribed(subject.as_deref().unwrap_or("").as_bytes());
        let subscribed = pin!(subscribed.notified());
        self.admit();
        let is_served = view.available > 0 && self.serve(view.available).await?;
        if !is_served && self.pulls.iter().any(|it| it.ends_when_dry() && !it.is_synced) {
            self.pulls.iter_mut().for_each(|it| it.is_synced = true);
            return door.broker.snapshot().await.map(|_| false);
        }
        let due = self.review(&view).into_iter().chain(self.end_if_inactive().await?);
        let limit = self.config.inactive_threshold.filter(|_| self.id.is_none());
        let ends = limit.or(subject.is_none().then_some(LINGER)).map(|it| self.used + it);
        if self.pulls.is_empty() && ends.is_some_and(|it| it <= door.clock.now()) {
            lock(&feed.state).reader = None;
            return Ok(true);
        } else if is_served {
            tokio::task::yield_now().await;
            return Ok(false);
        }
        let due = due.chain(ends.filter(|_| self.pulls.is_empty())).min();
        let (due, keys) = (due.unwrap_or(door.clock.now() + LINGER), [view.key]);
        tokio::select! {
            () = feed.wake.notified() => {}
            () = door.broker.changed(&keys, index) => {}
            () = subscribed, if subject.is_some() => {}
            () = sleep_until(door.clock.instant(due).into()) => {}
        }
        Ok(false)
    }

    /// Takes in the new pulls, and drops those whose clients are gone.
    fn admit(&mut self) {
        let (client, now) = (&self.door.client, self.door.clock.now());
        let (arrivals, is_confirmed) = {
            let mut state = lock(&self.feed.state);
            (std::mem::take(&mut state.arrivals), std::mem::take(&mut state.is_confirmed))
        };
        if let Some(bytes) = self.asked.take_if(|_| is_confirmed) {
            self.unconfirmed -= bytes;
        }
        if !self.pulls.is_empty() || !arrivals.is_empty() {
            self.used = now;
        }
        if let Some(subject) = self.notes.deliver_subject.as_deref().map(str::as_bytes) {
            let is_own = self.id.is_none_or(|id| client.is_chosen(id));
            let is_bound = is_own && self.door.is_bound(&self.notes);
            self.unbound_since = (is_own && !is_bound).then(|| self.unbound_since.unwrap_or(now));
            self.pulls.retain(|pull| is_bound && pull.inbox == subject);
            if is_bound && self.pulls.is_empty() {
                let heartbeat = self.notes.idle_heartbeat.map(Duration::from_nanos);
                self.pulls.push_back(Pull::endless(subject, heartbeat, now));
                (self.unconfirmed, self.asked, self.used) = (0, None, now);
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
    }

    /// Shares messages among the pulls. Returns whether any was asked for.
    async fn serve(&mut self, available: u64) -> Result<bool, Error> {
        let (is_stalled, mut left) = (self.unconfirmed >= WINDOW, available);
        let share = available.div_ceil(self.pulls.len().max(1) as u64).min(MAX_FETCH.0);
        let mut shares = Vec::new();
        for (at, pull) in self.pulls.iter().enumerate() {
            if left > 0 && shares.len() < max_fetches() && !is_stalled && !pull.is_congested() {
                let most = pull.messages.min(share);
                shares.push((at, most, pull.bytes.unwrap_or(u64::MAX).min(MAX_FETCH.1)));
                left = left.saturating_sub(most);
            }
        }
        let fetched = self.fetch(&shares).await;
        // A reader's status is shown as before these messages or as after them, never in between.
        let feed = self.feed;
        let state = self.id.is_none().then(|| lock(&feed.state));
        let (mut served, mut outcome) = (Vec::new(), Ok(!shares.is_empty()));
        for (taken, ((at, ..), fetched)) in shares.into_iter().zip(fetched).enumerate() {
            let Some(mut pull) = self.pulls.remove(at - taken) else { continue };
            match fetched {
                Ok((deliveries, is_too_large)) => {
                    let is_limited = pull.bytes.is_some_and(|it| it <= MAX_FETCH.1);
                    deliveries.iter().for_each(|delivery| self.deliver(&mut pull, delivery));
                    let status = match (pull.messages, pull.bytes) {
                        (0, None | Some(0)) => continue,
                        (0, _) => "409 Batch Completed",
                        _ if is_too_large && is_limited => "409 Message Size Exceeds MaxBytes",
                        _ => "",
                    };
                    if !status.is_empty() {
                        self.door.client.status(&pull.inbox, &pull.unfinished(status));
                        continue;
                    }
                }
                Err(error) => outcome = Err(error),
            }
            served.push(pull);
        }
        state.into_iter().for_each(|mut state| state.show_progress());
        self.pulls.extend(served);
        if outcome.is_err() {
            self.pulls.retain(|it| it.expires.is_none_or(|it| it > self.door.clock.now()));
        }
        outcome
    }

    async fn fetch(
        &self,
        shares: &[(usize, u64, u64)],
    ) -> Vec<Result<(Vec<Delivery>, bool), Error>> {
        let consumer = &self.feed.consumer;
        if self.id.is_some() {
            let fetch = |&(_, most, max_bytes): &(usize, u64, u64)| async move {
                let op = ConsumerOp::Fetch { most: most as u32, max_bytes };
                let Reply::Fetched(all, is_too_large) = consumer.submit(op).await? else {
                    unreachable!("it was a fetch")
                };
                Ok((all, is_too_large))
            };
            return join_all(shares.iter().map(fetch)).await;
        }
        let read = |&(_, most, max_bytes): &(usize, u64, u64)| {
            let names = consumer.stream.name.len() + consumer.name.len();
            let (mut batch, mut state) =
                (Batch::new(most, max_bytes, names), lock(&self.feed.state));
            let gone = || missing(Kind::Consumer, &consumer.name);
            let (reader, _) = state.reader.as_mut().ok_or_else(gone)?;
            self.door.broker.local(|rows| reader.step(rows, &mut batch))??;
            Ok((batch.deliveries, batch.is_too_large))
        };
        shares.iter().map(read).collect()
    }

    fn flow_subject(&self) -> String {
        let consumer = &self.feed.consumer;
        format!(
            "$JS.FC.{}.{}.{}",
            self.door.client.router.rank, consumer.stream.name, consumer.name
        )
    }

    fn deliver(&mut self, pull: &mut Pull, delivery: &Delivery) {
        let (stream, name) = (&self.feed.consumer.stream.name, &self.feed.consumer.name);
        let ([a, b, c, d, e], it) = (delivery.numbers(), &delivery.message);
        let reply = format!("$JS.ACK.{stream}.{name}.{a}.{b}.{c}.{d}.{e}");
        let sized = self
            .notes
            .headers_only
            .then(|| it.headers_with(&[("Nats-Msg-Size", &it.payload.len())]));
        let sent = self.door.client.send(&Message {
            subject: &pull.inbox,
            alias: Some(it.subject.as_bytes()),
            reply: Some(reply.as_bytes()),
            headers: sized.as_ref().unwrap_or(&it.headers),
            payload: if sized.is_some() { b"" } else { &it.payload },
        });
        let size = delivery.wire_size(stream.len() + name.len());
        (pull.messages, pull.bytes) = (pull.messages - 1, pull.bytes.map(|it| it - size));
        (pull.has_had_any, pull.last_sent) = (true, self.door.clock.now());
        pull.congested = sent.congested;
        if self.notes.flow_control {
            self.unconfirmed += size;
            if self.unconfirmed >= WINDOW / 2 && self.asked.is_none() {
                let (reply, headers) =
                    (self.flow_subject(), b"NATS/1.0 100 FlowControl Request\r\n\r\n");
                let (subject, reply) = (&pull.inbox, Some(reply.as_bytes()));
                self.door.client.send(&Message { subject, reply, headers, ..Message::default() });
                self.asked = Some(self.unconfirmed);
            }
        }
    }

    /// Ends the pulls whose time is up, and sends heartbeats. Returns when that is next due.
    fn review(&mut self, view: &View) -> Option<Time> {
        let (client, now, (number, sequence)) =
            (&self.door.client, self.door.clock.now(), view.delivered);
        let stalled = (self.unconfirmed >= WINDOW).then(|| self.flow_subject());
        let is_push = self.notes.deliver_subject.is_some();
        self.pulls.retain_mut(|pull| {
            let is_dry = view.available == 0 && pull.ends_when_dry();
            let status = match pull.expires {
                None if is_dry => "404 No Messages".to_owned(),
                time if is_dry || time.is_some_and(|it| it <= now) => {
                    pull.unfinished("408 Request Timeout")
                }
                _ if pull.next_heartbeat().is_some_and(|it| it <= now) => {
                    let mut beat = "100 Idle Heartbeat".to_owned();
                    beat += &format!(
                        "\r\nNats-Last-Consumer: {number}\r\nNats-Last-Stream: {sequence}"
                    );
                    beat.extend(
                        stalled.iter().map(|it| format!("\r\nNats-Consumer-Stalled: {it}")),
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
        let next_touch = |touched: Time| threshold.map(|it| touched + (it / 3).max(PAUSE.1));
        if self.used > self.touched && next_touch(self.touched).is_some_and(|it| it <= now) {
            drop(self.feed.consumer.submit(ConsumerOp::Touch));
            self.touched = now;
        }
        let is_used = self.used > self.touched || !self.pulls.is_empty();
        let times = self.pulls.iter().flat_map(|pull| {
            [
                pull.expires,
                pull.next_heartbeat(),
                pull.congested.as_ref().filter(|_| view.available > 0).map(|_| now + PAUSE.1),
            ]
        });
        times.chain([next_touch(self.touched).filter(|_| is_used)]).flatten().min()
    }
}
