//! Choosing links in a mesh that has more members than a node can stay linked to.
//!
//! Only a link shows whether two nodes share a space, since a space's id is a secret. So a node
//! *visits* every member after it starts or opens a space: of two nodes that share a space, the one
//! that opened it later finds the other. Likely members are visited first.
//!
//! Each link holds a connection, which the mesh may need. So beyond an eighth of the link limit, a
//! node closes links that share nothing, and beyond half, those whose spaces have many other
//! sessions. The remaining, *needed* links may fill seven eighths, and beyond that take turns. The
//! last eighth is for visits. All members visit a new one at once, so it admits only a quarter of
//! the limit at a time.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet, VecDeque},
    time::Duration,
};

use aether_core::Time;

/// How long a new link has to show that it shares a space.
const TRIAL: Duration = Duration::from_secs(5);
/// How long a needed link lasts at least, if they take turns.
const TURN: Duration = Duration::from_secs(30);
/// A link that ends sooner was turned away, and doesn't count as a visit.
const MIN_VISIT: Duration = Duration::from_secs(2);
/// How often each member is visited anyway, in case a visit was too slow to show a shared space.
const REVISIT_INTERVAL: Duration = Duration::from_secs(3600);
/// The delay after a failed visit, which doubles up to `MAX_DOUBLINGS` times, or half as often for
/// a needed link.
const RETRY_DELAY: Duration = Duration::from_secs(2);
const MAX_DOUBLINGS: u32 = 8;

/// What the driver knows about its links.
#[derive(Clone, Debug)]
pub(crate) struct Survey<P> {
    /// For each link that is up, the fewest sessions that one of its spaces has, or `usize::MAX`
    /// if it shares none.
    pub(crate) sessions: BTreeMap<P, usize>,
    /// Set if a space was opened since the last survey: the nodes that likely share a space.
    pub(crate) opened: Option<BTreeSet<P>>,
}

/// The links to open and to close.
#[derive(Debug)]
pub(crate) struct Plan<P> {
    pub(crate) open: Vec<P>,
    pub(crate) close: Vec<P>,
}

#[derive(Clone, Copy, Debug, Default)]
struct Peer {
    up_since: Option<Time>,
    /// When the peer last had a link that counts as a visit.
    visited: Option<Time>,
    is_needed: bool,
    /// Whether this node opened the link, and its trial isn't over.
    is_visiting: bool,
    failures: u32,
    retry_at: Option<Time>,
}

/// The state of the [choice](self): about 150 bytes per member.
#[derive(Debug)]
pub(crate) struct Neighbours<P> {
    max_links: usize,
    peers: BTreeMap<P, Peer>,
    likely: BTreeSet<P>,
    /// Earlier visits can't have shown the space that was opened last.
    valid_from: Time,
    /// When the visitors that are still on trial arrived.
    arrivals: VecDeque<Time>,
}

impl<P: Copy + Ord> Neighbours<P> {
    pub(crate) const fn new(max_links: usize) -> Self {
        Self {
            max_links,
            peers: BTreeMap::new(),
            likely: BTreeSet::new(),
            valid_from: Time::ZERO,
            arrivals: VecDeque::new(),
        }
    }

    /// Whether there are too many members to link to all.
    pub(crate) const fn is_crowded(&self, members: usize) -> bool {
        members > self.max_links / 2
    }

    /// Decides whether to accept a link that another member opens.
    pub(crate) fn admit(&mut self, now: Time) -> bool {
        self.arrivals.retain(|at| now.since(*at) < TRIAL);
        let has_room = self.arrivals.len() < self.max_links / 4;
        if has_room {
            self.arrivals.push_back(now);
        }
        has_room
    }

    /// Decides what to do, about once a second. Equally good `members` are visited in their order.
    /// `is_busy` tells whether one is linked, being dialed, or must not be dialed.
    pub(crate) fn plan(
        &mut self,
        now: Time,
        members: &[P],
        survey: Survey<P>,
        is_busy: impl Fn(&P) -> bool,
    ) -> Plan<P> {
        if let Some(likely) = survey.opened {
            self.likely = likely;
            self.valid_from = now + MIN_VISIT;
        }
        let known: BTreeSet<&P> = members.iter().chain(survey.sessions.keys()).collect();
        self.peers.retain(|id, _| known.contains(id));
        let enough = self.enough_sessions();
        for id in known {
            let peer = self.peers.entry(*id).or_default();
            let Some(sessions) = survey.sessions.get(id) else {
                peer.up_since = None;
                peer.is_visiting &= is_busy(id);
                continue;
            };
            let age = now.since(*peer.up_since.get_or_insert(now));
            peer.is_visiting &= age < TRIAL;
            if age >= MIN_VISIT {
                peer.visited = Some(now);
                peer.is_needed = *sessions <= enough;
                peer.failures = 0;
                peer.retry_at = None;
            }
        }
        let close = self.surplus(now, &survey.sessions);
        // This node fills their places itself, or the quickest peers would get every turn.
        for id in &close {
            self.peers.entry(*id).or_default().up_since = None;
        }
        Plan { open: self.start_visits(now, members, is_busy), close }
    }

    /// The number of sessions up to which a space needs them all.
    fn enough_sessions(&self) -> usize {
        (self.max_links / 16).max(2)
    }

    fn surplus(&self, now: Time, sessions: &BTreeMap<P, usize>) -> Vec<P> {
        let enough = self.enough_sessions();
        let tried = sessions.iter().filter_map(|(id, sessions)| {
            let age = now.since(self.peers.get(id)?.up_since?);
            (age >= TRIAL).then_some((*id, enough.max(*sessions), age))
        });
        let mut tried: Vec<_> = tried.collect();
        tried.sort_by_key(|(_, sessions, age)| Reverse((*sessions, *age)));
        let mut close = Vec::new();
        // The links that are closed together may all belong to one space.
        let mut sharing = 0;
        for (id, sessions, age) in &tried {
            let left = tried.len() - close.len();
            let is_surplus = match *sessions > enough {
                true if *sessions == usize::MAX => left > self.max_links / 8,
                true => left > self.max_links / 2 && sessions.saturating_sub(sharing) > enough,
                false => left > self.max_links * 7 / 8 && *age >= TURN,
            };
            if is_surplus {
                close.push(*id);
                sharing += usize::from(*sessions < usize::MAX);
            }
        }
        close
    }

    fn start_visits(&mut self, now: Time, members: &[P], is_busy: impl Fn(&P) -> bool) -> Vec<P> {
        let count =
            |which: fn(&Peer) -> bool| self.peers.values().filter(|peer| which(peer)).count();
        let visits = count(|peer| peer.is_visiting);
        let links = count(|peer| peer.is_visiting || peer.up_since.is_some());
        let room = self.max_links.div_ceil(8).saturating_sub(visits);
        let room = room.min(self.max_links.saturating_sub(links));
        let is_due = |peer: &Peer| {
            let is_recent = |at| at >= self.valid_from && now.since(at) < REVISIT_INTERVAL;
            peer.retry_at <= Some(now) && (peer.is_needed || !peer.visited.is_some_and(is_recent))
        };
        let mut open: Vec<P> =
            members.iter().copied().filter(|id| !is_busy(id) && is_due(&self.peers[id])).collect();
        let take_turns = count(|peer| peer.is_needed) > self.max_links * 7 / 8;
        open.sort_by_key(|id| {
            let peer = &self.peers[id];
            let is_urgent = (peer.is_needed && !take_turns) || self.likely.contains(id);
            (!is_urgent, peer.failures, peer.visited)
        });
        open.truncate(room);
        for id in &open {
            self.likely.remove(id);
            let peer = self.peers.entry(*id).or_default();
            peer.is_visiting = true;
            // The visit counts as failed until it has lasted.
            peer.retry_at = Some(now + RETRY_DELAY * (1 << peer.failures));
            let max = if peer.is_needed { MAX_DOUBLINGS / 2 } else { MAX_DOUBLINGS };
            peer.failures = max.min(peer.failures + 1);
        }
        open
    }
}

#[cfg(test)]
mod tests;
