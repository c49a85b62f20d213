//! Choosing the entries that a checkpoint drops: those that are [dead](crate::proto::compact).
//!
//! These always survive: a feed's first and last entry, access operations and their parents, key
//! records, the changes of living documents, and all entries of a forked feed. An entry with any
//! live value survives whole.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    sync::Arc,
    time::Duration,
};

use super::{Checkpoint, Cut, Label, MAX_SURVIVORS};
use crate::log::proto::{
    compact::{DeadKeyIndex, DeadRuns, Liveness, is_linear},
    entry::{Entry, Header},
    feed::Tip,
    id::{EntryId, FeedId, Position},
    rows::Rows,
    store::EntryStore,
    time::Wall,
};

/// For how long recent entries are spared, and how many bytes of them at most. So a peer or a
/// watcher that is a little behind misses nothing.
const SPARED_TIME: Duration = Duration::from_secs(3600);
const SPARED_BYTES: u64 = 2 << 20;
/// The size of the shortest header.
const MIN_ENTRY_BYTES: u64 = 225;

/// The bytes of a space's entries, headers included.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Survey {
    /// The entries that the state depends on.
    pub live: u64,
    /// The entries that it no longer depends on.
    pub dead: u64,
    /// The number of entries.
    pub entries: u64,
    /// The last position that was read.
    pub at: Position,
}

/// A checkpoint that is ready to be [signed](crate::proto::replica::Replica::checkpoint).
#[derive(Clone, Debug)]
pub struct Selection {
    survey: Survey,
    dropped: u64,
    pub(crate) checkpoint: Checkpoint,
    /// The checkpoints and the last entries that the choice relies on.
    pub(crate) known: Vec<Label>,
    pub(crate) tips: Vec<EntryId>,
    /// Whether the survey may count entries that those checkpoints have dropped.
    pub(crate) is_unswept: bool,
}

impl Selection {
    /// Returns what the space has before the checkpoint.
    pub const fn survey(&self) -> Survey {
        self.survey
    }

    /// Returns the bytes that the checkpoint drops.
    pub const fn dropped(&self) -> u64 {
        self.dropped
    }

    /// Makes the selection drop other entries of a feed too, as only a lying owner would. For
    /// tests of programs that must withstand one.
    #[doc(hidden)]
    pub fn falsify(&mut self, mut change: impl FnMut(&mut Vec<Tip>)) {
        for cut in self.checkpoint.cuts.values_mut() {
            let mut survivors = cut.survivors().to_vec();
            change(&mut survivors);
            if let Some(changed) = Cut::new(survivors, cut.header().clone()) {
                *cut = Arc::new(changed);
            }
        }
    }
}

/// What a pass has found in one feed.
#[derive(Debug, Default)]
struct Found {
    survivors: Vec<Tip>,
    dropped: DeadRuns,
    dropped_bytes: u64,
    /// The number of survivors before the last dropped entry.
    before_last_gap: usize,
}

struct Selector<'a, R> {
    store: &'a EntryStore<R>,
    keys: DeadKeyIndex,
    found: BTreeMap<FeedId, Found>,
    /// The entries that come right before access operations.
    needed: BTreeSet<EntryId>,
    /// The last position that isn't spared.
    horizon: Position,
    survey: Survey,
}

/// Reads all entries twice, and chooses those that a checkpoint can drop. Given the time `now`, it
/// spares the last hour, up to 2 MiB.
///
/// # Errors
/// The rows can't be read.
pub fn select<R: Rows>(store: &EntryStore<R>, now: Option<Wall>) -> Result<Selection, R::Error> {
    let mut selector = Selector {
        store,
        keys: DeadKeyIndex::default(),
        found: BTreeMap::new(),
        needed: store.parents_of_operations()?,
        horizon: now.map_or(Ok(store.last()), |now| horizon(store, now))?,
        survey: Survey { at: store.last(), ..Survey::default() },
    };
    selector.for_each(Selector::note_last_operations)?;
    selector.for_each(Selector::choose)?;
    selector.finish()
}

fn size_of(header: &Header, payload: usize) -> u64 {
    (header.encode().len() + payload) as u64
}

/// Returns the position after which entries are spared.
fn horizon<R: Rows>(store: &EntryStore<R>, now: Wall) -> Result<Position, R::Error> {
    let first = store.last().as_number().saturating_sub(SPARED_BYTES / MIN_ENTRY_BYTES);
    let mut recent = VecDeque::new();
    let mut bytes = 0;
    for found in store.order(Position::from_number(first)) {
        let (at, local, Tip { number, hash }) = found?;
        let id = EntryId { feed: store.catalog().at(local).id(), number, hash };
        let Some(header) = store.header(&id)? else { continue };
        if !recent.is_empty() || now.since(header.time().wall()) < SPARED_TIME {
            let size = size_of(&header, header.content().bytes as usize);
            recent.push_back((at, size));
            bytes += size;
        }
        while bytes > SPARED_BYTES {
            bytes -= recent.pop_front().map_or(bytes, |(_, size)| size);
        }
    }
    Ok(recent.front().map_or(store.last(), |(at, _)| at.before()))
}

impl<R: Rows> Selector<'_, R> {
    /// Visits the entries, each with its liveness if it is part of the state.
    fn for_each(
        &mut self,
        visit: fn(&mut Self, Position, &Entry, Option<Liveness>),
    ) -> Result<(), R::Error> {
        let store = self.store;
        for found in store.order(Position::ZERO) {
            let (at, local, tip) = found?;
            let Some(entry) = store.entry(local, tip)? else { continue };
            let is_gone = |feed: &FeedId, number| {
                self.found.get(feed).is_some_and(|found| found.dropped.has(number))
                    || store.is_gone(feed, number)
            };
            let is_judged =
                store.has_effect(local, tip)? && !store.is_gone(&entry.header().feed(), tip.number);
            let liveness = is_judged.then(|| self.keys.liveness(store, &entry, at, is_gone));
            visit(self, at, &entry, liveness.transpose()?);
        }
        Ok(())
    }

    fn note_last_operations(&mut self, _: Position, entry: &Entry, liveness: Option<Liveness>) {
        let dead = liveness.map(|liveness| liveness.dead).unwrap_or_default();
        self.keys.insert_last(entry.header().number(), dead);
    }

    fn choose(&mut self, at: Position, entry: &Entry, liveness: Option<Liveness>) {
        let header = entry.header();
        let feed = header.feed();
        let tip = Tip { number: header.number(), hash: header.hash() };
        let size = size_of(header, entry.payload().as_bytes().len());
        self.survey.entries += 1;
        if self.store.is_cut(&feed, tip.number) {
            self.survey.dead += size;
            return;
        }
        let is_empty = header.content().is_empty() || self.store.is_discarded(&feed, tip.number);
        let is_dead = header.access().is_none()
            && (is_empty || liveness.as_ref().is_some_and(Liveness::is_dead));
        let is_dropped = is_dead && at <= self.horizon && self.may_drop(&header.id());
        *(if is_dead { &mut self.survey.dead } else { &mut self.survey.live }) += size;
        let found = self.found.entry(feed).or_default();
        if is_dropped {
            found.dropped.add(tip.number, 1);
            found.dropped_bytes += size;
            found.before_last_gap = found.survivors.len();
        } else {
            found.survivors.push(tip);
            self.keys.insert(tip.number, liveness.map(|of| of.dead).unwrap_or_default());
        }
    }

    fn may_drop(&self, id: &EntryId) -> bool {
        let Some(feed) = self.store.known(&id.feed).map(|known| known.feed()) else { return false };
        is_linear(feed)
            && id.number > 1
            && feed.tips().iter().all(|tip| tip.number > id.number)
            && !self.needed.contains(id)
            && !self.store.lacks_survivors(&id.feed)
    }

    fn finish(self) -> Result<Selection, R::Error> {
        let Self { store, found, survey, .. } = self;
        let mut checkpoint = Checkpoint::default();
        let mut tips = Vec::new();
        for known in store.catalog().feeds() {
            for Tip { number, hash } in known.feed().tips() {
                tips.push(EntryId { feed: known.id(), number, hash });
                checkpoint.seen.insert(known.id(), number);
            }
        }
        let mut dropped = 0;
        for (feed, mut found) in found.into_iter().filter(|(_, found)| found.dropped_bytes > 0) {
            found.survivors.truncate(found.before_last_gap + 1);
            let Some(Tip { number, hash }) = found.survivors.last().copied() else { continue };
            let Some(base) = store.header(&EntryId { feed, number, hash })? else { continue };
            let cut = Cut::new(found.survivors, base).expect("a linear feed is stored in order");
            checkpoint.cuts.insert(feed, Arc::new(cut));
            dropped += found.dropped_bytes;
        }
        checkpoint.join(store.catalog().checkpoint());
        checkpoint.generation = checkpoint.generation.saturating_add(1);
        let survivors = checkpoint.cuts.values().map(|cut| cut.survivors().len());
        if survivors.sum::<usize>() > MAX_SURVIVORS {
            // The choice in one feed relies on that in the others, so it can't be made in part.
            checkpoint.cuts.clone_from(&store.catalog().checkpoint().cuts);
            dropped = 0;
        }
        let known = store.checkpoints().labels();
        let is_unswept = store.checkpoints().is_unswept();
        Ok(Selection { survey, dropped, checkpoint, known, tips, is_unswept })
    }
}
