//! The open windows.
//!
//! Each key has a sorted list of *spans*. A span is a tumbling window, a session, or a pane: the
//! time between the starts of two sliding windows, which are sums of panes.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use aether_tables::time::Grid;

use super::{keys::StoredKeys, span::Span, time::millis};
use crate::{error::Error, pipelines::pipeline::Pipeline};

// Estimates of memory. They are constants, so that a part stops at the same step on any member.
const KEY_BYTES: usize = 192;
const SPAN_BYTES: usize = 96;
const VALUE_BYTES: usize = 112;

/// The spans of each key.
pub(super) type Spans = BTreeMap<String, VecDeque<Span>>;

/// Where windows start and end.
#[derive(Clone, Debug)]
pub(super) enum Shape {
    /// A window is this many steps of the grid.
    Panes {
        grid: Grid,
        count: i64,
    },
    Session {
        gap: i64,
    },
}

impl Shape {
    pub(super) fn of(pipeline: &Pipeline) -> Result<Option<Self>, Error> {
        let Some(window) = pipeline.window else { return Ok(None) };
        let length = millis(window.length());
        let count = length.checked_div(millis(window.every())).unwrap_or(1);
        let panes = pipeline.grid()?.map(|grid| Self::Panes { grid, count });
        Ok(panes.or(Some(Self::Session { gap: length })))
    }

    /// Returns the start and the end of one event's span.
    pub(super) fn bounds(&self, time: i64) -> (i64, i64) {
        match self {
            Self::Panes { grid, .. } => grid.bounds(time),
            Self::Session { gap } => (time, time + gap),
        }
    }

    /// Returns the earliest start of a window for an event that isn't late, and the earliest end
    /// of any window that hasn't closed.
    pub(super) fn first_open(&self, watermark: i64) -> (i64, i64) {
        match self {
            Self::Panes { grid, count } => {
                (grid.shift(watermark, 1 - count), grid.shift(watermark, 1))
            }
            Self::Session { .. } => (watermark, watermark),
        }
    }

    /// Whether any window that the event would belong to may have closed.
    pub(super) fn is_late(&self, time: i64, watermark: i64) -> bool {
        time < watermark && (self.is_session() || self.bounds(time).1 <= watermark)
    }

    const fn is_session(&self) -> bool {
        matches!(self, Self::Session { .. })
    }

    /// Returns the span for these bounds. Sessions that overlap them become one.
    pub(super) fn span<'a>(
        &self,
        spans: &'a mut VecDeque<Span>,
        (start, end): (i64, i64),
    ) -> &'a mut Span {
        let is_before =
            |span: &Span| if self.is_session() { span.end <= start } else { span.start < start };
        let is_part =
            |span: &Span| if self.is_session() { span.start < end } else { span.start == start };
        let at = spans.partition_point(is_before);
        if !spans.get(at).is_some_and(is_part) {
            spans.insert(at, Span::new(start, end));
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
    fn close(&self, spans: &mut VecDeque<Span>) -> Option<Span> {
        let Self::Panes { grid, count: 2.. } = self else { return spans.pop_front() };
        let end = spans.front()?.end;
        let mut window = Span::new(self.first_open(end - 1).0, end);
        let next_end = grid.shift(end, 1);
        for pane in spans.iter_mut().take_while(|pane| pane.start < end) {
            window.merge(pane);
            pane.end = next_end;
        }
        while spans.front().is_some_and(|pane| pane.start < self.first_open(end).0) {
            spans.pop_front();
        }
        Some(window)
    }
}

#[derive(Debug, Default)]
pub(super) struct Windows {
    pub(super) spans: Spans,
    pub(super) keys: StoredKeys,
    /// The end of each key's first window.
    ends: BTreeSet<(i64, String)>,
    pub(super) bytes: usize,
}

fn size(key: &str, spans: &VecDeque<Span>) -> usize {
    let values = spans.front().map_or(0, |span| span.values.len());
    let samples: usize = spans.iter().map(Span::sample_bytes).take_while(|bytes| *bytes > 0).sum();
    KEY_BYTES + 2 * key.len() + spans.len() * (SPAN_BYTES + values * VALUE_BYTES) + samples
}

impl Windows {
    fn edit<T>(&mut self, key: String, change: impl FnOnce(&mut VecDeque<Span>) -> T) -> T {
        let mut spans = self.spans.remove(&key).unwrap_or_else(|| VecDeque::with_capacity(1));
        if let Some(first) = spans.front() {
            self.bytes -= size(&key, &spans);
            self.ends.remove(&(first.end, key.clone()));
        } else {
            self.keys.insert(&key);
        }
        let outcome = change(&mut spans);
        if spans.capacity() > 4 * spans.len() {
            spans.shrink_to_fit();
        }
        if let Some(first) = spans.front() {
            self.bytes += size(&key, &spans);
            self.ends.insert((first.end, key.clone()));
            self.spans.insert(key, spans);
        } else {
            self.keys.remove(&key);
        }
        outcome
    }

    pub(super) fn add(&mut self, shape: &Shape, more: Spans) {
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
    pub(super) fn last_end(&self, shape: &Shape) -> Option<i64> {
        let last = self.spans.values().filter_map(VecDeque::back);
        match shape {
            Shape::Panes { grid, count } => {
                Some(grid.shift(last.map(|span| span.start).max()?, *count))
            }
            Shape::Session { .. } => last.map(|span| span.end).max(),
        }
    }

    /// Closes the next window that is due, in the order of their ends and keys.
    pub(super) fn close(&mut self, shape: &Shape, watermark: i64) -> Option<(String, Span)> {
        let key = self.ends.first().filter(|_| self.is_due(watermark))?.1.clone();
        let window = self.edit(key.clone(), |spans| shape.close(spans))?;
        Some((key, window))
    }
}
