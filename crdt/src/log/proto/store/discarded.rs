//! Tracking the owners' discards, and deleting what they and checkpoints have dropped.
//!
//! A discard is recorded immediately. Stored payloads are dropped later, incrementally, once none
//! of their values is live on this replica. An entry has an effect if and only if its payload is
//! stored, so the collections always match the stored data.

use std::collections::BTreeMap;

use super::{EntryStore, documents, layout, pages, restore, rewritten, tip};
use crate::log::proto::{
    compact::{DeadKeyIndex, Origin, is_linear},
    directory,
    entry::{Collection, Entry, Group, Kind, Run},
    feed::Tip,
    id::{FeedId, Position},
    map,
    rows::{Rows, Table, scan_prefix},
};

/// Number of entry references read per batch.
const CHUNK: usize = 256;

/// The discarded entries of a feed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Discarded {
    /// Ascending and non-adjacent.
    pub(super) runs: Vec<Run>,
    /// Whether some of the payloads may still be stored.
    pub(super) is_due: bool,
}

impl Discarded {
    fn contains(&self, number: u64) -> bool {
        let next = self.runs.partition_point(|run| run.last < number);
        self.runs.get(next).is_some_and(|run| run.contains(number))
    }

    /// Adds runs, and returns whether the set changed.
    fn add(&mut self, runs: &[Run]) -> bool {
        let mut all = [&self.runs[..], runs].concat();
        all.sort_unstable();
        let mut joined: Vec<Run> = Vec::with_capacity(all.len());
        for run in all {
            match joined.last_mut() {
                Some(last) if run.first <= last.last.saturating_add(1) => {
                    last.last = last.last.max(run.last);
                }
                _ => joined.push(run),
            }
        }
        let is_news = joined != self.runs;
        self.runs = joined;
        is_news
    }
}

/// The entries whose payloads an owner discarded, and the progress of deleting those payloads.
#[derive(Clone, Debug)]
pub(super) struct Discards {
    feeds: BTreeMap<FeedId, Discarded>,
    scan: Option<DropScan>,
    /// Whether the entries that checkpoints have dropped go too.
    is_sweeping: bool,
}

impl Discards {
    pub(super) fn read<R: Rows>(rows: &R) -> Result<Self, R::Error> {
        let rows = scan_prefix(rows, &Table::Discarded.prefix());
        let feeds = rows.map(|row| row.map(|(row, value)| layout::read_discarded(&row, &value)));
        Ok(Self { feeds: feeds.collect::<Result<_, _>>()?, scan: None, is_sweeping: false })
    }

    /// Leaves the dropped entries alone, since there are new ones.
    pub(super) fn stop_sweeping(&mut self) {
        self.is_sweeping = false;
        self.scan = None;
    }

    fn contains(&self, feed: &FeedId, number: u64) -> bool {
        self.feeds.get(feed).is_some_and(|discarded| discarded.contains(number))
    }

    pub(super) fn covers(&self, feed: &FeedId, run: &Run) -> bool {
        let runs = self.feeds.get(feed).map_or(&[][..], |discarded| &discarded.runs);
        let next = runs.get(runs.partition_point(|of| of.last < run.first));
        next.is_some_and(|of| of.contains(run.first) && of.contains(run.last))
    }

    fn is_due(&self) -> bool {
        self.feeds.values().any(|discarded| discarded.is_due)
    }

    fn add<R: Rows>(&mut self, rows: &mut R, feed: FeedId, runs: &[Run]) -> Result<bool, R::Error> {
        let discarded = self.feeds.entry(feed).or_default();
        if !discarded.add(runs) {
            return Ok(false);
        }
        discarded.is_due = true;
        let value = layout::discarded_value(discarded);
        rows.put(layout::discarded(&feed), value)?;
        // Restart the scan: its first pass indexed payloads that are now discarded.
        self.scan = None;
        Ok(true)
    }

    fn set_dropped<R: Rows>(&mut self, rows: &mut R) -> Result<(), R::Error> {
        for (feed, discarded) in self.feeds.iter_mut().filter(|(_, discarded)| discarded.is_due) {
            discarded.is_due = false;
            rows.put(layout::discarded(feed), layout::discarded_value(discarded))?;
        }
        Ok(())
    }
}

/// A two-pass scan of all entries: the first indexes the retained payloads, the second drops the
/// discarded ones.
#[derive(Clone, Debug, Default)]
struct DropScan {
    keys: DeadKeyIndex,
    is_second_pass: bool,
    after: Position,
    /// Whether a discarded payload was skipped.
    has_skipped: bool,
    /// Whether a live value was dropped.
    dropped_live: bool,
}

/// The progress of dropping discarded payloads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Dropped {
    /// There is nothing more to drop.
    Done {
        /// Whether a live value was dropped.
        is_seen: bool,
    },
    /// There is more.
    More,
    /// The remaining payloads still have an effect on this replica. The entries that supersede them
    /// may yet arrive.
    Later,
}

impl<R: Rows> EntryStore<R> {
    /// Whether the payload of an entry was discarded, on whatever branch of its feed.
    pub fn is_discarded(&self, feed: &FeedId, number: u64) -> bool {
        self.discards.contains(feed, number)
    }

    /// Whether discarded payloads may still be stored.
    pub fn is_dropping(&self) -> bool {
        self.discards.is_due() || self.discards.is_sweeping
    }

    /// Has [`drop_some`](Self::drop_some) delete the entries that checkpoints have dropped,
    /// whatever their effect. Returns whether that is new work.
    pub(crate) fn start_sweeping(&mut self) -> bool {
        let is_new = self.checkpoints.is_unswept() && !self.discards.is_sweeping;
        if is_new {
            self.discards.is_sweeping = true;
            self.discards.scan = None;
        }
        is_new
    }

    fn is_swept(&self, feed: &FeedId, number: u64) -> bool {
        self.discards.is_sweeping && self.is_cut(feed, number)
    }

    /// Records that payloads of a feed are discarded. Returns whether any of them is new.
    pub fn discard(&mut self, feed: FeedId, runs: &[Run]) -> Result<bool, R::Error> {
        self.discards.add(&mut self.rows, feed, runs)
    }

    /// Returns a copy of the entry without its payload, if the payload was discarded.
    pub(super) fn stripped(&self, entry: &Entry) -> Option<Entry> {
        let header = entry.header();
        let is_gone = !entry.payload().as_bytes().is_empty()
            && self.is_discarded(&header.feed(), header.number());
        is_gone.then(|| Entry::bare(header.clone()))
    }

    /// Drops discarded payloads. Those that aren't [dead](crate::proto::compact) on this replica
    /// are dropped only if `must` is set. Each call visits about `budget` operations, at one lookup
    /// each; a full scan visits all entries twice.
    pub fn drop_some(&mut self, mut budget: usize, must: bool) -> Result<Dropped, R::Error> {
        if !self.is_dropping() {
            return Ok(Dropped::Done { is_seen: false });
        }
        let mut dropping = self.discards.scan.take().unwrap_or_default();
        while budget > 0 {
            let some = self.order(dropping.after).take(CHUNK).collect::<Result<Vec<_>, _>>()?;
            let is_end = some.len() < CHUNK;
            let (mut visited, mut is_cut) = (0, false);
            for (at, local, tip) in some {
                if visited >= budget {
                    is_cut = true;
                    break;
                }
                visited += 1 + self.drop_one(&mut dropping, at, local, tip, must)?;
                dropping.after = at;
            }
            budget = budget.saturating_sub(visited);
            if is_cut || !is_end {
                continue;
            }
            if dropping.is_second_pass {
                return self.finish_scan(&dropping);
            }
            (dropping.is_second_pass, dropping.after) = (true, Position::ZERO);
        }
        self.discards.scan = Some(dropping);
        Ok(Dropped::More)
    }

    /// Visits one entry of the scan. Returns the number of operations visited.
    fn drop_one(
        &mut self,
        dropping: &mut DropScan,
        at: Position,
        local: u32,
        tip: Tip,
        must: bool,
    ) -> Result<usize, R::Error> {
        let feed = self.at(local).id;
        let is_swept = self.is_swept(&feed, tip.number);
        if (is_swept || self.is_discarded(&feed, tip.number)) != dropping.is_second_pass {
            return Ok(0);
        }
        let visited = self.visit_payload(dropping, at, local, tip, must || is_swept)?;
        if is_swept {
            self.sweep(at, local, tip)?;
        }
        Ok(visited)
    }

    /// Indexes a payload in the first pass, and drops it in the second.
    fn visit_payload(
        &mut self,
        dropping: &mut DropScan,
        at: Position,
        local: u32,
        tip: Tip,
        must: bool,
    ) -> Result<usize, R::Error> {
        let entry = self.entry(local, tip)?;
        let Some(entry) = entry.filter(|entry| !entry.payload().as_bytes().is_empty()) else {
            return Ok(0);
        };
        let visited = entry.plain().groups().iter().map(Group::len).sum();
        let is_gone =
            |feed: &FeedId, number| self.is_discarded(feed, number) || self.is_swept(feed, number);
        let judged = dropping.keys.liveness(self, &entry, at, is_gone)?;
        if !dropping.is_second_pass {
            if is_linear(self.at(local).feed()) && self.has_effect(local, tip)? {
                dropping.keys.insert(tip.number, judged.dead);
            }
        } else if judged.is_dead() {
            self.drop_payload(local, &entry)?;
        } else if must && judged.is_free() {
            dropping.dropped_live |= !judged.alive.is_empty();
            for (collection, key, index) in judged.alive {
                map::remove_value(&collection, &key, (local, at, index), &mut self.rows)?;
            }
            self.drop_payload(local, &entry)?;
        } else if must {
            for collection in map::Batch::of(&entry, at).collections() {
                self.make_stale(&collection)?;
            }
            self.drop_payload(local, &entry)?;
        } else {
            dropping.has_skipped = true;
        }
        Ok(visited)
    }

    /// Completes the scan after both passes.
    fn finish_scan(&mut self, dropping: &DropScan) -> Result<Dropped, R::Error> {
        if std::mem::take(&mut self.discards.is_sweeping) {
            self.checkpoints.set_swept(&mut self.rows)?;
            if dropping.dropped_live || !self.stale.is_empty() {
                // Entries that never arrived here have changed the state.
                self.note_swept(self.last.next())?;
            }
        }
        if dropping.has_skipped {
            return Ok(Dropped::Later);
        }
        self.drop_staged()?;
        self.drop_deleted_documents()?;
        self.discards.set_dropped(&mut self.rows)?;
        Ok(Dropped::Done { is_seen: dropping.dropped_live })
    }

    /// Drops the snapshots and spares of deleted documents.
    fn drop_deleted_documents(&mut self) -> Result<(), R::Error> {
        let keys = map::scan(&directory::DELETED, map::Keys::All, &self.rows).map(|row| Ok(row?.0));
        let keys = keys.collect::<Result<Vec<_>, R::Error>>()?;
        for id in keys.into_iter().filter_map(|key| key.try_into().ok()) {
            let document = Collection::from_parts(id, Kind::Document);
            self.rows.delete(&layout::file(&document))?;
            self.spares_mut().forget(&document)?;
        }
        Ok(())
    }

    /// Whether an entry that was set aside has no more use: its feed was reissued, or it changes
    /// only documents that are deleted. No owner knows such an entry, so none discards it.
    fn is_obsolete(&self, entry: &Entry) -> Result<bool, R::Error> {
        let feed = entry.header().feed();
        let reissued = FeedId { incarnation: feed.incarnation.wrapping_add(1), ..feed };
        let mut is_deleted = documents::of(entry).next().is_some();
        for document in documents::of(entry) {
            is_deleted &= directory::is_dead(&self.rows, document)?;
        }
        let is_reissued =
            self.catalog.holds_none_of(&feed) && !self.catalog.holds_none_of(&reissued);
        Ok(is_deleted || (self.own.contains(&feed.author) && is_reissued))
    }

    /// Drops the discarded payloads of staged entries, and obsolete ones that no later one needs.
    fn drop_staged(&mut self) -> Result<(), R::Error> {
        let rows = scan_prefix(&self.rows, &Table::Staged.prefix());
        let ids = rows.map(|row| Ok(layout::read_staged(&row?.0)));
        let ids = ids.collect::<Result<Vec<_>, R::Error>>()?;
        let mut needed = None;
        for id in ids.iter().rev() {
            let Some(entry) = self.staged(id)? else { continue };
            if needed != Some(id.feed) && self.is_obsolete(&entry)? {
                self.forget_staged(id)?;
                continue;
            }
            needed = Some(id.feed);
            if let Some(bare) = self.stripped(&entry) {
                self.stage(&bare)?;
            }
        }
        self.trash.touch_all();
        Ok(())
    }

    fn drop_payload(&mut self, local: u32, entry: &Entry) -> Result<(), R::Error> {
        let row = layout::header(local, tip(&entry.header().id()));
        let Some(value) = self.rows.get(&row)? else { return Ok(()) };
        let (position, _) = layout::read_header(&value);
        self.drop_changes(entry, position)?;
        if Origin::of(entry).is_some() {
            self.rows.delete(&rewritten::origin_row(position))?;
        }
        documents::of(entry).try_for_each(|document| self.make_stale(document))?;
        self.drop_private(local, entry, position)?;
        pages::delete(&mut self.rows, position, 0, entry.payload().as_bytes().len())
    }

    /// Returns a retained entry whose payload was discarded.
    pub(super) fn bare(&self, local: u32, tip: Tip) -> Result<Option<Entry>, R::Error> {
        let feed = self.at(local).id;
        if !self.is_discarded(&feed, tip.number) {
            return Ok(None);
        }
        let value = self.rows.get(&layout::header(local, tip))?;
        Ok(value.map(|value| Entry::bare(restore(layout::read_header(&value).1))))
    }
}

/// Whether writing this row records that a feed's discarded payloads are all dropped.
#[cfg(feature = "net")]
pub(crate) fn ends_dropping(row: &[u8], value: &[u8]) -> bool {
    row.starts_with(&Table::Discarded.prefix()) && !layout::read_discarded(row, value).1.is_due
}
