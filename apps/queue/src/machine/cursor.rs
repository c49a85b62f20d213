//! A position in a stream. A consumer's cursor is replicated, and a reader's is in memory.

use minicbor::{Decode, Encode};

use super::{
    log::{Log, SubjectRow},
    rows::Rows,
    tx::work,
};
use crate::model::{
    message::Message,
    stream::{Start, passes},
};

#[derive(Clone, Copy, Debug, Default, Encode, Decode)]
#[rustfmt::skip]
pub(crate) struct Cursor {
    /// The next sequence number to look at. No matching message remains below it.
    #[n(0)] pub(crate) next: u64,
    /// All matching messages counted so far have sequence numbers below this one.
    #[n(1)] pub(crate) end: u64,
    /// The sequence number up to which messages have been counted.
    #[n(2)] pub(crate) counted: u64,
    /// The number of matching messages in `next..end`. For display only, since it may miss
    /// removals.
    #[n(3)] pub(crate) pending: u64,
    /// Up to this sequence number, only the last message of each subject is delivered.
    #[n(4)] pub(crate) horizon: u64,
}

/// What a cursor reads from.
#[derive(Clone, Copy)]
pub(crate) struct Source<'a> {
    pub(crate) rows: &'a dyn Rows,
    pub(crate) log: &'a Log,
    pub(crate) filters: &'a [String],
}

impl Source<'_> {
    fn patterns(&self) -> impl Iterator<Item = &str> {
        self.filters.iter().map(String::as_str).chain(self.filters.is_empty().then_some(">"))
    }
}

impl Cursor {
    /// Returns a cursor whose pending count includes all matching messages. This may read one row
    /// per message.
    pub(crate) fn start(source: Source<'_>, start: Start) -> Self {
        let Source { rows, log, filters } = source;
        let end = log.last + 1;
        let last = || source.patterns().map(|pattern| log.last_matching(rows, pattern));
        let next = match start {
            Start::All | Start::LastPerSubject => log.first,
            Start::New => end,
            Start::Last => last().max().flatten().unwrap_or(end),
            Start::Sequence(sequence) => sequence.max(log.first),
            Start::Time(time) => log.first_since(rows, time),
        };
        let horizon = if start == Start::LastPerSubject { log.last } else { 0 };
        let mut cursor = Self { next, end, counted: log.last, pending: 0, horizon };
        let is_all = horizon == 0 && filters.iter().all(|filter| filter == ">");
        match next {
            _ if next >= end => {}
            _ if is_all && next == log.first => cursor.pending = log.messages,
            _ if is_all && log.messages == end - log.first => cursor.pending = end - next,
            _ => cursor.count_by_subject(source),
        }
        cursor
    }

    fn count_by_subject(&mut self, source: Source<'_>) {
        let Source { rows, log, .. } = source;
        let mut first = self.end;
        let mut end = 0;
        let subjects = source.patterns().flat_map(|pattern| log.subjects(rows, pattern));
        for (subject, row) in subjects.filter(|(_, row)| row.last >= self.next) {
            first = first.min(row.first);
            end = end.max(row.last + 1);
            self.pending += match row.first.max(log.first) < self.next {
                _ if self.horizon > 0 => 1,
                true => log.index(rows, &subject, self.next..row.last + 1).count() as u64,
                false => row.count,
            };
        }
        self.next = self.next.max(first);
        self.end = end;
    }

    pub(crate) const fn has_more(&self) -> bool {
        self.next < self.end
    }

    /// Counts a new message that matches the filters.
    pub(crate) const fn count(&mut self, sequence: u64) {
        if sequence >= self.next {
            if !self.has_more() {
                self.next = sequence;
            }
            self.end = sequence + 1;
            self.pending += 1;
        }
        self.counted = sequence;
    }

    /// Adds newly published messages to the pending count, until the work budget is spent.
    pub(crate) fn catch_up(&mut self, Source { rows, log, filters }: Source<'_>, mut budget: u64) {
        for message in log.scan(rows, filters, (self.counted + 1, u64::MAX)) {
            if budget == 0 {
                self.counted = message.sequence - 1;
                return;
            }
            budget = budget.saturating_sub(work(message.size()));
            if passes(filters, &message.subject) {
                self.count(message.sequence);
            }
        }
        self.counted = self.counted.max(log.last);
    }

    pub(crate) fn wants(&self, source: Source<'_>, message: &Message) -> bool {
        let Message { sequence, subject, .. } = message;
        let is_last = || {
            let row = source.rows.load::<SubjectRow>(&(source.log.table, subject.clone()));
            let later = sequence + 1..self.horizon + 1;
            row.is_some_and(|row| row.last == *sequence)
                || source.log.index(source.rows, subject, later).next().is_none()
        };
        passes(source.filters, subject) && (*sequence > self.horizon || is_last())
    }

    /// Passes the matching messages to `accept` in order, each with the number of messages pending
    /// after it. Stops when `accept` returns `false` or the work budget is spent.
    pub(crate) fn advance(
        &mut self,
        source: Source<'_>,
        budget: &mut u64,
        mut accept: impl FnMut(Message, u64) -> bool,
    ) {
        let mut messages = source.log.scan(source.rows, source.filters, (self.next, self.end));
        let mut look_ahead = |budget: &mut u64| {
            messages.find(|message| {
                let is_found = *budget == 0 || passes(source.filters, &message.subject);
                *budget = budget.saturating_sub(if is_found { 0 } else { work(message.size()) });
                is_found
            })
        };
        let mut ahead = look_ahead(budget);
        while let Some(message) = ahead {
            self.next = message.sequence;
            if *budget == 0 {
                return;
            }
            ahead = look_ahead(budget);
            *budget = budget.saturating_sub(work(message.size()));
            if self.wants(source, &message) {
                let pending = if ahead.is_some() { self.pending.saturating_sub(1) } else { 0 };
                if !accept(message, pending) {
                    return;
                }
                self.pending = pending;
            }
            self.next += 1;
        }
        self.next = self.next.max(self.end);
        self.pending = 0;
    }
}
