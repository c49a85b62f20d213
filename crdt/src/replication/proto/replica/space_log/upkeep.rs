//! The work that a log does in steps: opening entries whose keys came late, dropping discarded
//! payloads, and rebuilding collections. See rules 8, 15 and 20 of the [replica](super::super).

use std::{mem, time::Duration};

use aether_core::Time;

use super::News;
use crate::log::proto::{
    rows::Rows,
    store::{Dropped, EntryStore},
};

/// Operations visited per step, unless one entry has more: a few milliseconds of work.
pub(crate) const BUDGET: usize = 1024;
/// How long a discarded payload that is still live is kept while the entries that supersede it may
/// arrive, and how often that is rechecked. Each check scans all entries.
const GRACE: Duration = Duration::from_secs(600);
const RECHECK_INTERVAL: Duration = Duration::from_secs(150);
/// The minimum and maximum interval between rebuilds of collections.
const MIN_REBUILD_GAP: Duration = Duration::from_secs(10);
const MAX_REBUILD_GAP: Duration = Duration::from_secs(600);
/// The pause between rebuilds that late keys cause, for each entry of the space.
const PAUSE_PER_ENTRY: Duration = Duration::from_micros(100);

/// The time of the next drop step, and the deadline for dropping all discarded payloads.
#[derive(Clone, Copy, Debug)]
struct DropSchedule {
    due: Time,
    deadline: Time,
}

impl DropSchedule {
    fn new(now: Time) -> Self {
        Self { due: now, deadline: now + GRACE }
    }
}

/// The schedule of that work.
#[derive(Clone, Debug)]
pub(super) struct Upkeep {
    /// Whether readers have yet to be told of entries that were opened late.
    has_opened_late: bool,
    /// `None` if no discarded payloads remain.
    dropping: Option<DropSchedule>,
    last_rebuild: Time,
    /// The minimum interval until the next rebuild.
    rebuild_gap: Duration,
}

impl Upkeep {
    pub(super) fn new(is_dropping: bool) -> Self {
        Self {
            has_opened_late: false,
            dropping: is_dropping.then(|| DropSchedule::new(Time::ZERO)),
            last_rebuild: Time::ZERO,
            rebuild_gap: Duration::ZERO,
        }
    }

    pub(super) fn on_discard(&mut self, now: Time) {
        self.dropping = Some(DropSchedule::new(now));
    }

    /// Ends the grace period, since no entry that supersedes a discarded one is still in transit.
    pub(super) fn end_grace(&mut self, now: Time) {
        if let Some(dropping) = &mut self.dropping {
            dropping.due = dropping.due.min(now);
            dropping.deadline = dropping.deadline.min(now);
        }
    }

    /// Lets the next rebuild run without a pause.
    pub(super) const fn allow_rebuild(&mut self) {
        self.rebuild_gap = Duration::ZERO;
    }

    pub(super) fn due<R: Rows>(&self, store: &EntryStore<R>) -> Option<Time> {
        let unlocking = (store.is_unlocking() || self.has_opened_late).then_some(Time::ZERO);
        let dropping = self.dropping.map(|dropping| dropping.due);
        [unlocking, dropping, self.rebuild_due(store)].into_iter().flatten().min()
    }

    /// Takes the steps that are due. The first two can leave collections to rebuild.
    pub(super) fn run<R: Rows>(
        &mut self,
        now: Time,
        store: &mut EntryStore<R>,
        news: &mut News,
    ) -> Result<(), R::Error> {
        news.is_rebuilt |= self.unlock_some(store)?;
        if let Some(Dropped::Done { is_seen }) = self.drop_some(now, store)? {
            news.is_dropped = true;
            news.is_rebuilt |= is_seen;
        }
        news.is_rebuilt |= self.rebuild(now, store)?;
        Ok(())
    }

    /// Opens some entries whose keys have arrived. Returns whether readers are to be told now.
    fn unlock_some<R: Rows>(&mut self, store: &mut EntryStore<R>) -> Result<bool, R::Error> {
        self.has_opened_late |= store.unlock_some()?;
        if store.is_unlocking() || !mem::take(&mut self.has_opened_late) {
            return Ok(false);
        }
        let entries = u32::try_from(store.last().as_number()).unwrap_or(u32::MAX);
        self.rebuild_gap = self.rebuild_gap.min(PAUSE_PER_ENTRY * entries);
        store.note_opened_late()?;
        Ok(true)
    }

    /// Drops a batch of discarded payloads, if that is due.
    fn drop_some<R: Rows>(
        &mut self,
        now: Time,
        store: &mut EntryStore<R>,
    ) -> Result<Option<Dropped>, R::Error> {
        let due = self.dropping.take_if(|dropping| dropping.due <= now);
        let Some(DropSchedule { deadline, .. }) = due else { return Ok(None) };
        let dropped = store.drop_some(BUDGET, now >= deadline)?;
        match dropped {
            Dropped::Done { .. } if store.stale().is_empty() => {}
            // Stale rows may hold dropped values, so their rebuild must be in the same batch.
            Dropped::Done { .. } => self.allow_rebuild(),
            Dropped::More => self.dropping = Some(DropSchedule { due: now, deadline }),
            Dropped::Later => {
                let due = (now + RECHECK_INTERVAL).min(deadline.max(now));
                self.dropping = Some(DropSchedule { due, deadline });
            }
        }
        Ok(Some(dropped))
    }

    /// Rebuilds collections that had entries evicted, and returns whether it did. A Byzantine
    /// author can trigger this, so it runs at most every ten seconds, and backs off if evictions
    /// continue.
    fn rebuild<R: Rows>(&mut self, now: Time, store: &mut EntryStore<R>) -> Result<bool, R::Error> {
        if self.rebuild_due(store).is_none_or(|due| now < due) {
            return Ok(false);
        }
        for collection in store.stale().clone() {
            store.rebuild(&collection)?;
        }
        let gap = self.rebuild_gap;
        let is_calm = now.since(self.last_rebuild) >= gap * 4;
        self.rebuild_gap = if is_calm { MIN_REBUILD_GAP } else { (gap * 2).min(MAX_REBUILD_GAP) };
        self.last_rebuild = now;
        Ok(true)
    }

    fn rebuild_due<R: Rows>(&self, store: &EntryStore<R>) -> Option<Time> {
        let has_work = !store.stale().is_empty() && !store.is_unlocking();
        has_work.then_some(self.last_rebuild + self.rebuild_gap)
    }
}
