//! The topics driver: owns the outbox and the inbox, signs and verifies.
//!
//! It runs as a separate task, so that signing and hashing never stall the swarm. Handles send
//! requests over a bounded queue. Its commands go to the network driver's queue, which is always
//! drained.

mod carrying;
mod delivery;
mod early;
mod inspection;
mod undelivered;

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    sync::{Arc, Weak},
    time::Duration,
};

use aether_core::{BlobId, MeshId, Protocol as _, PublicKey, SecretKey, Time};
use bytes::Bytes;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, oneshot, watch};

pub(crate) use self::{
    carrying::CARRY_LEASE,
    delivery::{ClientId, Delivery, Echo, Subscriber},
    undelivered::{Pull, TopicBacklog, Undelivered},
};
use self::{
    delivery::{Batch, EchoBuffer, has_echo},
    early::{EarlyMessages, SUBSCRIBE_WINDOW},
    inspection::{Counts, Recordings},
};
pub use self::{
    inspection::{Arrival, Arrivals, Hop, TopicStatus},
    undelivered::Unsent,
};
use super::{
    OWN_TOPICS,
    proto::{
        envelope::{Envelope, Header, MAX_PAYLOAD},
        inbox::{self, Inbox},
        outbox::{self, Outbox},
    },
};
use crate::{
    common::{clock::Clock, proto::gossip::TopicId},
    driver::{self, Command, DriverContext},
    link::proto::Frame,
    metrics::{Metrics, Reason, raise},
};

/// Interval at which unused topics are left and gauges are updated.
const TICK: Duration = Duration::from_millis(500);
/// Time for which an unused topic stays joined after a publish. This lets neighbours request
/// repairs, and lets envelopes that had no subscriber be retried.
const REPAIR_WINDOW: Duration = Duration::from_secs(5);

/// The node's settings that concern the topics driver.
pub(crate) struct Config {
    pub(crate) inbox: inbox::Config,
    pub(crate) outbox: outbox::Config,
    pub(crate) max_topics: usize,
    pub(crate) max_outbox: usize,
}

/// A request from a handle to the topics driver.
#[derive(Debug)]
pub(crate) enum Request {
    Open {
        name: String,
        reply: oneshot::Sender<Result<Arc<Shared>, TooManyTopics>>,
    },
    Subscribe {
        topic: TopicId,
        subscriber: Subscriber,
    },
    Publish(Publish),
    Names {
        reply: oneshot::Sender<Vec<String>>,
    },
    Statuses {
        reply: oneshot::Sender<Vec<TopicStatus>>,
    },
    Arrivals {
        name: String,
        reply: oneshot::Sender<Arrivals>,
    },
    /// Sends queued messages until neighbours have acknowledged them or the deadline passes, and
    /// replies with those that remain undelivered.
    Flush {
        until: Time,
        reply: oneshot::Sender<Undelivered>,
    },
}

/// An event for the topics driver.
#[derive(Debug)]
pub(crate) enum TopicsEvent {
    Gossip { topic: TopicId, id: [u8; 20], from: PublicKey, bytes: Bytes },
    Frame { from: PublicKey, frame: Frame },
    Neighbour { topic: TopicId, peer: PublicKey },
    NotNeighbour { topic: TopicId, peer: PublicKey },
    Left { peer: PublicKey },
    Carry { topic: TopicId },
    Ring { topic: TopicId, is_ring: bool },
    Readers { topic: TopicId, count: usize },
    Handed { topic: TopicId, number: u64, outcome: Outcome },
}

/// The result of publishing an envelope.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Outcome {
    /// Queued for this many neighbours.
    Handed { neighbours: usize },
    /// No neighbour subscribes to the topic; retry when one does.
    NoReaders,
    /// All neighbours' queues are full; they will request the envelope through repair.
    Full,
}

/// The node has reached its topic limit.
#[derive(Clone, Copy, Debug)]
pub(crate) struct TooManyTopics {
    pub(crate) max: usize,
}

/// State shared by all handles of a topic. The topic is left once the last is dropped.
#[derive(Debug)]
pub(crate) struct Shared {
    pub(crate) id: TopicId,
    pub(crate) name: String,
    /// The outbox's budget in bytes.
    pub(crate) quota: Arc<Semaphore>,
    /// The last known number of subscribed neighbours.
    pub(crate) readers: watch::Sender<usize>,
}

#[derive(Debug)]
pub(crate) struct Publish {
    /// Keeps the topic open until this request is handled, even if its last handle is dropped.
    pub(crate) topic: Arc<Shared>,
    pub(crate) message: Bytes,
    pub(crate) express: bool,
    pub(crate) permit: OwnedSemaphorePermit,
    pub(crate) handed: oneshot::Sender<usize>,
    /// The referenced blob, for a large message.
    pub(crate) large: Option<BlobId>,
    /// The publishing client, if several share the node.
    pub(crate) client: Option<ClientId>,
}

pub(crate) struct TopicsDriver {
    pub(crate) mesh: MeshId,
    pub(crate) key: SecretKey,
    pub(crate) incarnation: u64,
    pub(crate) clock: Clock,
    pub(crate) metrics: Metrics,
    pub(crate) inbox: Inbox,
    pub(crate) outbox: Outbox,
    pub(crate) network: mpsc::Sender<Command>,
    pub(crate) max_topics: usize,
    pub(crate) max_outbox: usize,
    open: BTreeMap<TopicId, OpenTopic>,
    recordings: Recordings,
    next_tick: Time,
    flush: Option<(Time, oneshot::Sender<Undelivered>)>,
    commands: Vec<Command>,
}

#[derive(Debug)]
struct OpenTopic {
    shared: Weak<Shared>,
    name: String,
    subscribers: Vec<Subscriber>,
    /// Messages for the first subscription, for as long as one is expected.
    early: Option<EarlyMessages>,
    /// Local messages not yet echoed to local subscriptions.
    echo: EchoBuffer,
    /// Messages in the outbox, with their share of its quota.
    waiting: VecDeque<(OwnedSemaphorePermit, PendingMessage)>,
    /// Messages passed to the network driver, by envelope number.
    handing: BTreeMap<u64, Vec<PendingMessage>>,
    /// Large messages recently announced to neighbours.
    pulls: VecDeque<Pull>,
    /// Envelopes that will be retried, because no neighbour was subscribed when they were sent.
    unsent: VecDeque<(u64, Bytes)>,
    /// The sequence numbers of the envelopes being retried, until gossipsub accepts them. The
    /// outbox no longer counts these envelopes.
    retrying: BTreeSet<u64>,
    /// End of the period in which neighbours may request repairs of local messages.
    repair_until: Time,
    /// When the topic last got a first handle.
    opened: Time,
    readers: usize,
    counts: Counts,
}

/// A locally published message that hasn't been handed to neighbours yet.
#[derive(Debug)]
struct PendingMessage {
    /// Completes the message's receipt.
    handed: oneshot::Sender<usize>,
    large: Option<BlobId>,
    /// Whether a local subscription receives the message.
    is_echoed: bool,
}

impl TopicsDriver {
    pub(crate) fn new(config: Config, common: &DriverContext, metrics: Metrics) -> Self {
        let me = common.key.public();
        Self {
            inbox: Inbox::new(config.inbox, me, common.incarnation, driver::seed()),
            outbox: Outbox::new(config.outbox),
            mesh: common.mesh,
            key: common.key.clone(),
            incarnation: common.incarnation,
            clock: common.clock,
            metrics,
            network: common.network.clone(),
            max_topics: config.max_topics,
            max_outbox: config.max_outbox,
            open: BTreeMap::new(),
            recordings: Recordings::default(),
            next_tick: Time::ZERO,
            flush: None,
            commands: Vec::new(),
        }
    }

    /// Runs until the network driver stops or all handles are dropped.
    pub(crate) async fn run(
        mut self,
        mut requests: mpsc::Receiver<Request>,
        mut events: mpsc::Receiver<TopicsEvent>,
    ) {
        let (mut request_batch, mut event_batch) = (Vec::new(), Vec::new());
        loop {
            let flush = self.flush.as_ref().map(|(until, _)| *until);
            let wake = [self.inbox.poll_timeout(), self.outbox.poll_timeout(), flush];
            let wake = wake.into_iter().flatten().chain([self.next_tick]).min();
            tokio::select! {
                received = events.recv_many(&mut event_batch, 64) => {
                    if received == 0 {
                        break;
                    }
                    for event in event_batch.drain(..) {
                        self.on_event(event);
                    }
                }
                received = requests.recv_many(&mut request_batch, 256) => {
                    if received == 0 {
                        break;
                    }
                    for request in request_batch.drain(..) {
                        self.on_request(request);
                    }
                }
                () = self.clock.sleep_until(wake) => self.on_timeout(),
            }
            self.deliver_echoes();
            if driver::flush(&self.network, &mut self.commands).await.is_err() {
                return;
            }
            self.check_flush();
        }
    }

    fn on_request(&mut self, request: Request) {
        match request {
            Request::Open { name, reply } => {
                let _ = reply.send(self.open(name));
            }
            Request::Subscribe { topic, subscriber } => {
                // The new subscriber must not receive earlier local messages.
                self.deliver_echoes();
                if let Some(open) = self.open.get_mut(&topic) {
                    for early in open.early.take().unwrap_or_default().into_deliveries() {
                        subscriber.deliver(&early.batch, early.missed, &self.metrics);
                    }
                    open.subscribers.push(subscriber);
                }
            }
            Request::Publish(publish) => self.publish(publish),
            Request::Names { reply } => {
                let joined = self.open.values().filter(|open| open.is_joined());
                let _ = reply.send(joined.map(|open| open.name.clone()).collect());
            }
            Request::Statuses { reply } => drop(reply.send(self.statuses())),
            Request::Arrivals { name, reply } => drop(reply.send(self.arrivals(&name))),
            Request::Flush { until, reply } => self.flush = Some((until, reply)),
        }
    }

    fn open(&mut self, name: String) -> Result<Arc<Shared>, TooManyTopics> {
        let id = TopicId::new(&self.mesh, &name);
        if let Some(shared) = self.open.get(&id).and_then(|open| open.shared.upgrade()) {
            return Ok(shared);
        }
        // A topic whose last handle was just dropped is reused as is.
        let known = self.open.contains_key(&id);
        let is_own = |name: &str| name.starts_with(OWN_TOPICS);
        let count = |open: &BTreeMap<TopicId, OpenTopic>| {
            open.values().filter(|open| !is_own(&open.name)).count()
        };
        if !known && !is_own(&name) && count(&self.open) >= self.max_topics {
            self.leave_unused(Time::MAX);
            if count(&self.open) >= self.max_topics && !self.leave_oldest_unread() {
                return Err(TooManyTopics { max: self.max_topics });
            }
        }
        let readers = self.open.get(&id).map_or(0, |open| open.readers);
        let shared = Arc::new(Shared {
            id,
            name: name.clone(),
            quota: Arc::new(Semaphore::new(self.max_outbox)),
            readers: watch::Sender::new(readers),
        });
        if let Some(open) = self.open.get_mut(&id) {
            open.name = name;
            open.shared = Arc::downgrade(&shared);
            open.opened = self.clock.now();
            return Ok(shared);
        }
        tracing::debug!(name, ?id, "joined a topic");
        self.join(id, name, Arc::downgrade(&shared));
        Ok(shared)
    }

    fn join(&mut self, id: TopicId, name: String, shared: Weak<Shared>) {
        let is_everyones = name.starts_with(OWN_TOPICS);
        let open = OpenTopic {
            shared,
            name,
            subscribers: Vec::new(),
            early: Some(EarlyMessages::default()),
            echo: EchoBuffer::default(),
            waiting: VecDeque::new(),
            handing: BTreeMap::new(),
            pulls: VecDeque::new(),
            unsent: VecDeque::new(),
            retrying: BTreeSet::new(),
            repair_until: Time::ZERO,
            opened: self.clock.now(),
            readers: 0,
            counts: Counts::default(),
        };
        self.open.insert(id, open);
        self.drive_outbox(outbox::Input::Open { topic: id });
        self.drive_inbox(inbox::Input::Subscribe { topic: id, wall: Clock::wall_millis() });
        self.commands.push(Command::Join { topic: id, is_everyones });
    }

    fn publish(&mut self, publish: Publish) {
        let Publish { topic, message, express, permit, handed, large, client } = publish;
        let topic = topic.id;
        let Some(open) = self.open.get_mut(&topic) else { return };
        open.counts.published += 1;
        // The topic was joined for publishing, so a later subscription starts from its own time.
        open.early = None;
        let is_echoed = has_echo(&open.subscribers, client.as_ref());
        open.waiting.push_back((permit, PendingMessage { handed, large, is_echoed }));
        if is_echoed {
            if open.echo.needs_flush(&message, client.as_ref()) {
                let me = (self.key.public(), self.incarnation);
                open.echo.deliver(me, &mut open.subscribers, &self.metrics);
            }
            open.echo.add(self.outbox.published(&topic) + 1, message.clone(), client);
        }
        self.drive_outbox(outbox::Input::Publish { topic, message, express });
        self.trim_outbox(&topic);
    }

    /// Echoes local messages to the subscriptions that enabled it, without waiting for neighbours.
    fn deliver_echoes(&mut self) {
        let me = (self.key.public(), self.incarnation);
        for open in self.open.values_mut() {
            open.echo.deliver(me, &mut open.subscribers, &self.metrics);
        }
    }

    /// Drops the oldest queued messages while a topic has only local readers, so that publishers
    /// don't block. The newest are retained for future neighbours.
    fn trim_outbox(&mut self, topic: &TopicId) {
        let Some(open) = self.open.get_mut(topic) else { return };
        if open.readers > 0 || !has_echo(&open.subscribers, None) {
            return;
        }
        // Leave capacity for a message of the maximum size.
        let gone = self.outbox.forget_oldest(topic, self.max_outbox.saturating_sub(MAX_PAYLOAD));
        for (_, pending) in open.waiting.drain(..gone.min(open.waiting.len())) {
            let _ = pending.handed.send(0);
        }
    }

    fn on_event(&mut self, event: TopicsEvent) {
        match event {
            TopicsEvent::Gossip { topic, id, from, bytes } => {
                let wall = Clock::wall_millis();
                self.drive_inbox(inbox::Input::Gossip { topic, id, from, bytes, wall });
            }
            TopicsEvent::Frame { from, frame } => match frame {
                Frame::Tips(tips) => self.drive_inbox(inbox::Input::Tips { from, tips }),
                Frame::Want(want) => self.drive_inbox(inbox::Input::Want { from, want }),
                Frame::Have(have) => {
                    self.drive_inbox(inbox::Input::Have { from, have, wall: Clock::wall_millis() });
                }
                Frame::Roster(_)
                | Frame::Exchange(_)
                | Frame::Services(_)
                | Frame::Access(_)
                | Frame::Blobs(_) => {}
            },
            TopicsEvent::Neighbour { topic, peer } => {
                self.outbox.set_reporting(&topic, peer, true);
                self.drive_inbox(inbox::Input::Neighbour { topic, peer });
            }
            TopicsEvent::NotNeighbour { topic, peer } => {
                self.outbox.set_reporting(&topic, peer, false);
                self.drive_inbox(inbox::Input::NotNeighbour { topic, peer });
            }
            TopicsEvent::Left { peer } => {
                self.drive_inbox(inbox::Input::Left { peer });
                self.drive_outbox(outbox::Input::Left { peer });
            }
            TopicsEvent::Carry { topic } => self.carry(topic),
            TopicsEvent::Ring { topic, is_ring } => self.inbox.set_ring(&topic, is_ring),
            TopicsEvent::Readers { topic, count } => self.on_readers(topic, count),
            TopicsEvent::Handed { topic, number, outcome } => {
                self.on_handed(topic, number, outcome);
            }
        }
    }

    fn on_readers(&mut self, topic: TopicId, count: usize) {
        if let Some(open) = self.open.get_mut(&topic) {
            open.readers = count;
            if let Some(shared) = open.shared.upgrade() {
                shared.readers.send_replace(count);
            }
        }
        self.retry_unsent();
        self.drive_outbox(outbox::Input::Readers { topic, count });
    }

    /// Retries the envelopes that had no subscriber, on topics that have one now.
    fn retry_unsent(&mut self) {
        for (topic, open) in self.open.iter_mut().filter(|(_, open)| open.readers > 0) {
            for (number, envelope) in open.unsent.drain(..) {
                self.commands.push(Command::Publish { topic: *topic, number, envelope });
            }
        }
    }

    fn on_handed(&mut self, topic: TopicId, number: u64, outcome: Outcome) {
        let Some(open) = self.open.get_mut(&topic) else {
            return self.drive_outbox(outbox::Input::Handed { topic });
        };
        let counted = !open.retrying.remove(&number);
        let neighbours = match outcome {
            Outcome::Handed { neighbours } => Some(neighbours),
            // Neighbours that missed the envelope will request it after the next exchange of stream
            // positions.
            Outcome::Full => Some(0),
            // The last subscriber left between signing and publishing. The envelope is resent
            // unchanged when the next subscriber arrives.
            Outcome::NoReaders => {
                let envelope = self.inbox.recent(&topic, &self.key.public(), number);
                match envelope {
                    Some(envelope) => {
                        open.retrying.insert(number);
                        open.unsent.push_back((number, envelope.bytes().clone()));
                        None
                    }
                    None => Some(0),
                }
            }
        };
        if let Some(neighbours) = neighbours {
            let now = self.clock.now();
            for PendingMessage { handed, large, .. } in
                open.handing.remove(&number).into_iter().flatten()
            {
                Pull::record(&mut open.pulls, large, neighbours, now);
                let _ = handed.send(neighbours);
            }
        }
        if counted {
            self.drive_outbox(outbox::Input::Handed { topic });
        }
    }

    fn on_timeout(&mut self) {
        let now = self.clock.now();
        if self.inbox.poll_timeout().is_some_and(|at| at <= now) {
            self.drive_inbox(inbox::Input::Timeout);
        }
        if self.outbox.poll_timeout().is_some_and(|at| at <= now) {
            self.drive_outbox(outbox::Input::Timeout);
        }
        if now >= self.next_tick {
            self.next_tick = now + TICK;
            self.leave_unused(now);
            self.recordings.expire(now);
            for open in self.open.values_mut().filter(|open| open.opened + SUBSCRIBE_WINDOW <= now)
            {
                open.early = None;
            }
            // Retry on every tick: while a subscriber's connection is being replaced, gossipsub
            // briefly sees no subscriber, but this driver gets no event.
            self.retry_unsent();
            for topic in self.open.keys().copied().collect::<Vec<_>>() {
                self.trim_outbox(&topic);
            }
            self.set_metrics();
        }
    }

    fn leave_unused(&mut self, now: Time) {
        let is_unused =
            |open: &OpenTopic| open.shared.strong_count() == 0 && open.waiting.is_empty();
        let unused =
            self.open.iter().filter(|(_, open)| is_unused(open) && open.repair_until <= now);
        let unused: Vec<TopicId> = unused.map(|(topic, _)| *topic).collect();
        for topic in unused {
            self.leave(topic);
        }
    }

    /// Makes room by leaving the oldest topic that is open only for messages that nobody reads.
    /// Returns whether there was one.
    fn leave_oldest_unread(&mut self) -> bool {
        let is_unread = |open: &OpenTopic| {
            open.shared.strong_count() == 0
                && open.readers == 0
                && !open.name.starts_with(OWN_TOPICS)
        };
        let unread = self.open.iter_mut().filter(|(_, open)| is_unread(open));
        let Some((&topic, open)) = unread.min_by_key(|(_, open)| open.opened) else { return false };
        tracing::warn!(
            "too many topics: dropping {} unsent messages of {:?}, which no node subscribes to",
            open.waiting.len(),
            open.name
        );
        for (_, pending) in open.waiting.drain(..) {
            let _ = pending.handed.send(0);
        }
        self.leave(topic);
        true
    }

    fn leave(&mut self, topic: TopicId) {
        tracing::debug!(?topic, "left a topic");
        self.open.remove(&topic);
        self.drive_outbox(outbox::Input::Close { topic });
        self.drive_inbox(inbox::Input::Unsubscribe { topic });
        self.commands.push(Command::Leave { topic });
    }

    fn check_flush(&mut self) {
        let Some((until, _)) = &self.flush else { return };
        let now = self.clock.now();
        if now < *until && self.open.iter().any(|(topic, open)| self.is_sending(topic, open, now)) {
            return;
        }
        if let Some((_, reply)) = self.flush.take() {
            let _ = reply.send(self.undelivered());
        }
    }

    #[tracing::instrument(level = "trace", skip_all)]
    fn drive_outbox(&mut self, input: outbox::Input) {
        self.outbox.handle(self.clock.now(), input);
        while let Some(output) = self.outbox.poll_output() {
            let outbox::Output::Seal { topic, number, first, count, payload } = output;
            let header =
                Header { incarnation: self.incarnation, number, first, time: Clock::wall_millis() };
            let envelope = Envelope::seal(&self.key, &self.mesh, &topic, header, &payload);
            if let Some(open) = self.open.get_mut(&topic) {
                let count = usize::try_from(count).unwrap_or(usize::MAX);
                let sealed = open.waiting.drain(..count.min(open.waiting.len()));
                // Dropping the permits releases their quota.
                let waiting = sealed.map(|(_, pending)| pending).collect();
                open.handing.insert(number, waiting);
                open.repair_until = self.clock.now() + REPAIR_WINDOW;
            }
            self.metrics.sealed.inc();
            self.metrics.published.inc_by(count);
            self.recordings.record(&topic, &envelope, Hop::Published);
            let bytes = envelope.bytes().clone();
            self.inbox.handle(self.clock.now(), inbox::Input::Published { topic, envelope });
            self.commands.push(Command::Publish { topic, number, envelope: bytes });
        }
    }

    #[tracing::instrument(level = "trace", skip_all)]
    fn drive_inbox(&mut self, input: inbox::Input) {
        let mut inputs = VecDeque::from([input]);
        while let Some(input) = inputs.pop_front() {
            self.feed_inbox(input);
            while let Some(output) = self.inbox.poll_output() {
                if let Some(answer) = self.on_inbox_output(output) {
                    inputs.push_back(answer);
                }
            }
        }
    }

    /// Passes an input to the inbox. If that makes it accept an envelope of a topic that is being
    /// recorded, records the envelope. One that fills a gap is reported to the network. Forgeries,
    /// copies and replays so stay out of both.
    fn feed_inbox(&mut self, input: inbox::Input) {
        let is_repair = |origin: &inbox::Origin| matches!(origin, inbox::Origin::Link { .. });
        let candidate = match &input {
            inbox::Input::Verified { topic, envelope, origin, .. }
                if (is_repair(origin) || self.recordings.is_on(topic))
                    && !self.has_accepted(topic, envelope) =>
            {
                Some((*topic, envelope.clone(), *origin))
            }
            _ => None,
        };
        self.inbox.handle(self.clock.now(), input);
        if let Some((topic, envelope, origin)) = candidate
            && self.has_accepted(&topic, &envelope)
        {
            self.recordings.record(&topic, &envelope, origin.into());
            if is_repair(&origin) {
                self.commands.push(Command::Repaired { topic, envelope: envelope.bytes().clone() });
            }
        }
    }

    fn on_inbox_output(&mut self, output: inbox::Output) -> Option<inbox::Input> {
        match output {
            inbox::Output::Verify { topic, envelope, origin } => {
                let start = self.clock.now();
                let valid = envelope.verify(&self.mesh, &topic).is_ok();
                let took = self.clock.now().since(start);
                self.metrics.verify_seconds.observe(took.as_secs_f64());
                return Some(inbox::Input::Verified { topic, envelope, origin, valid });
            }
            inbox::Output::Verdict { id, from, verdict } => {
                self.commands.push(Command::Verdict { id, from, verdict });
            }
            inbox::Output::Deliver { topic, envelope, missed } => {
                if let Some(open) = self.open.get_mut(&topic) {
                    open.counts.received += envelope.count;
                    open.counts.missed = open.counts.missed.saturating_add(missed);
                    let (batch, metrics) = (Batch::from(&envelope), &self.metrics);
                    open.subscribers.retain(|reader| reader.deliver(&batch, missed, metrics));
                    if let Some(early) = &mut open.early {
                        early.keep(Delivery { batch, missed });
                    }
                }
            }
            inbox::Output::Send { to, frame: tips @ Frame::Tips(_) } => {
                self.commands.push(Command::Post { to, frame: tips.encode() });
            }
            inbox::Output::Send { to, frame } => {
                self.commands.push(Command::Send { to, frame: frame.encode() })
            }
            inbox::Output::Progress { topic, peer, next } => {
                self.drive_outbox(outbox::Input::Progress { topic, peer, next });
            }
            inbox::Output::Clock { author, ahead } => {
                self.commands.push(Command::Clock { peer: author, ahead });
            }
            inbox::Output::Penalize { peer, fault } => {
                self.commands.push(Command::Penalize { peer, fault });
            }
        }
        None
    }

    fn set_metrics(&self) {
        let (metrics, stats) = (&self.metrics, self.inbox.stats());
        raise(&metrics.delivered_envelopes, stats.delivered);
        raise(&metrics.delivered_messages, stats.messages);
        raise(&metrics.repaired, stats.repaired);
        raise(&metrics.served, stats.served);
        raise(&metrics.missed, stats.missed);
        let refused = [
            ("duplicate", stats.duplicate),
            ("stale", stats.stale),
            ("forged", stats.forged),
            ("malformed", stats.malformed),
            ("newer", stats.newer),
        ];
        for (reason, count) in refused {
            raise(&metrics.refused.get_or_create(&Reason { reason }), count);
        }
        let gauge = |bytes: usize| i64::try_from(bytes).unwrap_or(i64::MAX);
        metrics.inbox_bytes.set(gauge(self.inbox.bytes()));
        let waiting = self.open.keys().map(|topic| self.outbox.waiting_bytes(topic)).sum();
        metrics.outbox_bytes.set(gauge(waiting));
    }
}
