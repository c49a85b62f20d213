//! Deciding what becomes of each event, and writing the results.

use std::{collections::VecDeque, fmt::Write as _};

use regex::bytes::Regex;
use serde_json::{Value, json};

use super::{
    records::Entry,
    source::Line,
    time::{self, millis},
    windows::{Shape, Span},
};
use crate::{
    engine::json::{extract, text},
    error::Error,
    fold::{Decimal, FoldError},
    pipelines::pipeline::{Pipeline, SUBJECT_FIELD},
    program::Fold,
};

/// How far an event's time may be ahead of its arrival.
const MAX_AHEAD_MS: i64 = 60_000;
/// It leaves room for headers in a message.
const MAX_EVENT_BYTES: usize = 1_000_000;
const MAX_KEY_BYTES: usize = 1024;
/// How much of a rejected event is kept.
const MAX_QUOTED_BYTES: usize = 4096;

/// Why an event isn't counted.
enum Refusal {
    Filtered,
    Late(String),
    Future(String),
    Unreadable(String),
}

fn unreadable(detail: impl ToString) -> Refusal {
    Refusal::Unreadable(detail.to_string())
}

/// A parsed event. One is reused for all lines of a batch.
#[derive(Default)]
struct Event<'a> {
    /// The JSON of each field that the pipeline names.
    fields: Vec<Option<&'a str>>,
    time: Option<i64>,
    /// The JSON of each key, with a line break after it.
    key: String,
    values: Vec<Option<Decimal>>,
}

impl Event<'_> {
    fn set_time(&mut self, text: &str) -> Result<(), Refusal> {
        let invalid = || {
            unreadable(format!(
                "invalid time {text:.60}: expected RFC 3339, or a number since 1970"
            ))
        };
        self.time = Some(time::parse(text).ok_or_else(invalid)?);
        Ok(())
    }

    fn push_key(&mut self, json: &str) {
        self.key.push_str(json);
        self.key.push('\n');
    }

    fn push_value(&mut self, text: &str) -> Result<(), Refusal> {
        self.values.push(Decimal::parse(text.as_bytes()).map_err(unreadable)?);
        Ok(())
    }
}

fn quoted(text: &str) -> String {
    Value::from(text).to_string()
}

/// A pipeline's settings, prepared for use on each event.
#[derive(Debug)]
pub(super) struct Rules {
    pub(super) pipeline: Pipeline,
    pub(super) shape: Option<Shape>,
    regex: Option<Regex>,
    fields: Vec<String>,
    reads_json: bool,
    /// The names in a result, as JSON.
    key_names: Vec<String>,
    fold_names: Vec<(String, usize, Fold)>,
}

impl Rules {
    pub(super) fn new(pipeline: &Pipeline) -> Result<Self, Error> {
        pipeline.check()?;
        let folds = pipeline.fold_names().into_iter();
        Ok(Self {
            pipeline: pipeline.clone(),
            shape: pipeline.window.map(Shape::of),
            regex: pipeline.regex()?,
            fields: pipeline.fields().cloned().collect(),
            reads_json: pipeline.fields().any(|field| field != SUBJECT_FIELD),
            key_names: pipeline.key_names().into_iter().map(quoted).collect(),
            fold_names: folds.map(|(name, value, fold)| (quoted(&name), value, fold)).collect(),
        })
    }

    /// Adds events to a step. The watermark moves after each, so the outcome doesn't depend on
    /// where batches end.
    pub(super) fn fold<'a>(&self, lines: impl IntoIterator<Item = Line<'a>>, step: &mut Entry) {
        let mut event = Event { fields: vec![None; self.fields.len()], ..Event::default() };
        for line in lines {
            step.progress.counts.read += 1;
            match self.parse(line, &mut event).and_then(|()| self.count(line, &event, step)) {
                Ok(()) => step.progress.counts.counted += 1,
                Err(refusal) => self.set_aside(line, refusal, step),
            }
        }
    }

    fn parse<'a>(&self, line: Line<'a>, event: &mut Event<'a>) -> Result<(), Refusal> {
        event.key.clear();
        event.values.clear();
        if self.regex.as_ref().is_some_and(|regex| !regex.is_match(line.text)) {
            return Err(Refusal::Filtered);
        } else if line.text.len() > MAX_EVENT_BYTES {
            return Err(unreadable(format!(
                "event of {} bytes: the limit is 1 MB",
                line.text.len()
            )));
        } else if !self.pipeline.is_tabbed() {
            return self.parse_json(line, event);
        }
        let mut cells = str::from_utf8(line.text).map_err(unreadable)?.splitn(3, '\t');
        event.set_time(cells.next().unwrap_or_default())?;
        event.push_key(&quoted(cells.next().unwrap_or_default()));
        if !self.fold_names.is_empty() {
            event.push_value(cells.next().unwrap_or_default())?;
        }
        Ok(())
    }

    fn parse_json<'a>(&self, line: Line<'a>, event: &mut Event<'a>) -> Result<(), Refusal> {
        if self.reads_json {
            extract(line.text, &self.fields, &mut event.fields)
                .map_err(|error| unreadable(format!("invalid JSON: {:.200}", error.to_string())))?;
        }
        let Pipeline { conditions, values, .. } = &self.pipeline;
        for (at, name) in self.fields.iter().enumerate() {
            let subject = (name == SUBJECT_FIELD).then(|| quoted(&line.message.subject));
            let found = subject.as_deref().or(event.fields[at]);
            let required = || found.ok_or_else(|| unreadable(format!("missing field {name:?}")));
            if let Some(condition) = conditions.get(at) {
                found.filter(|json| condition.holds(&text(json))).ok_or(Refusal::Filtered)?;
            } else if at == conditions.len() && self.pipeline.time.is_some() {
                event.set_time(&text(required()?))?;
            } else if at >= self.fields.len() - values.len() {
                event.push_value(&text(found.unwrap_or_default()))?;
            } else if required()?.bytes().any(|byte| matches!(byte, b'\\' | b'[' | b'{')) {
                // Such a key can be written in several ways.
                event.push_key(&required()?.parse::<Value>().map_err(unreadable)?.to_string());
            } else {
                event.push_key(required()?);
            }
        }
        Ok(())
    }

    fn count(&self, line: Line<'_>, event: &Event<'_>, step: &mut Entry) -> Result<(), Refusal> {
        let Some(shape) = self.shape else {
            step.passed.push(line.text.to_vec().into());
            return Ok(());
        };
        let progress = &mut step.progress;
        let watermark = progress.watermark.unwrap_or(i64::MIN);
        let arrival = line.message.time;
        // An event without a time of its own is never late, even if this member's clock is ahead.
        let at = event.time.unwrap_or(arrival.max(watermark));
        let compared = |how, other| format!("{} is {how} {}", time::show(at), time::show(other));
        if event.key.len() > MAX_KEY_BYTES {
            return Err(unreadable(format!(
                "key of {} bytes: the limit is 1 KiB",
                event.key.len()
            )));
        } else if event.time > Some(arrival + MAX_AHEAD_MS) {
            return Err(Refusal::Future(compared("over a minute after its arrival at", arrival)));
        } else if shape.is_late(at, watermark) {
            return Err(Refusal::Late(compared("before the watermark", watermark)));
        }
        // A clock that is a little ahead must not make the events of others late.
        let reached = at.min(arrival);
        progress.latest = progress.latest.max(Some(reached));
        progress.watermark = Some(watermark.max(reached - millis(self.pipeline.delay)));
        let missing = event.values.iter().filter(|value| value.is_none());
        progress.counts.missing_values += missing.count() as u64;
        let spans = match step.spans.get_mut(&event.key) {
            Some(spans) => spans,
            None => step.spans.entry(event.key.clone()).or_insert(VecDeque::with_capacity(1)),
        };
        shape.span(spans, shape.bounds(at)).add(&event.values);
        Ok(())
    }

    fn set_aside(&self, line: Line<'_>, refusal: Refusal, step: &mut Entry) {
        let counts = &mut step.progress.counts;
        let (count, reason, detail) = match refusal {
            Refusal::Filtered => return counts.filtered += 1,
            Refusal::Late(detail) => (&mut counts.late, "late", detail),
            Refusal::Future(detail) => (&mut counts.future, "future", detail),
            Refusal::Unreadable(detail) => (&mut counts.unreadable, "unreadable", detail),
        };
        *count += 1;
        let event = String::from_utf8_lossy(&line.text[..line.text.len().min(MAX_QUOTED_BYTES)]);
        let mut notice = json!({"reason": reason, "detail": detail, "event": event});
        if self.pipeline.map.is_none() {
            notice["sequence"] = line.message.sequence.into();
        }
        step.notices.push(notice.to_string().into_bytes().into());
    }

    /// Returns a closed window as JSON.
    pub(super) fn result(&self, key: &str, window: &Span) -> Vec<u8> {
        let [start, end] = [window.start, window.end].map(time::show);
        let mut json = format!(r#"{{"start":"{start}","end":"{end}""#);
        let mut push = |name: &str, value: &dyn std::fmt::Display| {
            write!(json, ",{name}:{value}").expect("writing to a String never fails");
        };
        self.key_names.iter().zip(key.lines()).for_each(|(name, key)| push(name, &key));
        push(r#""count""#, &window.count);
        for (name, value, fold) in &self.fold_names {
            match window.values[*value].result(*fold).filter(|_| !window.has_overflowed) {
                Some(number) => push(name, &number),
                None => push(name, &"null"),
            }
        }
        if window.has_overflowed {
            push(r#""@error""#, &quoted(&FoldError::Overflow.to_string()));
        }
        (json + "}").into_bytes()
    }
}
