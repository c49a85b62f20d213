//! The [sessions](super::session) of a replica, one per peer.

use std::{
    collections::{BTreeMap, BTreeSet},
    mem,
};

use aether_core::{PublicKey, Time};

use super::{
    Warning,
    commits::{Durable, Synced},
    outbox::Outbox,
    session::{Context, Session, SessionId},
    signers::Signers,
    sources::Sources,
    space_log::SpaceLog,
};
use crate::log::proto::{id::FeedId, rows::Base, space::Role, store::TrashedChain};

#[derive(Clone, Debug)]
pub(super) struct Sessions {
    by_peer: BTreeMap<PublicKey, Session>,
    max: usize,
    /// Number of sessions started so far.
    started: u64,
    sources: Sources,
}

impl Sessions {
    pub(super) fn new(max: usize, me: &PublicKey) -> Self {
        Self { by_peer: BTreeMap::new(), max, started: 0, sources: Sources::new(me) }
    }

    /// Reports the trash where that is due. Returns whether a peer that may write knows of it.
    pub(super) fn report_trash<B: Base>(&mut self, log: &SpaceLog<B>, outbox: &mut Outbox) -> bool {
        let trash = log.store().trash();
        if trash.version() == 0 && trash.bytes() == 0 {
            return false;
        }
        let mut is_known = false;
        for (peer, session) in &mut self.by_peer {
            let is_told = session.report_trash(log, outbox);
            is_known = is_known || (is_told && log.access().role_of(peer) >= Some(Role::Writer));
        }
        is_known
    }

    /// Returns the chains that members say they have in their trash.
    pub(super) fn trashed(&self) -> impl Iterator<Item = (PublicKey, &TrashedChain)> {
        let by_peer = self.by_peer.iter();
        by_peer.flat_map(|(peer, session)| session.trashed().iter().map(|chain| (*peer, chain)))
    }

    /// Whether this replica has compared itself with a member, and has all that any has shown.
    pub(super) fn is_caught_up(&self, synced: &Synced) -> bool {
        self.is_caught_up_in(synced, &|_| true)
    }

    /// Like [`is_caught_up`](Self::is_caught_up), for some feeds.
    pub(super) fn is_caught_up_in(&self, synced: &Synced, feeds: &dyn Fn(&FeedId) -> bool) -> bool {
        let members = || self.iter().filter(|session| session.may_read());
        let mut compared = members().map(|session| session.status(synced));
        compared.any(|of| of.comparisons > 0 && !of.is_denied)
            && members().all(|session| !session.is_ahead_in(synced, feeds))
    }

    /// Has the peers whose announcements are wanted chosen anew.
    pub(super) const fn review_sources(&mut self) {
        self.sources.is_stale = true;
    }

    /// Sends the requests and announcements that an input has made due.
    pub(super) fn after_input<B: Base>(&mut self, cx: &mut Context<'_, B>) {
        let labels = cx.log.store().checkpoints().labels();
        self.iter_mut().for_each(|session| session.review_checkpoints(cx, &labels));
        self.sources.maintain(&mut self.by_peer, cx);
        self.iter_mut().for_each(|session| session.announce(cx));
    }

    pub(super) fn get(&self, peer: &PublicKey) -> Option<&Session> {
        self.by_peer.get(peer)
    }

    pub(super) fn get_mut(&mut self, peer: &PublicKey) -> Option<&mut Session> {
        self.by_peer.get_mut(peer)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &Session> {
        self.by_peer.values()
    }

    pub(super) fn iter_mut(&mut self) -> impl Iterator<Item = &mut Session> {
        self.by_peer.values_mut()
    }

    pub(super) fn peers(&self) -> impl Iterator<Item = PublicKey> {
        self.by_peer.keys().copied()
    }

    /// Returns the peers that have synced each of these own feeds up to its number.
    pub(super) fn holders_of(
        &self,
        tops: &BTreeMap<FeedId, u64>,
    ) -> impl Iterator<Item = PublicKey> {
        self.by_peer.iter().filter_map(move |(peer, session)| {
            tops.iter().all(|(feed, top)| session.holds(feed, *top)).then_some(*peer)
        })
    }

    /// Returns the problems with peers that may read.
    pub(super) fn problems(&self, signers: &Signers) -> impl Iterator<Item = Warning> {
        let readers = self.iter().filter(|session| session.may_read());
        readers.filter_map(|session| session.problem(signers))
    }

    /// Starts a session, in place of any earlier one with the peer.
    pub(super) fn start<B: Base>(&mut self, cx: &mut Context<'_, B>, peer: PublicKey, opens: bool) {
        if self.by_peer.len() >= self.max && !self.by_peer.contains_key(&peer) {
            return cx.outbox.close(peer, None);
        }
        self.started += 1;
        let mut session = Session::new(cx.now, (peer, self.started), cx.log.may_read(&peer));
        if opens {
            session.send_hello(cx);
        }
        self.by_peer.insert(peer, session);
    }

    pub(super) fn remove(&mut self, peer: &PublicKey) {
        self.by_peer.remove(peer);
        self.review_sources();
    }

    pub(super) fn close_all(&mut self, outbox: &mut Outbox) {
        mem::take(&mut self.by_peer).into_keys().for_each(|peer| outbox.close(peer, None));
    }

    /// Updates who may read.
    pub(super) fn admit<B: Base>(&mut self, log: &SpaceLog<B>) {
        for (peer, session) in &mut self.by_peer {
            session.admit(log.may_read(peer), log.is_lost(peer));
        }
        self.review_sources();
    }

    /// Schedules a hello to announce entries that aren't pushed, which peers may not have yet.
    pub(super) fn announce<B: Base>(&mut self, cx: &mut Context<'_, B>) {
        let due = cx.next_announcement();
        self.iter_mut().for_each(|session| session.compare_by(due));
    }

    /// Starts a comparison with a peer, unless one is in progress.
    pub(super) fn compare_now<B: Base>(&mut self, cx: &mut Context<'_, B>, peer: &PublicKey) {
        let Some(session) = self.by_peer.get_mut(peer) else { return };
        session.compare_by(cx.now);
        if !session.tick(cx) {
            self.remove(peer);
        }
    }

    /// Acknowledges entries that are synced, each only in the session that carried it.
    pub(super) fn acknowledge(&mut self, entries: &[(SessionId, u64)], outbox: &mut Outbox) {
        let mut peers = BTreeSet::new();
        for (id @ (peer, _), n) in entries {
            if let Some(session) = self.get_mut(peer).filter(|session| session.id() == *id) {
                session.resolve(*n, true);
                peers.insert(*peer);
            }
        }
        // One acknowledgement covers everything that one sync made durable.
        for peer in peers {
            self.by_peer.entry(peer).and_modify(|session| session.acknowledge(outbox));
        }
    }

    /// Sends what has just been synced, and makes sure that each session compares again.
    pub(super) fn on_synced<B: Base>(
        &mut self,
        cx: &mut Context<'_, B>,
        durable: &Durable,
        is_all_synced: bool,
    ) -> Result<(), B::Error> {
        let due = cx.next_idle_hello();
        let soon = durable.needs_announcing.then(|| cx.next_announcement());
        // Discarded payloads are dropped once a comparison shows that a peer knows of it.
        let needs_comparing = durable.is_reshaped || cx.log.store().is_dropping();
        self.iter_mut().try_for_each(|session| {
            session.wake(cx.now, due, is_all_synced);
            if let Some(soon) = soon.filter(|_| needs_comparing || !session.hears_announcements()) {
                session.compare_by(soon);
            }
            session.note_grown(cx, &durable.grown);
            session.pump(cx)
        })
    }

    pub(super) fn tick<B: Base>(&mut self, cx: &mut Context<'_, B>) {
        let before = self.by_peer.len();
        self.by_peer.retain(|_, session| session.tick(cx));
        if self.by_peer.len() < before {
            self.review_sources();
        }
    }

    /// Returns when a timeout has work.
    pub(super) fn due(&self) -> Option<Time> {
        let deadlines = self.iter().map(Session::deadline).filter(|at| *at < Time::MAX);
        let announcements = self.iter().filter_map(Session::announcement_due);
        deadlines.chain(announcements).chain(self.sources.due).min()
    }
}
