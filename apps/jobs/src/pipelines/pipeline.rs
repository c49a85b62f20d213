//! A pipeline's description.

use std::{collections::BTreeMap, fmt, time::Duration};

use aether_tables::time::{Grid, TimeError, Times};
use minicbor::{Decode, Encode};
use regex::bytes::Regex;

use super::{
    format::EventFormat,
    window::{MAX_DURATION, Window},
};
use crate::{condition::Condition, error::Error, fold::Fold, program::Map};

/// The start of the name of the stream with a pipeline's outputs.
pub(super) const STREAM_PREFIX: &str = "PIPELINE_";
/// The name of the field that stands for the subject of an event's message.
pub const SUBJECT_FIELD: &str = "@subject";

/// One of the two things that a pipeline publishes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Output {
    /// The closed windows or, without windows, the events that pass the filters.
    Results,
    /// Late, future and unreadable events, and gaps in the source, each with its reason.
    Rejected,
}

/// What a pipeline computes. Each line of a message is an event, and goes through the map, the
/// filters and the windows, in this order.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[non_exhaustive]
#[rustfmt::skip]
pub struct Pipeline {
    /// The name: up to 64 letters, digits, `-` and `_`.
    #[n(0)] pub name: String,
    /// The subjects to read, which may have wildcards. If no stream stores them, one is created.
    #[n(1)] pub from: String,
    /// The subject of the results. Default: `results.NAME`.
    #[n(2)] pub to: String,
    /// Skips the messages stored longer than this before the pipeline's creation.
    #[n(3)] pub since: Option<Duration>,
    /// A command or function that turns each batch of lines into events. For windows it prints
    /// JSON or, if no fields are named, a time, a key and a value with tabs between them.
    #[n(4)] pub map: Option<Map>,
    /// The text files in the command's folder, by name.
    #[n(5)] pub files: BTreeMap<String, String>,
    /// The command's exit statuses that count as success, besides 0.
    #[n(6)] pub ok_statuses: Vec<u8>,
    /// A regular expression that an event must match.
    #[n(7)] pub grep: Option<String>,
    /// The conditions that an event must meet.
    #[n(8)] pub conditions: Vec<Condition>,
    /// The windows. Without them, each event is a result.
    #[n(9)] pub window: Option<Window>,
    /// The field with an event's time. Default: the time at which its message was stored.
    #[n(10)] pub time: Option<String>,
    /// The fields to group by.
    #[n(11)] pub by: Vec<String>,
    /// The fields to fold.
    #[n(12)] pub values: Vec<String>,
    /// What a result says of the values. It always has the count.
    #[n(13)] pub folds: Vec<Fold>,
    /// How long a window waits for events that are out of order. Default: 1 second.
    #[n(14)] pub delay: Duration,
    /// After this long without an event, all windows of the past close, unless it is
    /// [`NEVER`](Self::NEVER). Default: 1 minute.
    #[n(15)] pub idle: Duration,
    /// The number of parts, up to 16, which spread over the members. Each subject belongs to one
    /// part, and each part has its own windows. Default: 1.
    #[n(16)] pub parts: u32,
    /// The size of its open windows at which a part stops, up to 256 MiB. Default: 64 MiB.
    #[n(17)] pub memory: u64,
    /// How events are written. Default: as JSON, if any field is named.
    #[n(18)] pub format: Option<EventFormat>,
    /// How times are written: a pattern of `strptime`, `unix`, `unix-ms`, `unix-us`, `unix-ns` or
    /// `excel`. Default: in any form that has only one meaning.
    #[n(19)] pub time_format: Option<String>,
    /// The zone of the windows, and of times without an offset, such as `Europe/Berlin`.
    #[n(20)] pub time_zone: Option<String>,
    /// Keeps only this many keys of each window: the greatest by the first fold, or by the count.
    #[n(21)] pub top: Option<u32>,
    /// Whether a line on which the map fails is rejected. Otherwise it is tried until it succeeds.
    #[cbor(n(22), with = "if_on", has_nil)] pub skips_bad_lines: bool,
}

fn invalid(error: TimeError) -> Error {
    Error::Invalid(error.to_string())
}

impl Pipeline {
    /// The [`idle`](Self::idle) with which only events close windows, and the clock never does.
    pub const NEVER: Duration = MAX_DURATION;

    /// Returns a pipeline that passes on every event of some subjects.
    pub fn new(name: &str, from: &str) -> Self {
        Self {
            name: name.to_owned(),
            from: from.to_owned(),
            to: format!("results.{name}"),
            since: None,
            map: None,
            files: BTreeMap::new(),
            ok_statuses: Vec::new(),
            grep: None,
            conditions: Vec::new(),
            window: None,
            time: None,
            by: Vec::new(),
            values: Vec::new(),
            folds: Vec::new(),
            delay: Duration::from_secs(1),
            idle: Duration::from_secs(60),
            parts: 1,
            memory: 64 << 20,
            format: None,
            time_format: None,
            time_zone: None,
            top: None,
            skips_bad_lines: false,
        }
    }

    /// Returns the name of the stream that stores the outputs.
    pub fn stream(&self) -> String {
        format!("{STREAM_PREFIX}{}", self.name)
    }

    /// Returns the pattern that matches an output of all parts.
    pub fn subjects(&self, output: Output) -> String {
        self.subject(output, "*")
    }

    pub(super) fn subject(&self, output: Output, part: impl fmt::Display) -> String {
        let kind = if output == Output::Rejected { ".rejected" } else { "" };
        let part = if self.parts > 1 { format!(".{part}") } else { String::new() };
        format!("{}{kind}{part}", self.to)
    }

    pub(super) const fn has_commands(&self) -> bool {
        matches!(self.map, Some(Map::Command(_)))
    }

    pub(super) const fn has_sessions(&self) -> bool {
        matches!(self.window, Some(Window::Session(_)))
    }

    /// Whether a pause can close windows.
    pub(super) fn uses_clock(&self) -> bool {
        self.idle != Self::NEVER
    }

    pub(super) fn times(&self) -> Result<Times, Error> {
        let times = Times::new(self.time_format.as_deref(), self.time_zone.as_deref());
        let times = times.map_err(invalid)?;
        Ok(if self.format.is_none() { times.with_small_numbers() } else { times })
    }

    /// Returns the times at which windows start, unless they are sessions.
    pub(super) fn grid(&self) -> Result<Option<Grid>, Error> {
        Ok(Some(match self.window {
            None | Some(Window::Session(_)) => return Ok(None),
            Some(Window::Calendar(period)) => self.times()?.calendar(period),
            Some(window) if self.time_zone.is_none() => Grid::fixed(window.every()),
            Some(window) => self.times()?.steps(window.every()).map_err(invalid)?,
        }))
    }

    /// Returns the fields that are read: those of the conditions, the time, keys and values.
    pub(super) fn fields(&self) -> impl Iterator<Item = &String> {
        let compared = self.conditions.iter().map(|condition| &condition.field);
        compared.chain(&self.time).chain(&self.by).chain(&self.values)
    }

    /// Whether an event is a time, a key and a value with tabs between them.
    pub(super) fn is_tabbed(&self) -> bool {
        let has_fields = self.format.is_some() || self.fields().next().is_some();
        self.map.is_some() && self.window.is_some() && !has_fields
    }

    /// Returns the names of the keys in a result.
    pub(super) fn key_names(&self) -> Vec<&str> {
        let names = self.by.iter().map(|name| if name == SUBJECT_FIELD { "subject" } else { name });
        names.chain(self.is_tabbed().then_some("key")).collect()
    }

    /// Returns each fold's name in a result, with the index of its value.
    pub(super) fn fold_names(&self) -> Vec<(String, usize, Fold)> {
        let mut names = Vec::new();
        for &fold in self.folds.iter().filter(|fold| **fold != Fold::Count) {
            let values = self.values.iter().enumerate();
            match self.values.len() {
                0 | 1 => names.push((fold.to_string(), 0, fold)),
                _ => names.extend(values.map(|(at, value)| (format!("{value}_{fold}"), at, fold))),
            }
        }
        names
    }

    /// Returns the names of all fields of a window's result.
    pub(super) fn result_names(&self) -> Vec<String> {
        let fixed = ["start", "end"].into_iter().chain(self.key_names()).chain(["count"]);
        let folds = self.fold_names().into_iter().map(|(name, ..)| name);
        fixed.map(str::to_owned).chain(folds).collect()
    }

    pub(super) fn regex(&self) -> Result<Option<Regex>, Error> {
        let regex = self.grep.as_deref().map(Regex::new).transpose();
        regex.map_err(|error| Error::Invalid(format!("invalid --grep: {error}")))
    }
}

/// Encodes a switch only if it is on, so that a pipeline without it keeps its bytes.
mod if_on {
    use minicbor::{
        Decoder, Encoder,
        decode::Error,
        encode::{Error as EncodeError, Write},
    };

    pub(super) fn encode<C, W: Write>(
        is_on: &bool,
        encoder: &mut Encoder<W>,
        _: &mut C,
    ) -> Result<(), EncodeError<W::Error>> {
        encoder.bool(*is_on)?.ok()
    }

    pub(super) fn decode<C>(decoder: &mut Decoder<'_>, _: &mut C) -> Result<bool, Error> {
        Ok(decoder.decode::<Option<bool>>()? == Some(true))
    }

    pub(super) const fn is_nil(is_on: &bool) -> bool {
        !*is_on
    }

    pub(super) const fn nil() -> Option<bool> {
        Some(false)
    }
}
