//! A sync session with one peer. See rules 3 to 6 of the [module](super).

mod announcing;
mod checkpoints;
mod claims;
mod gaps;
mod progress;
mod receiving;
mod sending;
mod spares;
mod trash;

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use aether_core::{Hash, PublicKey, Time};
use minicbor::bytes::{ByteArray, ByteVec};

pub(super) use self::progress::Passed;
use self::{
    announcing::Announcing,
    claims::Claims,
    progress::Progress,
    sending::{PushCursor, SendState},
};
use super::{
    commits::Synced,
    outbox::Outbox,
    random::Random,
    role::OwnRole,
    signers::Signers,
    space_log::SpaceLog,
    types::{Fault, IngestError},
};
use crate::{
    log::proto::{id::FeedId, rows::Base, time::Wall},
    replication::proto::sync::{
        MAX_ROWS, Message, ReceiveWindow, Row, RowBuffer, VERSION, read_rows, write_rows,
    },
};

/// Delay before a hello that announces changes. A random jitter of up to the same length is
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

/// The parts of a replica that a session reads, and where it puts its messages.
pub(super) struct Context<'a, B: Base> {
    pub(super) now: Time,
    pub(super) wall: Wall,
    pub(super) log: &'a SpaceLog<B>,
    pub(super) signers: &'a Signers,
    pub(super) role: &'a OwnRole,
    pub(super) synced: &'a Synced,
    pub(super) random: &'a mut Random,
    pub(super) outbox: &'a mut Outbox,
}

impl<B: Base> Context<'_, B> {
    /// Returns a time for a hello that announces what peers may not have yet.
    pub(super) fn next_announcement(&mut self) -> Time {
        self.now + ANNOUNCE_DELAY + self.random.jitter(ANNOUNCE_DELAY)
    }

    /// Returns a time for a hello that has no such occasion.
    pub(super) fn next_idle_hello(&mut self) -> Time {
        self.now + IDLE_INTERVAL + self.random.jitter(IDLE_INTERVAL / 2)
    }

    fn hello(&self, asks: bool) -> Message {
        let digest = ByteArray::from(*self.synced.digest().as_bytes());
        let feeds = u32::try_from(self.synced.rows().len()).unwrap_or(u32::MAX);
        Message::Hello { version: VERSION, asks, digest, feeds }
    }
}

/// The rows that a peer has sent in a comparison.
#[derive(Debug)]
pub(super) struct PeerRows {
    pub(super) rows: BTreeMap<FeedId, Row>,
    /// Whether the peer has left out the rows that equal ours.
    omits_equal: bool,
    /// The time of a hello that this comparison doesn't replace, or [`Time::MAX`].
    pending_hello: Time,
}

impl PeerRows {
    /// Returns each of this replica's rows that the peer's differs from, with its feed and that.
    fn differing<'a>(
        &'a self,
        synced: &'a Synced,
    ) -> impl Iterator<Item = (&'a FeedId, &'a Row, Option<&'a Row>)> {
        let all = synced.rows().iter().map(|(feed, row)| (feed, row, self.rows.get(feed)));
        all.filter(|(_, row, theirs)| theirs.map_or(!self.omits_equal, |theirs| theirs != *row))
    }

    /// Whether this replica has synced all of it, and the peer knows which payloads the owners
    /// have discarded.
    pub(super) fn are_covered<B: Base>(
        &self,
        log: &SpaceLog<B>,
        synced: &Synced,
    ) -> Result<bool, B::Error> {
        let mut owners =
            synced.rows().iter().filter(|(feed, _)| log.genesis().is_owner(&feed.author));
        let knows =
            owners.all(|(feed, row)| self.rows.get(feed).map_or(self.omits_equal, |it| it == row));
        Ok(knows && synced.covers(log.store(), self.rows.values())?)
    }
}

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
    peer: PublicKey,
    /// The session's number, unique within the replica.
    number: u64,
    /// Whether the peer's first hello has arrived.
    is_greeted: bool,
    claims: Claims,
    announcing: Announcing,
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
    due: Time,
    /// Number of times that hello was deferred.
    deferrals: u8,
    sending: SendState,
    spares: spares::SpareQueue,
    trash: trash::TrashReports,
    checkpoints: checkpoints::CheckpointReports,
    progress: Progress,
    /// Whether the peer may read the space.
    may_read: bool,
    /// The peer's wall clock and when it was reported, if the peer rejected an entry as too early.
    /// Cleared at each comparison, since the clock may have been corrected.
    clock: Option<(Time, Wall)>,
    /// The earliest time at which the peer may be told again that an entry's timestamp is too far
    /// ahead.
    next_clock_report: Time,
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
    pub(super) fn new(now: Time, (peer, number): SessionId, may_read: bool) -> Self {
        Self {
            is_greeted: false,
            claims: Claims::default(),
            announcing: Announcing::default(),
            peer,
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
            trash: trash::TrashReports::default(),
            checkpoints: checkpoints::CheckpointReports::default(),
            progress: Progress::default(),
            clock: None,
            next_clock_report: now,
        }
    }

    pub(super) const fn id(&self) -> SessionId {
        (self.peer, self.number)
    }

    pub(super) const fn may_read(&self) -> bool {
        self.may_read
    }

    pub(super) const fn is_greeted(&self) -> bool {
        self.is_greeted
    }

    pub(super) fn status(&self, synced: &Synced) -> SyncPeer {
        SyncPeer {
            key: self.peer,
            is_denied: self.progress.denials_received > 0,
            comparisons: self.progress.comparisons,
            may_read: self.may_read,
            unacknowledged: self.sending.unacked.len(),
            awaits_reply: self.awaits_reply(),
            has_rejected_early: self.clock.is_some(),
            is_ahead: self.is_ahead_in(synced, &|_| true),
        }
    }

    /// Whether a checkpoint, or entries of these feeds that the peer has shown, have yet to arrive.
    pub(super) fn is_ahead_in(&self, synced: &Synced, feeds: &dyn Fn(&FeedId) -> bool) -> bool {
        let top = |feed: &FeedId| if feeds(feed) { synced.top(feed) } else { u64::MAX };
        self.has_wanted_checkpoint() || self.progress.gaps.is_peer_ahead(top)
    }

    /// Sets whether the peer may read the space. A lost device is denied before it is expelled, and
    /// is told of both.
    pub(super) fn admit(&mut self, may_read: bool, is_lost: bool) {
        if may_read && !self.may_read {
            // Send a hello immediately.
            self.due = Time::ZERO;
        }
        if !may_read {
            self.sending.stop_all();
        }
        self.progress.is_untold |= (self.may_read || is_lost) && !may_read;
        self.may_read = may_read;
    }

    /// Brings the next hello forward to this time.
    pub(super) fn compare_by(&mut self, due: Time) {
        self.due = self.due.min(due);
    }

    /// Returns the session's next timeout.
    pub(super) fn deadline(&self) -> Time {
        if self.awaits_reply() { self.reply_deadline } else { self.due }
    }

    /// Returns when an announcement is due.
    pub(super) fn announcement_due(&self) -> Option<Time> {
        self.announcing.due()
    }

    /// Whether a reply from the peer is outstanding.
    fn awaits_reply(&self) -> bool {
        self.awaits_diff || self.awaiting != Awaiting::Nothing
    }

    /// Whether entries are in flight in either direction.
    fn is_busy(&self) -> bool {
        let idle = self.sending.walkers.is_empty() && self.sending.unacked.is_empty();
        !idle || self.receiving.open() > 0 || self.is_asked()
    }

    /// Handles the timeout, if it is due. Returns `false` if the session has ended.
    pub(super) fn tick<B: Base>(&mut self, cx: &mut Context<'_, B>) -> bool {
        if self.deadline() > cx.now {
            return true;
        }
        if self.awaits_reply() {
            cx.outbox.close(self.peer, None);
            return false;
        }
        if self.is_busy() && self.deferrals < MAX_DEFERRALS {
            // Entries in flight would appear to be missing, and be sent twice.
            self.deferrals += 1;
            self.due = cx.now + ANNOUNCE_DELAY;
        } else {
            self.send_hello(cx);
        }
        true
    }

    /// Sends a hello that requests one in return.
    pub(super) fn send_hello<B: Base>(&mut self, cx: &mut Context<'_, B>) {
        self.awaiting = Awaiting::Hello(cx.synced.digest(), PushCursor::synced(cx));
        self.deferrals = 0;
        self.due = cx.next_idle_hello();
        self.reply_deadline = cx.now + REPLY_TIMEOUT;
        cx.outbox.send(self.peer, cx.hello(true));
    }

    pub(super) fn on_hello<B: Base>(
        &mut self,
        cx: &mut Context<'_, B>,
        version: u8,
        asks: bool,
        theirs: Hash,
    ) -> Result<(), IngestError<B::Error>> {
        if version < VERSION {
            return Err(Fault::Version.into());
        }
        self.is_greeted = true;
        let is_equal = cx.synced.digest() == theirs;
        let own = PushCursor::synced(cx);
        let due = cx.next_idle_hello();
        if is_equal {
            self.sending.confirmed = self.sending.confirmed.max(own.tip.number);
            if self.sending.walkers.is_empty() {
                self.push_from(own);
            }
        }
        if asks {
            self.answer_hello(cx, is_equal)?;
            self.due = due;
        } else {
            self.on_answer(cx, theirs)?;
        }
        self.note_hello(cx, asks, is_equal);
        Ok(())
    }

    fn answer_hello<B: Base>(
        &mut self,
        cx: &mut Context<'_, B>,
        is_equal: bool,
    ) -> Result<(), Fault> {
        if self.awaits_diff {
            // One comparison at a time.
            return Err(Fault::Unasked);
        }
        self.awaits_diff = !is_equal;
        self.advertised = Some(PushCursor::synced(cx));
        self.reply_deadline = cx.now + REPLY_TIMEOUT;
        cx.outbox.send(self.peer, cx.hello(false));
        if !is_equal {
            let rows: Vec<Row> =
                cx.synced.rows().values().filter(|_| self.may_read).cloned().collect();
            self.send_rows(cx, false, &rows);
        }
        Ok(())
    }

    fn on_answer<B: Base>(
        &mut self,
        cx: &mut Context<'_, B>,
        theirs: Hash,
    ) -> Result<(), IngestError<B::Error>> {
        let Awaiting::Hello(advertised, tip) = self.awaiting else {
            return Err(Fault::Unasked.into());
        };
        // The peer compared the digest that was sent, which may differ from the current one.
        self.awaiting = if advertised == theirs { Awaiting::Nothing } else { Awaiting::Rows };
        if advertised == theirs && cx.synced.digest() != theirs {
            // Neither equal digests nor rows will count this comparison.
            self.progress.comparisons += 1;
        }
        let is_sending = self.sending.own.is_some() || !self.sending.walkers.is_empty();
        if advertised == theirs && !is_sending {
            // No rows follow that would show what was written since the hello.
            self.push_from(tip);
            self.pump(cx).map_err(IngestError::Rows)?;
        }
        Ok(())
    }

    fn send_rows<B: Base>(&mut self, cx: &mut Context<'_, B>, differing: bool, rows: &[Row]) {
        self.announcing.on_rows_sent(cx.synced.position());
        let mut chunks = rows.chunks(MAX_ROWS).peekable();
        loop {
            let chunk = chunks.next().unwrap_or_default();
            let last = chunks.peek().is_none();
            let rows = ByteVec::from(write_rows(chunk));
            cx.outbox.send(self.peer, Message::Rows { differing, last, rows });
            if last {
                return;
            }
        }
    }

    /// Gathers the peer's rows. After the last, it answers them if the peer has sent all its rows,
    /// and returns them to be [compared](Self::compare).
    pub(super) fn on_rows<B: Base>(
        &mut self,
        cx: &mut Context<'_, B>,
        differing: bool,
        last: bool,
        rows: &[u8],
    ) -> Result<Option<PeerRows>, Fault> {
        let rows = read_rows(rows).ok().flatten().ok_or(Fault::Malformed)?;
        let max = cx.log.max_feeds().saturating_mul(2);
        let (is_owed, gathered) = match differing {
            true => (self.awaits_diff, &mut self.differing),
            false => (self.awaiting == Awaiting::Rows, &mut self.all_rows),
        };
        if !is_owed || !gathered.extend(rows, max) {
            return Err(Fault::Unasked);
        }
        self.reply_deadline = cx.now + REPLY_TIMEOUT;
        if !last {
            return Ok(None);
        }
        let rows = gathered.take().into_iter().map(|row| (row.feed(), row)).collect();
        // The peer answers the rows that it was sent. A change since then still needs its hello.
        let is_outdated = self.awaits_diff && self.due <= cx.now + ANNOUNCE_DELAY * 2;
        let pending_hello = if is_outdated { self.due } else { Time::MAX };
        if differing {
            self.awaits_diff = false;
        } else {
            self.awaiting = Awaiting::Nothing;
            let differing = self.differing(cx.synced.rows(), &rows);
            self.send_rows(cx, true, &differing);
        }
        Ok(Some(PeerRows { rows, omits_equal: differing, pending_hello }))
    }

    /// Returns the rows that differ from a peer's full set, with empty rows for feeds that only the
    /// peer has. A peer without read access gets rows only for feeds that it mentioned itself.
    fn differing(&self, ours: &BTreeMap<FeedId, Row>, theirs: &BTreeMap<FeedId, Row>) -> Vec<Row> {
        let shown = ours.keys().filter(|_| self.may_read);
        let feeds: BTreeSet<&FeedId> = shown.chain(theirs.keys()).collect();
        let row = |feed: &&FeedId| ours.get(feed).cloned().unwrap_or(Row::empty(**feed));
        let all = feeds.iter().filter(|feed| ours.get(feed) != theirs.get(feed));
        all.map(row).collect()
    }

    /// Acts on the peer's rows, and then sends it these revoked entries.
    pub(super) fn compare<B: Base>(
        &mut self,
        cx: &mut Context<'_, B>,
        theirs: &PeerRows,
        spares: Vec<Hash>,
    ) -> Result<(), B::Error> {
        self.due = cx.next_idle_hello();
        self.clock = None;
        self.note_claims(cx, theirs)?;
        self.note_missing(cx, theirs)?;
        self.pump(cx)?;
        self.queue_spares(cx, spares)?;
        self.note_rows(cx, theirs)?;
        self.compare_by(theirs.pending_hello);
        Ok(())
    }

    /// Sends the evidence that the peer lacks. If it has all of the local feed, later entries of
    /// that feed are pushed. It asks for any others.
    fn note_missing<B: Base>(
        &mut self,
        cx: &mut Context<'_, B>,
        theirs: &PeerRows,
    ) -> Result<(), B::Error> {
        let &PeerRows { ref rows, omits_equal, .. } = theirs;
        // The peer compared against the tip that we advertised, and more entries may have been
        // written since.
        let synced = PushCursor::synced(cx);
        let advertised = self.advertised.filter(|_| omits_equal).unwrap_or(synced);
        let named = cx.signers.feed().and_then(|own| rows.get(&own));
        let has = named.map_or(if omits_equal { advertised.tip.number } else { 0 }, Row::top);
        self.sending.confirmed = self.sending.confirmed.max(has);
        let mut is_own_equal = true;
        for (feed, row, their_row) in theirs.differing(cx.synced).filter(|_| self.may_read) {
            if row.evidence().is_some() && row.evidence() != their_row.and_then(Row::evidence) {
                self.send_evidence(cx, feed)?;
            }
            is_own_equal &= cx.signers.feed() != Some(*feed);
        }
        if is_own_equal && !self.sending.is_pushing(cx) {
            self.push_from(advertised);
        }
        Ok(())
    }

    /// Queues the entries of a feed that come after the peer's row.
    fn queue_feed<B: Base>(
        &mut self,
        cx: &Context<'_, B>,
        ours: &Row,
        theirs: Option<&Row>,
    ) -> Result<(), B::Error> {
        if cx.signers.feed() == Some(ours.feed()) {
            self.sending.own = None;
        }
        if !self.can_follow(cx, &ours.feed(), theirs.map_or(0, Row::top)) {
            return Ok(());
        }
        let is_forked = ours.evidence().or(theirs.and_then(Row::evidence)).is_some();
        let own = PushCursor::synced(cx).local;
        for walker in cx.log.store().ways(&ours.feed(), theirs.map_or(&[], Row::tips), is_forked)? {
            self.sending.advance(cx.log.store(), walker, own)?;
        }
        Ok(())
    }
}
