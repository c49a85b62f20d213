//! What a peer has shown that this replica lacks, and asking for it. See rule 4 of the
//! [replica](super::super).

use std::{collections::BTreeMap, mem, time::Duration};

use aether_core::Time;
use minicbor::bytes::ByteVec;

use super::{Context, PeerRows, Session};
use crate::{
    log::proto::{
        id::{EntryId, FeedId},
        rows::{Base, Rows},
        store::EntryStore,
    },
    replication::proto::{
        replica::{outbox::Outbox, types::Fault},
        sync::{MAX_ROWS, Notice, Row, read_tops, write_rows},
    },
};

/// For how long a peer that let its turn lapse gives way to the others.
const DISTRUST: Duration = Duration::from_secs(60);

/// The entries that a peer has shown, and that it hasn't been asked for since.
#[derive(Clone, Debug, Default)]
pub(super) struct Claims {
    /// The highest number that the peer has of each feed, or `u64::MAX` if it has another branch.
    tops: BTreeMap<FeedId, u64>,
    /// The time of the oldest of those.
    since: Time,
    /// The mark of the peer's last announcement.
    mark: u64,
    /// Whether the peer should learn by a comparison that this replica has caught up.
    needs_confirming: bool,
    /// Whether a comparison has shown entries that no announcement had.
    is_unannounced: bool,
    /// Whether the peer was asked, and has yet to say that it is done.
    is_asked: bool,
    asked_at: Time,
    lapsed_at: Option<Time>,
    /// When the peer last sent an entry.
    pub(super) entry_at: Time,
    /// The last of its own entries that the peer has delivered, which an acknowledgement confirms.
    pub(super) pushed: Option<EntryId>,
}

impl Claims {
    fn add(&mut self, now: Time, feed: FeedId, top: u64) {
        if self.tops.is_empty() {
            self.since = now;
        }
        let known = self.tops.entry(feed).or_default();
        *known = top.max(*known);
    }
}

/// Returns a feed's row, with the entries that aren't synced yet.
fn row_of<R: Rows>(store: &EntryStore<R>, feed: FeedId) -> Row {
    store.known(&feed).map_or(Row::empty(feed), |known| Row::of(feed, known.feed()))
}

impl Session {
    /// Records the feeds in which a comparison has shown entries that this replica lacks.
    pub(super) fn note_claims<B: Base>(
        &mut self,
        cx: &Context<'_, B>,
        theirs: &PeerRows,
    ) -> Result<(), B::Error> {
        let store = cx.log.store();
        let is_first = self.progress.comparisons == 0;
        self.claims.tops.clear();
        if self.progress.is_denied_lastingly() {
            // The peer would answer a request with nothing.
            return Ok(());
        }
        for (feed, row) in theirs.rows.iter().filter(|(_, row)| !row.is_empty()) {
            let ours = row_of(store, *feed);
            let mut is_lacking = row.tips().is_empty() && ours != *row;
            for tip in row.tips().iter().filter(|tip| !ours.tips().contains(tip)) {
                let id = EntryId { feed: *feed, number: tip.number, hash: tip.hash };
                is_lacking |= !store.holds(&id)?;
            }
            if is_lacking {
                let is_linear = row.top() > ours.top() && row.evidence().is_none();
                self.claims.add(cx.now, *feed, if is_linear { row.top() } else { u64::MAX });
                self.claims.needs_confirming |= is_first || self.awaits_confirmation(feed);
                self.claims.is_unannounced |= !is_first && feed.author != self.peer;
            } else if feed.author == self.peer {
                // Another peer may have delivered entries that the author still takes for missing.
                self.claims.needs_confirming |= self.has_unshown_tip(store, row)?;
            }
        }
        Ok(())
    }

    /// Whether the peer should soon learn what this replica has of a feed, as its author. If the
    /// entries keep failing to arrive, each comparison would only lead to the next.
    fn awaits_confirmation(&self, feed: &FeedId) -> bool {
        feed.author == self.peer && !self.progress.gaps.is_lasting(feed)
    }

    /// Whether this replica has the row's tip, and neither its last rows nor an acknowledgement
    /// tell the peer so.
    fn has_unshown_tip<R: Rows>(&self, store: &EntryStore<R>, row: &Row) -> Result<bool, R::Error> {
        let Some(tip) = row.tips().last() else { return Ok(false) };
        let id = EntryId { feed: row.feed(), number: tip.number, hash: tip.hash };
        if self.claims.pushed.is_some_and(|last| last.feed == id.feed && last.number >= id.number) {
            return Ok(false);
        }
        Ok(store.position(&id)?.is_some_and(|position| position > self.announcing.compared))
    }

    pub(super) fn on_grown<B: Base>(
        &mut self,
        cx: &Context<'_, B>,
        tops: &[u8],
        mark: u64,
    ) -> Result<(), Fault> {
        for (feed, top) in read_tops(tops).ok_or(Fault::Malformed)? {
            if self.claims.tops.len() < cx.log.max_feeds() {
                self.claims.add(cx.now, feed, top);
            }
            self.announcing.note_held(feed, top);
            // An author that isn't pushing doesn't know what this replica has.
            self.claims.needs_confirming |= self.awaits_confirmation(&feed);
        }
        self.claims.mark = mark;
        Ok(())
    }

    pub(super) const fn on_done(&mut self) {
        self.claims.is_asked = false;
    }

    /// Whether the peer owes entries that it was asked for.
    pub(crate) const fn is_asked(&self) -> bool {
        self.claims.is_asked
    }

    /// Whether the peer could be asked for something, as far as was last checked.
    pub(crate) fn has_claims(&self) -> bool {
        (!self.claims.tops.is_empty() || self.has_wanted_checkpoint()) && !self.claims.is_asked
    }

    pub(crate) const fn entry_at(&self) -> Time {
        self.claims.entry_at
    }

    pub(crate) fn is_distrusted(&self, now: Time) -> bool {
        self.claims.lapsed_at.is_some_and(|at| now < at + DISTRUST)
    }

    /// Returns the peer's place in the queue of sources: the lowest is asked first.
    pub(crate) fn rank(&self, now: Time) -> (bool, Time) {
        (self.is_distrusted(now), self.claims.asked_at)
    }

    /// Forgets the claims that other peers have met.
    pub(crate) fn review_claims<B: Base>(&mut self, cx: &mut Context<'_, B>) {
        let claims = &mut self.claims;
        claims.tops.retain(|feed, top| row_of(cx.log.store(), *feed).top() < *top);
        if claims.tops.is_empty() && !claims.is_asked {
            claims.is_unannounced = false;
            if mem::take(&mut claims.needs_confirming) {
                self.compare_by(cx.next_announcement());
            }
        }
    }

    /// Returns the claimed feeds, and since when the first has been.
    pub(crate) fn claimed(&self) -> (impl Iterator<Item = &FeedId>, Time) {
        (self.claims.tops.keys(), self.claims.since)
    }

    /// Asks for a page of a checkpoint, or else for all that the peer has claimed. Returns whether
    /// only a comparison had shown that.
    pub(crate) fn ask<B: Base>(&mut self, cx: &mut Context<'_, B>) -> bool {
        self.claims.is_asked = true;
        self.claims.asked_at = cx.now;
        if self.ask_for_page(cx) {
            return false;
        }
        let feeds = mem::take(&mut self.claims.tops).into_keys();
        let rows: Vec<Row> = feeds.map(|feed| row_of(cx.log.store(), feed)).collect();
        let parts = rows.chunks(MAX_ROWS);
        for (left, part) in (0..parts.len()).rev().zip(parts) {
            let rows = ByteVec::from(write_rows(part));
            cx.outbox
                .tell(self.peer, Notice::Want { rows, last: left == 0, mark: self.claims.mark });
        }
        mem::take(&mut self.claims.is_unannounced)
    }

    /// Ends the peer's turn, because it takes too long.
    pub(crate) fn interrupt(&mut self, now: Time, outbox: &mut Outbox) {
        self.claims.lapsed_at = Some(now);
        // The next comparison shows what is left.
        self.claims.needs_confirming = true;
        outbox.tell(self.peer, Notice::Stop);
    }
}
