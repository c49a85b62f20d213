//! A pipeline's description, and its signed form.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    path::Path,
    time::Duration,
};

use aether_core::{Domain, SecretKey};
use aether_queue::streams::{is_valid_pattern, patterns_overlap};
use humantime::format_duration;
use minicbor::{Decode, Encode};
use regex::bytes::Regex;

use super::condition::Condition;
use crate::{
    error::{Error, require},
    ids::{JobId, Key, decode, encode},
    permission::Signed,
    program::{Fold, Map},
};

const PIPELINE: Domain = Domain::new("aether 2026-12 pipeline v1");
/// The name of the field that stands for the subject of an event's message.
pub const SUBJECT_FIELD: &str = "@subject";
/// The maximum number of keys, of values, and of conditions.
const MAX_FIELDS: usize = 16;
const MAX_PARTS: u32 = 16;
/// The maximum number of sliding windows that contain one event.
const MAX_OVERLAP: u128 = 3600;
const MAX_MEMORY: u64 = 256 << 20;
const MAX_BYTES: usize = 256 << 10;
const MAX_DURATION: Duration = Duration::from_secs(3660 * 24 * 3600);

/// How events are grouped by time. A window includes its start, but not its end.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
#[non_exhaustive]
#[rustfmt::skip]
pub enum Window {
    /// Windows of this length, one after the other since 1970 in UTC.
    #[n(0)] Tumbling(#[n(0)] Duration),
    /// Windows that overlap.
    #[n(1)] Sliding {
        /// The length of a window: a multiple of `every`.
        #[n(0)] length: Duration,
        /// The time between the starts of two windows.
        #[n(1)] every: Duration,
    },
    /// A key's window ends when it has had no event for this long.
    #[n(2)] Session(#[n(0)] Duration),
}

impl Window {
    /// Returns the length, or a session's gap.
    pub(super) const fn length(self) -> Duration {
        let (Self::Tumbling(length) | Self::Sliding { length, .. } | Self::Session(length)) = self;
        length
    }

    pub(super) const fn every(self) -> Duration {
        if let Self::Sliding { every, .. } = self { every } else { self.length() }
    }

    fn check(self) -> Result<(), Error> {
        let is_valid = |time: Duration| {
            !time.is_zero() && time <= MAX_DURATION && time.as_nanos().is_multiple_of(1_000_000)
        };
        require(is_valid(self.length()) && is_valid(self.every()), || {
            format!("invalid {self}: use whole milliseconds, from 1ms to 10 years")
        })?;
        let length = self.length().as_millis();
        let every = self.every().as_millis();
        require(length.is_multiple_of(every) && length / every <= MAX_OVERLAP, || {
            format!("invalid {self}: --window must be 1 to {MAX_OVERLAP} whole times --every")
        })
    }
}

impl fmt::Display for Window {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let length = format_duration(self.length());
        let every = format_duration(self.every());
        match self {
            Self::Tumbling(_) => write!(f, "windows of {length}"),
            Self::Sliding { .. } => write!(f, "windows of {length} every {every}"),
            Self::Session(_) => write!(f, "sessions with a gap of {length}"),
        }
    }
}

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
    /// After this long without an event, all windows of the past close. Default: 1 minute.
    #[n(15)] pub idle: Duration,
    /// The number of parts, up to 16, which spread over the members. Each subject belongs to one
    /// part, and each part has its own windows. Default: 1.
    #[n(16)] pub parts: u32,
    /// The size of its open windows at which a part stops, up to 256 MiB. Default: 64 MiB.
    #[n(17)] pub memory: u64,
}

impl Pipeline {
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
        }
    }

    /// Returns the name of the stream that stores the outputs.
    pub fn stream(&self) -> String {
        format!("PIPELINE_{}", self.name)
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

    /// Returns the fields that are read: those of the conditions, the time, keys and values.
    pub(super) fn fields(&self) -> impl Iterator<Item = &String> {
        let compared = self.conditions.iter().map(|condition| &condition.field);
        compared.chain(&self.time).chain(&self.by).chain(&self.values)
    }

    /// Whether an event is a time, a key and a value with tabs between them.
    pub(super) fn is_tabbed(&self) -> bool {
        self.map.is_some() && self.window.is_some() && self.fields().next().is_none()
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

    pub(super) fn regex(&self) -> Result<Option<Regex>, Error> {
        let regex = self.grep.as_deref().map(Regex::new).transpose();
        regex.map_err(|error| Error::Invalid(format!("invalid --grep: {error}")))
    }

    /// Checks the settings.
    ///
    /// # Errors
    /// One is invalid, or would have no effect.
    pub fn check(&self) -> Result<(), Error> {
        require((1..=MAX_PARTS).contains(&self.parts), || {
            format!("invalid --parts {}: use 1 to {MAX_PARTS}", self.parts)
        })?;
        require((1..=MAX_MEMORY).contains(&self.memory), || {
            format!("invalid --memory of {} bytes: use 1 byte to 256 MiB", self.memory)
        })?;
        let bytes = encode(self).len();
        require(bytes <= MAX_BYTES, || {
            format!("pipeline too large: {bytes} bytes with its files, the limit is 256 KiB")
        })?;
        let count = self.by.len().max(self.values.len()).max(self.conditions.len());
        require(count <= MAX_FIELDS, || {
            format!("{count} fields in --by, --value or --where: the limit is {MAX_FIELDS}")
        })?;
        for field in self.fields() {
            require((1..=128).contains(&field.len()), || {
                format!("invalid field name {field:?}: use 1 to 128 bytes")
            })?;
        }
        self.regex()?;
        self.check_names()?;
        self.check_map()?;
        self.check_window()
    }

    fn check_names(&self) -> Result<(), Error> {
        let Self { name, from, to, .. } = self;
        let is_plain =
            name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte));
        require(is_plain && (1..=64).contains(&name.len()), || {
            format!("invalid pipeline name {name:?}: use 1 to 64 letters, digits, - and _")
        })?;
        let is_subject = |subject: &str| is_valid_pattern(subject) && subject.len() <= 200;
        require(is_subject(from), || {
            format!(
                "invalid --from {from:?}: expected subjects such as 'sensors.>', up to 200 bytes"
            )
        })?;
        require(is_subject(to) && !to.contains(['*', '>']) && !to.starts_with(['$', '_']), || {
            format!(
                "invalid --to {to:?}: expected one subject such as stats.rooms, up to 200 bytes"
            )
        })?;
        require(self.parts == 1 || from.contains(['*', '>']), || {
            format!("--parts splits by subject, but {from} is only one: use a wildcard in --from")
        })?;
        let is_read = |output| patterns_overlap(from, &self.subjects(output));
        require(!is_read(Output::Results) && !is_read(Output::Rejected), || {
            format!("the pipeline would read its own output {to}: choose a --to outside {from}")
        })
    }

    fn check_map(&self) -> Result<(), Error> {
        require(
            self.has_commands() || (self.files.is_empty() && self.ok_statuses.is_empty()),
            || "--with and --ok-status are for a command: add --map".into(),
        )?;
        for name in self.files.keys() {
            require(Path::new(name).file_name() == Some(name.as_ref()), || {
                format!("invalid file name {name:?}: expected one without a folder")
            })?;
        }
        let Some(map) = &self.map else { return Ok(()) };
        require(matches!(map, Map::Command(_) | Map::Function(_)), || {
            format!("invalid map {map:?}: a pipeline takes a command or a function")
        })?;
        require(self.fields().all(|field| field != SUBJECT_FIELD), || {
            format!("the lines of a map have no {SUBJECT_FIELD}: use a field of the event")
        })?;
        require(self.window.is_none() || self.time.is_some() || self.is_tabbed(), || {
            "the lines of a map have no time of arrival: name a field with --time".into()
        })
    }

    fn check_window(&self) -> Result<(), Error> {
        let Some(window) = self.window else {
            let is_filter = self.fields().count() == self.conditions.len() && self.folds.is_empty();
            return require(is_filter, || {
                "--time, --by, --value and --fold are for windows: add --window or --session".into()
            });
        };
        window.check()?;
        let longest = self.delay.max(self.idle);
        require(longest <= MAX_DURATION, || {
            format!("invalid --delay or --idle {}: the limit is 10 years", format_duration(longest))
        })?;
        let folds = self.fold_names();
        require(self.is_tabbed() || folds.is_empty() == self.values.is_empty(), || {
            "--value and a --fold other than count need each other, as in --value celsius --fold \
             mean"
                .into()
        })?;
        let mut names = BTreeSet::from(["start", "end", "count"]);
        for name in self.key_names().into_iter().chain(folds.iter().map(|(name, ..)| &**name)) {
            require(names.insert(name), || {
                format!(
                    "a result would have the field {name:?} twice: drop one, or rename it by --map"
                )
            })?;
        }
        Ok(())
    }

    /// Signs the pipeline with a person's key, for an id from
    /// [`Pipelines::prepare`](super::Pipelines::prepare).
    pub fn sign(&self, id: JobId, key: &SecretKey) -> SignedPipeline {
        SignedPipeline(Signed::new(PIPELINE, &(id, self), key))
    }
}

/// A pipeline with a person's signature, which each member checks before it runs a part.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(transparent)]
pub struct SignedPipeline(#[n(0)] Signed);

impl SignedPipeline {
    pub(super) const fn key(&self) -> Key {
        self.0.key
    }

    /// Verifies the signature, but not the settings.
    pub(super) fn open(&self) -> Result<(JobId, Pipeline), Error> {
        self.0.open(PIPELINE)
    }

    /// Encodes this for another process.
    pub fn to_bytes(&self) -> Vec<u8> {
        encode(self)
    }

    /// Decodes the output of [`to_bytes`](Self::to_bytes), without verifying it.
    ///
    /// # Errors
    /// The bytes are malformed.
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, Error> {
        decode("signed pipeline", bytes)
    }
}
