//! A pipeline's progress.
//!
//! At every moment, read = counted + filtered + rejected. With a map, these numbers count the lines
//! that it prints.
//!
//! `aether doctor` and `aether pipeline status` point out a pipeline that has rejected or filtered
//! out all its events, has rejected the last 20, or has found one of its fields in no event. A
//! counted row that looks like totals, and an alarm whose condition has never been met, are named
//! too, but are no problem.

use std::fmt;

use minicbor::{Decode, Encode};

use super::pipeline::Pipeline;
use crate::ids::{Key, NodeId};

/// What has become of the events. Always `read = counted + filtered + rejected()`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Encode, Decode)]
#[non_exhaustive]
#[rustfmt::skip]
pub struct Counts {
    /// The lines of the source or, with a map, those that the map printed. Blank ones don't count.
    #[n(0)] pub read: u64,
    /// Events that went into windows or, without windows, became results.
    #[n(1)] pub counted: u64,
    /// Events that didn't pass the filters.
    #[n(2)] pub filtered: u64,
    /// Events that came after their window had closed.
    #[n(3)] pub late: u64,
    /// Events more than a minute ahead of the broker's clock.
    #[n(4)] pub future: u64,
    /// Events that couldn't be parsed.
    #[n(5)] pub unreadable: u64,
    /// Values of counted events that were absent, `null` or `NA`.
    #[n(6)] pub missing_values: u64,
    /// Results that are published, or about to be.
    #[n(7)] pub results: u64,
    /// Messages of any subject that left the source's stream before they were read.
    #[n(8)] pub missed_messages: u64,
}

impl Counts {
    /// Returns the number of events that were set aside.
    pub const fn rejected(&self) -> u64 {
        self.late + self.future + self.unreadable
    }
}

/// What a part is doing, from best to worst.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum PartState {
    /// A member holds its lease.
    Running,
    /// No member has taken it.
    Waiting,
    /// Its last attempt failed, and it hasn't advanced since. It is tried again.
    Failing,
    /// It has stopped for good.
    Stopped,
}

impl fmt::Display for PartState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&format!("{self:?}").to_lowercase())
    }
}

/// A sign that a part which runs doesn't do what was meant.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Warning {
    /// The source's stream stores only these subjects, which aren't all that the pipeline reads.
    NarrowSource(Vec<String>),
    /// This many events in a row were rejected.
    RejectsAll(u64),
    /// No event has had this field.
    UnknownField(String),
    /// No event has passed the map and the filters. For an alarm, that may be right.
    FiltersAll,
    /// This many rows of tables were counted, but look like totals.
    CountsTotals(u64),
}

/// What the part does, as the rest of a sentence.
impl fmt::Display for Warning {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NarrowSource(subjects) => {
                write!(f, "misses events: its stream stores only {}", subjects.join(" and "))
            }
            Self::RejectsAll(count) => write!(f, "rejects every event ({count} in a row)"),
            Self::UnknownField(name) => write!(f, "has found the field {name:?} in no event"),
            Self::FiltersAll => f.write_str("has filtered out every event so far"),
            Self::CountsTotals(count) => {
                write!(f, "has counted rows that look like totals ({count}): see `tail --rejected`")
            }
        }
    }
}

/// The status of one part of a pipeline.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct PartStatus {
    /// What the part is doing.
    pub state: PartState,
    /// Why it isn't running.
    pub reason: Option<String>,
    /// What seems wrong with its events or settings.
    pub warning: Option<Warning>,
    /// The member that holds its lease.
    pub node: Option<NodeId>,
    /// What has become of its events.
    pub counts: Counts,
    /// The messages of the source's stream, of any subject, that it has yet to read.
    pub lag: u64,
    /// The event time up to which windows close, in milliseconds since 1970.
    pub watermark: Option<i64>,
    /// The estimated size of its open windows, in bytes.
    pub memory: u64,
}

/// The status of a pipeline.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct PipelineStatus {
    /// The settings.
    pub pipeline: Pipeline,
    /// The key that signed them.
    pub key: Key,
    /// The name of the stream that it reads.
    pub source: String,
    /// The parts.
    pub parts: Vec<PartStatus>,
}

impl PipelineStatus {
    /// Returns the worst state of any part.
    pub fn state(&self) -> PartState {
        self.parts.iter().map(|part| part.state).max().unwrap_or(PartState::Stopped)
    }

    /// Returns the highest lag of any part.
    pub fn lag(&self) -> u64 {
        self.parts.iter().map(|part| part.lag).max().unwrap_or(0)
    }

    /// Returns the sums over all parts, and the most messages that one of them has missed.
    pub fn counts(&self) -> Counts {
        let mut all = Counts::default();
        for PartStatus { counts, .. } in &self.parts {
            all.read += counts.read;
            all.counted += counts.counted;
            all.filtered += counts.filtered;
            all.late += counts.late;
            all.future += counts.future;
            all.unreadable += counts.unreadable;
            all.missing_values += counts.missing_values;
            all.results += counts.results;
            all.missed_messages = all.missed_messages.max(counts.missed_messages);
        }
        all
    }
}
