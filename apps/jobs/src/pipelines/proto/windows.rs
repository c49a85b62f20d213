//! The open windows.
//!
//! Each key has a sorted list of *spans*. A span is a tumbling window, a session, or a pane: the
//! time between the starts of two sliding windows, which are sums of panes.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use minicbor::{Decode, Encode};

use super::time::millis;
use crate::{
    fold::{Decimal, Partial},
    pipelines::pipeline::Window,
};

// Estimates of memory. They are constants, so that a part stops at the same step on any member.
const KEY_BYTES: usize = 192;
const SPAN_BYTES: usize = 96;
const VALUE_BYTES: usize = 112;

/// The folds of one key's events in a range of time.
#[derive(Clone, Debug, Default, Encode, Decode)]
#[rustfmt::skip]
pub(super) struct Span {
    #[n(0)] pub(super) start: i64,
    /// The end of the next window that includes the span.
    #[n(1)] pub(super) end: i64,
    #[n(2)] pub(super) count: u64,
    #[n(3)] pub(super) values: Vec<Partial>,
    /// Whether a sum needed too many digits, so that the values are incomplete.
    #[n(4)] pub(super) has_overflowed: bool,
}

impl Span {
    pub(super) fn add(&mut self, values: &[Option<Decimal>]) {
        if self.count == 0 {
            self.values = vec![Partial::default(); values.len()];
        }
        self.count += 1;
        for (partial, value) in self.values.iter_mut().zip(values) {
            self.has_overflowed |= partial.add(*value).is_err();
        }
    }

    fn merge(&mut self, other: &Self) {
        if self.count == 0 {
            self.values = vec![Partial::default(); other.values.len()];
        }
        self.count += other.count;
        self.has_overflowed |= other.has_overflowed;
        for (partial, more) in self.values.iter_mut().zip(&other.values) {
            self.has_overflowed |= partial.merge(more).is_err();
        }
    }
}

/// The spans of each key.
pub(super) type Spans = BTreeMap<String, VecDeque<Span>>;

/// A [`Window`] in milliseconds.
#[derive(Clone, Copy, Debug)]
pub(super) struct Shape {
    length: i64,
    every: i64,
    is_session: bool,
}

impl Shape {
    pub(super) fn of(window: Window) -> Self {
        let is_session = matches!(window, Window::Session(_));
        Self { length: millis(window.length()), every: millis(window.every()), is_session }
    }

    /// Returns the start and the end of one event's span.
    pub(super) const fn bounds(self, time: i64) -> (i64, i64) {
        let start = if self.is_session { time } else { time - time.rem_euclid(self.every) };
        (start, start + self.every)
    }

    /// Whether any window that the event would belong to may have closed.
    pub(super) const fn is_late(self, time: i64, watermark: i64) -> bool {
        if self.is_session { time < watermark } else { self.bounds(time).1 <= watermark }
    }

    /// Returns the span for these bounds. Sessions that overlap them become one.
    pub(super) fn span(self, spans: &mut VecDeque<Span>, (start, end): (i64, i64)) -> &mut Span {
        let is_before =
            |span: &Span| if self.is_session { span.end <= start } else { span.start < start };
        let is_part =
            |span: &Span| if self.is_session { span.start < end } else { span.start == start };
        let at = spans.partition_point(is_before);
        if !spans.get(at).is_some_and(is_part) {
            spans.insert(at, Span { start, end, ..Span::default() });
        }
        while spans.get(at + 1).is_some_and(is_part)
            && let Some(next) = spans.remove(at + 1)
        {
            spans[at].merge(&next);
            spans[at].end = next.end;
        }
        let span = &mut spans[at];
        span.start = span.start.min(start);
        span.end = span.end.max(end);
        span
    }

    /// Takes a key's first window out of its spans.
    fn close(self, spans: &mut VecDeque<Span>) -> Option<Span> {
        if self.length == self.every {
            return spans.pop_front();
        }
        let end = spans.front()?.end;
        let mut window = Span { start: end - self.length, end, ..Span::default() };
        for pane in spans.iter_mut().take_while(|pane| pane.start < end) {
            window.merge(pane);
            pane.end = end + self.every;
        }
        if spans.front()?.start == window.start {
            spans.pop_front();
        }
        Some(window)
    }
}

#[derive(Debug, Default)]
pub(super) struct Windows {
    pub(super) spans: Spans,
    /// The end of each key's first window.
    ends: BTreeSet<(i64, String)>,
    pub(super) bytes: usize,
}

fn size(key: &str, spans: &VecDeque<Span>) -> usize {
    let values = spans.front().map_or(0, |span| span.values.len());
    KEY_BYTES + 2 * key.len() + spans.len() * (SPAN_BYTES + values * VALUE_BYTES)
}

impl Windows {
    fn edit<T>(&mut self, key: String, change: impl FnOnce(&mut VecDeque<Span>) -> T) -> T {
        let mut spans = self.spans.remove(&key).unwrap_or_else(|| VecDeque::with_capacity(1));
        if let Some(first) = spans.front() {
            self.bytes -= size(&key, &spans);
            self.ends.remove(&(first.end, key.clone()));
        }
        let outcome = change(&mut spans);
        if spans.capacity() > 4 * spans.len() {
            spans.shrink_to_fit();
        }
        if let Some(first) = spans.front() {
            self.bytes += size(&key, &spans);
            self.ends.insert((first.end, key.clone()));
            self.spans.insert(key, spans);
        }
        outcome
    }

    pub(super) fn add(&mut self, shape: Shape, more: Spans) {
        for (key, new) in more {
            self.edit(key, |spans| {
                new.iter().for_each(|span| shape.span(spans, (span.start, span.end)).merge(span));
            });
        }
    }

    pub(super) fn is_due(&self, watermark: i64) -> bool {
        self.ends.first().is_some_and(|(end, _)| *end <= watermark)
    }

    /// Returns the end of the last open window.
    pub(super) fn last_end(&self, shape: Shape) -> Option<i64> {
        let last = self.spans.values().filter_map(VecDeque::back);
        last.map(|span| span.end.max(span.start + shape.length)).max()
    }

    /// Closes the next window that is due, in the order of their ends and keys.
    pub(super) fn close(&mut self, shape: Shape, watermark: i64) -> Option<(String, Span)> {
        let key = self.ends.first().filter(|_| self.is_due(watermark))?.1.clone();
        let window = self.edit(key.clone(), |spans| shape.close(spans))?;
        Some((key, window))
    }
}
