//! An in-memory overlay for changes that aren't durable yet.

use std::{
    cell::RefCell,
    collections::{BTreeMap, VecDeque},
    iter, mem,
    sync::Arc,
};

use super::{Base, Rows, Scanned, range};

/// Changed rows: the new value, or `None` for a deletion.
pub type Changes = BTreeMap<Vec<u8>, Option<Vec<u8>>>;

/// Maximum number of in-memory runs of sealed changes. A lookup may have to search all of them.
const MAX_RUNS: usize = 4;

/// Rows layered over a [`Base`]. Puts and deletes stay in memory until the base has them.
///
/// So the protocol need not wait for the disk, and one sync makes many steps durable:
///
/// 1. Steps are written to the overlay.
/// 2. [`seal`](Self::seal) returns all changes since the last call, a *generation*. Generations are
///    written to the base atomically and in order.
/// 3. [`settled`](Self::settled) drops the changes that the base now has.
///
/// **Invariant**: a read checks the unsealed changes first, then the sealed ones, then the base.
/// This is correct if the base has all changes reported as settled. The base may also have any part
/// of the sealed changes, since the overlay shadows them.
///
/// Sealed generations are shared with the caller, not copied. To keep lookups short, small adjacent
/// generations are merged into a *run*, of which there are at most four.
///
/// A changed row that isn't settled yet is in memory once per run that changed it. A lookup costs
/// one search per run plus one in the base, and a scan costs as many comparisons per row.
/// Re-reading a row recorded by [`ReadRecorder`] before the next seal costs one search and no base
/// access.
#[derive(Clone, Debug, Default)]
pub struct Overlay<B> {
    base: B,
    open: Changes,
    /// Sealed changes that the base isn't known to have yet, oldest first.
    sealed: VecDeque<Run>,
    generation: u64,
    /// A cache of rows that were just read.
    cache: Changes,
}

/// Consecutive generations, with the last change of each row.
#[derive(Clone, Debug)]
struct Run {
    /// The last generation in the run.
    upto: u64,
    changes: Arc<Changes>,
}

impl<B> Overlay<B> {
    /// Creates an empty overlay over a base.
    pub fn new(base: B) -> Self {
        let (open, sealed, cache) = (Changes::new(), VecDeque::new(), Changes::new());
        Self { base, open, sealed, generation: 0, cache }
    }

    /// The base.
    pub const fn base(&self) -> &B {
        &self.base
    }

    /// Returns the base, for writing or replacing it. It must contain all changes reported as
    /// settled.
    pub const fn base_mut(&mut self) -> &mut B {
        &mut self.base
    }

    /// Ends a generation. Returns its number, starting at 1, and its possibly empty changes. Copies
    /// nothing, unless earlier changes that must be merged are still shared.
    pub fn seal(&mut self) -> (u64, Arc<Changes>) {
        self.generation += 1;
        self.cache.clear();
        let changes = Arc::new(mem::take(&mut self.open));
        if !changes.is_empty() {
            if self.sealed.len() == MAX_RUNS {
                self.merge_smallest();
            }
            self.sealed.push_back(Run { upto: self.generation, changes: Arc::clone(&changes) });
        }
        (self.generation, changes)
    }

    /// Merges the two adjacent runs with the smallest combined size.
    fn merge_smallest(&mut self) {
        let pairs = self.sealed.iter().zip(self.sealed.iter().skip(1));
        let sizes = pairs.map(|(older, newer)| older.changes.len() + newer.changes.len());
        let least = sizes.enumerate().min_by_key(|(_, size)| *size).map(|(at, _)| at);
        let newer = least.and_then(|at| self.sealed.remove(at + 1));
        let (Some(at), Some(newer)) = (least, newer) else { return };
        let older = &mut self.sealed[at];
        older.upto = newer.upto;
        Arc::make_mut(&mut older.changes).extend(Arc::unwrap_or_clone(newer.changes));
    }

    /// Caches rows that were just read and will be read again before the next [`seal`](Self::seal).
    /// The base must not be written until then.
    pub fn note(&mut self, noted: Changes) {
        self.cache = noted;
    }

    /// Records that the base has all generations up to `upto`, and drops the runs that end there or
    /// earlier. A run with later generations stays until the base has all of them.
    pub fn settled(&mut self, upto: u64) {
        while self.sealed.front().is_some_and(|run| run.upto <= upto) {
            self.sealed.pop_front();
        }
    }
}

impl<B: Base> Base for Overlay<B> {
    type Error = B::Error;

    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, B::Error> {
        if let Some(value) = self.open.get(key).or_else(|| self.cache.get(key)) {
            return Ok(value.clone());
        }
        match self.sealed.iter().rev().find_map(|run| run.changes.get(key)) {
            Some(value) => Ok(value.clone()),
            None => self.base.get(key),
        }
    }

    fn scan(
        &self,
        from: &[u8],
        below: Option<&[u8]>,
    ) -> impl Iterator<Item = Scanned<Self>> + use<'_, B> {
        let base = self.base.scan(from, below);
        let base = base.map(|row| row.map(|(key, value)| (key, Some(value))));
        let changes = self.sealed.iter().map(|run| &*run.changes).chain([&self.open]);
        let mut rows: Box<dyn Iterator<Item = Change<B::Error>> + '_> = Box::new(base);
        for changes in changes {
            let changes = range(changes, from, below);
            let changes = changes.map(|(key, value)| Ok((key.clone(), value.clone())));
            rows = Box::new(merge(changes, rows));
        }
        rows.filter_map(|row| row.map(|(key, value)| Some((key, value?))).transpose())
    }
}

impl<B: Base> Rows for Overlay<B> {
    fn put(&mut self, key: Vec<u8>, value: Vec<u8>) -> Result<(), B::Error> {
        self.open.insert(key, Some(value));
        Ok(())
    }

    fn delete(&mut self, key: &[u8]) -> Result<(), B::Error> {
        self.open.insert(key.to_vec(), None);
        Ok(())
    }
}

/// A base that records the results of lookups, for [`Overlay::note`]. Scans aren't recorded.
#[derive(Debug)]
pub struct ReadRecorder<'a, B> {
    base: &'a B,
    found: RefCell<Changes>,
}

impl<'a, B> ReadRecorder<'a, B> {
    /// Wraps a base.
    pub fn of(base: &'a B) -> Self {
        Self { base, found: RefCell::default() }
    }

    /// Returns the recorded results.
    pub fn into_found(self) -> Changes {
        self.found.into_inner()
    }
}

impl<'a, B: Base> Base for ReadRecorder<'a, B> {
    type Error = B::Error;

    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, B::Error> {
        let value = self.base.get(key)?;
        self.found.borrow_mut().insert(key.to_vec(), value.clone());
        Ok(value)
    }

    fn scan(
        &self,
        from: &[u8],
        below: Option<&[u8]>,
    ) -> impl Iterator<Item = Scanned<Self>> + use<'_, 'a, B> {
        self.base.scan(from, below)
    }
}

/// A change to a row, or a read error.
type Change<E> = Result<(Vec<u8>, Option<Vec<u8>>), E>;

/// Merges two sorted sequences of changes. `upper` wins where both change a row.
fn merge<E>(
    upper: impl Iterator<Item = Change<E>>,
    lower: impl Iterator<Item = Change<E>>,
) -> impl Iterator<Item = Change<E>> {
    let (mut upper, mut lower) = (upper.peekable(), lower.peekable());
    iter::from_fn(move || {
        if let (Some(Ok((above, _))), Some(Ok((below, _)))) = (upper.peek(), lower.peek()) {
            if below < above {
                return lower.next();
            }
            if below == above {
                lower.next();
            }
            return upper.next();
        }
        // One side is exhausted or has failed.
        match lower.next_if(|row| row.is_err() || upper.peek().is_none()) {
            Some(row) => Some(row),
            None => upper.next(),
        }
    })
}
