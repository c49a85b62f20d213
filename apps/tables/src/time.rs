//! Reads times as logs, devices and spreadsheets write them, and finds their days and weeks.
//!
//! A time is a number of milliseconds since 1970. Only forms with one meaning are read without a
//! format: `01/02/2026` and `20260701` are errors that name the flag to pass.
//!
//! ```
//! use aether_tables::time::{Period, Times};
//!
//! let times = Times::new(None, Some("Europe/Berlin"))?;
//! assert_eq!(times.label(Period::Day, "30/Jun/2026:22:30:00 +0000")?, "2026-07-01");
//! assert_eq!(times.label(Period::Week, "2026-07-01 12:00")?, "2026-06-29");
//! # Ok::<(), aether_tables::time::TimeError>(())
//! ```

mod format;
mod grid;
mod period;
#[cfg(test)]
mod tests;

use std::{cmp::Ordering, ops::Range, time::Duration};

use jiff::{Timestamp, civil::Date, fmt::temporal::DateTimeParser, tz::TimeZone};

use self::format::{Format, Written};
pub use self::{grid::Grid, period::Period};

/// The times that can be read: those of the years 1 to 8999.
pub const VALID: Range<i64> = -62_135_596_800_000..221_845_392_000_000;

/// Why a time, a format, a zone or a period is invalid, and what to do about it.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct TimeError(String);

/// How times are written, and the zone of the calendar and of times without an offset.
#[derive(Clone, Debug)]
pub struct Times {
    format: Format,
    zone: TimeZone,
}

impl Default for Times {
    fn default() -> Self {
        Self { format: Format::DETECTED, zone: TimeZone::UTC }
    }
}

fn millis(time: Timestamp) -> i64 {
    time.as_second() * 1000 + i64::from(time.subsec_nanosecond().div_euclid(1_000_000))
}

fn timestamp(time: i64) -> Timestamp {
    let nearest = if time < 0 { Timestamp::MIN } else { Timestamp::MAX };
    Timestamp::from_millisecond(time).unwrap_or(nearest)
}

fn find_zone(name: &str) -> Result<TimeZone, TimeError> {
    // Not the rules of POSIX, by which UTC+2 is two hours behind UTC.
    let zone = match name.trim() {
        offset if offset.starts_with(['+', '-']) => DateTimeParser::new().parse_time_zone(offset),
        name => TimeZone::get(name),
    };
    zone.ok().filter(|zone| !zone.is_unknown()).ok_or_else(|| {
        TimeError(format!(
            "unknown --time-zone {name:?}: use a name such as Europe/Berlin or UTC, or an offset \
             such as +02:00"
        ))
    })
}

impl Times {
    /// The format is a pattern of `strptime`, `unix`, `unix-ms`, `unix-us`, `unix-ns` or `excel`.
    /// The zone is a name such as `Europe/Berlin` or an offset, and UTC by default.
    ///
    /// # Errors
    /// The format doesn't determine a time, or the zone is unknown.
    pub fn new(format: Option<&str>, zone: Option<&str>) -> Result<Self, TimeError> {
        Ok(Self {
            format: format.map_or(Ok(Format::DETECTED), str::parse)?,
            zone: zone.map_or(Ok(TimeZone::UTC), find_zone)?,
        })
    }

    /// Without a format, takes small numbers for seconds too, as from a device that counts from
    /// its start. In a table they are more often years or a spreadsheet's days.
    #[must_use]
    pub fn with_small_numbers(mut self) -> Self {
        if let Format::Detected { takes_small_numbers } = &mut self.format {
            *takes_small_numbers = true;
        }
        self
    }

    /// Returns the same zone without the format.
    #[must_use]
    pub fn without_format(&self) -> Self {
        Self { format: Format::DETECTED, zone: self.zone.clone() }
    }

    /// Returns the earlier and the later meaning of a text. They differ only for a local time in
    /// the hour that the zone's clocks repeat.
    ///
    /// # Errors
    /// The text isn't a time in this format.
    pub fn readings(&self, text: &str) -> Result<[i64; 2], TimeError> {
        let readings = match self.format.read(text.trim())? {
            Written::Exact(time) => [time; 2],
            Written::Local(local) => {
                let choice = || self.zone.to_ambiguous_timestamp(local);
                // A skipped time is from a clock that hasn't been put forward yet.
                [choice().compatible(), choice().later()].map(|time| time.map_or(i64::MAX, millis))
            }
        };
        match readings.iter().all(|time| VALID.contains(time)) {
            true => Ok(readings),
            false => Err(TimeError(format!(
                "invalid time {text:.60}: it isn't in the years 1 to 8999; check --time-format"
            ))),
        }
    }

    /// Returns on which side of all other times a date such as `9999-12-31` or `0001-01-01` is,
    /// which databases write for "always".
    pub fn beyond(&self, text: &str) -> Option<Ordering> {
        let year = match self.format.read(text.trim()) {
            Ok(Written::Local(local)) => local.year(),
            _ => text.trim().get(..10)?.parse::<Date>().ok()?.year(),
        };
        (!(2..9000).contains(&year)).then(|| year.cmp(&2))
    }

    /// Returns what `judge` says of a time.
    ///
    /// # Errors
    /// The text isn't a time, or has two [readings](Self::readings) that `judge` tells apart.
    pub fn decide<T: Eq>(&self, text: &str, judge: impl Fn(i64) -> T) -> Result<T, TimeError> {
        let [earlier, later] = self.readings(text)?;
        let outcome = judge(earlier);
        if earlier == later || outcome == judge(later) {
            return Ok(outcome);
        }
        Err(TimeError(format!(
            "ambiguous time {text:.60}: the clocks change, so it is {} or {}; write times with \
             their offset, or give an offset as --time-zone",
            self.show(earlier),
            self.show(later),
        )))
    }

    /// Reads a time.
    ///
    /// # Errors
    /// The text isn't a time, or has two [readings](Self::readings).
    pub fn parse(&self, text: &str) -> Result<i64, TimeError> {
        self.decide(text, |time| time)
    }

    /// Writes a time in RFC 3339, with the zone's offset.
    pub fn show(&self, time: i64) -> String {
        let time = timestamp(time);
        match self.zone.to_offset(time) {
            // RFC 3339 has no offsets with seconds, as zones had long ago.
            offset if offset.seconds() == 0 || offset.seconds() % 60 != 0 => time.to_string(),
            offset => time.display_with_offset(offset).to_string(),
        }
    }

    /// Returns the periods of the zone's calendar.
    pub fn calendar(&self, period: Period) -> Grid {
        Grid::calendar(period, &self.zone)
    }

    /// Returns steps of this length by the zone's clocks, from a midnight before a Monday.
    ///
    /// # Errors
    /// The length neither divides a day nor is whole days.
    pub fn steps(&self, length: Duration) -> Result<Grid, TimeError> {
        Grid::local(length, &self.zone).ok_or_else(|| {
            TimeError(format!(
                "steps of {length:?} don't fit the days of a --time-zone: use whole days, or a \
                 length that divides a day"
            ))
        })
    }

    /// Names the period of a time by its start: `2026`, `2026-Q3`, `2026-07`, `2026-07-01` for a
    /// week or a day, or RFC 3339.
    ///
    /// # Errors
    /// The text isn't a time, or its [readings](Self::readings) are in different periods.
    pub fn label(&self, period: Period, text: &str) -> Result<String, TimeError> {
        let grid = self.calendar(period);
        let start = self.decide(text, |time| grid.bounds(time).0)?;
        let date = self.zone.to_datetime(timestamp(start)).date();
        Ok(match period {
            Period::Minute | Period::Hour => self.show(start),
            Period::Day | Period::Week => date.to_string(),
            Period::Month => format!("{:04}-{:02}", date.year(), date.month()),
            Period::Quarter => format!("{:04}-Q{}", date.year(), date.month() / 3 + 1),
            Period::Year => format!("{:04}", date.year()),
        })
    }
}
