//! A stream's message log, with lookups by sequence number, time and subject.

use std::ops::Range;

use minicbor::{Decode, Encode};

use super::{
    rows::{Key, Row, Rows, decode, last_number},
    timers::Alarm,
};
use crate::{
    model::message::Message,
    subjects::{is_literal, matches, stem},
};

/// The part of a stream that changes with each message.
#[derive(Clone, Debug, Default, Encode, Decode)]
#[rustfmt::skip]
pub(crate) struct Log {
    #[n(0)] pub(crate) table: u64,
    /// The first message's sequence number, or the next message's if the log is empty. While a
    /// command is being applied, this is only a lower bound.
    #[n(1)] pub(crate) first: u64,
    /// The sequence number, time and id of the last published message, which may have been removed.
    #[n(2)] pub(crate) last: u64,
    #[n(3)] pub(crate) last_time: u64,
    #[n(4)] pub(crate) last_id: Option<String>,
    #[n(5)] pub(crate) messages: u64,
    #[n(6)] pub(crate) bytes: u64,
    #[n(7)] pub(crate) subjects: u64,
    #[n(8)] pub(crate) alarm: Alarm,
}

impl Row for Log {
    type Id = u64;

    fn key(stream: &u64) -> Key {
        Key::new(b'l').number(*stream)
    }
}

/// The count and the sequence range of one subject's messages. The messages at `first` and `last`
/// may have been removed.
#[derive(Clone, Copy, Debug, Default, Encode, Decode)]
#[rustfmt::skip]
pub(crate) struct SubjectRow {
    #[n(0)] pub(crate) count: u64,
    #[n(1)] pub(crate) first: u64,
    #[n(2)] pub(crate) last: u64,
}

impl Row for SubjectRow {
    /// The table and the subject.
    type Id = (u64, String);

    fn key((table, subject): &Self::Id) -> Key {
        Key::table(*table, b's').bytes(subject.as_bytes())
    }
}

/// Finds the last message in `from..below` by binary search, given a function that finds the first
/// message in a range.
fn last_by(mut from: u64, mut below: u64, first: impl Fn(u64, u64) -> Option<u64>) -> Option<u64> {
    let mut last = None;
    while from < below {
        let middle = from + (below - from) / 2;
        match first(middle, below) {
            Some(found) => {
                last = Some(found);
                from = found + 1;
            }
            None => below = middle,
        }
    }
    last
}

impl Log {
    pub(crate) fn message_key(&self, sequence: u64) -> Key {
        Key::table(self.table, b'm').number(sequence)
    }

    pub(crate) fn index_key(&self, subject: &str) -> Key {
        Key::table(self.table, b'i').name(subject)
    }

    pub(crate) fn message(&self, rows: &dyn Rows, sequence: u64) -> Option<Message> {
        rows.read(&self.message_key(sequence))
    }

    /// Iterates over the sequence numbers of a subject's messages in `range`.
    pub(crate) fn index<'a>(
        &self,
        rows: &'a dyn Rows,
        subject: &str,
        range: Range<u64>,
    ) -> impl Iterator<Item = u64> + use<'a> {
        let keys = rows.numbered(self.index_key(subject), range.start.max(self.first), range.end);
        keys.map(|(key, _)| last_number(&key))
    }

    /// Iterates over the messages in `from..below`. `filters` is only a hint: the caller must still
    /// skip messages that don't match.
    pub(crate) fn scan<'a>(
        &'a self,
        rows: &'a dyn Rows,
        filters: &[String],
        (from, below): (u64, u64),
    ) -> Box<dyn Iterator<Item = Message> + 'a> {
        let from = from.max(self.first);
        let below = below.min(self.last + 1);
        match filters {
            _ if from >= below => Box::new(std::iter::empty()),
            [subject] if is_literal(subject.as_bytes()) => {
                let numbers = self.index(rows, subject, from..below);
                Box::new(numbers.filter_map(|sequence| self.message(rows, sequence)))
            }
            _ => {
                let all = rows.numbered(Key::table(self.table, b'm'), from, below);
                Box::new(all.map(|(_, bytes)| decode(&bytes)))
            }
        }
    }

    /// Returns the first message whose sequence number is at least `from`.
    pub(crate) fn next(&self, rows: &dyn Rows, from: u64) -> Option<Message> {
        let exact = self.message(rows, from.max(self.first));
        exact.or_else(|| self.scan(rows, &[], (from, u64::MAX)).next())
    }

    /// Returns the sequence number of the last message that is still stored.
    pub(crate) fn last_left(&self, rows: &dyn Rows) -> Option<u64> {
        let first = |from, below| Some(self.scan(rows, &[], (from, below)).next()?.sequence);
        first(self.last, u64::MAX).or_else(|| last_by(self.first, self.last, first))
    }

    /// Returns the sequence number of a subject's last message.
    pub(crate) fn last_of(&self, rows: &dyn Rows, subject: &str, row: SubjectRow) -> Option<u64> {
        let first = |from, below| self.index(rows, subject, from..below).next();
        let exact = rows.get(&self.index_key(subject).number(row.last)).map(|_| row.last);
        exact.or_else(|| last_by(row.first, row.last, first))
    }

    /// Returns the lowest sequence number such that it and all later messages were stored at or
    /// after `time`.
    pub(crate) fn first_since(&self, rows: &dyn Rows, time: u64) -> u64 {
        let older = |from, below| {
            self.next(rows, from).filter(|message| message.sequence < below && message.time < time)
        };
        let last = last_by(self.first, self.last + 1, |a, b| Some(older(a, b)?.sequence));
        last.map_or(self.first, |last| last + 1)
    }

    /// Iterates over the subjects that are candidates for a pattern, each with whether it actually
    /// matches.
    pub(crate) fn candidates<'a>(
        &self,
        rows: &'a dyn Rows,
        pattern: &'a str,
    ) -> impl Iterator<Item = (String, SubjectRow, bool)> + use<'a> {
        let start = Key::table(self.table, b's');
        let skipped = Key::table(0, 0).len();
        let start = start.bytes(stem(pattern).as_bytes());
        let end = start.clone().bytes(if is_literal(pattern.as_bytes()) { &[0] } else { &[255] });
        rows.range(&start..&end).map(move |(key, row)| {
            let subject = String::from_utf8_lossy(&key[skipped..]).into_owned();
            let is_match = matches(pattern, &subject);
            (subject, decode(&row), is_match)
        })
    }

    /// Iterates over the subjects that match a pattern.
    pub(crate) fn subjects<'a>(
        &self,
        rows: &'a dyn Rows,
        pattern: &'a str,
    ) -> impl Iterator<Item = (String, SubjectRow)> + use<'a> {
        let all = self.candidates(rows, pattern);
        all.filter_map(|(subject, row, is_match)| is_match.then_some((subject, row)))
    }

    /// Returns the sequence number of the last message that matches a pattern.
    pub(crate) fn last_matching(&self, rows: &dyn Rows, pattern: &str) -> Option<u64> {
        if pattern == ">" {
            return self.last_left(rows);
        }
        self.subjects(rows, pattern)
            .filter_map(|(subject, row)| self.last_of(rows, &subject, row))
            .max()
    }
}
