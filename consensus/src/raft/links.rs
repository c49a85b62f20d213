//! Links between nodes, shared by all their Raft groups: one in each direction.
//!
//! A link has a main stream, and a second one for large messages, which is bulk data to the mesh.
//! It delivers each group's messages in order, but for those that the [`backlog`] lets overtake.

mod backlog;
mod frame;
mod receiving;
mod sending;
mod transfers;

use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
    time::Duration,
};

use aether_core::{PublicKey, Time};
use aether_mesh::{ByteCount, Node, Stream, identity::public_key};
use aether_task::JoinSet;
use tokio::{
    sync::{OwnedSemaphorePermit, mpsc, oneshot},
    task::AbortHandle,
};

pub(super) use self::{
    frame::{Envelope, Frame, Greeting},
    transfers::Transfers,
};
use self::{
    receiving::Receiving,
    sending::{Encoded, Outgoing, Sending},
};
use super::{
    proto::{Mark, lateness::Inflow},
    storage::encode,
};

/// The names of the two streams.
pub(super) const STREAM: &str = "raft/1";
pub(super) const LARGE_STREAM: &str = "raft/large/1";
/// The maximum frame length: enough for a full append that ends with the longest command.
pub(super) const MAX_FRAME: usize = 16 << 20;
/// The size at which a frame is full.
const FULL_FRAME: usize = 256 << 10;
/// The most that is queued for a peer. Further frames are dropped.
const MAX_UNSENT_FRAMES: usize = 1024;
const MAX_UNSENT_BYTES: usize = 2 * MAX_FRAME;
/// The delay before a link is opened again.
const RECONNECT: Duration = Duration::from_millis(200);
/// The time after which an unused link is closed.
const IDLE: Duration = Duration::from_secs(600);

/// An event from a link to the host.
#[derive(Debug)]
pub(super) enum Event {
    /// A peer has sent its greeting on an outgoing link. The link sends nothing until `proceed` is
    /// signalled.
    Greeted { peer: PublicKey, greeting: Greeting, proceed: oneshot::Sender<()> },
    /// A received frame. Dropping the permit frees its buffer capacity.
    Frame { peer: PublicKey, greeting: Greeting, frame: Frame, _permit: OwnedSemaphorePermit },
}

/// The host's end of an outgoing link.
#[derive(Debug)]
struct Outbound {
    frames: mpsc::Sender<Outgoing>,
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
    /// Hands the second stream to the task.
    second: mpsc::Sender<Stream>,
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
    pending: BTreeMap<PublicKey, Vec<Encoded>>,
}

impl Links {
    pub(super) fn new(node: Node, events: mpsc::Sender<Event>) -> Self {
        let (inbound, outbound, pending) = (BTreeMap::new(), BTreeMap::new(), BTreeMap::new());
        Self { node, events, tasks: JoinSet::new(), inbound, outbound, pending }
    }

    /// Queues a message for the next flush.
    pub(super) fn send(&mut self, peer: PublicKey, envelope: Envelope) {
        let bytes = encode(|writer| envelope.write(writer));
        self.pending.entry(peer).or_default().push((envelope.group, bytes));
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
                let mut frame = Outgoing { mark: *mark, envelopes: Vec::new(), sent: now };
                let mut len = 0;
                while let Some((group, bytes)) = envelopes.next_if(|_| len < FULL_FRAME) {
                    len += bytes.len();
                    frame.envelopes.push((group, bytes));
                }
                let has_room = link.unsent.fetch_add(len, Relaxed) <= MAX_UNSENT_BYTES;
                if !has_room || link.frames.try_send(frame).is_err() {
                    link.unsent.fetch_sub(len, Relaxed);
                }
            }
        }
    }

    fn open(&mut self, peer: PublicKey, greeting: Greeting, now: Time) -> Outbound {
        let (frames, queue) = mpsc::channel(MAX_UNSENT_FRAMES);
        let unsent = Arc::new(AtomicUsize::new(0));
        let events = self.events.clone();
        let sending = Sending { node: self.node.clone(), peer, events, unsent: unsent.clone() };
        let task = self.tasks.spawn(sending.run(greeting, queue));
        Outbound { frames, unsent, task, nonce: None, opened: now, used: now }
    }

    /// Accepts a peer's link, replacing its previous link.
    pub(super) fn accept(&mut self, stream: Stream, greet: impl Fn(&PublicKey) -> Greeting) {
        let Some(peer) = public_key(&stream.peer()) else { return };
        let (writer, reader) = stream.into_frames(MAX_FRAME);
        let received = reader.received();
        let (second, handed) = mpsc::channel(1);
        let receiving = Receiving { node: self.node.clone(), peer, events: self.events.clone() };
        let task = self.tasks.spawn(receiving.run((writer, reader), greet(&peer), handed));
        let link = Inbound { task, second, received, inflow: Inflow::default() };
        if let Some(earlier) = self.inbound.insert(peer, link) {
            earlier.task.abort();
        }
    }

    /// Accepts the second stream of a peer's link. If that is dropped, the peer opens a new link.
    pub(super) fn accept_large(&self, stream: Stream) {
        if let Some(link) = public_key(&stream.peer()).and_then(|peer| self.inbound.get(&peer)) {
            let _ = link.second.try_send(stream);
        }
    }

    /// Notes the arrival of a frame that was `sent` at a time of the peer's.
    pub(super) fn on_frame(&mut self, now: Time, peer: &PublicKey, sent: Time, awaits_large: bool) {
        if let Some(link) = self.inbound.get_mut(peer) {
            link.inflow.on_frame(now, sent);
            link.inflow.awaits_large = awaits_large;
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

    /// Whether the host has accepted a peer's greeting on the outgoing link.
    pub(super) fn is_greeted(&self, peer: &PublicKey) -> bool {
        self.outbound.get(peer).is_some_and(|link| link.nonce.is_some())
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
