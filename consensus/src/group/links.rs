//! Links between members: one stream per pair of validators, and one from each follower to each
//! validator.
//!
//! Between two validators, the one with the lower index opens the stream. If a member can reach no
//! validator, because all the validators that it knows of have since left, it links to any member
//! until it has caught up. Each frame has a 4-byte big-endian length prefix:
//!
//! | first byte | rest |
//! |---|---|
//! | 0 | a [message](crate::proto::message::Message) |
//! | 1 | pending commands: [items](crate::proto::item::Item), each prefixed with its length (4) |
//! | 2 | an [offer](crate::snapshots::Offer) of a snapshot |
//! | 3 | a [compact](crate::proto::compact::Compact) proposal |
//! | 4 | a [report](crate::Report) |
//! | 5 | the [finality](aether_light::Finality) of a block that contradicts the peer's report |
//! | 6 | a [refusal](crate::execution::pool::Refusal) of commands |
//! | 7 | a [message](crate::proto::barriers::Message) of a read barrier |
//! | 8 | a [message](crate::proto::history::Message) about old blocks |
//!
//! Each end begins with the [`GREETING`]. A member ignores the kinds that it doesn't know.

mod peers;
mod slow_frames;

use std::{
    collections::BTreeSet,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
    time::Duration,
};

use aether_core::{PublicKey, backoff::Backoff};
use aether_light::{GroupId, Validators};
use aether_mesh::{PeerId, Stream, identity::peer_id};
use aether_task::JoinSet;
use futures::{
    StreamExt as _,
    future::{BoxFuture, join_all, ready},
    stream,
};
use tokio::{
    sync::{OwnedSemaphorePermit, Semaphore, mpsc, watch},
    time::{Instant, timeout},
};
use tokio_util::{bytes::Bytes, sync::CancellationToken};
use tracing::Instrument as _;

pub(super) use self::{peers::Peers, slow_frames::SlowFrames};
use super::redial::reconnected;
use crate::{
    env::now,
    participants::{Channel, Listener, Participants},
    recovery::survey::MAX_AT_ONCE,
    search::Search,
    simplex::proto::message::MAX_MESSAGE,
    storage::short_id,
};

/// The first byte of a frame with a message.
pub(super) const MESSAGE: u8 = 0;
/// The first byte of a frame with commands.
pub(super) const COMMANDS: u8 = 1;
/// The first byte of a frame with an offer of a snapshot.
pub(super) const OFFER: u8 = 2;
/// The first byte of a frame with a compact proposal.
pub(super) const COMPACT: u8 = 3;
/// The first byte of a frame with a report.
pub(super) const REPORT: u8 = 4;
/// The first byte of a frame with a finality proof.
pub(super) const FINALITY: u8 = 5;
/// The first byte of a frame with a refusal.
pub(super) const REFUSAL: u8 = 6;
/// The first byte of a frame with a message of a read barrier.
pub(super) const BARRIER: u8 = 7;
/// The first byte of a frame with a message about old blocks.
pub(super) const HISTORY: u8 = 8;
/// The first byte of a frame with the height of a state that a proof waits for.
pub(super) const PROVING: u8 = 9;
/// The first frame on a link. Release 0.1.2 sends no frames of kind 4 and above without it.
pub(super) const GREETING: &[u8] = &[COMMANDS];

/// The maximum frame length.
pub(super) const MAX_FRAME: usize = 1 + MAX_MESSAGE;
/// The maximum frames, and bytes, queued for a peer. A peer that falls further behind is
/// disconnected, and requests what it missed on its next link.
const MAX_UNSENT: (usize, usize) = (4096, 16 << 20);
/// The maximum bytes from one peer queued for the driver. Reading pauses at the limit.
const MAX_INBOUND: usize = 2 * MAX_FRAME;
/// The maximum command frames awaiting preparation. Reading from the peer pauses at the limit.
const MAX_UNPREPARED: usize = 64;
/// The most members outside the validator set that a search links to.
const MAX_FOUND: usize = 16;
/// The time that a node has to answer a search for members.
const SEARCH_TIMEOUT: Duration = Duration::from_secs(2);
/// The initial and maximum reconnection delay.
const MIN_BACKOFF: Duration = Duration::from_millis(100);
const MAX_BACKOFF: Duration = Duration::from_secs(5);

pub(super) fn frame(kind: u8, bytes: &[u8]) -> Bytes {
    [&[kind], bytes].concat().into()
}

/// Returns the channel of the links that have this id.
pub(super) fn channel(link_id: &GroupId) -> Channel {
    Channel { name: format!("group/1/{}", short_id(link_id)), id: *link_id.as_hash() }
}

/// An event from a link to the driver.
#[derive(Debug)]
pub(super) enum Event {
    Up {
        peer: PeerId,
        link: Link,
    },
    /// A received frame. Dropping the permit after handling it frees its buffer capacity.
    Frame {
        peer: PeerId,
        number: u64,
        bytes: Bytes,
        _permit: OwnedSemaphorePermit,
    },
    Down {
        peer: PeerId,
        number: u64,
    },
    /// The search is over, and has found these members.
    Searched(Vec<PeerId>),
}

/// The driver's end of a link.
#[derive(Debug)]
pub(crate) struct Link {
    /// The number that distinguishes this link from others to the same peer.
    number: u64,
    frames: mpsc::Sender<Bytes>,
    /// The number of bytes queued.
    unsent: Arc<AtomicUsize>,
    opened: Instant,
}

impl Link {
    /// Queues a frame. Returns `false` if there is no capacity for it.
    fn send(&self, bytes: &Bytes) -> bool {
        let before = self.unsent.fetch_add(bytes.len(), Relaxed);
        before <= MAX_UNSENT.1 && self.frames.try_send(bytes.clone()).is_ok()
    }
}

/// A hook that preprocesses command frames before the driver sees them. It may be slow.
pub(super) type Prepare = Arc<dyn Fn(&[&[u8]]) + Send + Sync>;

/// The destination of link events.
#[derive(Clone)]
pub(super) struct EventSink {
    pub(super) events: mpsc::Sender<Event>,
    pub(super) prepare: Option<Prepare>,
    pub(super) slow_frames: SlowFrames,
}

/// The task that opens outgoing links and accepts incoming ones.
pub(super) struct Links {
    participants: Participants,
    channel: Channel,
    me: PublicKey,
    targets: watch::Receiver<LinkTargets>,
    inbound: EventSink,
}

/// The driver's description of the links it needs.
#[derive(Clone, Debug)]
pub(super) struct LinkTargets {
    /// The current validator set.
    pub(super) validators: Validators,
    /// Whether this member needs a link and has none.
    pub(super) is_alone: bool,
    /// Whether to search once for members outside the validator set.
    pub(super) searches: bool,
    /// The members that the search also tries, though they may not be connected.
    pub(super) remembered: Vec<PeerId>,
}

impl LinkTargets {
    pub(super) const fn new(validators: Validators) -> Self {
        Self { validators, is_alone: false, searches: false, remembered: Vec::new() }
    }
}

/// Returns the validators that this node dials.
fn peers_to_dial(set: &Validators, me: &PublicKey) -> impl Iterator<Item = PeerId> {
    let is_one = set.index(me).is_some();
    let others = set.iter().filter(move |other| if is_one { other.key > *me } else { true });
    others.map(|other| peer_id(&other.key))
}

impl Links {
    pub(super) fn new(
        participants: Participants,
        channel: Channel,
        targets: watch::Receiver<LinkTargets>,
        inbound: EventSink,
    ) -> Self {
        let me = participants.node().secret_key().public();
        Self { participants, channel, me, targets, inbound }
    }

    /// Boxed, so that the links are compiled in this crate.
    pub(super) fn run(
        mut self,
        incoming: Listener,
        ended: CancellationToken,
    ) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            tokio::select! {
                () = self.maintain(incoming) => {}
                () = ended.cancelled() => {}
            }
        })
    }

    async fn maintain(&mut self, mut incoming: Listener) {
        let (mut tasks, mut dialing) = (JoinSet::new(), BTreeSet::new());
        let mut number = 0_u64;
        tasks.spawn(self.dialer(peer_id(&self.me)).discover().in_current_span());
        if self.targets.borrow().searches {
            tasks.spawn(self.dialer(peer_id(&self.me)).search().in_current_span());
        }
        loop {
            let set = self.targets.borrow_and_update().validators.clone();
            for peer in peers_to_dial(&set, &self.me).filter(|peer| dialing.insert(*peer)) {
                tasks.spawn(self.dialer(peer).run().in_current_span());
            }
            tokio::select! {
                stream = incoming.next() => {
                    let Some(stream) = stream else { return };
                    // Incoming links have odd numbers, outgoing links even ones.
                    number += 2;
                    let carried = run_link(stream, number + 1, self.inbound.clone());
                    tasks.spawn(async move { carried.await; None }.in_current_span());
                }
                Some(ended) = tasks.join_next(), if !tasks.is_empty() => {
                    if let Ok(Some(peer)) = ended {
                        dialing.remove(&peer);
                    }
                }
                // The validator set changed. An error means that the driver has stopped.
                Ok(()) = self.targets.changed() => {}
            }
        }
    }

    fn dialer(&self, peer: PeerId) -> Dialer {
        let participants = self.participants.clone();
        let channel = self.channel.clone();
        let (targets, inbound) = (self.targets.clone(), self.inbound.clone());
        Dialer { participants, channel, me: self.me, peer, targets, inbound }
    }
}

/// A task that maintains an outgoing link to another member.
struct Dialer {
    participants: Participants,
    channel: Channel,
    me: PublicKey,
    peer: PeerId,
    targets: watch::Receiver<LinkTargets>,
    inbound: EventSink,
}

impl Dialer {
    /// Keeps reconnecting to a validator for as long as this node is the dialing side, then returns
    /// the validator's id. An open link survives a change of the validator set.
    async fn run(self) -> Option<PeerId> {
        let mut backoff = Backoff::new(MIN_BACKOFF, MAX_BACKOFF);
        let mut number = 0;
        let opens = || {
            let targets = self.targets.borrow();
            peers_to_dial(&targets.validators, &self.me).any(|peer| peer == self.peer)
        };
        while !self.inbound.events.is_closed() && opens() {
            match self.participants.open(self.peer, &self.channel).await {
                Ok(stream) => {
                    number += 2;
                    let opened = now();
                    let has_spoken = run_link(stream, number, self.inbound.clone()).await;
                    // A member with too many followers takes the stream, and closes it at once.
                    if has_spoken || opened.elapsed() > MAX_BACKOFF {
                        backoff.reset();
                    }
                }
                Err(error) => {
                    tracing::debug!(peer = %self.peer, %error, "failed to connect to a member");
                }
            }
            let is_back = reconnected(self.participants.node(), self.peer);
            if timeout(backoff.next_delay(), is_back).await.is_ok() {
                backoff.reset();
            }
        }
        Some(self.peer)
    }

    /// Links to the nodes outside the validator set that have the group open. They may be
    /// the validators of a later epoch, which have no reason to dial this node.
    async fn search(self) -> Option<PeerId> {
        let mut others = self.known().await?;
        others.extend(&self.targets.borrow().remembered);
        for validator in self.targets.borrow().validators.iter() {
            others.remove(&peer_id(&validator.key));
        }
        let open = |peer| timeout(SEARCH_TIMEOUT, self.participants.open(peer, &self.channel));
        let opened = stream::iter(others).map(open).buffer_unordered(MAX_AT_ONCE);
        let opened = opened.filter_map(|stream| ready(stream.ok().and_then(Result::ok)));
        let streams: Vec<Stream> = opened.take(MAX_FOUND).collect().await;
        let found = streams.iter().map(Stream::peer).collect();
        self.inbound.events.send(Event::Searched(found)).await.ok()?;
        join_all(streams.into_iter().map(|stream| run_link(stream, 0, self.inbound.clone()))).await;
        None
    }

    /// Returns the nodes to search. A node that has just started gets a moment to reach a seed,
    /// and to learn the roster from it.
    async fn known(&self) -> Option<BTreeSet<PeerId>> {
        let node = self.participants.node();
        let deadline = now() + SEARCH_TIMEOUT;
        let mut known = self.participants.to_ask().await;
        while !node.config().seeds.is_empty() && now() < deadline {
            tokio::time::sleep(MIN_BACKOFF).await;
            let before = std::mem::replace(&mut known, self.participants.to_ask().await);
            if before == known && !node.members().await.ok()?.is_empty() {
                break;
            }
        }
        Some(known)
    }

    /// Probes the nodes that may have the group, a few at a time, whenever there is no link.
    async fn discover(mut self) -> Option<PeerId> {
        let mut search = Search::default();
        while self.targets.wait_for(|targets| targets.is_alone).await.is_ok() {
            let others = Vec::from_iter(self.participants.to_ask().await);
            for other in search.next_round(now(), others) {
                if !self.targets.borrow().is_alone {
                    break;
                }
                if let Ok(stream) = self.participants.open(other, &self.channel).await {
                    run_link(stream, 0, self.inbound.clone()).await;
                }
            }
            tokio::time::sleep(MAX_BACKOFF).await;
            if !self.targets.borrow().is_alone {
                search = Search::default();
            }
        }
        None
    }
}

/// Forwards frames both ways until the peer disconnects or the driver drops its sender. Returns
/// whether the peer has sent more than its greeting.
async fn run_link(stream: Stream, number: u64, sink: EventSink) -> bool {
    let EventSink { events, prepare, slow_frames } = sink;
    let peer = stream.peer();
    let (writer, reader) = stream.into_frames(MAX_FRAME);
    let mut reader = slow_frames.watch(reader);
    let (frames, unsent) = mpsc::channel::<Bytes>(MAX_UNSENT.0);
    let waiting = Arc::new(AtomicUsize::new(0));
    let link = Link { number, frames, unsent: Arc::clone(&waiting), opened: now() };
    link.send(&Bytes::from_static(GREETING));
    if events.send(Event::Up { peer, link }).await.is_err() {
        return false;
    }
    let writing = writer.forward(unsent, |bytes| {
        waiting.fetch_sub(bytes.len(), Relaxed);
        bytes
    });
    let capacity = Arc::new(Semaphore::new(MAX_INBOUND));
    // Commands have their own queue, so that preparing them does not delay votes.
    let (slow, mut commands) = mpsc::channel(MAX_UNPREPARED);
    let mut has_spoken = false;
    let reading = async {
        while let Ok(Some(bytes)) = reader.next().await {
            has_spoken |= bytes != GREETING;
            let len = u32::try_from(bytes.len()).expect("a frame is under 4 GiB");
            let Ok(_permit) = Arc::clone(&capacity).acquire_many_owned(len).await else { return };
            let is_slow = prepare.is_some() && matches!(bytes[..], [COMMANDS, _, ..]);
            let event = Event::Frame { peer, number, bytes, _permit };
            let next = if is_slow { &slow } else { &events };
            if next.send(event).await.is_err() {
                return;
            }
        }
    };
    let preparing = async {
        let mut waiting = Vec::new();
        while commands.recv_many(&mut waiting, MAX_UNPREPARED).await > 0 {
            let Some(prepare) = prepare.clone() else { return };
            let frames = std::mem::take(&mut waiting);
            let prepared = aether_task::spawn_blocking(move || {
                let bytes = frames.iter().filter_map(|event| match event {
                    Event::Frame { bytes, .. } => Some(&bytes[1..]),
                    _ => None,
                });
                prepare(&bytes.collect::<Vec<_>>());
                frames
            });
            let Ok(frames) = prepared.await else { return };
            for event in frames {
                if events.send(event).await.is_err() {
                    return;
                }
            }
        }
    };
    tokio::select! {
        result = writing => if let Err(error) = result {
            tracing::debug!(%peer, %error, "link to a group member failed");
        },
        () = reading => {}
        () = preparing => {}
    }
    let _ = events.send(Event::Down { peer, number }).await;
    has_spoken
}
