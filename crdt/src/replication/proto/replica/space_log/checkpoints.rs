//! Taking checkpoints, and deciding when their dropped entries go. See rule 22 of the
//! [replica](super::super).

use std::{
    collections::{BTreeMap, BTreeSet},
    mem,
    time::Duration,
};

use aether_core::Time;

use super::{Event, SpaceLog};
use crate::{
    log::proto::{
        checkpoint::{Assembler, Page},
        entry::Header,
        id::{EntryId, FeedId},
        rows::Base,
        store::Cutting,
    },
    replication::proto::replica::types::{Fault, IngestError},
};

/// How long a replica waits for what an owner says that it has seen. That may be a lie.
const PATIENCE: Duration = Duration::from_secs(3600);
/// Maximum number of cited entries that are waited for by name.
const MAX_CITED: usize = 256;

/// The checkpoints that are arriving, and the entries that the held ones wait for.
#[derive(Clone, Debug, Default)]
pub(super) struct Awaited {
    pages: Assembler,
    /// The feeds that may still be shorter than an owner has seen them, with that number.
    feeds: Vec<(FeedId, u64)>,
    deadline: Option<Time>,
    /// The feeds whose missing survivors may yet arrive. Any others are taken to be lies.
    incomplete: BTreeSet<FeedId>,
    /// The missing entries of feeds with cuts that others cite. A lie may have displaced them, and
    /// a later checkpoint may hide that lie.
    cited: BTreeMap<EntryId, Wait>,
    /// Whether entries were dropped before they came here, and the wait hasn't ended since.
    has_skipped: bool,
}

/// How far the wait for a cited entry has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Wait {
    New,
    Until(Time),
    Over,
}

/// What became of a page.
pub(crate) enum PageIntake {
    /// It is of no use: its checkpoint is held, replaced or invalid.
    Needless,
    /// It isn't the next page of its checkpoint.
    OutOfOrder,
    Taken,
    /// It completes a checkpoint, which is ready to be [installed](SpaceLog::install).
    Last(Box<Cutting>, Vec<Page>),
}

impl<B: Base> SpaceLog<B> {
    pub(crate) fn next_page(&self, id: &aether_core::Hash) -> u32 {
        self.checkpoints.pages.next_index(id)
    }

    pub(crate) fn offer_page(
        &mut self,
        bytes: Vec<u8>,
    ) -> Result<PageIntake, IngestError<B::Error>> {
        let page = Page::verify(&self.genesis, bytes).ok_or(Fault::Forged)?;
        if self.store.checkpoints().has(&page.id) {
            return Ok(PageIntake::Needless);
        }
        if page.index != self.next_page(&page.id) {
            return Ok(PageIntake::OutOfOrder);
        }
        let Some(pages) = self.checkpoints.pages.push(page) else { return Ok(PageIntake::Taken) };
        let checkpoint = Page::verify_all(self.space, &pages);
        let Some(checkpoint) = checkpoint.filter(|new| self.store.checkpoints().takes(new)) else {
            return Ok(PageIntake::Needless);
        };
        let cutting = self.store.plan_cutting(checkpoint).map_err(IngestError::Rows)?;
        Ok(PageIntake::Last(Box::new(cutting), pages))
    }

    /// Applies a checkpoint to the feeds, and access control to what is left of them.
    pub(crate) fn install(
        &mut self,
        now: Time,
        cutting: &Cutting,
        pages: &[Page],
    ) -> Result<(), B::Error> {
        let evidence: Vec<_> = cutting.feeds.keys().map(|feed| self.store.evidence(feed)).collect();
        let gone = self.store.cut(cutting, pages)?;
        self.note_evicted_removals(&gone);
        let mut members: BTreeSet<_> = gone.iter().flat_map(|id| self.access.remove(id)).collect();
        for ((feed, displaced), before) in cutting.feeds.iter().zip(evidence) {
            self.news.feeds.insert(*feed);
            if self.store.evidence(feed) != before {
                self.on_fork(*feed);
            }
            let has_lost = displaced.as_ref().is_some_and(|entries| !entries.is_empty());
            if has_lost || self.store.lacks_survivors(feed) {
                self.events.push(Event::Closed(*feed));
            }
            // Pins stand for other entries now.
            self.pinned.remove(feed);
            self.staging.retain(|entry, _| entry.feed != *feed);
            let held = self.access.held(&feed.author).filter(|pin| pin.feed == *feed);
            for pin in held.collect::<Vec<_>>() {
                members.extend(self.access.release(&pin));
            }
            members.insert(feed.author);
        }
        self.await_seen(now, cutting.feeds.keys().any(|feed| self.store.lacks_survivors(feed)));
        self.enforce_access(members)?;
        if !self.store.stale().is_empty() {
            self.upkeep.allow_rebuild();
            self.maintain(now)?;
        }
        Ok(())
    }

    /// Starts to wait for all that the owners had seen when they signed the checkpoints.
    pub(super) fn await_seen(&mut self, now: Time, has_skipped: bool) {
        self.checkpoints.has_skipped |= has_skipped;
        let seen = &self.store.catalog().checkpoint().seen;
        self.checkpoints.feeds = seen.iter().map(|(feed, number)| (*feed, *number)).collect();
        self.checkpoints.deadline = Some(now + PATIENCE);
        self.checkpoints.incomplete =
            self.store.catalog().checkpoint().cuts.keys().copied().collect();
    }

    pub(crate) const fn has_skipped(&self) -> bool {
        self.checkpoints.has_skipped
    }

    /// Whether a cited entry is overdue, so that nothing waits for it any more.
    pub(super) fn is_overdue(&self, cited: &EntryId) -> bool {
        let Awaited { incomplete, cited: waits, .. } = &self.checkpoints;
        (self.store.lacks_survivors(&cited.feed) && !incomplete.contains(&cited.feed))
            || waits.get(cited) == Some(&Wait::Over)
    }

    /// Starts to wait for the entries that a header cites, and that a lie may have displaced.
    /// Waits are few, so only a header with a valid signature takes any.
    pub(super) fn await_cited(&mut self, header: Header) {
        let catalog = self.store.catalog();
        let waits = &mut self.checkpoints.cited;
        let is_new = |cited: &&EntryId| {
            let is_missing = cited.number > catalog.top(&cited.feed);
            is_missing && catalog.cut(&cited.feed).is_some() && !waits.contains_key(cited)
        };
        let room = MAX_CITED.saturating_sub(waits.len());
        let new: Vec<_> = header.frontier().iter().filter(is_new).take(room).copied().collect();
        if !new.is_empty() && header.verify().is_ok() {
            waits.extend(new.into_iter().map(|cited| (cited, Wait::New)));
        }
    }

    fn review_cited(&mut self, now: Time, has_all: impl Fn(&FeedId) -> bool) {
        self.checkpoints.cited.retain(|cited, wait| {
            match *wait {
                Wait::New => *wait = Wait::Until(now + PATIENCE),
                Wait::Until(end) if end <= now && has_all(&cited.feed) => *wait = Wait::Over,
                Wait::Until(_) | Wait::Over => {}
            }
            cited.number > self.store.catalog().top(&cited.feed)
        });
    }

    pub(super) fn patience_ends(&self) -> Option<Time> {
        self.checkpoints.deadline.filter(|_| !self.checkpoints.feeds.is_empty())
    }

    /// Starts to sweep once the wait is over. `has_all` says whether no peer has more of the feeds
    /// that its argument selects.
    pub(crate) fn review_checkpoints(
        &mut self,
        now: Time,
        has_all: impl Fn(&dyn Fn(&FeedId) -> bool) -> bool,
    ) {
        let mut feeds = mem::take(&mut self.checkpoints.feeds);
        while feeds.pop_if(|(feed, number)| self.has_reached(feed, *number)).is_some() {}
        self.review_cited(now, |feed| has_all(&|other| other == feed));
        let awaited = &mut self.checkpoints;
        awaited.deadline = awaited.deadline.filter(|deadline| now < *deadline);
        if awaited.deadline.is_none() {
            awaited.incomplete.retain(|feed| {
                self.store.lacks_survivors(feed) && !has_all(&|other| other == feed)
            });
            if !feeds.is_empty() && has_all(&|_| true) {
                feeds.clear();
            }
        }
        if feeds.is_empty() && self.store.start_sweeping() {
            self.upkeep.on_discard(now);
        }
        self.checkpoints.has_skipped &= !feeds.is_empty();
        self.checkpoints.feeds = feeds;
    }

    /// Whether a feed has grown to a number, or never will.
    fn has_reached(&self, feed: &FeedId, number: u64) -> bool {
        let is_closed = || {
            self.store.known(feed).is_some()
                && !self.is_open(feed)
                && self.awaited.iter().all(|pin| pin.feed != *feed)
        };
        self.store.catalog().top(feed) >= number || is_closed()
    }
}
