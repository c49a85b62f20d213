//! Finding the values that a removal would bring back against a remaining member's will.
//!
//! An operation on a map names only the values that were live when it was written. Suppose that a
//! member overwrites a value, and a second member then deletes the key. The deletion names the new
//! value alone. If the overwrite is revoked, nothing removes the old value any more, and the second
//! member's deletion is lost. The same holds for sets, counters and registers.

use std::{
    collections::{BTreeMap, BTreeSet},
    mem,
};

use super::EntryStore;
use crate::log::proto::{
    entry::{Collection, Entry},
    id::{Dot, FeedId, Position},
    map::{Batch, Change, Op},
    rows::Rows,
};

/// Maximum number of dots that are remembered of the operations revoked at once.
const MAX_DOTS: usize = 1 << 18;
/// Maximum size of the entries that are remembered whole.
const MAX_BYTES: usize = 64 << 20;

type Key = (Collection, Vec<u8>);

/// An operation without its key and value.
#[derive(Clone, Debug)]
struct Step {
    over: Vec<Dot>,
    has_value: bool,
    is_revoked: bool,
}

/// The entries that access control has just revoked.
#[derive(Clone, Debug, Default)]
pub(crate) struct Revoked {
    pub(crate) feeds: BTreeSet<FeedId>,
    keys: BTreeMap<Key, Vec<(Dot, Step)>>,
    dots: usize,
    pub(crate) entries: Vec<Entry>,
    bytes: usize,
}

impl Revoked {
    pub(super) fn add(&mut self, entry: &Entry) {
        self.feeds.insert(entry.header().feed());
        let bytes = entry.header().encode().len() + entry.payload().as_bytes().len();
        self.bytes = self.bytes.saturating_add(bytes);
        if self.bytes <= MAX_BYTES {
            self.entries.push(entry.clone());
        }
        for (key, dot, step) in steps(entry, true) {
            self.dots = self.dots.saturating_add(1 + step.over.len());
            if self.dots <= MAX_DOTS {
                self.keys.entry(key).or_insert_with(|| Vec::with_capacity(1)).push((dot, step));
            }
        }
    }
}

/// Operations that remove again what revoked operations had removed.
#[derive(Debug, Default)]
pub(crate) struct Overwrites {
    pub(crate) ops: Vec<(Collection, Vec<u8>)>,
    /// The feeds that can't carry the operations: a feed's operation removes that feed's own value
    /// at the key, and these feeds have one that must stay.
    pub(crate) unfit: BTreeSet<FeedId>,
}

impl<R: Rows> EntryStore<R> {
    /// Returns what was revoked since the last call.
    pub(crate) fn take_revoked(&mut self) -> Revoked {
        mem::take(&mut self.revoked)
    }

    /// Returns the operations that uphold what remaining members wrote over revoked values. Reads
    /// all entries if any operation on a map was revoked, as the rebuild of that map does.
    pub(crate) fn overwrites(&self, revoked: Revoked) -> Result<Overwrites, R::Error> {
        let mut overwrites = Overwrites::default();
        let mut keys = revoked.keys;
        if keys.is_empty() {
            return Ok(overwrites);
        }
        self.visit_steps(|key, dot, step| {
            if let Some(of_key) = keys.get_mut(&key) {
                of_key.push((dot, step));
            }
        })?;
        for ((collection, key), of_key) in keys {
            let of_key: BTreeMap<Dot, Step> = of_key.into_iter().collect();
            let dots = Vec::from_iter(overwritten(&of_key));
            if dots.is_empty() {
                continue;
            }
            let stays = |dot: &Dot, step: &Step| step.has_value && dots.binary_search(dot).is_err();
            let last: BTreeMap<FeedId, bool> =
                of_key.iter().map(|(dot, step)| (dot.feed, stays(dot, step))).collect();
            let unfit = last.into_iter().filter_map(|(feed, stays)| stays.then_some(feed));
            overwrites.unfit.extend(unfit);
            let ops = Op::all(&key, &dots, Change::Remove).expect("the key is from an operation");
            overwrites.ops.extend(ops.iter().map(|op| (collection, op.encode())));
        }
        Ok(overwrites)
    }

    /// Returns the dots of a feed that remaining operations name. Reads all entries.
    pub(crate) fn removed_dots_of(&self, feed: &FeedId) -> Result<BTreeSet<Dot>, R::Error> {
        let mut dots = BTreeSet::new();
        self.visit_steps(|_, _, step| {
            dots.extend(step.over.into_iter().filter(|dot| dot.feed == *feed));
        })?;
        Ok(dots)
    }

    /// Visits the operations on maps of all entries that take effect.
    fn visit_steps(&self, mut visit: impl FnMut(Key, Dot, Step)) -> Result<(), R::Error> {
        for found in self.order(Position::ZERO) {
            let (_, local, tip) = found?;
            if self.counts(local, tip)?
                && let Some(entry) = self.entry(local, tip)?
            {
                steps(&entry, false).into_iter().for_each(|(key, dot, step)| visit(key, dot, step));
            }
        }
        Ok(())
    }
}

fn steps(entry: &Entry, is_revoked: bool) -> Vec<(Key, Dot, Step)> {
    let batch = Batch::of(entry, Position::ZERO);
    let steps = batch.ops().iter().filter_map(|placed| {
        let op = Op::decode(placed.bytes).ok().filter(|op| op.fits(placed.collection.kind()))?;
        let has_value = *op.change() != Change::Remove;
        let step = Step { over: op.over().to_vec(), has_value, is_revoked };
        Some(((placed.collection, op.key().to_vec()), batch.entry().dot(placed.index), step))
    });
    steps.collect()
}

/// Returns the dots of one key that remaining operations remove by way of revoked ones.
fn overwritten(steps: &BTreeMap<Dot, Step>) -> BTreeSet<Dot> {
    let revoked = |dot: &Dot| steps.get(dot).filter(|step| step.is_revoked);
    let remaining = steps.values().filter(|step| !step.is_revoked);
    let named = remaining.flat_map(|step| &step.over);
    let mut open: Vec<Dot> = named.filter(|dot| revoked(dot).is_some()).copied().collect();
    let mut reached = BTreeSet::new();
    while let Some(dot) = open.pop() {
        if reached.insert(dot)
            && let Some(step) = revoked(&dot)
        {
            // An operation also removes its own feed's previous value, without naming it.
            let previous = steps.range(..dot).next_back().map(|(previous, _)| *previous);
            open.extend(previous.filter(|previous| previous.feed == dot.feed));
            open.extend(&step.over);
        }
    }
    reached.retain(|dot| revoked(dot).is_none());
    reached
}
