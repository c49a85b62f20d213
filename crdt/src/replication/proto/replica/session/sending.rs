//! The sending side of a session. See rules 4 to 6 of the [replica](super::super).

use std::{
    collections::{BTreeMap, VecDeque},
    mem,
};

use aether_core::Time;
use minicbor::bytes::ByteVec;

use super::{Context, REPLY_TIMEOUT, Session};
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
        replica::types::{Fault, IngestError},
        sync::{MAX_UNACKED, MAX_UNACKED_BYTES, Message, Notice},
    },
};

/// Maximum number of outstanding chain requests per peer.
const MAX_CHAINS: usize = 64;

/// The entry up to which a peer has the local feed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct PushCursor {
    pub(super) local: Option<u32>,
    pub(super) tip: Tip,
}

impl PushCursor {
    /// Returns the last synced entry of the local feed, or the root if there is none.
    pub(super) fn synced<B: Base>(cx: &Context<'_, B>) -> Self {
        let row = cx.signers.feed().and_then(|own| cx.synced.rows().get(&own));
        let tip = row.and_then(|row| row.tips().last().copied()).unwrap_or(Tip::ROOT);
        Self { local: local_feed(cx), tip }
    }
}

/// Returns the store's number for the local feed, if that has an entry.
fn local_feed<B: Base>(cx: &Context<'_, B>) -> Option<u32> {
    cx.signers.feed().and_then(|own| cx.log.store().catalog().local(&own))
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
    /// Set while a request is answered: the last position that it covers.
    turn: Option<Position>,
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

    /// Whether the peer gets the local feed's new entries without asking.
    pub(super) fn is_pushing<B: Base>(&self, cx: &Context<'_, B>) -> bool {
        let own = local_feed(cx);
        self.own.is_some() || self.walkers.values().any(|walker| Some(walker.local()) == own)
    }

    /// Whether entries of the local feed are queued, or sent and not acknowledged.
    pub(super) fn has_own_in_flight<B: Base>(&self, cx: &Context<'_, B>) -> bool {
        let unacked = self.unacked.iter().filter(|sent| !sent.is_requested).map(|sent| sent.local);
        let mut all = unacked.chain(self.walkers.values().map(Walker::local));
        self.is_pushing(cx) && local_feed(cx).is_some_and(|own| all.any(|local| local == own))
    }

    /// Starts to answer a request, in place of any earlier one.
    pub(super) fn start_turn<B: Base>(&mut self, cx: &Context<'_, B>, last: Position) {
        self.end_turn(local_feed(cx));
        self.turn = Some(last.min(cx.synced.position()));
    }

    /// Stops sending all but the local feed. Returns whether a request was being answered.
    fn end_turn(&mut self, own: Option<u32>) -> bool {
        self.walkers.retain(|_, walker| Some(walker.local()) == own);
        self.turn.take().is_some()
    }

    /// Whether a request is being answered, and nothing that it covers is left.
    fn is_turn_over(&self) -> bool {
        self.turn.is_some_and(|last| self.walkers.keys().next().is_none_or(|next| *next > last))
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

impl Session {
    /// Stops or resumes sending entries. Returns whether that is a change.
    pub(crate) const fn set_paused(&mut self, is_paused: bool) -> bool {
        mem::replace(&mut self.sending.is_paused, is_paused) != is_paused
    }

    /// Whether the peer has confirmed the local feed up to this number.
    pub(crate) const fn has_confirmed(&self, number: u64) -> bool {
        number <= self.sending.confirmed
    }

    /// Records that the peer has the local feed up to here, so that later entries are pushed.
    pub(super) fn push_from(&mut self, own: PushCursor) {
        if self.may_read {
            self.sending.own = Some(own);
        }
    }

    /// Forgets what the peer has of the local feed, which was retired. The next one has no earlier
    /// entries, so it is pushed from its start.
    pub(crate) fn restart_push(&mut self) {
        let start = PushCursor { local: None, tip: Tip::ROOT };
        self.push_from(start);
        self.sending.confirmed = 0;
        self.advertised = Some(start);
    }

    /// Stops answering the peer's request. It is told of the local feed again when that grows.
    pub(super) fn on_stop<B: Base>(&mut self, cx: &mut Context<'_, B>) {
        if self.sending.turn.is_some() && self.sending.end_turn(None) {
            cx.outbox.tell(self.peer, Notice::Done);
        }
    }

    /// Handles the clock report of a peer that rejected an early entry.
    pub(crate) const fn on_early(&mut self, now: Time, theirs: Wall) {
        self.clock = Some((now, theirs));
    }

    pub(crate) fn send_evidence<B: Base>(
        &self,
        cx: &mut Context<'_, B>,
        feed: &FeedId,
    ) -> Result<(), B::Error> {
        if let (true, Some([first, second])) = (self.may_read, cx.log.store().witnesses(feed)?) {
            let (first, second) = (ByteVec::from(first), ByteVec::from(second));
            cx.outbox.send(self.peer, Message::Evidence { first, second });
        }
        Ok(())
    }

    /// Sends queued entries that are synced, while the window has capacity.
    pub(crate) fn pump<B: Base>(&mut self, cx: &mut Context<'_, B>) -> Result<(), B::Error> {
        let (store, own) = (cx.log.store(), local_feed(cx));
        let wall = self.clock.map_or(cx.wall, |clock| cx.wall.min(Wall::at(clock, cx.now)));
        let sending = &mut self.sending;
        if let (Some(PushCursor { local, tip }), Some(own)) = (sending.own, own) {
            // A new incarnation starts at the root.
            let tip = if local == Some(own) { tip } else { Tip::ROOT };
            sending.own = None;
            sending.advance(store, Walker::new(own, tip, 0), Some(own))?;
        }
        loop {
            if sending.is_turn_over() && sending.end_turn(own) {
                cx.outbox.tell(self.peer, Notice::Done);
            }
            let Some((position, walker)) = sending.walkers.first_key_value() else { break };
            let (mut position, mut walker) = (*position, *walker);
            if store.is_discarded(&store.catalog().feed(walker.local()), walker.behind().number)
                && let Some(first) = first_owner_walker(&sending.walkers, store, cx.log.genesis())
            {
                // Send the owner's feed first: the peer rejects an entry without payload unless it
                // knows of the discard.
                (position, walker) = first;
            }
            if position > cx.synced.position() || !sending.has_capacity(0) {
                break;
            }
            let Some(stored) = store.stored(&walker)? else {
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
            sending.advance(store, walker, own)?;
            for header in credentials(store, &stored.header)? {
                cx.outbox.send(self.peer, Message::Credential { header: header.into() });
            }
            cx.outbox.send(self.peer, sending.entry(stored, walker.local(), false));
        }
        self.pump_chains(cx)?;
        self.pump_spares(cx)
    }

    /// Sends the chains that the peer requested, each from its tip down.
    fn pump_chains<B: Base>(&mut self, cx: &mut Context<'_, B>) -> Result<(), B::Error> {
        let (store, sending) = (cx.log.store(), &mut self.sending);
        while let Some((next, floor)) = sending.chains.front().copied() {
            let stored =
                store.stored(&next)?.filter(|stored| stored.position <= cx.synced.position());
            let Some(stored) = stored else {
                sending.chains.pop_front();
                continue;
            };
            if !sending.has_capacity(stored.header.len() + stored.payload.len()) {
                break;
            }
            sending.chains.pop_front();
            let below = store.below(&next)?;
            if let Some(below) = below.filter(|below| below.behind().number > floor) {
                sending.chains.push_front((below, floor));
            }
            cx.outbox.send(self.peer, sending.entry(stored, next.local(), true));
        }
        Ok(())
    }

    /// Handles a request for an entry and its ancestors with numbers above `floor`.
    pub(crate) fn on_ask<B: Base>(
        &mut self,
        cx: &mut Context<'_, B>,
        entry: &EntryId,
        floor: u64,
    ) -> Result<(), B::Error> {
        let is_kept = cx.log.store().position(entry)?.is_some();
        let local = cx.log.store().catalog().local(&entry.feed).filter(|_| is_kept);
        let has_capacity = self.sending.chains.len() < MAX_CHAINS;
        if let (Some(local), true) = (local, has_capacity && self.may_read) {
            let tip = Tip { number: entry.number, hash: entry.hash };
            self.sending.chains.push_back((Walker::new(local, tip, 0), floor));
        }
        self.pump(cx)
    }

    pub(crate) fn on_ack<B: Base>(
        &mut self,
        cx: &mut Context<'_, B>,
        upto: u64,
        not: &[u64],
    ) -> Result<(), IngestError<B::Error>> {
        // On a slow link, the hello or its answer waits behind entries.
        self.reply_deadline = cx.now + REPLY_TIMEOUT;
        let may_retry = self.note_ack(cx, upto, not);
        let soon = cx.next_announcement();
        if !self.sending.on_ack(upto, not, local_feed(cx)) {
            return Err(Fault::Unasked.into());
        }
        if may_retry {
            // The next comparison shows which entries the peer is still missing.
            self.compare_by(soon);
        }
        self.pump(cx).map_err(IngestError::Rows)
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
