//! The folds of one key's events in a range of time.

use std::collections::{BTreeMap, BTreeSet};

use minicbor::{Decode, Encode};

use super::keys::Spelling;
use crate::fold::{Decimal, Fold, Number, Partial};

// Estimates of the memory for each different value.
const NUMBER_BYTES: usize = 64;
const TEXT_BYTES: usize = 32;
/// The estimate for a sample's first nodes.
const SAMPLE_BYTES: usize = 512;

/// What the folds need of one value of an event.
#[derive(Clone, Copy, Debug)]
pub(super) struct Cell {
    pub(super) number: Option<Decimal>,
    /// Whether the number is kept for percentiles.
    pub(super) is_ranked: bool,
    /// Whether its hash is kept for a distinct count.
    pub(super) is_hashed: bool,
    /// The hash of its text, unless it is missing.
    pub(super) hash: Option<u128>,
}

/// The different values of one field.
#[derive(Clone, Debug, Default, Encode, Decode)]
#[rustfmt::skip]
struct Sample {
    /// How often each number came.
    #[n(0)] numbers: BTreeMap<Decimal, u64>,
    #[n(1)] hashes: BTreeSet<(u64, u64)>,
}

impl Sample {
    fn add(&mut self, cell: &Cell) {
        if let Some(number) = cell.number.filter(|_| cell.is_ranked) {
            *self.numbers.entry(number).or_default() += 1;
        }
        self.hashes.extend(cell.hash.map(|hash| ((hash >> 64) as u64, hash as u64)));
    }

    fn merge(&mut self, other: &Self) {
        for (number, count) in &other.numbers {
            *self.numbers.entry(*number).or_default() += count;
        }
        self.hashes.extend(&other.hashes);
    }

    fn nth(&self, index: u64) -> Option<Decimal> {
        let mut passed = 0;
        self.numbers.iter().find_map(|(number, count)| {
            passed += count;
            (passed > index).then_some(*number)
        })
    }

    fn percentile(&self, fold: Fold) -> Option<Number> {
        let rank = fold.rank(self.numbers.values().sum())?;
        Some(rank.between(self.nth(rank.low)?, self.nth(rank.high)?))
    }

    fn bytes(&self) -> usize {
        SAMPLE_BYTES + self.numbers.len() * NUMBER_BYTES + self.hashes.len() * TEXT_BYTES
    }
}

#[derive(Clone, Debug, Default, Encode, Decode)]
#[rustfmt::skip]
pub(super) struct Span {
    #[n(0)] pub(super) start: i64,
    /// The end of the next window that includes the span.
    #[n(1)] pub(super) end: i64,
    #[n(2)] pub(super) count: u64,
    #[n(3)] pub(super) values: Vec<Partial>,
    /// Set only in stored spans that lack values, because their sum needed too many digits.
    #[n(4)] pub(super) has_overflowed: bool,
    #[n(5)] spelling: Option<Box<Spelling>>,
    /// One for each value, in all spans or in none.
    #[n(6)] samples: Option<Vec<Sample>>,
}

impl Span {
    pub(super) fn new(start: i64, end: i64) -> Self {
        Self { start, end, ..Self::default() }
    }

    pub(super) fn add(&mut self, cells: &[Cell]) {
        if self.count == 0 {
            self.values = vec![Partial::default(); cells.len()];
        }
        self.count += 1;
        self.values.iter_mut().zip(cells).for_each(|(partial, cell)| partial.add(cell.number));
        if cells.iter().any(|cell| cell.is_ranked || cell.is_hashed) {
            self.samples_mut().zip(cells).for_each(|(sample, cell)| sample.add(cell));
        }
    }

    pub(super) fn merge(&mut self, other: &Self) {
        if self.count == 0 {
            self.values = vec![Partial::default(); other.values.len()];
        }
        self.count += other.count;
        self.has_overflowed |= other.has_overflowed;
        self.values.iter_mut().zip(&other.values).for_each(|(partial, more)| partial.merge(more));
        other.spelling.iter().for_each(|spelling| self.add_spelling(spelling));
        if let Some(samples) = &other.samples {
            self.samples_mut().zip(samples).for_each(|(sample, more)| sample.merge(more));
        }
    }

    fn samples_mut(&mut self) -> impl Iterator<Item = &mut Sample> {
        self.samples.get_or_insert_with(|| vec![Sample::default(); self.values.len()]).iter_mut()
    }

    /// Notes that some of the events wrote the key in another way than it is stored.
    pub(super) fn add_spelling(&mut self, other: &Spelling) {
        match &mut self.spelling {
            Some(spelling) => spelling.merge(other),
            None => self.spelling = Some(Box::new(other.clone())),
        }
    }

    /// Returns the shortest way in which the span's events wrote its key.
    pub(super) fn key<'a>(&'a self, stored: &'a str) -> &'a str {
        self.spelling.as_ref().map_or(stored, |spelling| spelling.choose(stored, self.count))
    }

    /// Returns the estimated memory of the values that are kept.
    pub(super) fn sample_bytes(&self) -> usize {
        self.samples.iter().flatten().map(Sample::bytes).sum()
    }

    /// Returns a fold of the value with this index.
    pub(super) fn result(&self, value: usize, fold: Fold) -> Option<Number> {
        let sample = self.samples.as_ref().and_then(|samples| samples.get(value));
        match fold {
            Fold::Count => Some(self.count.into()),
            _ if self.has_overflowed => None,
            Fold::Distinct => Some(sample.map_or(0, |sample| sample.hashes.len() as u64).into()),
            _ if fold.is_percentile() => sample?.percentile(fold),
            _ => self.values.get(value)?.result(fold),
        }
    }
}
