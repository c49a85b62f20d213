//! Intersecting the indexes of a filter's addresses and topics.
//!
//! Each index jumps to the block that another has named. So the rarest term sets the cost, however
//! often the others occur.

use std::collections::BTreeSet;

use aether_consensus::{KeyValues, ReadRows};
use alloy_rpc_types_eth::Filter;

use super::{lacking, number_in};
use crate::{
    retention::Blocks,
    rows::{self, Executed, Head, PER_ROW},
};

/// The blocks of one address or topic.
struct Postings<'a> {
    prefix: Vec<u8>,
    /// The block and the value at which the last look ended; `u64::MAX` after the last.
    found: Option<(u64, Vec<u8>)>,
    /// The rows after that, if the look has opened a range.
    rest: Option<KeyValues<'a>>,
}

impl<'a> Postings<'a> {
    /// Returns the first block from `from` on, or `u64::MAX` if none is before `end`.
    ///
    /// Opening a range costs more as the store grows, so that comes last. A rare term goes on in
    /// its range, and a common one has a row for `from` itself.
    fn seek(&mut self, rows: &'a dyn ReadRows, from: u64, end: u64) -> u64 {
        let Self { prefix, found, rest } = self;
        let next = |rest: &mut KeyValues<'_>| {
            let row = rest.next();
            row.map_or((u64::MAX, Vec::new()), |(key, value)| (number_in(&key, prefix), value))
        };
        if found.take_if(|(number, _)| *number < from).is_some() {
            *found = rest.as_mut().map(next).filter(|(number, _)| *number >= from);
        }
        let (number, _) = found.get_or_insert_with(|| {
            *rest = None;
            let start = rows::numbered(prefix, from);
            match rows.get(&start) {
                Some(value) => (from, value),
                None => next(rest.insert(rows.range(&start..&rows::numbered(prefix, end)))),
            }
        });
        *number
    }
}

/// The addresses of a filter, or its topics at one position. A log must have one of them.
struct Term<'a>(Vec<Postings<'a>>);

impl<'a> Term<'a> {
    /// Returns `None` if anything matches.
    fn new(prefixes: impl Iterator<Item = Vec<u8>>) -> Option<Self> {
        let all: Vec<_> =
            prefixes.map(|prefix| Postings { prefix, found: None, rest: None }).collect();
        (!all.is_empty()).then_some(Self(all))
    }

    fn seek(&mut self, rows: &'a dyn ReadRows, from: u64, end: u64) -> u64 {
        self.0.iter_mut().map(|one| one.seek(rows, from, end)).min().unwrap_or(u64::MAX)
    }

    /// Returns the rows of transactions that have a later topic, in the block that `seek` found.
    fn holders(&self, block: u64) -> BTreeSet<usize> {
        let mut all = BTreeSet::new();
        for Postings { prefix, found, .. } in &self.0 {
            if let Some((_, value)) = found.as_ref().filter(|(number, _)| *number == block) {
                all.extend(rows::decode::<Vec<usize>>(prefix, value));
            }
        }
        all
    }
}

/// A walk through the blocks that may have logs for a filter, oldest first.
pub(crate) struct Search<'a> {
    rows: &'a dyn ReadRows,
    /// The block after the last that is wanted.
    end: u64,
    /// The terms that are indexed in every block.
    basic: Vec<Term<'a>>,
    /// The later topics, and the blocks that lack their index.
    later: Vec<Term<'a>>,
    lacking: Blocks,
}

impl<'a> Search<'a> {
    pub(crate) fn new(rows: &'a dyn ReadRows, head: &Head, filter: &Filter, last: u64) -> Self {
        let addresses = Term::new(filter.address.iter().map(rows::logs_by_address));
        let events = Term::new(filter.topics[0].iter().map(rows::logs_by_topic));
        let mut basic: Vec<_> = addresses.into_iter().chain(events).collect();
        if basic.is_empty() {
            basic.extend(Term::new([rows::TRANSACTIONS.to_vec()].into_iter()));
        }
        let later = (0..).zip(&filter.topics).skip(1).filter_map(|(position, topics)| {
            Term::new(topics.iter().map(|topic| rows::logs_by_later_topic(position, topic)))
        });
        Self { rows, end: last + 1, basic, later: later.collect(), lacking: lacking(rows, head) }
    }

    fn is_indexed(&self, number: u64) -> bool {
        !(self.lacking.start..self.lacking.end).contains(&number)
    }

    /// Returns `from` if that block may have a match. Otherwise it returns a later block, before
    /// which none has. `from` must grow with each call.
    pub(crate) fn skip(&mut self, from: u64) -> u64 {
        let Self { rows, end, lacking, .. } = *self;
        let mut next = from;
        if self.is_indexed(from) {
            let mut found = self.later.iter_mut().map(|term| term.seek(rows, from, end));
            next = found.find(|number| *number > from).unwrap_or(from);
            if from < lacking.start && lacking.start < lacking.end {
                next = next.min(lacking.start);
            }
        }
        if next > from {
            return next;
        }
        let mut found = self.basic.iter_mut().map(|term| term.seek(rows, from, end));
        found.find(|number| *number > from).unwrap_or(from)
    }

    /// Returns the transactions that may have a match, with their indexes, of a block that `skip`
    /// has just stayed at.
    pub(crate) fn transactions(&self, number: u64) -> Vec<(u64, Executed)> {
        let holders = self.later.iter().filter(|_| self.is_indexed(number));
        let holders = holders.map(|term| term.holders(number)).reduce(|one, other| &one & &other);
        let Some(holders) = holders else {
            return (0..).zip(rows::transactions(self.rows, number)).collect();
        };
        let read = |row: usize| {
            let some = rows::read::<Vec<Executed>>(self.rows, &rows::transactions_key(number, row));
            ((row * PER_ROW) as u64..).zip(some.unwrap_or_default())
        };
        holders.into_iter().flat_map(read).collect()
    }
}
