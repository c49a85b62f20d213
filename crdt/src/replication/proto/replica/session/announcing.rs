//! Telling a peer which feeds have grown, and sending what it asks for. See rule 4 of the
//! [replica](super::super).

use std::{
    collections::{BTreeMap, BTreeSet},
    mem,
    time::Duration,
};

use aether_core::Time;

use super::{Context, Session};
use crate::{
    log::proto::{
        id::{FeedId, Position},
        rows::Base,
    },
    replication::proto::{
        replica::{
            outbox::Outbox,
            types::{Fault, IngestError},
        },
        sync::{MAX_ROWS, Notice, RowBuffer, read_rows, write_tops},
    },
};

/// The least time between two announcements to a peer.
const INTERVAL: Duration = Duration::from_millis(20);

/// What a peer has yet to be told.
#[derive(Clone, Debug, Default)]
pub(super) struct Announcing {
    /// The feeds that have grown since the last announcement or comparison.
    grown: BTreeSet<FeedId>,
    /// Whether one of them is this node's, and isn't pushed. Any peer is told that.
    is_urgent: bool,
    /// The highest numbers that the peer has lately shown. It isn't told of those.
    held: BTreeMap<FeedId, u64>,
    next: Time,
    /// Whether the peer wants announcements, and whether this node wants the peer's.
    pub(super) is_follower: bool,
    is_followed: bool,
    /// What was synced when the peer was last sent rows.
    pub(super) compared: Position,
    wanted: RowBuffer,
}

impl Announcing {
    pub(super) fn note_held(&mut self, feed: FeedId, number: u64) {
        if self.held.len() >= MAX_ROWS && !self.held.contains_key(&feed) {
            self.held.pop_first();
        }
        self.held.insert(feed, number);
    }

    /// Notes that the peer is sent rows, which show all that is synced.
    pub(super) fn on_rows_sent(&mut self, synced: Position) {
        self.compared = synced;
        self.grown.clear();
        self.is_urgent = false;
    }

    pub(super) fn due(&self) -> Option<Time> {
        let is_wanted = self.is_urgent || self.is_follower || self.is_followed;
        (is_wanted && !self.grown.is_empty()).then_some(self.next)
    }
}

impl Session {
    /// Whether the peer is told of new entries by announcements, and so needs no hello for them.
    pub(crate) fn hears_announcements(&self) -> bool {
        self.is_greeted && self.may_read && self.progress.denials_received == 0
    }

    /// Tells the peer whether this node wants its announcements, if that is a change.
    pub(crate) fn follow(&mut self, is_followed: bool, outbox: &mut Outbox) {
        if mem::replace(&mut self.announcing.is_followed, is_followed) != is_followed {
            outbox.tell(self.peer, Notice::Follow { is_on: is_followed });
        }
    }

    /// Notes that these feeds have new synced entries.
    pub(crate) fn note_grown<B: Base>(&mut self, cx: &mut Context<'_, B>, feeds: &[FeedId]) {
        // Before the peer's hello, the first comparison is yet to come.
        if !self.is_greeted || !self.may_read {
            return;
        }
        let pushed = cx.signers.feed().filter(|_| self.sending.is_pushing(cx));
        for feed in feeds.iter().filter(|feed| Some(**feed) != pushed) {
            if self.announcing.grown.len() >= MAX_ROWS {
                return self.compare_by(cx.next_announcement());
            }
            self.announcing.grown.insert(*feed);
            self.announcing.is_urgent |= cx.signers.signs_for(feed);
        }
    }

    /// Sends an announcement, if one is due.
    pub(crate) fn announce<B: Base>(&mut self, cx: &mut Context<'_, B>) {
        let state = &mut self.announcing;
        if state.due().is_none_or(|due| due > cx.now) {
            return;
        }
        state.is_urgent = false;
        let tops = mem::take(&mut state.grown).into_iter().map(|feed| (feed, cx.synced.top(&feed)));
        let tops: Vec<_> =
            tops.filter(|(feed, top)| state.held.get(feed).is_none_or(|held| held < top)).collect();
        if !tops.is_empty() && self.may_read {
            state.next = cx.now + INTERVAL;
            let mark = cx.synced.position().as_number();
            cx.outbox.tell(self.peer, Notice::Grown { tops: write_tops(&tops).into(), mark });
        }
    }

    /// Gathers the rows of a request. After the last, starts to send what comes after them.
    pub(super) fn on_want<B: Base>(
        &mut self,
        cx: &mut Context<'_, B>,
        rows: &[u8],
        last: bool,
        mark: u64,
    ) -> Result<(), IngestError<B::Error>> {
        let rows = read_rows(rows).ok().flatten().ok_or(Fault::Malformed)?;
        if !self.announcing.wanted.extend(rows, cx.log.max_feeds().saturating_mul(2)) {
            return Err(Fault::Unasked.into());
        }
        if !last {
            return Ok(());
        }
        // Later entries may cite feeds that the peer hasn't heard of, and so hasn't asked for.
        self.sending.start_turn(cx, self.announcing.compared.max(Position::from_number(mark)));
        let may_read = self.may_read;
        for theirs in self.announcing.wanted.take().iter().filter(|_| may_read) {
            let Some(ours) = cx.synced.rows().get(&theirs.feed()) else { continue };
            let is_own = cx.signers.feed() == Some(theirs.feed());
            if !is_own || !self.sending.has_own_in_flight(cx) {
                self.queue_feed(cx, ours, Some(theirs)).map_err(IngestError::Rows)?;
            }
        }
        self.pump(cx).map_err(IngestError::Rows)
    }
}
