//! Links between nodes, shared by all their Raft groups: one stream in each direction.
//!
//! Each end first sends a greeting: the nonce of its current run (8), and the latest [`Mark`] that
//! it has seen from the other end, if any. After that, only the node that opened the stream sends.
//! Each frame has the sender's [`Mark`] and a series of envelopes. An envelope has the group's
//! secret (16), the incarnations of sender and recipient (8 each; 0 is any recipient), and a
//! [`Message`]. The frame ends with the sender's monotonic time in microseconds (8). Earlier
//! releases neither send nor read that.

use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
    time::Duration,
};

use aether_core::{
    PublicKey, Time,
    wire::{Reader, WireError, Writer},
};
use aether_mesh::{
    ByteCount, FrameReader, Node, Stream,
    identity::{peer_id, public_key},
};
use tokio::{
    sync::{OwnedSemaphorePermit, Semaphore, mpsc, oneshot},
    task::{AbortHandle, JoinSet},
};
use tokio_util::bytes::Bytes;

use super::{
    proto::{Mark, Message, lateness::Inflow},
    storage::encode,
    ticket::Secret,
};

/// The name of the streams.
pub(super) const STREAM: &str = "raft/1";
/// The maximum frame length: enough for a full append that ends with the longest command.
pub(super) const MAX_FRAME: usize = 16 << 20;
/// The size at which a frame is full.
const FULL_FRAME: usize = 256 << 10;
/// The maximum frames, and bytes, queued for a peer. Further frames are dropped.
const MAX_UNSENT: (usize, usize) = (1024, 2 * MAX_FRAME);
/// The delay before a link is opened again.
const RECONNECT: Duration = Duration::from_millis(200);
/// The time limit for opening a link. The connection to a dead node may take longer than this to
/// time out.
const OPEN_TIMEOUT: Duration = Duration::from_secs(3);
/// The time after which an unused link is closed.
const IDLE: Duration = Duration::from_secs(600);

/// A message with its group, sender and recipient.
#[derive(Debug)]
pub(super) struct Envelope {
    pub(super) group: Secret,
    pub(super) from: u64,
    pub(super) to: u64,
    pub(super) message: Message,
}

impl Envelope {
    pub(super) fn read(reader: &mut Reader<'_>) -> Result<Self, WireError> {
        let (group, from, to) = (Secret(reader.array()?), reader.u64()?, reader.u64()?);
        Ok(Self { group, from, to, message: Message::read(reader)? })
    }
}

/// A frame after the greeting.
#[derive(Debug)]
pub(super) struct Frame {
    pub(super) mark: Option<Mark>,
    pub(super) envelopes: Vec<Envelope>,
    /// The sender's time, unless it runs an earlier release.
    pub(super) sent: Option<Time>,
}

impl Frame {
    /// Decodes as much of a frame as is valid.
    pub(super) fn decode(bytes: &[u8]) -> Self {
        let mut reader = Reader::new(bytes);
        let mark = Mark::read(&mut reader).ok();
        let mut envelopes = Vec::new();
        loop {
            let rest = reader.clone().rest();
            let Ok(envelope) = Envelope::read(&mut reader) else {
                let sent = rest.try_into().ok().map(u64::from_be_bytes).map(Time::from_micros);
                return Self { mark, envelopes, sent };
            };
            envelopes.push(envelope);
        }
    }
}

/// The first frame that each end of a link sends.
#[derive(Clone, Copy, Debug)]
pub(super) struct Greeting {
    pub(super) nonce: u64,
    pub(super) seen: Option<Mark>,
}

impl Greeting {
    fn encode(&self) -> Bytes {
        let write = |writer: &mut Writer| {
            writer.u64(self.nonce);
            self.seen.iter().for_each(|mark| mark.write(writer));
        };
        encode(write).into()
    }

    async fn receive(reader: &mut FrameReader) -> Option<Self> {
        let bytes = reader.next().await.ok()??;
        let mut reader = Reader::new(&bytes);
        Some(Self { nonce: reader.u64().ok()?, seen: Mark::read(&mut reader).ok() })
    }
}

/// An event from a link to the host.
#[derive(Debug)]
pub(super) enum Event {
    /// A peer has sent its greeting on an outgoing link. The link sends nothing until `proceed` is
    /// signalled.
    Greeted { peer: PublicKey, greeting: Greeting, proceed: oneshot::Sender<()> },
    /// A received frame. Dropping the permit frees its buffer capacity.
    Frame { peer: PublicKey, greeting: Greeting, bytes: Bytes, _permit: OwnedSemaphorePermit },
}

/// The host's end of an outgoing link.
#[derive(Debug)]
struct Outbound {
    frames: mpsc::Sender<Bytes>,
    unsent: Arc<AtomicUsize>,
    task: AbortHandle,
    /// The nonce from the peer's greeting, which identifies the peer's current run.
    nonce: Option<u64>,
    opened: Time,
    used: Time,
}

impl Drop for Outbound {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// The host's end of an incoming link.
#[derive(Debug)]
struct Inbound {
    task: AbortHandle,
    received: ByteCount,
    inflow: Inflow,
}

/// The host's links.
#[derive(Debug)]
pub(super) struct Links {
    node: Node,
    events: mpsc::Sender<Event>,
    tasks: JoinSet<Option<()>>,
    inbound: BTreeMap<PublicKey, Inbound>,
    outbound: BTreeMap<PublicKey, Outbound>,
    /// The envelopes of this round, for each peer.
    pending: BTreeMap<PublicKey, Vec<Vec<u8>>>,
}

impl Links {
    pub(super) fn new(node: Node, events: mpsc::Sender<Event>) -> Self {
        let (inbound, outbound, pending) = (BTreeMap::new(), BTreeMap::new(), BTreeMap::new());
        Self { node, events, tasks: JoinSet::new(), inbound, outbound, pending }
    }

    /// Queues a message for the next flush.
    pub(super) fn send(
        &mut self,
        peer: PublicKey,
        Envelope { group, from, to, message }: Envelope,
    ) {
        let bytes = encode(|writer| message.write(writer.array(&group.0).u64(from).u64(to)));
        self.pending.entry(peer).or_default().push(bytes);
    }

    /// Hands the queued messages to their links, which are opened as needed. Messages that don't
    /// fit in a link's queue are dropped.
    pub(super) fn flush(&mut self, now: Time, mark: &Mark, greet: impl Fn(&PublicKey) -> Greeting) {
        for (peer, envelopes) in std::mem::take(&mut self.pending) {
            let is_usable = |it: &Outbound| !it.frames.is_closed() || now < it.opened + RECONNECT;
            if !self.outbound.get(&peer).is_some_and(is_usable) {
                let link = self.open(peer, greet(&peer), now);
                self.outbound.insert(peer, link);
            }
            let Some(link) = self.outbound.get_mut(&peer) else { continue };
            link.used = now;
            let mut envelopes = envelopes.into_iter().peekable();
            while envelopes.peek().is_some() {
                let mut frame = encode(|writer| mark.write(writer));
                while let Some(envelope) = envelopes.next_if(|_| frame.len() < FULL_FRAME) {
                    frame.extend_from_slice(&envelope);
                }
                frame.extend_from_slice(&now.as_micros().to_be_bytes());
                let len = frame.len();
                let has_room = link.unsent.fetch_add(len, Relaxed) <= MAX_UNSENT.1;
                if !has_room || link.frames.try_send(frame.into()).is_err() {
                    link.unsent.fetch_sub(len, Relaxed);
                }
            }
        }
    }

    fn open(&mut self, peer: PublicKey, greeting: Greeting, now: Time) -> Outbound {
        let (frames, queue) = mpsc::channel::<Bytes>(MAX_UNSENT.0);
        let (node, events) = (self.node.clone(), self.events.clone());
        let unsent = Arc::new(AtomicUsize::new(0));
        let queued = Arc::clone(&unsent);
        let task = self.tasks.spawn(async move {
            let opening = async {
                let stream = node.open_stream(peer_id(&peer), STREAM).await.ok()?;
                let (mut writer, mut reader) = stream.into_frames(MAX_FRAME);
                writer.send(greeting.encode()).await.ok()?;
                Some((Greeting::receive(&mut reader).await?, writer, reader))
            };
            let opened = tokio::time::timeout(OPEN_TIMEOUT, Box::pin(opening)).await;
            let (greeting, writer, mut reader) = opened.ok()??;
            let (proceed, checked) = oneshot::channel();
            events.send(Event::Greeted { peer, greeting, proceed }).await.ok()?;
            checked.await.ok()?;
            let writing = writer.forward(queue, |frame| {
                queued.fetch_sub(frame.len(), Relaxed);
                frame
            });
            tokio::select! {
                result = writing => result.ok(),
                _ = reader.next() => None,
            }
        });
        Outbound { frames, unsent, task, nonce: None, opened: now, used: now }
    }

    /// Accepts a peer's link, replacing its previous link.
    pub(super) fn accept(&mut self, stream: Stream, greet: impl Fn(&PublicKey) -> Greeting) {
        let Some(peer) = public_key(&stream.peer()) else { return };
        let (own, events) = (greet(&peer), self.events.clone());
        let node = self.node.clone();
        let (mut writer, mut reader) = stream.into_frames(MAX_FRAME);
        let received = reader.received();
        let task = self.tasks.spawn(async move {
            writer.send(own.encode()).await.ok()?;
            let greeting = Greeting::receive(&mut reader).await?;
            let capacity = Arc::new(Semaphore::new(2 * MAX_FRAME));
            let mut has_warned = false;
            loop {
                let bytes = reader.next().await.ok()??;
                // In a closed mesh, a read-only peer is ignored even if it knows a group's secret.
                if !node.may_write(&peer_id(&peer)) {
                    if !std::mem::replace(&mut has_warned, true) {
                        let peer = peer_id(&peer);
                        tracing::warn!(%peer, "ignoring Raft messages: the peer is not a writer");
                    }
                    continue;
                }
                let len = u32::try_from(bytes.len()).ok()?;
                let _permit = Arc::clone(&capacity).acquire_many_owned(len).await.ok()?;
                events.send(Event::Frame { peer, greeting, bytes, _permit }).await.ok()?;
            }
        });
        let link = Inbound { task, received, inflow: Inflow::default() };
        if let Some(earlier) = self.inbound.insert(peer, link) {
            earlier.task.abort();
        }
    }

    /// Notes the arrival of a frame that was `sent` at a time of the peer's.
    pub(super) fn on_frame(&mut self, now: Time, peer: &PublicKey, sent: Time) {
        if let Some(link) = self.inbound.get_mut(peer) {
            link.inflow.on_frame(now, sent);
        }
    }

    /// Returns what has arrived from a peer, as of the last tick.
    pub(super) fn inflow(&self, peer: &PublicKey) -> Option<&Inflow> {
        self.inbound.get(peer).map(|link| &link.inflow)
    }

    /// Records the nonce of a peer's current run. If the peer has restarted, the old link is dead,
    /// even if its connection still looks open.
    pub(super) fn on_greeting(&mut self, peer: &PublicKey, nonce: u64, is_outbound: bool) {
        let Some(link) = self.outbound.get_mut(peer) else { return };
        if is_outbound {
            link.nonce = Some(nonce);
        } else if link.nonce.is_some_and(|known| known != nonce) {
            self.outbound.remove(peer);
        }
    }

    /// Closes all links, and drops their unsent frames.
    pub(super) fn reset(&mut self) {
        self.tasks.abort_all();
        self.outbound.clear();
        self.pending.clear();
    }

    /// Forgets the links that have ended, closes idle ones, and notes on which bytes have arrived.
    pub(super) fn on_tick(&mut self, now: Time) {
        while self.tasks.try_join_next().is_some() {}
        self.inbound.retain(|_, link| !link.task.is_finished());
        self.inbound.values_mut().for_each(|link| link.inflow.on_count(now, link.received.get()));
        self.outbound.retain(|_, link| now < link.used + IDLE);
    }
}
