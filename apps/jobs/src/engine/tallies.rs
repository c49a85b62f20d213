//! Exact percentiles and distinct counts, for any number of values.
//!
//! A *tally* is counted like a key of its own: the key, a tab, [`MARK`], the column, the kind and
//! one value. So tallies are combined, spilled and sorted like all keys, and a reduce meets them in
//! the order of their values, right after the line that says how many values the key has.

use super::{Result, excerpt, lines::push_escaped, runs::malformed};
use crate::fold::{Decimal, Fold, Number, Partial, Rank};

/// It sorts after the digits with which a key's own state begins.
pub(super) const MARK: u8 = b'~';
const NUMBER: u8 = b'n';
const TEXT: u8 = b't';

fn start(tally: &mut Vec<u8>, key: &[u8], column: usize, kind: u8) {
    tally.clear();
    tally.extend_from_slice(key);
    tally.extend([b'\t', MARK, b'0' + column as u8, kind]);
}

pub(super) fn of_number(tally: &mut Vec<u8>, key: &[u8], column: usize, number: Decimal) {
    start(tally, key, column, NUMBER);
    number.push_sortable(tally);
}

pub(super) fn of_text(tally: &mut Vec<u8>, key: &[u8], column: usize, text: &[u8]) {
    start(tally, key, column, TEXT);
    push_escaped(tally, text);
}

/// Returns the key to which a tally belongs.
pub(super) fn key_of(tally: &[u8]) -> &[u8] {
    &tally[..memchr::memrchr(b'\t', tally).unwrap_or(0)]
}

/// What the tallies of one key and column come to.
#[derive(Clone)]
pub(super) struct Spread {
    distinct: u64,
    /// The number of values so far.
    passed: u64,
    /// Each percentile, and the values below and above it.
    percentiles: Vec<(Fold, Rank, [Option<Decimal>; 2])>,
}

impl Spread {
    pub(super) fn new(folds: &[Fold], partial: &Partial) -> Self {
        let numbers = partial.count() - partial.missing();
        let percentile = |fold: &Fold| Some((*fold, fold.rank(numbers)?, [None; 2]));
        Self { distinct: 0, passed: 0, percentiles: folds.iter().filter_map(percentile).collect() }
    }

    /// Adds a tally, without its key and with a last tab, to the spread of its column.
    pub(super) fn add(columns: &mut [Self], tally: &[u8], count: u64) -> Result<()> {
        let invalid = || malformed(excerpt(tally));
        let [MARK, column @ b'0'..=u8::MAX, kind, value @ .., b'\t'] = tally else {
            return Err(invalid());
        };
        let spread = columns.get_mut(usize::from(column - b'0')).ok_or_else(invalid)?;
        if *kind == TEXT {
            spread.distinct += 1;
            return Ok(());
        }
        let indices = spread.passed..spread.passed.saturating_add(count);
        for (_, rank, values) in &mut spread.percentiles {
            for (index, found) in [rank.low, rank.high].iter().zip(values) {
                if indices.contains(index) {
                    *found = Some(Decimal::from_sortable(value).ok_or_else(invalid)?);
                }
            }
        }
        spread.passed = indices.end;
        Ok(())
    }

    pub(super) fn result(&self, fold: Fold) -> Option<Number> {
        if fold == Fold::Distinct {
            return Some(self.distinct.into());
        }
        let (_, rank, [low, high]) = self.percentiles.iter().find(|(own, ..)| *own == fold)?;
        Some(rank.between((*low)?, (*high)?))
    }
}
