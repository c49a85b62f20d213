//! Refusing the settings that are invalid, or would have no effect.

use std::{collections::BTreeSet, path::Path};

use aether_queue::streams::{is_valid_pattern, patterns_overlap};
use aether_tables::Hints;
use humantime::format_duration;

use super::{
    format::{ACCESS_LOG_FIELDS, EventFormat},
    pipeline::{Output, Pipeline, SUBJECT_FIELD},
    window::MAX_DURATION,
};
use crate::{
    error::{Error, require},
    ids::encode,
    program::Map,
};

/// The maximum number of keys, of values, and of conditions.
const MAX_FIELDS: usize = 16;
const MAX_PARTS: u32 = 16;
const MAX_TOP: u32 = 10_000;
const MAX_MEMORY: u64 = 256 << 20;
const MAX_BYTES: usize = 256 << 10;

impl Pipeline {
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
        self.check_format()?;
        self.check_window()?;
        self.check_times()?;
        self.check_top()
    }

    fn check_format(&self) -> Result<(), Error> {
        match &self.format {
            None => Ok(()),
            Some(EventFormat::Csv(hints)) => self.check_table(hints),
            Some(EventFormat::AccessLog) => self.fields().try_for_each(|field| {
                require(field == SUBJECT_FIELD || ACCESS_LOG_FIELDS.contains(&&**field), || {
                    let names = ACCESS_LOG_FIELDS.join(", ");
                    format!("an access log has no field {field:?}: use one of {names}")
                })
            }),
        }
    }

    fn check_table(&self, hints: &Hints) -> Result<(), Error> {
        hints.check().map_err(|error| Error::Invalid(error.to_string()))?;
        require(self.map.is_none(), || {
            "--format csv reads whole messages, but --map prints lines: let it print JSON".into()
        })?;
        for field in self.fields().filter(|field| *field != SUBJECT_FIELD) {
            let is_alike =
                |name: &&String| name.trim().to_lowercase() == field.trim().to_lowercase();
            require(
                hints.columns.is_empty() || hints.columns.iter().any(|name| is_alike(&name)),
                || format!("--columns has no {field:?}: use one of {}", hints.columns.join(", ")),
            )?;
            require(self.fields().filter(is_alike).all(|name| name == field), || {
                format!("the column {field:?} is spelled in two ways: use one")
            })?;
        }
        Ok(())
    }

    fn check_times(&self) -> Result<(), Error> {
        let times = self.times()?;
        let compares = self.conditions.iter().any(|condition| condition.test(&times).is_of_times());
        let reads_times = compares || self.time.is_some() || self.is_tabbed();
        require(self.time_format.is_none() || reads_times, || {
            "--time-format has no effect: name the field with --time".into()
        })?;
        require(self.time_zone.is_none() || reads_times || self.window.is_some(), || {
            "--time-zone has no effect: add --window, or a --where with a time".into()
        })?;
        self.grid().map(drop)
    }

    fn check_top(&self) -> Result<(), Error> {
        let Some(top) = self.top else { return Ok(()) };
        require((1..=MAX_TOP).contains(&top), || {
            format!("invalid --top {top}: use 1 to {MAX_TOP}")
        })?;
        require(!self.key_names().is_empty() && !self.has_sessions(), || {
            "--top compares the keys of one window: it needs --by and --window".into()
        })?;
        require(self.parts == 1, || {
            "--top would rank each part by itself: drop --parts, or rank in a second pipeline"
                .into()
        })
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
        require(self.map.is_some() || !self.skips_bad_lines, || {
            "--skip-bad-lines is for --map: without one, bad lines are always set aside".into()
        })?;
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
        let mut names = BTreeSet::new();
        for name in &self.result_names() {
            require(names.insert(name.clone()), || {
                format!(
                    "a result would have the field {name:?} twice: drop one, or rename it by --map"
                )
            })?;
        }
        Ok(())
    }
}
