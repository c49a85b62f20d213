//! The records of a part's journal, version 1.
//!
//! The journal is a snapshot and the steps after it. Each of these *entries* is cut into records,
//! and counts only once its last record is there.

use minicbor::{Decode, Encode, bytes::ByteVec};
use xxhash_rust::xxh3::xxh3_64;

use super::{notation::Notation, windows::Spans};
use crate::pipelines::{
    pipeline::Pipeline,
    status::{Counts, Warning},
};

/// A part that has worked gets a warning after this many rejected events in a row.
const MANY_REJECTED: u64 = 20;

/// The next line to read.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Encode, Decode)]
#[rustfmt::skip]
pub(crate) struct Position {
    /// When the source's stream was created, which tells it from a later one of the same name.
    #[n(0)] pub(crate) created: u64,
    #[n(1)] pub(crate) sequence: u64,
    /// The number of that message's lines that have been read.
    #[n(2)] pub(crate) line: usize,
}

impl Position {
    /// Returns this position, or the stream's start if it is another stream by now.
    pub(crate) const fn within(self, created: u64, first: u64) -> Self {
        if created == self.created { self } else { Self { created, sequence: first, line: 0 } }
    }
}

/// A part's state, without its open windows.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Encode, Decode)]
#[rustfmt::skip]
pub(crate) struct Progress {
    #[n(0)] pub(crate) steps: u64,
    #[n(1)] pub(crate) position: Position,
    #[n(2)] pub(crate) counts: Counts,
    /// The number of messages about rejected events and gaps.
    #[n(3)] pub(super) notices: u64,
    /// The highest time of a counted event, but no later than its arrival.
    #[n(4)] pub(super) latest: Option<i64>,
    #[n(5)] pub(crate) watermark: Option<i64>,
    #[n(6)] pub(crate) memory: u64,
    #[n(7)] pub(super) signs: Option<Signs>,
}

/// What a part has noticed about its events.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Encode, Decode)]
#[rustfmt::skip]
pub(super) struct Signs {
    /// Whether the latest event arrived within the delay, so that event time goes with the clock.
    #[n(0)] pub(super) is_live: bool,
    #[n(1)] pub(super) rejected_in_a_row: u64,
    /// A bit for each of the pipeline's fields that no event has had.
    #[n(2)] pub(super) unseen_fields: u64,
    /// Whether the map has had lines, but has never printed one.
    #[n(3)] pub(super) is_map_silent: bool,
    /// The number of rows that were counted, but look like totals.
    #[n(4)] pub(super) totals: Option<u64>,
}

impl Progress {
    pub(super) fn is_live(&self) -> bool {
        self.signs.is_some_and(|signs| signs.is_live)
    }

    pub(crate) fn warning(&self, pipeline: &Pipeline) -> Option<Warning> {
        let Counts { read, counted, filtered, .. } = self.counts;
        let signs = self.signs.unwrap_or_default();
        let rejected = self.counts.rejected();
        if counted == 0 && rejected > 0 && (filtered == 0 || pipeline.window.is_some()) {
            return Some(Warning::RejectsAll(rejected));
        } else if signs.rejected_in_a_row >= MANY_REJECTED {
            return Some(Warning::RejectsAll(signs.rejected_in_a_row));
        }
        // The events that are filtered out needn't have the other fields.
        let expected = match counted {
            0 if pipeline.grep.is_some() => 0,
            0 => pipeline.conditions.len() as u32,
            _ => u64::BITS,
        };
        let unseen = signs.unseen_fields.trailing_zeros();
        if let Some(name) = pipeline.fields().nth(unseen as usize).filter(|_| unseen < expected) {
            return Some(Warning::UnknownField(name.clone()));
        }
        let filters_all = counted == 0 && (read > 0 || signs.is_map_silent);
        filters_all.then_some(Warning::FiltersAll).or(signs.totals.map(Warning::CountsTotals))
    }
}

/// A watermark that was reached in a pause, and then decided the fate of an event. The events alone
/// don't tell it, so it is kept for replays.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
#[rustfmt::skip]
pub(crate) struct Mark {
    /// When the source's stream was created.
    #[n(0)] pub(crate) created: u64,
    /// The first message to which it applies.
    #[n(1)] pub(super) sequence: u64,
    #[n(2)] pub(super) watermark: i64,
}

/// A step or a snapshot. Either also says that all earlier outputs are published.
#[derive(Debug, Default, Encode, Decode)]
#[rustfmt::skip]
pub(super) struct Entry {
    #[n(0)] pub(super) is_snapshot: bool,
    /// The progress, without this entry's outputs.
    #[n(1)] pub(super) progress: Progress,
    /// What a step adds to the open windows, or all of them.
    #[n(2)] pub(super) spans: Spans,
    /// The results of a pipeline without windows.
    #[n(3)] pub(super) passed: Vec<ByteVec>,
    #[n(4)] pub(super) notices: Vec<ByteVec>,
    /// All that is settled after this entry, if the events are rows of tables.
    #[n(5)] pub(super) notation: Option<Notation>,
}

#[derive(Clone, Debug, Encode, Decode)]
#[rustfmt::skip]
pub(crate) struct Record {
    /// The progress after the last whole entry, so that a status needs only the last record.
    #[n(0)] pub(crate) progress: Progress,
    #[n(1)] pub(crate) is_first: bool,
    /// In an entry's last record, the entry's hash. A purge may have taken some of the others.
    #[n(2)] hash: Option<u64>,
    #[cbor(n(3), with = "minicbor::bytes")] pub(super) bytes: Vec<u8>,
}

impl Record {
    /// Whether all results up to the watermark are published, if this is a journal's last record.
    /// An entry says that of earlier results, and one without its own found no window due.
    pub(crate) fn is_settled(&self) -> bool {
        let mut entry = minicbor::Decoder::new(&self.bytes);
        let before = entry.array().and_then(|_| entry.bool()).and_then(|_| entry.decode());
        let is_unchanged = |before: Progress| before.counts.results == self.progress.counts.results;
        self.is_first && self.hash.is_some() && before.is_ok_and(is_unchanged)
    }
}

/// Cuts an encoded entry into records of `size` bytes.
pub(super) fn cut(entry: &[u8], size: usize, before: Progress, after: Progress) -> Vec<Record> {
    let record = |(at, bytes): (usize, &[u8])| {
        let is_last = (at + 1) * size >= entry.len();
        Record {
            progress: if is_last { after } else { before },
            is_first: at == 0,
            hash: is_last.then(|| xxh3_64(entry)),
            bytes: bytes.to_vec(),
        }
    };
    entry.chunks(size).enumerate().map(record).collect()
}

/// Returns the encoded entries that are whole.
pub(super) fn join(records: Vec<Record>) -> impl Iterator<Item = Vec<u8>> {
    let mut entry = Vec::new();
    records.into_iter().filter_map(move |record| {
        if record.is_first {
            entry.clear();
        }
        entry.extend(record.bytes);
        (record.hash? == xxh3_64(&entry)).then(|| std::mem::take(&mut entry))
    })
}
