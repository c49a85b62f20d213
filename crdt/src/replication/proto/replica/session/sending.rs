//! The sending side of a session. See rules 4 to 6 of the [replica](super::super).

use std::{
    collections::{BTreeMap, VecDeque},
    mem,
};

use aether_core::{PublicKey, Time};
use minicbor::bytes::ByteVec;

use super::ANNOUNCE_DELAY;
use crate::{
    log::proto::{
        entry::{Authority, Header},
        feed::Tip,
        id::{EntryId, FeedId, Position},
        map::Feeds as _,
        rows::{Base, Rows},
        space::Genesis,
        store::{EntryStore, Stored, Walker},
        time::Wall,
    },
    replication::proto::{
        replica::{
            Replica,
            ingest::IngestError,
            late_feeds,
            types::{Fault, Output},
        },
        sync::{MAX_UNACKED, MAX_UNACKED_BYTES, Message},
    },
};

/// Maximum number of outstanding chain requests per peer.
const MAX_CHAINS: usize = 64;

/// The entry up to which a peer has the local feed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct PushCursor {
    local: Option<u32>,
    pub(super) tip: Tip,
}

/// The send state of a session.
#[derive(Clone, Debug, Default)]
pub(super) struct SendState {
    /// The session sequence number of the last entry sent.
    pub(super) last: u64,
    pub(super) unacked: VecDeque<Sent>,
    pub(super) bytes: usize,
    /// The walkers, keyed by the position of their current entry, which is the next to send.
    pub(super) walkers: BTreeMap<Position, Walker>,
    /// Set if the peer is up to date with the local feed, so that new entries are pushed at once.
    /// Holds the local feed, if there is one yet, and the last entry of it that the peer has.
    pub(super) own: Option<PushCursor>,
    /// The number up to which the peer has confirmed syncing the local feed.
    pub(super) confirmed: u64,
    /// Chains that the peer requested: the next entry, and the number at which to stop.
    pub(super) chains: VecDeque<(Walker, u64)>,
    /// Whether entries wait, because the stream is congested.
    is_paused: bool,
}

/// A sent entry that isn't acknowledged yet.
#[derive(Clone, Copy, Debug)]
pub(super) struct Sent {
    pub(super) n: u64,
    bytes: usize,
    pub(super) local: u32,
    pub(super) number: u64,
    /// Whether the peer requested the entry.
    pub(super) is_requested: bool,
}

impl SendState {
    pub(super) fn has_capacity(&self, bytes: usize) -> bool {
        if self.is_paused {
            return false;
        }
        let all = self.bytes.saturating_add(bytes);
        self.unacked.is_empty() || (self.unacked.len() < MAX_UNACKED && all <= MAX_UNACKED_BYTES)
    }

    /// Stops sending all feeds.
    pub(super) fn stop_all(&mut self) {
        self.walkers.clear();
        self.chains.clear();
        self.own = None;
    }

    /// Stops sending one feed.
    fn stop(&mut self, local: u32) {
        self.walkers.retain(|_, walker| walker.local() != local);
        self.own = self.own.filter(|own| own.local != Some(local));
    }

    /// Advances a walker and queues its next entry, if there is one.
    pub(super) fn advance<R: Rows>(
        &mut self,
        store: &EntryStore<R>,
        walker: Walker,
        own: Option<u32>,
    ) -> Result<(), R::Error> {
        match store.step(&walker)? {
            Some((position, next)) => {
                self.walkers.insert(position, next);
            }
            None if Some(walker.local()) == own => {
                self.own = Some(PushCursor { local: own, tip: walker.behind() });
            }
            None => {}
        }
        Ok(())
    }

    /// Records an entry as in flight and returns its message.
    pub(super) fn entry(&mut self, stored: Stored, local: u32, is_requested: bool) -> Message {
        let (bytes, number) = (stored.header.len() + stored.payload.len(), stored.id.number);
        self.last += 1;
        self.unacked.push_back(Sent { n: self.last, bytes, local, number, is_requested });
        self.bytes += bytes;
        let (header, payload) = (stored.header.into(), stored.payload.into());
        Message::Entry { n: self.last, header, payload }
    }

    /// Handles an acknowledgement; `own` is the local feed. Returns `false` if it covers entries
    /// that weren't sent.
    pub(super) fn on_ack(&mut self, upto: u64, not: &[u64], own: Option<u32>) -> bool {
        while let Some(sent) = self.unacked.front().copied().filter(|sent| sent.n <= upto) {
            self.unacked.pop_front();
            self.bytes -= sent.bytes;
            match not.contains(&sent.n) {
                true if sent.is_requested => {
                    self.chains.retain(|(next, _)| next.local() != sent.local);
                }
                true => self.stop(sent.local),
                // A requested chain is sent tip first, so acknowledging one of its entries doesn't
                // confirm the earlier ones.
                false if own == Some(sent.local) && !sent.is_requested => {
                    self.confirmed = self.confirmed.max(sent.number);
                }
                false => {}
            }
        }
        upto <= self.last
    }
}

impl<B: Base> Replica<B> {
    /// Stops sending entries to a peer whose stream is congested. Returns `false` if there is no
    /// session, or it is already paused.
    pub fn pause(&mut self, peer: &PublicKey) -> bool {
        let session = self.sessions.get_mut(peer);
        session.is_some_and(|session| !mem::replace(&mut session.sending.is_paused, true))
    }

    /// Ends a [pause](Self::pause). Poll the outputs afterwards.
    pub fn resume(&mut self, now: Time, peer: PublicKey) {
        let Some(session) = self.sessions.get_mut(&peer) else { return };
        session.sending.is_paused = false;
        if let Err(error) = self.pump(now, peer) {
            self.outputs.push_back(Output::Unreadable { error: error.to_string() });
            self.fail();
        }
    }

    pub(in crate::replication::proto::replica) fn send_evidence(
        &mut self,
        to: PublicKey,
        feed: &FeedId,
    ) -> Result<(), B::Error> {
        if let (true, Some([first, second])) = (self.may_read(&to), self.store.witnesses(feed)?) {
            let (first, second) = (ByteVec::from(first), ByteVec::from(second));
            let message = Message::Evidence { first, second };
            self.outputs.push_back(Output::Send { to, message });
        }
        Ok(())
    }

    /// Sends queued entries that are synced, while the window has capacity.
    pub(in crate::replication::proto::replica) fn pump(
        &mut self,
        now: Time,
        peer: PublicKey,
    ) -> Result<(), B::Error> {
        let wall = self.wall(now);
        let own = self.own.feed.and_then(|own| self.store.catalog().local(&own));
        let Some(session) = self.sessions.get_mut(&peer) else { return Ok(()) };
        let wall = session.clock.map_or(wall, |clock| wall.min(Wall::at(clock, now)));
        let sending = &mut session.sending;
        if let (Some(PushCursor { local, tip }), Some(own)) = (sending.own, own) {
            // A new incarnation starts at the root.
            let tip = if local == Some(own) { tip } else { Tip::ROOT };
            sending.own = None;
            sending.advance(&self.store, Walker::new(own, tip, 0), Some(own))?;
        }
        while let Some((position, walker)) = sending.walkers.first_key_value() {
            let (mut position, mut walker) = (*position, *walker);
            if self
                .store
                .is_discarded(&self.store.catalog().feed(walker.local()), walker.behind().number)
                && let Some(first) =
                    first_owner_walker(&sending.walkers, &self.store, &self.genesis)
            {
                // Send the owner's feed first: the peer rejects an entry without payload unless it
                // knows of the discard.
                (position, walker) = first;
            }
            if position > self.synced || !sending.has_capacity(0) {
                break;
            }
            let Some(stored) = self.store.stored(&walker)? else {
                // The entry was evicted in the meantime. The next comparison announces its
                // replacement.
                sending.walkers.remove(&position);
                continue;
            };
            if !Header::time_of(&stored.header).is_due(wall) {
                // The peer would reject this entry and its successors.
                sending.stop(walker.local());
                continue;
            }
            let bytes = stored.header.len() + stored.payload.len();
            if !sending.has_capacity(bytes) {
                break;
            }
            sending.walkers.remove(&position);
            sending.advance(&self.store, walker, own)?;
            let late = late_feeds::credentials(&self.store, &self.incarnations, &stored.header)?;
            for header in credentials(&self.store, &stored.header)?.into_iter().chain(late) {
                let header = header.into();
                let message = Message::Credential { header };
                self.outputs.push_back(Output::Send { to: peer, message });
            }
            let message = sending.entry(stored, walker.local(), false);
            self.outputs.push_back(Output::Send { to: peer, message });
        }
        self.pump_chains(peer)?;
        self.pump_spares(peer)
    }

    /// Sends the chains that a peer requested, each from its tip down.
    fn pump_chains(&mut self, peer: PublicKey) -> Result<(), B::Error> {
        let Some(session) = self.sessions.get_mut(&peer) else { return Ok(()) };
        let sending = &mut session.sending;
        while let Some((next, floor)) = sending.chains.front().copied() {
            let stored = self.store.stored(&next)?.filter(|stored| stored.position <= self.synced);
            let Some(stored) = stored else {
                sending.chains.pop_front();
                continue;
            };
            if !sending.has_capacity(stored.header.len() + stored.payload.len()) {
                break;
            }
            sending.chains.pop_front();
            let below = self.store.below(&next)?;
            if let Some(below) = below.filter(|below| below.behind().number > floor) {
                sending.chains.push_front((below, floor));
            }
            let message = sending.entry(stored, next.local(), true);
            self.outputs.push_back(Output::Send { to: peer, message });
        }
        Ok(())
    }

    /// Handles a request for an entry and its ancestors with numbers above `floor`.
    pub(super) fn on_ask(
        &mut self,
        now: Time,
        from: PublicKey,
        entry: &EntryId,
        floor: u64,
    ) -> Result<(), B::Error> {
        let is_kept = self.store.position(entry)?.is_some();
        let local = self.store.catalog().local(&entry.feed).filter(|_| is_kept);
        let Some(session) = self.sessions.get_mut(&from) else { return Ok(()) };
        let has_capacity = session.sending.chains.len() < MAX_CHAINS;
        if let (Some(local), true) = (local, has_capacity && session.may_read) {
            let tip = Tip { number: entry.number, hash: entry.hash };
            session.sending.chains.push_back((Walker::new(local, tip, 0), floor));
        }
        self.pump(now, from)
    }

    pub(super) fn on_ack(
        &mut self,
        now: Time,
        from: PublicKey,
        upto: u64,
        not: &[u64],
    ) -> Result<(), IngestError<B::Error>> {
        let may_retry = self.note_ack(from, upto, not);
        let soon = now + ANNOUNCE_DELAY + self.jitter(ANNOUNCE_DELAY);
        let own = self.own.feed.and_then(|own| self.store.catalog().local(&own));
        let Some(session) = self.sessions.get_mut(&from) else { return Ok(()) };
        if !session.sending.on_ack(upto, not, own) {
            return Err(Fault::Unasked.into());
        }
        if may_retry {
            // The next comparison shows which entries the peer is still missing.
            session.due = session.due.min(soon);
        }
        self.pump(now, from).map_err(IngestError::Rows)
    }

    /// Returns the last synced entry of the local feed, or the root if there is none.
    pub(super) fn own_tip(&self) -> PushCursor {
        let local = self.own.feed.and_then(|own| self.store.catalog().local(&own));
        let row = self.own.feed.and_then(|own| self.rows.get(&own));
        let tip = row.and_then(|row| row.tips().last().copied()).unwrap_or(Tip::ROOT);
        PushCursor { local, tip }
    }

    /// Retires a local feed because another node has more of it, or because it is forked.
    pub(in crate::replication::proto::replica) fn retire_stale(&mut self, feed: FeedId) {
        if !self.continues(&feed) {
            return;
        }
        if self.own.feed == Some(feed) {
            self.retire_own();
        }
        if let Some(owner) = self.owner.as_mut().filter(|owner| owner.feed == Some(feed)) {
            owner.retire_feed();
        }
        self.outputs.push_back(Output::Outrun { feed });
    }

    /// Retires the local feed, so that the next entry starts a new one.
    pub(in crate::replication::proto::replica) fn retire_own(&mut self) {
        self.own.retire_feed();
        // The new feed has no earlier entries, so it is pushed to all peers.
        let own = self.own_tip();
        for session in self.sessions.values_mut() {
            session.push_from(own);
            session.sending.confirmed = 0;
        }
    }
}

/// Returns the first queued walker that is in an owner's own feed.
fn first_owner_walker<R: Rows>(
    walkers: &BTreeMap<Position, Walker>,
    store: &EntryStore<R>,
    genesis: &Genesis,
) -> Option<(Position, Walker)> {
    let is_owners = |walker: &Walker| {
        let known = store.catalog().at(walker.local());
        known.authority() == Authority::Genesis && genesis.is_owner(&known.id().author)
    };
    walkers
        .iter()
        .find(|(_, walker)| is_owners(walker))
        .map(|(position, walker)| (*position, *walker))
}

/// Returns the first headers (credentials) of the cited feeds that have no retained entries.
fn credentials<R: Rows>(store: &EntryStore<R>, header: &[u8]) -> Result<Vec<Vec<u8>>, R::Error> {
    if !store.has_credentials() {
        return Ok(Vec::new());
    }
    let header = Header::decode(header).expect("rows written by this store are well-formed");
    let mut feeds: Vec<FeedId> = header.frontier().iter().map(|cited| cited.feed).collect();
    feeds.dedup();
    // For a retained feed, the peer is sent the entries instead.
    feeds.retain(|feed| store.known(feed).is_none_or(|known| known.feed().tips().is_empty()));
    let mut all = Vec::new();
    for feed in feeds {
        all.extend(store.credential(&feed)?);
    }
    Ok(all)
}
