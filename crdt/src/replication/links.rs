//! Link management: a stream to every other member that has spaces or, in a large mesh, to the
//! [chosen](super::proto::neighbours) ones.
//!
//! The member with the smaller key opens the stream. The member with the larger key does so only
//! after a timeout. This covers two nodes that share the larger key: peers see only one of them,
//! and each should be able to connect occasionally.

use std::{collections::BTreeMap, time::Duration};

use aether_mesh::{Clock, Incoming, MemberEvent, Node, PeerId};
use aether_task::JoinSet;
use tokio::{
    sync::{mpsc, oneshot},
    time::Instant,
};

use super::{
    link::{self, Event},
    proto::neighbours::Neighbours,
};

/// The name of the streams.
pub(crate) const STREAM: &str = "spaces/1";

/// The range of the limit on links, which follows the node's limit on connections.
const MIN_LINKS: usize = 8;
const MAX_LINKS: usize = 256;
/// Delay before retrying a link that closed or failed to open.
const RETRY_DELAY: Duration = Duration::from_secs(3);
/// How long to wait for a member with a smaller key to open the link.
const INBOUND_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a peer is banned after a protocol violation.
const BAN_DURATION: Duration = Duration::from_secs(60);
/// How long a failed member keeps its link. Its presence lasts as long, and a suspended process
/// doesn't close its connections.
const FAILED_GRACE: Duration = Duration::from_secs(15);
/// How often the member list is polled, in case an event was missed.
const POLL_INTERVAL: Duration = Duration::from_secs(10);
/// How often links are chosen in a large mesh.
const PLAN_INTERVAL: Duration = Duration::from_secs(1);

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
    /// Members that have stopped responding, with the time at which their links are closed.
    failed: BTreeMap<PeerId, Instant>,
    last_number: u64,
    max_links: usize,
    neighbours: Neighbours<PeerId>,
    /// Whether the mesh has too many members to link to all.
    is_crowded: bool,
    clock: Clock,
}

impl Links {
    pub(crate) fn new(node: Node, events: mpsc::Sender<Event>) -> Self {
        let max_links = (node.config().limits.max_connections as usize).clamp(MIN_LINKS, MAX_LINKS);
        Self {
            node,
            events,
            tasks: JoinSet::new(),
            linked: BTreeMap::new(),
            retry_at: BTreeMap::new(),
            awaited: BTreeMap::new(),
            banned: BTreeMap::new(),
            failed: BTreeMap::new(),
            last_number: 0,
            max_links,
            neighbours: Neighbours::new(max_links),
            is_crowded: false,
            clock: Clock::start(),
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
                        if self.admit(peer, Instant::now()) {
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
                    Some(MemberEvent::Failed(peer)) if self.linked.contains_key(&peer) => {
                        self.failed.insert(peer, Instant::now() + FAILED_GRACE);
                    }
                    Some(_) if self.is_crowded => {}
                    Some(_) if self.neighbours.is_crowded(self.linked.len()) => {
                        next = Instant::now();
                    }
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
                        let again = Instant::now() + self.retry_delay(peer);
                        let at = self.retry_at.entry(peer).or_insert(again);
                        *at = again.max(*at);
                        next = next.min(*at);
                    }
                }
                fault = faults.recv() => match fault {
                    None => return,
                    Some(peer) => drop(self.banned.insert(peer, Instant::now() + BAN_DURATION)),
                },
                () = tokio::time::sleep_until(next) => match self.poll(Instant::now()).await {
                    None => return,
                    Some(at) => next = at,
                },
                () = self.events.closed() => return,
            }
        }
    }

    /// Opens the links that are missing. Returns when to do so again, or `None` at shutdown.
    async fn poll(&mut self, now: Instant) -> Option<Instant> {
        let members = self.node.members().await.ok()?;
        let members: Vec<PeerId> = members.into_iter().map(|member| member.peer).collect();
        self.retry_at.retain(|_, at| *at > now);
        self.banned.retain(|_, until| *until > now);
        self.failed.retain(|peer, _| self.linked.contains_key(peer) && !members.contains(peer));
        let silent = self.failed.iter().filter(|(_, until)| **until <= now);
        for peer in silent.map(|(peer, _)| *peer).collect::<Vec<_>>() {
            self.failed.remove(&peer);
            self.events.send(Event::Down { peer, number: self.linked[&peer] }).await.ok()?;
        }
        self.is_crowded = self.neighbours.is_crowded(members.len().max(self.linked.len()));
        if self.is_crowded {
            self.choose(members).await?;
            return Some(now + PLAN_INTERVAL);
        }
        for peer in members {
            self.open(peer, now);
        }
        // Peers past their deadline were dialed above, or have left.
        self.awaited.retain(|_, until| *until > now);
        let waits = self.retry_at.values().chain(self.awaited.values()).copied();
        Some(waits.fold(now + POLL_INTERVAL, Instant::min))
    }

    /// Opens and closes links in a large mesh. Returns `None` at shutdown.
    async fn choose(&mut self, mut members: Vec<PeerId>) -> Option<()> {
        let (reply, survey) = oneshot::channel();
        self.events.send(Event::Survey(reply)).await.ok()?;
        let survey = survey.await.ok()?;
        // Each node starts with its successor, so that they don't all visit the same member.
        let me = self.node.id();
        members.sort_unstable_by_key(|peer| (*peer < me, *peer));
        let is_busy = |peer: &PeerId| {
            self.linked.contains_key(peer)
                || self.retry_at.contains_key(peer)
                || self.banned.contains_key(peer)
        };
        let plan = self.neighbours.plan(self.clock.now(), &members, survey, is_busy);
        for peer in plan.close {
            if let Some(number) = self.linked.get(&peer).copied() {
                // The driver drops its end, and the link then closes the stream.
                self.events.send(Event::Down { peer, number }).await.ok()?;
            }
        }
        for peer in plan.open {
            self.dial(peer);
        }
        Some(())
    }

    /// In a large mesh either side dials. If both did so at once, they must not retry together.
    fn retry_delay(&self, peer: PeerId) -> Duration {
        match self.is_crowded && self.node.id() > peer {
            true => RETRY_DELAY + INBOUND_TIMEOUT,
            false => RETRY_DELAY,
        }
    }

    /// Decides whether to accept a peer's stream.
    fn admit(&mut self, peer: PeerId, now: Instant) -> bool {
        if self.banned.get(&peer).is_some_and(|until| *until > now) {
            return false;
        }
        // A peer that reconnects has lost its previous link.
        if self.linked.contains_key(&peer) {
            return true;
        }
        let is_crowded = self.is_crowded || self.neighbours.is_crowded(self.linked.len());
        self.has_capacity() && (!is_crowded || self.neighbours.admit(self.clock.now()))
    }

    fn has_capacity(&self) -> bool {
        self.linked.len() < self.max_links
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
        self.dial(peer);
    }

    fn dial(&mut self, peer: PeerId) {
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
