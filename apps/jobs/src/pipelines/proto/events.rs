//! Reading an event, and filtering it.

use std::borrow::Cow;

use aether_tables::{Hints, time::Times};
use regex::bytes::Regex;
use serde_json::Value;
use xxhash_rust::xxh3::xxh3_128;

use super::{
    access_log,
    keys::quoted,
    notation::Traits,
    source::{Line, SourceMessage},
    span::Cell,
    table::{self, Column, Table},
    windows::Shape,
};
use crate::{
    condition::Test,
    error::Error,
    fold::{Decimal, Fold, is_missing, plain_number},
    json::{extract, is_duplicate, text},
    pipelines::{
        format::EventFormat,
        pipeline::{Pipeline, SUBJECT_FIELD},
    },
};

/// It leaves room for headers in a message.
const MAX_EVENT_BYTES: usize = 1_000_000;
/// A local time that occurs twice is the one that is this near to its arrival.
const NEAR_MS: u64 = 10 * 60_000;

/// Why an event isn't counted.
pub(super) enum Refusal {
    Filtered,
    Late(String),
    Future(String),
    Unreadable(String),
}

pub(super) fn unreadable(detail: impl ToString) -> Refusal {
    Refusal::Unreadable(detail.to_string())
}

/// A parsed event. One is reused for all lines of a batch.
#[derive(Default)]
pub(super) struct Event {
    pub(super) time: Option<i64>,
    /// The JSON of each key, with a line break after it.
    pub(super) key: String,
    pub(super) values: Vec<Cell>,
    /// A bit for each of the pipeline's fields that this event or an earlier one had.
    pub(super) seen_fields: u64,
    /// How a row of a table writes its numbers.
    pub(super) traits: Option<Traits>,
    /// Whether it is a row that looks like totals.
    pub(super) is_totals: bool,
}

impl Event {
    fn push_key(&mut self, json: &str) {
        self.key.push_str(json);
        self.key.push('\n');
    }
}

fn check_size(event: &[u8]) -> Result<(), Refusal> {
    match event.len() {
        ..=MAX_EVENT_BYTES => Ok(()),
        bytes => Err(unreadable(format!("event of {bytes} bytes: the limit is 1 MB"))),
    }
}

/// A pipeline's settings, prepared for use on each event.
#[derive(Debug)]
pub(super) struct Rules {
    pub(super) pipeline: Pipeline,
    pub(super) shape: Option<Shape>,
    pub(super) times: Times,
    pub(super) fields: Vec<String>,
    regex: Option<Regex>,
    tests: Vec<Test>,
    reads_json: bool,
    needs_numbers: bool,
    needs_ranks: bool,
    needs_hashes: bool,
}

impl Rules {
    pub(super) fn new(pipeline: &Pipeline) -> Result<Self, Error> {
        pipeline.check()?;
        let times = pipeline.times()?;
        let folds = &pipeline.folds;
        Ok(Self {
            pipeline: pipeline.clone(),
            shape: Shape::of(pipeline)?,
            regex: pipeline.regex()?,
            tests: pipeline.conditions.iter().map(|condition| condition.test(&times)).collect(),
            times,
            fields: pipeline.fields().cloned().collect(),
            reads_json: pipeline.format.is_some()
                || pipeline.fields().any(|field| field != SUBJECT_FIELD),
            needs_numbers: folds.iter().any(|fold| !matches!(fold, Fold::Count | Fold::Distinct)),
            needs_ranks: folds.iter().any(|fold| fold.is_percentile()),
            needs_hashes: folds.contains(&Fold::Distinct),
        })
    }

    /// Decodes a message, so that it can be cut into events.
    pub(super) fn prepare(&self, message: &mut SourceMessage) {
        let payload = &mut message.payload;
        if let Some(EventFormat::Csv(hints)) = &self.pipeline.format {
            let read = || -> Result<_, String> {
                let table = Table::read(payload, &self.columns(), hints)?;
                self.tests.iter().try_for_each(|test| test.check_header(table.names()))?;
                Ok(Box::new(table))
            };
            message.table = (!payload.trim_ascii().is_empty()).then(read);
            return;
        }
        // A map, or a pipeline that reads no field, gets any bytes.
        let is_text = self.pipeline.map.is_none() && self.reads_json;
        // Only the byte order mark of UTF-16 starts like this.
        if is_text
            && matches!(payload[..], [0xfe | 0xff, ..])
            && let Ok(Some(text)) = table::decode(payload, &Hints::NONE)
        {
            *payload = text;
        }
        message.normalize();
        if is_text {
            message.split_objects();
        }
    }

    fn columns(&self) -> Vec<Column<'_>> {
        let first_value = self.fields.len() - self.pipeline.values.len();
        let is_numeric = |at| {
            self.tests.get(at).map_or(self.needs_numbers && at >= first_value, Test::is_numeric)
        };
        let named = self.fields.iter().enumerate().filter(|(_, name)| *name != SUBJECT_FIELD);
        named.map(|(at, name)| Column { name, is_numeric: is_numeric(at) }).collect()
    }

    /// Fills `event`, and returns the text that a pipeline without windows passes on. `found` has
    /// room for the JSON of each field.
    pub(super) fn parse<'a>(
        &self,
        line: Line<'a>,
        found: &mut [Option<&'a str>],
        event: &mut Event,
    ) -> Result<Cow<'a, [u8]>, Refusal> {
        event.key.clear();
        event.values.clear();
        event.traits = None;
        event.is_totals = false;
        if let Some(Err(why)) = &line.message.table {
            return Err(unreadable(format!("the whole message: {why}")));
        } else if self.regex.as_ref().is_some_and(|regex| !regex.is_match(line.text)) {
            return Err(Refusal::Filtered);
        }
        check_size(line.text)?;
        if let Some(json) = self.convert(line, event)? {
            check_size(json.as_bytes())?;
            let line = Line { text: json.as_bytes(), ..line };
            self.parse_json(line, &mut vec![None; found.len()], event)?;
            return Ok(json.into_bytes().into());
        } else if self.pipeline.is_tabbed() {
            self.parse_tabbed(line, event)?;
        } else {
            self.parse_json(line, found, event)?;
        }
        Ok(line.text.into())
    }

    /// Returns an event of another format as JSON.
    fn convert(&self, line: Line<'_>, event: &mut Event) -> Result<Option<String>, Refusal> {
        if let Some(Ok(table)) = &line.message.table {
            return table
                .to_json(line.text, self.shape.is_none(), event)
                .map(Some)
                .map_err(unreadable);
        }
        if self.pipeline.format != Some(EventFormat::AccessLog) || line.text.starts_with(b"{") {
            return Ok(None);
        }
        access_log::to_json(&String::from_utf8_lossy(line.text)).map(Some).ok_or_else(|| {
            unreadable("expected a line of an access log in the common or the combined format")
        })
    }

    fn parse_tabbed(&self, line: Line<'_>, event: &mut Event) -> Result<(), Refusal> {
        let mut cells = str::from_utf8(line.text).map_err(unreadable)?.splitn(3, '\t');
        event.time = Some(self.time(cells.next().unwrap_or_default(), line)?);
        event.push_key(&quoted(cells.next().unwrap_or_default()));
        if self.needs_numbers || self.needs_hashes {
            event.values.push(self.cell(&quoted(cells.next().unwrap_or_default()))?);
        }
        Ok(())
    }

    fn parse_json<'a>(
        &self,
        line: Line<'a>,
        found: &mut [Option<&'a str>],
        event: &mut Event,
    ) -> Result<(), Refusal> {
        if self.reads_json {
            extract(line.text, &self.fields, found).map_err(|error| {
                let advice = match line.text.starts_with(b"{") {
                    _ if is_duplicate(&error) => "; rename one",
                    true => "",
                    false => "; for other events, pass --format csv or --format access-log",
                };
                unreadable(format!("invalid JSON: {:.200}{advice}", error.to_string()))
            })?;
        }
        let is_subject = |name: &String| name == SUBJECT_FIELD;
        let subject = self.fields.iter().any(is_subject).then(|| quoted(&line.message.subject));
        let field = |at| if is_subject(&self.fields[at]) { subject.as_deref() } else { found[at] };
        for at in 0..self.fields.len() {
            event.seen_fields |= u64::from(field(at).is_some()) << at;
        }
        self.filter(line.text, (0..self.tests.len()).map(field))?;
        for (at, name) in self.fields.iter().enumerate().skip(self.tests.len()) {
            if at >= self.fields.len() - self.pipeline.values.len() {
                event.values.push(self.cell(field(at).unwrap_or_default())?);
                continue;
            }
            let json = field(at).ok_or_else(|| unreadable(format!("missing field {name:?}")))?;
            if at == self.tests.len() && self.pipeline.time.is_some() {
                let json = if json.contains(['e', 'E']) { plain_number(json) } else { json.into() };
                event.time = Some(self.time(&text(&json), line)?);
            } else if json.bytes().any(|byte| matches!(byte, b'\\' | b'[' | b'{')) {
                // Such a key can be written in several ways.
                event.push_key(&json.parse::<Value>().map_err(unreadable)?.to_string());
            } else {
                event.push_key(json);
            }
        }
        Ok(())
    }

    /// A field that can't be compared matters only if no other condition rules the event out.
    fn filter<'a>(
        &self,
        object: &[u8],
        fields: impl Iterator<Item = Option<&'a str>>,
    ) -> Result<(), Refusal> {
        let mut outcome = Ok(());
        for (test, json) in self.tests.iter().zip(fields) {
            let json = json.ok_or(Refusal::Filtered)?;
            match test.check_object(object, json).and_then(|()| test.holds(text(json).as_bytes())) {
                Ok(true) => {}
                Ok(false) => return Err(Refusal::Filtered),
                Err(why) => outcome = Err(Refusal::Unreadable(why)),
            }
        }
        outcome
    }

    fn time(&self, text: &str, line: Line<'_>) -> Result<i64, Refusal> {
        let [earlier, later] = self.times.readings(text).map_err(unreadable)?;
        let is_near = |time: i64| time.abs_diff(line.message.time) <= NEAR_MS;
        if earlier == later || is_near(earlier) {
            return Ok(earlier);
        } else if is_near(later) {
            return Ok(later);
        }
        let span = |time| self.shape.as_ref().map(|shape| shape.bounds(time));
        self.times.decide(text, span).map(|_| earlier).map_err(unreadable)
    }

    fn cell(&self, json: &str) -> Result<Cell, Refusal> {
        let value = text(json);
        let number = match self.needs_numbers {
            true => Decimal::parse(value.as_bytes()).map_err(unreadable)?,
            false => None,
        };
        let has_hash = self.needs_hashes && !is_missing(value.as_bytes());
        let hash = has_hash.then(|| xxh3_128(text(&plain_number(json)).as_bytes()));
        Ok(Cell { number, is_ranked: self.needs_ranks, is_hashed: self.needs_hashes, hash })
    }
}
