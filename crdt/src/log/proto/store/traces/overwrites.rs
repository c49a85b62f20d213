//! Finding the values that a removal would bring back against a remaining member's will.
//!
//! An operation on a map names only the values that were live when it was written. Suppose that a
//! member overwrites a value, and a second member then deletes the key. The deletion names the new
//! value alone. If the overwrite is revoked, nothing removes the old value any more, and the second
//! member's deletion is lost. The same holds for sets, counters and registers.
//!
//! A value that is reissued gets a new dot, so a deletion of its *original* would be lost too. A
//! reissued value names its original, which is in the feed with the previous incarnation number.

use std::collections::{BTreeMap, BTreeSet};

use super::TracesMut;
use crate::log::proto::{
    entry::{Collection, Entry},
    id::{Dot, FeedId, Position},
    map::{Change, Op},
    rows::Rows,
    store::{Catalog, entry, map_ops, order},
};

/// How many reissues in a row a replica may have missed, and still recognize an original.
const MAX_REISSUES: u64 = 8;

/// A remaining operation without its key and value.
#[derive(Debug)]
struct Step {
    over: Vec<Dot>,
    originals: Vec<Dot>,
    has_value: bool,
}

type Steps = BTreeMap<Dot, Step>;

/// Operations that remove again what revoked operations had removed.
#[derive(Debug, Default)]
pub(crate) struct Overwrites {
    pub(crate) ops: Vec<(Collection, Vec<u8>)>,
    /// The feeds that can't carry the operations: a feed's operation removes that feed's own value
    /// at the key, and these feeds have one that must stay.
    pub(crate) unfit: BTreeSet<FeedId>,
    /// The number of each feed's last revoked entry that the operations follow from.
    pub(crate) grounds: BTreeMap<FeedId, u64>,
    /// The offered entries that were traced.
    pub(crate) accepted: Vec<Entry>,
    /// The number of entries and operations that the search read.
    pub(crate) cost: u32,
}

/// Whether `new` has taken the place of the revoked feed `old`.
pub(in crate::log) fn is_reissued_as(catalog: &Catalog, old: &FeedId, new: &FeedId) -> bool {
    let reissues = new.incarnation.wrapping_sub(old.incarnation);
    old.author == new.author && (1..=MAX_REISSUES).contains(&reissues) && catalog.holds_none_of(old)
}

impl<R: Rows> TracesMut<'_, R> {
    /// Returns the operations that are missing to uphold what remaining members wrote over revoked
    /// values. Reads all entries, as the rebuild of a map does, and again if there is such a write.
    pub(crate) fn overwrites(&mut self) -> Result<Overwrites, R::Error> {
        let accepted = self.accept_awaited()?;
        let mut keys = BTreeMap::new();
        let cost = self.visit_steps(|collection, key, _, step| {
            if self.is_any_revoked(collection, key, &step.over)? {
                keys.insert((*collection, key.to_vec()), Vec::new());
            }
            Ok(())
        })?;
        let mut found = Overwrites { accepted, cost, ..Overwrites::default() };
        if keys.is_empty() {
            return Ok(found);
        }
        self.visit_steps(|collection, key, dot, step| {
            if let Some(steps) = keys.get_mut(&(*collection, key.to_vec())) {
                steps.push((dot, step));
            }
            Ok(())
        })?;
        for ((collection, key), steps) in keys {
            self.search_key(&collection, &key, &steps.into_iter().collect(), &mut found)?;
        }
        Ok(found)
    }

    /// Follows the remaining operations on one key through the traces.
    fn search_key(
        &mut self,
        collection: &Collection,
        key: &[u8],
        steps: &Steps,
        found: &mut Overwrites,
    ) -> Result<(), R::Error> {
        let named: BTreeSet<Dot> = steps.values().flat_map(|step| &step.over).copied().collect();
        let mut open: Vec<Dot> = named.iter().copied().collect();
        let mut reached = BTreeSet::new();
        let mut followed = BTreeMap::new();
        while let Some(dot) = open.pop() {
            if !reached.insert(dot) || steps.contains_key(&dot) {
                continue;
            }
            found.accepted.extend(self.accept_offer(dot)?);
            let done = followed.get(&dot.feed).copied();
            if done < Some(dot) && self.has_trace(collection, key, &dot)? {
                followed.insert(dot.feed, dot);
                // An operation also replaces its own feed's earlier ones, without naming them.
                open.extend(self.named_by_traces(collection, key, done, dot)?);
                let previous = steps.range(..dot).next_back().filter(|(_, step)| step.has_value);
                open.extend(previous.map(|(own, _)| *own).filter(|own| own.feed == dot.feed));
            }
        }
        let last: BTreeMap<_, _> = steps.iter().map(|(dot, of)| (dot.feed, (*dot, of))).collect();
        for (dot, step) in last.values() {
            let is_replaced =
                |old: &Dot| reached.range(*old..).next().is_some_and(|by| by.feed == old.feed);
            if step.originals.iter().any(is_replaced) {
                reached.insert(*dot);
            }
        }
        // Revoked dots are named too: they may count again, or lead further on another replica.
        let dots: Vec<Dot> = reached.difference(&named).copied().collect();
        if dots.is_empty() {
            return Ok(());
        }
        let staying = last.values().filter(|(dot, step)| step.has_value && !reached.contains(dot));
        found.unfit.extend(staying.map(|(dot, _)| dot.feed));
        for (feed, dot) in followed {
            let number = found.grounds.entry(feed).or_default();
            *number = dot.number.max(*number);
        }
        let ops = Op::all(key, &dots, Change::Remove).expect("the key is from an operation");
        found.ops.extend(ops.iter().map(|op| (*collection, op.encode())));
        Ok(())
    }

    /// Whether one of a key's dots is traced, is offered, or may have been reissued.
    pub(super) fn is_any_revoked(
        &self,
        collection: &Collection,
        key: &[u8],
        dots: &[Dot],
    ) -> Result<bool, R::Error> {
        for dot in dots {
            let is_known = |later| {
                let incarnation = dot.feed.incarnation.wrapping_add(later);
                self.catalog.known(&FeedId { incarnation, ..dot.feed }).is_some()
            };
            let is_reissued =
                self.catalog.holds_none_of(&dot.feed) && (1..=MAX_REISSUES).any(is_known);
            if is_reissued || self.is_offered(dot) || self.has_trace(collection, key, dot)? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Visits the operations on maps of all entries that take effect, and returns the cost.
    fn visit_steps(
        &self,
        mut visit: impl FnMut(&Collection, &[u8], Dot, Step) -> Result<(), R::Error>,
    ) -> Result<u32, R::Error> {
        let mut cost = 0_u32;
        for found in order(self.rows, Position::ZERO) {
            let (_, local, tip) = found?;
            cost = cost.saturating_add(1);
            if self.catalog.counts(self.rows, local, tip)?
                && let Some(entry) = entry(self.rows, local, tip)?
            {
                for (dot, collection, op) in map_ops(&entry) {
                    cost = cost.saturating_add(1);
                    visit(collection, op.key(), dot, self.step_of(dot.feed, &op))?;
                }
            }
        }
        Ok(cost)
    }

    fn step_of(&self, mut feed: FeedId, op: &Op) -> Step {
        let has_value = *op.change() != Change::Remove;
        let mut step = Step { over: op.over().to_vec(), originals: Vec::new(), has_value };
        loop {
            feed.incarnation = feed.incarnation.wrapping_sub(1);
            match step.over.iter().rposition(|dot| dot.feed == feed) {
                Some(at) if has_value && self.catalog.holds_none_of(&feed) => {
                    step.originals.push(step.over.remove(at));
                }
                _ => return step,
            }
        }
    }
}
