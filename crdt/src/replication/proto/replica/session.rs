//! Sync sessions, one per peer. See rules 3 to 6 of the [module](super).

mod gaps;
mod progress;
mod receiving;
mod sending;
mod spares;

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use aether_core::{Hash, PublicKey, Time};
use minicbor::bytes::{ByteArray, ByteVec};

pub(super) use self::receiving::BranchLimiter;
use self::{
    progress::Progress,
    sending::{PushCursor, SendState},
};
use super::{
    Replica,
    ingest::IngestError,
    types::{Fault, Output},
};
use crate::{
    log::proto::{id::FeedId, map::Feeds as _, rows::Base, time::Wall},
    replication::proto::sync::{
        MAX_ROWS, Message, ReceiveWindow, Row, RowBuffer, read_rows, write_rows,
    },
};

/// The protocol version that hellos state.
const VERSION: u8 = 2;

/// Delay before announcing other authors' entries. A random jitter of up to the same length is
/// added. By then, most peers have received the entries from the author.
const ANNOUNCE_DELAY: Duration = Duration::from_secs(1);
/// Interval between comparisons in a session that isn't resting, plus up to half as much jitter.
const IDLE_INTERVAL: Duration = Duration::from_secs(30);
/// How long a peer may take to answer a hello, while no entries move.
const REPLY_TIMEOUT: Duration = Duration::from_secs(30);

/// Maximum number of times a hello is deferred, by a second each, while entries are in flight.
const MAX_DEFERRALS: u8 = 8;

/// A peer and a session number. An entry is acknowledged only in the session that carried it.
pub(super) type SessionId = (PublicKey, u64);

/// The reply expected from a peer. Both sides may have a request outstanding at once.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Awaiting {
    Nothing,
    /// The peer's hello, in reply to ours with this digest, which covered the local feed so far.
    Hello(Hash, PushCursor),
    /// The peer's full set of rows, which follows its hello because the digests differed.
    Rows,
}

/// A session with one peer.
#[derive(Clone, Debug)]
pub(super) struct Session {
    /// The session's number, unique within the replica.
    number: u64,
    receiving: ReceiveWindow,
    awaiting: Awaiting,
    /// The peer's full set of rows, as received so far.
    all_rows: RowBuffer,
    /// Whether the peer was sent all our rows, and has yet to reply with its own rows that differ.
    awaits_diff: bool,
    /// The tip of the local feed when those rows were sent.
    advertised: Option<PushCursor>,
    differing: RowBuffer,
    /// The time at which the session closes if the peer hasn't replied.
    reply_deadline: Time,
    /// The time of the next hello, or [`Time::MAX`] while the session rests.
    pub(super) due: Time,
    /// Number of times that hello was deferred.
    deferrals: u8,
    sending: SendState,
    spares: spares::SpareQueue,
    progress: Progress,
    /// Whether the peer may read the space.
    may_read: bool,
    /// The peer's wall clock and when it was reported, if the peer rejected an entry as too early.
    /// Cleared at each comparison, since the clock may have been corrected.
    pub(super) clock: Option<(Time, Wall)>,
    /// The earliest time at which the peer may be told again that an entry's timestamp is too far
    /// ahead.
    pub(super) next_clock_report: Time,
}

/// What a replica knows of its session with a peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct SyncPeer {
    /// The peer's key.
    pub key: PublicKey,
    /// Whether the peer may read the space. If not, it is sent no entries.
    pub may_read: bool,
    /// Number of entries that were sent to the peer, and that it hasn't acknowledged yet.
    pub unacknowledged: usize,
    /// Whether the peer owes a reply in a comparison.
    pub awaits_reply: bool,
    /// Whether the peer has rejected an entry since the last comparison, because the entry's time
    /// is ahead of the peer's clock.
    pub has_rejected_early: bool,
    /// Whether entries that the peer had at the last comparison have yet to arrive.
    pub is_ahead: bool,
    /// Number of comparisons that the session has completed.
    pub comparisons: u64,
    /// Whether the peer knows of no role of this node, and so hides what it has.
    pub is_denied: bool,
}

impl Session {
    fn new(now: Time, number: u64, may_read: bool) -> Self {
        Self {
            number,
            may_read,
            receiving: ReceiveWindow::default(),
            awaiting: Awaiting::Nothing,
            all_rows: RowBuffer::default(),
            awaits_diff: false,
            advertised: None,
            differing: RowBuffer::default(),
            reply_deadline: Time::MAX,
            due: now + IDLE_INTERVAL,
            deferrals: 0,
            sending: SendState::default(),
            spares: spares::SpareQueue::default(),
            progress: Progress::default(),
            clock: None,
            next_clock_report: now,
        }
    }

    /// Sets whether the peer may read the space.
    pub(super) fn admit(&mut self, may_read: bool) {
        if may_read && !self.may_read {
            // Send a hello immediately.
            self.due = Time::ZERO;
        }
        if !may_read {
            self.sending.stop_all();
        }
        self.progress.is_untold |= self.may_read && !may_read;
        self.may_read = may_read;
    }

    /// Records that the peer has the local feed up to here, so that later entries are pushed.
    fn push_from(&mut self, own: PushCursor) {
        if self.may_read {
            self.sending.own = Some(own);
        }
    }

    /// Whether the peer has confirmed the local feed up to this number.
    pub(super) const fn has_confirmed(&self, number: u64) -> bool {
        number <= self.sending.confirmed
    }

    /// Returns the session's next timeout.
    pub(super) fn deadline(&self) -> Time {
        if self.awaits_reply() { self.reply_deadline } else { self.due }
    }

    /// Whether a reply from the peer is outstanding.
    fn awaits_reply(&self) -> bool {
        self.awaits_diff || self.awaiting != Awaiting::Nothing
    }

    /// Whether entries are in flight in either direction.
    fn is_busy(&self) -> bool {
        let idle = self.sending.walkers.is_empty() && self.sending.unacked.is_empty();
        !idle || self.receiving.open() > 0
    }
}

impl<B: Base> Replica<B> {
    /// Returns the state of each session.
    pub fn sync_peers(&self) -> impl Iterator<Item = SyncPeer> {
        self.sessions.iter().map(|(key, session)| SyncPeer {
            key: *key,
            is_denied: session.progress.denials_received > 0,
            comparisons: session.progress.comparisons,
            may_read: session.may_read,
            unacknowledged: session.sending.unacked.len(),
            awaits_reply: session.awaits_reply(),
            has_rejected_early: session.clock.is_some(),
            is_ahead: session
                .progress
                .gaps
                .is_peer_ahead(|feed| self.rows.get(feed).map_or(0, Row::top)),
        })
    }

    pub(super) fn on_connected(&mut self, now: Time, peer: PublicKey, opens: bool) {
        let has_capacity = self.sessions.len() < self.config.max_sessions;
        if !has_capacity && !self.sessions.contains_key(&peer) {
            self.outputs.push_back(Output::Close { peer, fault: None });
            return;
        }
        self.session_count += 1;
        let may_read = self.may_read(&peer);
        self.sessions.insert(peer, Session::new(now, self.session_count, may_read));
        if opens {
            self.send_hello(now, peer);
        }
    }

    /// Sends a hello that requests one in return.
    fn send_hello(&mut self, now: Time, peer: PublicKey) {
        let message = self.hello_message(true);
        let (due, digest) = (self.next_idle_hello(now), self.digest());
        let own = self.own_tip();
        let Some(session) = self.sessions.get_mut(&peer) else { return };
        session.awaiting = Awaiting::Hello(digest, own);
        session.deferrals = 0;
        (session.due, session.reply_deadline) = (due, now + REPLY_TIMEOUT);
        self.outputs.push_back(Output::Send { to: peer, message });
    }

    fn next_idle_hello(&mut self, now: Time) -> Time {
        now + IDLE_INTERVAL + self.jitter(IDLE_INTERVAL / 2)
    }

    fn hello_message(&mut self, asks: bool) -> Message {
        let digest = ByteArray::from(*self.digest().as_bytes());
        let feeds = u32::try_from(self.rows.len()).unwrap_or(u32::MAX);
        Message::Hello { version: VERSION, asks, digest, feeds }
    }

    /// Schedules a hello to announce other authors' entries, which peers may not have yet.
    pub(super) fn schedule_announce(&mut self, now: Time) {
        let due = now + ANNOUNCE_DELAY + self.jitter(ANNOUNCE_DELAY);
        for session in self.sessions.values_mut() {
            session.due = session.due.min(due);
        }
    }

    /// Handles a session's timeout, if it is due.
    pub(super) fn tick(&mut self, now: Time, peer: PublicKey) {
        let Some(session) = self.sessions.get_mut(&peer) else { return };
        if session.deadline() > now {
            return;
        }
        if session.awaits_reply() {
            self.sessions.remove(&peer);
            self.outputs.push_back(Output::Close { peer, fault: None });
        } else if session.is_busy() && session.deferrals < MAX_DEFERRALS {
            // Entries in flight would appear to be missing, and be sent twice.
            session.deferrals += 1;
            session.due = now + ANNOUNCE_DELAY;
        } else {
            self.send_hello(now, peer);
        }
    }

    pub(super) fn on_message(
        &mut self,
        now: Time,
        from: PublicKey,
        bytes: &[u8],
    ) -> Result<(), IngestError<B::Error>> {
        let Some(session) = self.sessions.get_mut(&from) else { return Ok(()) };
        let Some(message) = Message::decode(bytes).map_err(|_| Fault::Malformed)? else {
            return self.on_notice(from, bytes);
        };
        if matches!(message, Message::Entry { .. } | Message::Ack { .. }) {
            // On a slow link, the hello or its answer waits behind entries.
            session.reply_deadline = now + REPLY_TIMEOUT;
        }
        match message {
            Message::Hello { version, asks, digest, .. } => {
                session.progress.version = Some(version);
                let theirs = Hash::from_bytes(digest.into());
                self.on_hello(now, from, asks, theirs)?;
                self.note_hello(from, asks, theirs);
                if self.digest() == theirs {
                    self.queue_spares(from).map_err(IngestError::Rows)?;
                }
                Ok(())
            }
            Message::Rows { differing, last, rows } => {
                self.on_rows(now, from, differing, last, &rows)
            }
            Message::Entry { n, header, payload } => {
                self.on_entry(now, from, n, &header, payload.into())
            }
            Message::Ack { upto, not } => self.on_ack(now, from, upto, &not),
            Message::Evidence { first, second } => self.on_evidence(&first, &second),
            Message::Ask { entry, floor } => {
                self.on_ask(now, from, &entry.into(), floor).map_err(IngestError::Rows)
            }
            Message::Credential { header } => self.on_credential(&header),
            Message::Early { clock } => {
                self.on_early(now, from, Wall::from_millis(clock));
                Ok(())
            }
        }
    }

    fn on_hello(
        &mut self,
        now: Time,
        from: PublicKey,
        asks: bool,
        theirs: Hash,
    ) -> Result<(), IngestError<B::Error>> {
        let is_equal = self.digest() == theirs;
        let (due, own) = (self.next_idle_hello(now), self.own_tip());
        let greeting = asks.then(|| self.hello_message(false));
        if is_equal {
            self.on_caught_up(now);
        }
        let Some(session) = self.sessions.get_mut(&from) else { return Ok(()) };
        if is_equal {
            session.due = due;
            session.sending.confirmed = session.sending.confirmed.max(own.tip.number);
            if session.sending.walkers.is_empty() {
                session.push_from(own);
            }
        }
        if let Some(message) = greeting {
            if session.awaits_diff {
                // One comparison at a time.
                return Err(Fault::Unasked.into());
            }
            session.awaits_diff = !is_equal;
            session.advertised = Some(own);
            session.due = due;
            session.reply_deadline = now + REPLY_TIMEOUT;
            self.outputs.push_back(Output::Send { to: from, message });
            if !is_equal {
                let rows =
                    if session.may_read { self.rows.values().cloned().collect() } else { vec![] };
                self.send_rows(from, false, &rows);
            }
            return Ok(());
        }
        let Awaiting::Hello(advertised, tip) = session.awaiting else {
            return Err(Fault::Unasked.into());
        };
        // The peer compared the digest that was sent, which may differ from the current one.
        session.awaiting = if advertised == theirs { Awaiting::Nothing } else { Awaiting::Rows };
        let is_sending = session.sending.own.is_some() || !session.sending.walkers.is_empty();
        if advertised == theirs && !is_sending {
            // No rows follow that would show what was written since the hello.
            session.push_from(tip);
            self.pump(now, from).map_err(IngestError::Rows)?;
        }
        Ok(())
    }

    fn send_rows(&mut self, to: PublicKey, differing: bool, rows: &[Row]) {
        let mut chunks = rows.chunks(MAX_ROWS).peekable();
        loop {
            let chunk = chunks.next().unwrap_or_default();
            let last = chunks.peek().is_none();
            let rows = ByteVec::from(write_rows(chunk));
            let message = Message::Rows { differing, last, rows };
            self.outputs.push_back(Output::Send { to, message });
            if last {
                return;
            }
        }
    }

    fn on_rows(
        &mut self,
        now: Time,
        from: PublicKey,
        differing: bool,
        last: bool,
        rows: &[u8],
    ) -> Result<(), IngestError<B::Error>> {
        let rows = read_rows(rows).ok().flatten().ok_or(Fault::Malformed)?;
        let max = self.config.max_feeds.saturating_mul(2);
        let Some(session) = self.sessions.get_mut(&from) else { return Ok(()) };
        let (is_owed, gathered) = match differing {
            true => (session.awaits_diff, &mut session.differing),
            false => (session.awaiting == Awaiting::Rows, &mut session.all_rows),
        };
        if !is_owed || !gathered.extend(rows, max) {
            return Err(Fault::Unasked.into());
        }
        session.reply_deadline = now + REPLY_TIMEOUT;
        if !last {
            return Ok(());
        }
        let theirs = gathered.take().into_iter().map(|row| (row.feed(), row));
        let theirs: BTreeMap<FeedId, Row> = theirs.collect();
        // The peer answers the rows that it was sent. A change since then still needs its hello.
        let is_outdated = session.awaits_diff && session.due <= now + ANNOUNCE_DELAY * 2;
        let latest = if is_outdated { session.due } else { Time::MAX };
        match differing {
            true => session.awaits_diff = false,
            false => session.awaiting = Awaiting::Nothing,
        }
        if !differing {
            let ours = self.differing(&theirs, self.may_read(&from));
            self.send_rows(from, true, &ours);
        }
        self.compare(now, from, &theirs, differing).map_err(IngestError::Rows)?;
        self.queue_spares(from).map_err(IngestError::Rows)?;
        self.note_rows(now, from, &theirs, differing).map_err(IngestError::Rows)?;
        if let Some(session) = self.sessions.get_mut(&from) {
            session.due = session.due.min(latest);
        }
        Ok(())
    }

    /// Returns the rows that differ from a peer's full set, with empty rows for feeds that only the
    /// peer has. A peer without read access gets rows only for feeds that it mentioned itself.
    fn differing(&self, theirs: &BTreeMap<FeedId, Row>, may_read: bool) -> Vec<Row> {
        let ours = self.rows.keys().filter(|_| may_read);
        let feeds: BTreeSet<&FeedId> = ours.chain(theirs.keys()).collect();
        let row = |feed: &&FeedId| self.rows.get(feed).cloned().unwrap_or(Row::empty(**feed));
        let all = feeds.iter().filter(|feed| self.rows.get(feed) != theirs.get(feed));
        all.map(row).collect()
    }

    /// Starts sending the entries that a peer is missing. If `differing` is set, the peer omitted
    /// the rows that equal ours.
    fn compare(
        &mut self,
        now: Time,
        peer: PublicKey,
        theirs: &BTreeMap<FeedId, Row>,
        differing: bool,
    ) -> Result<(), B::Error> {
        let due = self.next_idle_hello(now);
        let own = self.own.feed.and_then(|own| self.store.catalog().local(&own));
        let may_read = self.may_read(&peer);
        let mut sending = SendState::default();
        let mut evidence = Vec::new();
        // The peer compared against the tip that we advertised, and more entries may have been
        // written since. If the peer's row differs, the loop below handles that.
        let advertised = self.sessions.get(&peer).and_then(|session| session.advertised);
        let advertised = advertised.filter(|_| differing).unwrap_or(self.own_tip());
        sending.own = Some(advertised);
        let named = self.own.feed.and_then(|own| theirs.get(&own));
        let has = named.map_or(if differing { advertised.tip.number } else { 0 }, Row::top);
        for (feed, row) in self.rows.iter().filter(|_| may_read) {
            let (theirs, empty) = (theirs.get(feed), Row::empty(*feed));
            if (differing && theirs.is_none()) || theirs == Some(row) {
                continue;
            }
            let theirs = theirs.unwrap_or(&empty);
            if row.evidence().is_some() && row.evidence() != theirs.evidence() {
                evidence.push(*feed);
            }
            if self.own.feed == Some(*feed) {
                sending.own = None;
            }
            let is_forked = row.evidence().is_some() || theirs.evidence().is_some();
            for walker in self.store.ways(feed, theirs.tips(), is_forked)? {
                sending.advance(&self.store, walker, own)?;
            }
        }
        for feed in self.outrun_by(theirs) {
            self.retire_stale(feed);
            sending.own = Some(self.own_tip());
        }
        for feed in evidence {
            self.send_evidence(peer, &feed)?;
        }
        self.request_chains(peer, theirs)?;
        if self.dropping.is_some() && self.has_all_of(theirs, differing)? {
            self.on_caught_up(now);
        }
        let Some(session) = self.sessions.get_mut(&peer) else { return Ok(()) };
        let SendState { walkers, own, .. } = sending;
        (session.sending.walkers, session.sending.own) = (walkers, own.filter(|_| may_read));
        session.clock = None;
        session.sending.confirmed = session.sending.confirmed.max(has);
        session.due = due;
        self.pump(now, peer)
    }

    /// Returns the local feeds of which a peer has more entries than this node. Skips feeds that
    /// were written since the replica was opened.
    fn outrun_by(&self, theirs: &BTreeMap<FeedId, Row>) -> Vec<FeedId> {
        let signers = self.owner.iter().chain([&self.own]).filter(|signer| !signer.has_written);
        let is_ahead = |feed: &FeedId| {
            let (theirs, ours) = (theirs.get(feed), self.rows.get(feed));
            theirs.is_some_and(|theirs| theirs.top() > ours.map_or(0, Row::top))
        };
        signers.filter_map(|signer| signer.feed).filter(is_ahead).collect()
    }
}
