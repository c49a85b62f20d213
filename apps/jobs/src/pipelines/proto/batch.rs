//! Deciding what becomes of each event of a step.

use std::{
    borrow::Cow,
    collections::{BTreeMap, VecDeque},
};

use serde_json::json;

use super::{
    events::{Event, Refusal, Rules, unreadable},
    keys::{Spelling, StoredKeys},
    notation::Traits,
    records::{Entry, Signs},
    source::Line,
    time::{BEFORE_ALL, millis},
    windows::{Shape, Windows},
};

/// How far an event's time may be ahead of its arrival.
const MAX_AHEAD_MS: i64 = 60_000;
/// How much later than `--delay` allows a live event may seem, since times are cut to seconds.
const LIVE_SLACK_MS: i64 = 1000;
const MAX_KEY_BYTES: usize = 1024;
/// How much of a rejected event is kept.
const MAX_QUOTED_BYTES: usize = 4096;

/// A step with its events.
#[derive(Debug, Default)]
pub(super) struct Folded {
    pub(super) step: Entry,
    /// Whether an event's fate was decided by a watermark that the events alone hadn't reached.
    pub(super) needs_mark: bool,
    /// If the part follows another pipeline's watermark, the last time on each subject.
    pub(super) reached: BTreeMap<String, i64>,
}

/// A step that events are being added to.
pub(super) struct Batch<'a> {
    rules: &'a Rules,
    open: &'a Windows,
    /// Whether the watermark is another pipeline's, and not moved by events.
    is_following: bool,
    keys: StoredKeys,
    signs: Signs,
    folded: Folded,
}

impl<'a> Batch<'a> {
    pub(super) fn new(
        rules: &'a Rules,
        open: &'a Windows,
        is_following: bool,
        step: Entry,
    ) -> Self {
        let signs = step.progress.signs.unwrap_or_default();
        let folded = Folded { step, ..Folded::default() };
        Self { rules, open, is_following, keys: StoredKeys::default(), signs, folded }
    }

    /// Adds events. The watermark moves after each, so the outcome doesn't depend on where batches
    /// end.
    pub(super) fn fold<'b>(mut self, lines: impl IntoIterator<Item = Line<'b>>) -> Folded {
        let rules = self.rules;
        let mut event = Event::default();
        let mut found = vec![None; rules.fields.len()];
        for line in lines {
            let parsed = rules.parse(line, &mut found, &mut event);
            let outcome = match event.traits.take() {
                Some(traits) => self.accept_row(line, parsed, &event, traits),
                None => parsed.and_then(|text| self.accept(line, text, &event)),
            };
            self.record(line, outcome);
        }
        self.signs.unseen_fields &= !event.seen_fields;
        self.finish()
    }

    fn accept(&mut self, line: Line<'_>, text: Cow<[u8]>, event: &Event) -> Result<(), Refusal> {
        if let Some(shape) = &self.rules.shape {
            return self.count(shape, line, event);
        }
        self.folded.step.passed.push(text.into_owned().into());
        Ok(())
    }

    /// Accepts a row of a table, if it writes its numbers as the earlier ones did.
    fn accept_row(
        &mut self,
        line: Line<'_>,
        parsed: Result<Cow<[u8]>, Refusal>,
        event: &Event,
        traits: Traits,
    ) -> Result<(), Refusal> {
        let notation = self.folded.step.notation.get_or_insert_default();
        // A condition may have compared a number with the wrong mark.
        notation.admit_marks(&traits).map_err(unreadable)?;
        let text = parsed?;
        notation.check_currencies(&traits).map_err(unreadable)?;
        self.accept(line, text, event)?;
        self.folded.step.notation.get_or_insert_default().add_currencies(traits);
        if event.is_totals {
            *self.signs.totals.get_or_insert(0) += 1;
            let detail = "this row is counted, but looks like totals: see --where and --end-at";
            self.notify(line, "totals", detail);
        }
        Ok(())
    }

    /// Adds what the map printed for some lines, of which `last` is the last.
    pub(super) fn fold_mapped(mut self, output: &[u8], last: Line<'_>) -> Folded {
        self.signs.is_map_silent = self.folded.step.progress.counts.read == 0;
        self.fold(super::source::lines(output).map(|text| Line { text, ..last }))
    }

    /// Sets aside a line that the map fails on.
    pub(super) fn reject(mut self, line: Line<'_>, detail: String) -> Folded {
        self.record(line, Err(Refusal::Unreadable(detail)));
        self.finish()
    }

    fn finish(mut self) -> Folded {
        self.folded.step.progress.signs = (self.signs != Signs::default()).then_some(self.signs);
        self.folded
    }

    fn count(&mut self, shape: &Shape, line: Line<'_>, event: &Event) -> Result<(), Refusal> {
        if event.key.len() > MAX_KEY_BYTES {
            let bytes = event.key.len();
            return Err(unreadable(format!("key of {bytes} bytes: the limit is 1 KiB")));
        }
        let bounds = shape.bounds(self.admit(shape, line, event.time)?);
        let step = &mut self.folded.step;
        let missing =
            event.values.iter().filter(|cell| cell.number.is_none() && cell.hash.is_none());
        step.progress.counts.missing_values += missing.count() as u64;
        if let Some(spans) = step.spans.get_mut(&event.key) {
            shape.span(spans, bounds).add(&event.values);
            return Ok(());
        }
        let stored = self.keys.resolve(&self.open.keys, &event.key);
        let spelling = (stored != event.key).then(|| Spelling::of_one(&event.key));
        let spans = step.spans.entry(stored).or_insert_with(|| VecDeque::with_capacity(1));
        let span = shape.span(spans, bounds);
        span.add(&event.values);
        spelling.iter().for_each(|spelling| span.add_spelling(spelling));
        Ok(())
    }

    /// Returns the time at which an event counts, and moves the watermark.
    fn admit(&mut self, shape: &Shape, line: Line<'_>, time: Option<i64>) -> Result<i64, Refusal> {
        let Folded { step: Entry { progress, .. }, needs_mark, reached } = &mut self.folded;
        let delay = millis(self.rules.pipeline.delay);
        let watermark = progress.watermark.unwrap_or(BEFORE_ALL);
        let by_events = progress.latest.map_or(BEFORE_ALL, |latest| latest - delay);
        let arrival = line.message.time;
        // An event without a time of its own is never late, even if this member's clock is ahead.
        let at = time.unwrap_or(arrival.max(watermark));
        let show = |time| self.rules.times.show(time);
        let compared = |how, other| format!("{} is {how} {}", show(at), show(other));
        if time > Some(arrival + MAX_AHEAD_MS) {
            return Err(Refusal::Future(compared("over a minute after its arrival at", arrival)));
        } else if shape.is_late(at, watermark) {
            let is_by_pause = self.is_following || !shape.is_late(at, by_events);
            *needs_mark |= is_by_pause;
            let advice = if is_by_pause { ", which moved in a pause: see --idle" } else { "" };
            return Err(Refusal::Late(compared("before the watermark", watermark) + advice));
        }
        *needs_mark |= time.is_none() && at > arrival.max(by_events);
        // A clock that is a little ahead must not make the events of others late.
        let passed = at.min(arrival);
        if Some(passed) >= progress.latest {
            progress.latest = Some(passed);
            self.signs.is_live = arrival - passed <= delay + LIVE_SLACK_MS;
        }
        if self.is_following {
            reached.insert(line.message.subject.clone(), passed);
            progress.watermark = Some(watermark);
        } else {
            progress.watermark = Some(watermark.max(passed - delay));
        }
        Ok(at)
    }

    /// Counts an event's fate, and writes the notice of a rejected one.
    fn record(&mut self, line: Line<'_>, outcome: Result<(), Refusal>) {
        let counts = &mut self.folded.step.progress.counts;
        if counts.read == 0 {
            self.signs.unseen_fields = (1 << self.rules.fields.len()) - 1;
            self.signs.is_map_silent = false;
        }
        counts.read += 1;
        let rejected_before = std::mem::take(&mut self.signs.rejected_in_a_row);
        let (count, reason, detail) = match outcome {
            Ok(()) => return counts.counted += 1,
            Err(Refusal::Filtered) => {
                // Most events of an alarm are filtered, but windows are meant to get some.
                if self.rules.shape.is_some() {
                    self.signs.rejected_in_a_row = rejected_before;
                }
                return counts.filtered += 1;
            }
            Err(Refusal::Late(detail)) => (&mut counts.late, "late", detail),
            Err(Refusal::Future(detail)) => (&mut counts.future, "future", detail),
            Err(Refusal::Unreadable(detail)) => (&mut counts.unreadable, "unreadable", detail),
        };
        *count += 1;
        self.signs.rejected_in_a_row = rejected_before + 1;
        self.notify(line, reason, &detail);
    }

    fn notify(&mut self, line: Line<'_>, reason: &str, detail: &str) {
        let event = String::from_utf8_lossy(&line.text[..line.text.len().min(MAX_QUOTED_BYTES)]);
        let mut notice = json!({"reason": reason, "detail": detail, "event": event});
        if self.rules.pipeline.map.is_none() {
            notice["sequence"] = line.message.sequence.into();
        }
        self.folded.step.notices.push(notice.to_string().into_bytes().into());
    }
}
