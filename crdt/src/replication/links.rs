//! Link management: a stream to every other member that has spaces.
//!
//! The member with the smaller key opens the stream. The member with the larger key does so only
//! after a timeout. This covers two nodes that share the larger key: peers see only one of them,
//! and each should be able to connect occasionally.

use std::{collections::BTreeMap, time::Duration};

use aether_mesh::{Incoming, MemberEvent, Node, PeerId};
use tokio::{sync::mpsc, task::JoinSet, time::Instant};

use super::link::{self, Event};

/// The name of the streams.
pub(crate) const STREAM: &str = "spaces/1";

/// Maximum number of links.
const MAX_LINKS: usize = 256;
/// Delay before retrying a link that closed or failed to open.
const RETRY_DELAY: Duration = Duration::from_secs(3);
/// How long to wait for a member with a smaller key to open the link.
const INBOUND_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a peer is banned after a protocol violation.
const BAN_DURATION: Duration = Duration::from_secs(60);
/// How often the member list is polled, in case an event was missed.
const POLL_INTERVAL: Duration = Duration::from_secs(10);

/// The task that opens streams to members with larger keys and accepts the others' streams.
pub(crate) struct Links {
    node: Node,
    events: mpsc::Sender<Event>,
    tasks: JoinSet<(PeerId, u64)>,
    /// The number of each linked peer's latest link.
    linked: BTreeMap<PeerId, u64>,
    /// The time of the next attempt, by peer.
    retry_at: BTreeMap<PeerId, Instant>,
    /// Peers that are expected to open a link to this node, with their deadlines.
    awaited: BTreeMap<PeerId, Instant>,
    /// Peers that violated the protocol, with the end of their bans.
    banned: BTreeMap<PeerId, Instant>,
    last_number: u64,
}

impl Links {
    pub(crate) fn new(node: Node, events: mpsc::Sender<Event>) -> Self {
        Self {
            node,
            events,
            tasks: JoinSet::new(),
            linked: BTreeMap::new(),
            retry_at: BTreeMap::new(),
            awaited: BTreeMap::new(),
            banned: BTreeMap::new(),
            last_number: 0,
        }
    }

    /// Runs until the node or the driver is gone.
    #[expect(clippy::disallowed_methods, reason = "a driver owns the clock")]
    pub(crate) async fn run(mut self, mut incoming: Incoming, mut faults: mpsc::Receiver<PeerId>) {
        let mut members = self.node.member_events();
        let mut next = Instant::now();
        loop {
            tokio::select! {
                stream = incoming.next() => match stream {
                    None => return,
                    Some(stream) => {
                        let peer = stream.peer();
                        // A peer that reconnects has lost its previous link.
                        let has_capacity = self.has_capacity() || self.linked.contains_key(&peer);
                        let is_banned =
                            self.banned.get(&peer).is_some_and(|until| *until > Instant::now());
                        if has_capacity && !is_banned {
                            let (number, events) = (self.register(peer), self.events.clone());
                            self.tasks.spawn(async move {
                                link::run(stream, number, events).await;
                                (peer, number)
                            });
                        }
                    }
                },
                event = members.next() => match event {
                    None => return,
                    Some(MemberEvent::Joined(peer) | MemberEvent::Updated(peer)) => {
                        self.open(peer, Instant::now());
                        next = self.awaited.get(&peer).map_or(next, |until| next.min(*until));
                    }
                    Some(_) => {}
                },
                Some(ended) = self.tasks.join_next(), if !self.tasks.is_empty() => {
                    if let Ok((peer, number)) = ended
                        && self.linked.get(&peer) == Some(&number)
                    {
                        self.linked.remove(&peer);
                        let again = Instant::now() + RETRY_DELAY;
                        let at = self.retry_at.entry(peer).or_insert(again);
                        *at = again.max(*at);
                        next = next.min(*at);
                    }
                }
                fault = faults.recv() => match fault {
                    None => return,
                    Some(peer) => drop(self.banned.insert(peer, Instant::now() + BAN_DURATION)),
                },
                () = tokio::time::sleep_until(next) => {
                    next = Instant::now() + POLL_INTERVAL;
                    let Ok(members) = self.node.members().await else { return };
                    let now = Instant::now();
                    for member in members {
                        self.open(member.peer, now);
                    }
                    self.retry_at.retain(|_, at| *at > now);
                    self.banned.retain(|_, until| *until > now);
                    // Peers past their deadline were dialed above, or have left.
                    self.awaited.retain(|_, until| *until > now);
                    let waits = self.retry_at.values().chain(self.awaited.values()).copied();
                    next = waits.filter(|at| *at > now).fold(next, Instant::min);
                }
                () = self.events.closed() => return,
            }
        }
    }

    fn has_capacity(&self) -> bool {
        self.linked.len() < MAX_LINKS
    }

    /// Registers a new link and returns its number.
    fn register(&mut self, peer: PeerId) -> u64 {
        self.last_number += 1;
        self.linked.insert(peer, self.last_number);
        self.last_number
    }

    /// Opens a stream, if this node is the one that should dial and no delay, ban or limit prevents
    /// it.
    fn open(&mut self, peer: PeerId, now: Instant) {
        let is_early = [&self.retry_at, &self.banned]
            .into_iter()
            .any(|from| from.get(&peer).is_some_and(|at| *at > now));
        let is_linked = self.linked.contains_key(&peer);
        if is_early || is_linked || self.node.id() == peer || !self.has_capacity() {
            return;
        }
        if self.node.id() > peer && *self.awaited.entry(peer).or_insert(now + INBOUND_TIMEOUT) > now
        {
            return;
        }
        self.awaited.remove(&peer);
        let number = self.register(peer);
        let (node, events) = (self.node.clone(), self.events.clone());
        self.tasks.spawn(async move {
            match node.open_stream(peer, STREAM).await {
                Ok(stream) => link::run(stream, number, events).await,
                Err(error) => tracing::debug!(%peer, %error, "failed to open replication stream"),
            }
            (peer, number)
        });
    }
}
