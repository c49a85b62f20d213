//! Choosing the peer that is asked for entries, and those whose announcements are wanted. See rule
//! 4 of the [module](super).

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    mem,
    time::Duration,
};

use aether_core::{
    PublicKey, Time,
    ring::{self, Place},
};

use super::session::{Context, Session, SessionId};
use crate::log::proto::{id::FeedId, rows::Base};

/// The rings on which a replica follows the nearest peer on each side.
const RINGS: usize = 2;
/// Maximum peers that are followed because they had entries that nobody announced.
const MAX_BRIDGES: usize = 4;
/// How long a connected author has to push an entry, before another peer is asked for it.
const PUSH_TIME: Duration = Duration::from_secs(1);
/// How long a source may stay silent while others wait. That doubles each time that it is too
/// short, since the cause may be this node's own link.
const MIN_PATIENCE: Duration = Duration::from_secs(2);
const MAX_PATIENCE: Duration = Duration::from_secs(32);
/// A whole turn may take this many times as long.
const TURN_FACTOR: u32 = 8;

type Sessions = BTreeMap<PublicKey, Session>;

#[derive(Clone, Debug)]
pub(super) struct Sources {
    place: Place,
    /// The session that was asked last, and when.
    turn: Option<(SessionId, Time)>,
    patience: Duration,
    bridges: VecDeque<PublicKey>,
    /// Whether the sessions have changed since the followed ones were chosen.
    pub(super) is_stale: bool,
    /// When a wait ends.
    pub(super) due: Option<Time>,
}

impl Sources {
    pub(super) fn new(me: &PublicKey) -> Self {
        Self {
            place: Place::of(me),
            turn: None,
            patience: MIN_PATIENCE,
            bridges: VecDeque::new(),
            is_stale: false,
            due: None,
        }
    }

    /// Asks the next peer, if there is one and the last is done or takes too long.
    pub(super) fn maintain<B: Base>(&mut self, sessions: &mut Sessions, cx: &mut Context<'_, B>) {
        self.due = None;
        if self.make_way(sessions, cx) {
            self.ask_next(sessions, cx);
        }
        if mem::take(&mut self.is_stale) {
            self.follow(sessions, cx);
        }
    }

    /// Returns whether no turn is running any more.
    fn make_way<B: Base>(&mut self, sessions: &mut Sessions, cx: &mut Context<'_, B>) -> bool {
        let Some((id @ (peer, _), started)) = self.turn else { return true };
        let Some(source) = sessions.get(&peer).filter(|it| it.id() == id && it.is_asked()) else {
            self.turn = None;
            return true;
        };
        let silent_until = started.max(source.entry_at()) + self.patience;
        let end = silent_until.min(started + self.patience * TURN_FACTOR);
        let now = cx.now;
        let gives_way = source.is_distrusted(now);
        let is_waiting = |other: &Session| {
            other.has_claims() && (now >= end || (gives_way && !other.is_distrusted(now)))
        };
        if sessions.values().any(is_waiting) {
            sessions.values_mut().for_each(|session| session.review_claims(cx));
        }
        if !sessions.values().any(is_waiting) {
            self.due = sessions.values().any(Session::has_claims).then_some(end);
            return false;
        }
        if !gives_way {
            self.patience = MAX_PATIENCE.min(self.patience * 2);
        }
        sessions.entry(peer).and_modify(|source| source.interrupt(cx.now, cx.outbox));
        self.turn = None;
        true
    }

    fn ask_next<B: Base>(&mut self, sessions: &mut Sessions, cx: &mut Context<'_, B>) {
        sessions.values_mut().for_each(|session| session.review_claims(cx));
        let claimants = sessions.values().filter(|session| session.has_claims());
        let (ready, waiting): (Vec<_>, Vec<_>) = claimants
            .map(|session| (session, worth_asking_at(session, sessions)))
            .partition(|(_, at)| *at <= cx.now);
        let next = ready.iter().map(|(session, _)| session).min_by_key(|it| it.rank(cx.now));
        let Some(id @ (peer, _)) = next.map(|session| session.id()) else {
            self.due = waiting.iter().map(|(_, at)| *at).min();
            self.patience = MIN_PATIENCE;
            return;
        };
        if ready.len() + waiting.len() > 1 {
            self.due = Some(cx.now + self.patience);
        }
        self.turn = Some((id, cx.now));
        let is_bridge = sessions.get_mut(&peer).is_some_and(|source| source.ask(cx));
        if is_bridge && !self.bridges.contains(&peer) {
            self.bridges.push_front(peer);
            self.bridges.truncate(MAX_BRIDGES);
            self.is_stale = true;
        }
    }

    /// Follows all of a few peers, and otherwise the nearest on the rings.
    fn follow<B: Base>(&self, sessions: &mut Sessions, cx: &mut Context<'_, B>) {
        let useful = sessions.iter().filter(|(_, session)| session.hears_announcements());
        let places: Vec<_> = useful.map(|(peer, _)| (*peer, Place::of(peer))).collect();
        let nearest = |side| places.iter().min_by_key(|(_, it)| self.place.distance(it, side));
        let nearest = ring::sides(0..RINGS).filter_map(nearest).map(|(peer, _)| peer);
        let followed: BTreeSet<&PublicKey> = nearest.chain(&self.bridges).collect();
        let is_few = places.len() <= 2 * RINGS;
        for (peer, session) in sessions.iter_mut().filter(|(_, session)| session.is_greeted()) {
            session.follow(is_few || followed.contains(peer), cx.outbox);
        }
    }
}

/// Returns from when a peer is worth asking. It isn't while the authors are pushing all it has.
fn worth_asking_at(claimant: &Session, sessions: &Sessions) -> Time {
    let (feeds, since) = claimant.claimed();
    let pushed_until = |feed: &FeedId| {
        let author = sessions.get(&feed.author).filter(|author| author.id() != claimant.id());
        author.map_or(Time::ZERO, |author| since.max(author.entry_at()) + PUSH_TIME)
    };
    feeds.map(pushed_until).min().unwrap_or(Time::ZERO)
}
