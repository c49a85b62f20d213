//! Link management: a stream to each of the partners that the mesh names. In a small mesh, those
//! are all members. In a large one, they are the replicas that it has chosen for this node's
//! spaces. In a private mesh, they also include the outsiders that share a space or a person.
//!
//! The member with the smaller key opens the stream. The member with the larger key does so only
//! after a timeout. This covers a link that only the larger one needs. It also covers two nodes
//! that share the larger key: peers see only one of them, and each should be able to connect
//! occasionally. The node that has opened a link closes it when the peer is no partner any more.
//!
//! Outsiders have a limit of their own, so they take no link from members. Anybody may open a link,
//! since a node that comes with a ticket is at first a *stranger*: an outsider that is no partner.
//! Strangers get a quarter of the outsiders' links, and the oldest gives way to any new link.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use aether_mesh::{Incoming, MemberEvent, Node, PeerId, Stream};
use aether_task::JoinSet;
use tokio::{
    sync::{mpsc, watch},
    task::AbortHandle,
    time::Instant,
};

use super::link::{self, Event};

/// The name of the streams.
pub(crate) const STREAM: &str = "spaces/1";

/// The range of the limit on links, which follows the node's limit on connections.
const MIN_LINKS: usize = 8;
const MAX_LINKS: usize = 256;
/// Delay before retrying a link that closed or failed to open.
const RETRY_DELAY: Duration = Duration::from_secs(3);
/// How long to wait for a member with a smaller key to open the first link, and a later one.
const FIRST_TIMEOUT: Duration = Duration::from_secs(2);
const INBOUND_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a peer is banned after a protocol violation.
const BAN_DURATION: Duration = Duration::from_secs(60);
/// How long a link outlasts the need for it. A failed member's presence lasts as long, and a
/// suspended process doesn't close its connections.
const LINGER: Duration = Duration::from_secs(15);
/// The longest time between two reviews of the links.
const POLL_INTERVAL: Duration = Duration::from_secs(5);

/// The latest link with a peer.
struct Linked {
    number: u64,
    /// Whether this node has opened it.
    is_own: bool,
    is_outsider: bool,
    has_failed: bool,
    task: AbortHandle,
    /// Since when the peer is no partner.
    unneeded_since: Option<Instant>,
}

/// The task that opens streams to members with larger keys and accepts the others' streams.
pub(crate) struct Links {
    node: Node,
    partners: watch::Receiver<BTreeSet<PeerId>>,
    events: mpsc::Sender<Event>,
    tasks: JoinSet<(PeerId, u64)>,
    linked: BTreeMap<PeerId, Linked>,
    /// The time of the next attempt, by peer.
    retry_at: BTreeMap<PeerId, Instant>,
    /// Peers that violated the protocol, with the end of their bans.
    banned: BTreeMap<PeerId, Instant>,
    last_number: u64,
    max_links: usize,
}

impl Links {
    pub(crate) fn new(
        node: Node,
        partners: watch::Receiver<BTreeSet<PeerId>>,
        events: mpsc::Sender<Event>,
    ) -> Self {
        let max_links = (node.config().limits.max_connections as usize).clamp(MIN_LINKS, MAX_LINKS);
        Self {
            node,
            partners,
            events,
            tasks: JoinSet::new(),
            linked: BTreeMap::new(),
            retry_at: BTreeMap::new(),
            banned: BTreeMap::new(),
            last_number: 0,
            max_links,
        }
    }

    /// Runs until the node or the driver is gone.
    #[expect(clippy::disallowed_methods, reason = "a driver owns the clock")]
    pub(crate) async fn run(mut self, mut incoming: Incoming, mut faults: mpsc::Receiver<PeerId>) {
        let mut members = self.node.member_events();
        let mut next = Instant::now();
        loop {
            tokio::select! {
                stream = incoming.next() => {
                    let Some(stream) = stream else { return };
                    let peer = stream.peer();
                    let is_banned = self.banned.get(&peer).is_some_and(|end| *end > Instant::now());
                    if !is_banned && self.make_room(&peer).await {
                        self.start(peer, Some(stream));
                    }
                }
                event = members.next() => match event {
                    None => return,
                    Some(event) => self.on_member(&event),
                },
                Ok(()) = self.partners.changed() => next = Instant::now(),
                Some(ended) = self.tasks.join_next(), if !self.tasks.is_empty() => {
                    if let Ok((peer, number)) = ended {
                        self.on_ended(peer, number, Instant::now());
                        next = next.min(Instant::now() + RETRY_DELAY);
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

    fn on_member(&mut self, event: &MemberEvent) {
        if let MemberEvent::Failed(peer) | MemberEvent::Joined(peer) = event
            && let Some(link) = self.linked.get_mut(peer)
        {
            link.has_failed = matches!(event, MemberEvent::Failed(_));
        }
    }

    fn on_ended(&mut self, peer: PeerId, number: u64, now: Instant) {
        if self.linked.get(&peer).is_some_and(|link| link.number == number) {
            self.linked.remove(&peer);
            // If both have dialed at once, they must not do so again.
            let courtesy = if self.node.id() > peer { INBOUND_TIMEOUT } else { Duration::ZERO };
            self.retry_at.insert(peer, now + RETRY_DELAY + courtesy);
        }
    }

    /// Opens and closes links. Returns when to do so again, or `None` at shutdown.
    async fn poll(&mut self, now: Instant) -> Option<Instant> {
        let partners = self.partners.borrow_and_update().clone();
        self.banned.retain(|_, until| *until > now);
        for (peer, number) in self.surplus(&partners, now) {
            // The driver drops its end, and the link then closes the stream.
            self.events.send(Event::Down { peer, number }).await.ok()?;
        }
        for peer in &partners {
            if self.linked.contains_key(peer) || self.banned.contains_key(peer) {
                continue;
            }
            let courtesy = if self.node.id() > *peer { FIRST_TIMEOUT } else { Duration::ZERO };
            let due = *self.retry_at.entry(*peer).or_insert(now + courtesy);
            if due <= now && self.make_room(peer).await {
                self.start(*peer, None);
            }
        }
        self.retry_at.retain(|_, at| *at > now);
        let lingering = self.linked.values().filter_map(|link| Some(link.unneeded_since? + LINGER));
        let waits = self.retry_at.values().copied().chain(lingering.filter(|at| *at > now));
        Some(waits.fold(now + POLL_INTERVAL, Instant::min))
    }

    /// Returns the links to close. Near the limit, those of members go too, so that all get a turn.
    fn surplus(&mut self, partners: &BTreeSet<PeerId>, now: Instant) -> Vec<(PeerId, u64)> {
        let mut unneeded = Vec::new();
        for (peer, link) in &mut self.linked {
            let since = link.unneeded_since.unwrap_or(now);
            link.unneeded_since = (!partners.contains(peer)).then_some(since);
            let is_strangers = link.is_outsider && !link.is_own;
            if link.unneeded_since.is_some() && now >= since + LINGER && !is_strangers {
                unneeded.push((!link.is_own && !link.has_failed, since, *peer, link.number));
            }
        }
        unneeded.sort_unstable();
        let own = unneeded.iter().filter(|(is_theirs, ..)| !is_theirs).count();
        unneeded.truncate(own.max(self.count(false).saturating_sub(self.max_links * 7 / 8)));
        unneeded.into_iter().map(|(.., peer, number)| (peer, number)).collect()
    }

    /// Returns the number of links to outsiders, or to members.
    fn count(&self, of_outsiders: bool) -> usize {
        self.linked.values().filter(|link| link.is_outsider == of_outsiders).count()
    }

    /// Returns whether a link to a peer fits, and closes a stranger's if that makes it fit. A peer
    /// that reconnects has lost its previous link.
    async fn make_room(&mut self, peer: &PeerId) -> bool {
        if !self.node.is_outsider(peer) {
            return self.linked.contains_key(peer) || self.count(false) < self.max_links;
        }
        if self.linked.contains_key(peer) {
            return self.evict(*peer).await;
        }
        let partners = self.partners.borrow().clone();
        let strangers = self.linked.iter().filter(|(_, link)| link.is_outsider);
        let strangers = strangers.filter(|(other, _)| !partners.contains(other));
        let strangers: BTreeMap<_, _> =
            strangers.map(|(peer, link)| (link.number, *peer)).collect();
        let is_crowded = !partners.contains(peer) && strangers.len() >= self.max_links / 4;
        if !is_crowded && self.count(true) < self.max_links {
            return true;
        }
        match strangers.into_values().next() {
            Some(oldest) => self.evict(oldest).await,
            None => false,
        }
    }

    /// Ends a link without waiting for the peer to read. Returns `false` at shutdown.
    async fn evict(&mut self, peer: PeerId) -> bool {
        let Some(Linked { number, task, .. }) = self.linked.remove(&peer) else { return true };
        task.abort();
        self.events.send(Event::Down { peer, number }).await.is_ok()
    }

    /// Starts a link on the stream that the peer has opened, or else on a new one.
    fn start(&mut self, peer: PeerId, theirs: Option<Stream>) {
        self.last_number += 1;
        let number = self.last_number;
        let is_own = theirs.is_none();
        let node = self.node.clone();
        let events = self.events.clone();
        let task = self.tasks.spawn(async move {
            let opened = match theirs {
                Some(stream) => Ok(stream),
                None => node.open_shared_stream(peer, STREAM).await,
            };
            match opened {
                Ok(stream) => link::run(stream, number, events).await,
                Err(error) => tracing::debug!(%peer, %error, "failed to open replication stream"),
            }
            (peer, number)
        });
        let is_outsider = self.node.is_outsider(&peer);
        let link =
            Linked { number, is_own, is_outsider, has_failed: false, task, unneeded_since: None };
        self.linked.insert(peer, link);
    }
}
