//! The ways in which a time is written.
//!
//! Ten digits are always seconds. A number of up to eight digits is taken for seconds only by a
//! pipeline of JSON or of a map's lines, since devices may count from their start.

use std::str::FromStr;

use jiff::{
    Timestamp,
    civil::{Date, DateTime},
    fmt::{rfc2822, strtime},
    tz::{Offset, TimeZone},
};

use super::{TimeError, grid::DAY, millis, timestamp};

/// The forms besides ISO 8601 that have only one meaning. The first is that of access logs.
const PATTERNS: &[&str] = &[
    "%d/%b/%Y:%T %z",
    "%F %T%.f %z",
    "%Y/%m/%d %T%.f",
    "%Y/%m/%d %R",
    "%Y/%m/%d",
    "%d %b %Y %T%.f",
    "%d %b %Y %R",
    "%d %b %Y",
    "%d %B %Y",
    "%d-%b-%Y",
    "%b %d, %Y",
    "%B %d, %Y",
];
/// The number that spreadsheets give to 1 January 1970.
const SPREADSHEET_EPOCH: f64 = 25_569.0;

/// What a text says.
pub(super) enum Written {
    Exact(i64),
    /// A time without an offset.
    Local(DateTime),
}

#[derive(Clone, Debug)]
pub(super) enum Format {
    /// Any form that has only one meaning.
    Detected {
        takes_small_numbers: bool,
    },
    /// A number since 1970, in units with this many decimals of a second.
    Unix(u32),
    /// A spreadsheet's number of days.
    Excel,
    Pattern(String),
}

impl Format {
    pub(super) const DETECTED: Self = Self::Detected { takes_small_numbers: false };

    pub(super) fn read(&self, text: &str) -> Result<Written, TimeError> {
        let invalid = |expected: &str| {
            let shown = if text.is_empty() { "\"\"" } else { text };
            TimeError(format!("invalid time {shown:.60}: expected {expected}"))
        };
        match self {
            Self::Detected { takes_small_numbers } => {
                let written = match split_number(text) {
                    Some((whole, _)) => unix(text, unit_by_size(whole, *takes_small_numbers)?),
                    None => detect(text),
                };
                written.ok_or_else(|| {
                    invalid(
                        "RFC 3339, or a number since 1970; for another form, pass a --time-format \
                         such as '%d.%m.%Y %H:%M'",
                    )
                })
            }
            Self::Unix(decimals) => unix(text, *decimals)
                .ok_or_else(|| invalid("a number since 1970, as --time-format says")),
            Self::Excel => {
                excel(text).ok_or_else(|| invalid("a number of days, as --time-format says"))
            }
            Self::Pattern(pattern) => by_pattern(pattern, text)
                .map_err(|why| invalid(&format!("the --time-format {pattern:?} ({why:.200})"))),
        }
    }
}

impl FromStr for Format {
    type Err = TimeError;

    fn from_str(text: &str) -> Result<Self, TimeError> {
        match &*text.trim().to_ascii_lowercase() {
            "unix" => Ok(Self::Unix(0)),
            "unix-ms" => Ok(Self::Unix(3)),
            "unix-us" => Ok(Self::Unix(6)),
            "unix-ns" => Ok(Self::Unix(9)),
            "excel" => Ok(Self::Excel),
            _ if text.len() <= 128 && reads_back(text.trim()) => {
                Ok(Self::Pattern(text.trim().to_owned()))
            }
            _ => Err(TimeError(format!(
                "invalid --time-format {text:?}: use unix, unix-ms, unix-us, unix-ns, excel, or a \
                 pattern with a year, a month and a day, such as '%d.%m.%Y %H:%M:%S %z'; %m is \
                 the month and %M the minute, and %I needs %p"
            ))),
        }
    }
}

/// Whether a pattern reads what it writes, down to a day, an hour, a minute or a second.
fn reads_back(pattern: &str) -> bool {
    /// 2026-11-23 17:48:39 UTC, in which all fields differ.
    const SAMPLE: i64 = 1_795_456_119_000;
    let sample = timestamp(SAMPLE).to_zoned_datetime(TimeZone::UTC);
    let text = strtime::format(pattern, &sample).unwrap_or_default();
    let time = match by_pattern(pattern, &text) {
        Ok(Written::Exact(time)) => time,
        Ok(Written::Local(local)) => Offset::UTC.to_timestamp(local).map_or(0, millis),
        Err(_) => return false,
    };
    // In `%Y-%m-%d %H:%m`, the minute would replace the month.
    let has_one_month = pattern.replace("%F", "%m").matches("%m").count() <= 1;
    has_one_month && [DAY, 3_600_000, 60_000, 1].iter().any(|unit| time == SAMPLE - SAMPLE % unit)
}

fn by_pattern(pattern: &str, text: &str) -> Result<Written, String> {
    let parsed = strtime::parse(pattern, text).or_else(|error| match text.strip_suffix('Z') {
        Some(rest) if pattern.ends_with("%z") => strtime::parse(pattern, format!("{rest}+0000")),
        Some(rest) if pattern.ends_with("%:z") => strtime::parse(pattern, format!("{rest}+00:00")),
        _ => Err(error),
    });
    let mut parts = parsed.map_err(|error| error.to_string())?;
    if parts.year().is_some_and(|year| year < 1000) {
        return Err("%Y is a year of four digits, and %y one of two".into());
    }
    if parts.offset().is_none() && ["Z", "UTC", "GMT"].iter().any(|utc| pattern.ends_with(utc)) {
        parts.set_offset(Some(Offset::UTC));
    }
    let written = if parts.offset().is_some() || parts.timestamp().is_some() {
        parts.to_timestamp().map(exact)
    } else if parts.iana_time_zone().is_some() {
        parts.to_zoned_datetime().map(|time| exact(time.timestamp()))
    } else {
        parts.to_datetime().map(Written::Local)
    };
    written.map_err(|error| error.to_string())
}

fn exact(time: Timestamp) -> Written {
    Written::Exact(millis(time))
}

fn detect(text: &str) -> Option<Written> {
    if let Ok(time) = text.parse() {
        return Some(exact(time));
    } else if let Ok(local) = text.parse() {
        // Parsing without an offset has ignored the name of a zone.
        return (!text.contains('[')).then_some(Written::Local(local));
    } else if let Some(Ok(local)) = text.strip_suffix(" UTC").map(str::parse) {
        let has_offset = text.trim_end_matches(" UTC").parse::<Timestamp>().is_ok();
        return Offset::UTC.to_timestamp(local).ok().filter(|_| !has_offset).map(exact);
    }
    let bare = text.trim_start_matches('[').trim_end_matches(']');
    PATTERNS.iter().find_map(|pattern| by_pattern(pattern, bare).ok()).or_else(|| {
        // RFC 2822 takes a zone that it doesn't know, such as CEST, for UTC.
        let has_offset = text.ends_with(" GMT") || text.ends_with(|c: char| c.is_ascii_digit());
        rfc2822::parse(text).ok().filter(|_| has_offset).map(|time| exact(time.timestamp()))
    })
}

/// Returns the digits before and after the point.
fn split_number(text: &str) -> Option<(&str, &str)> {
    let text = text.strip_prefix('+').unwrap_or(text);
    let (whole, rest) = text.split_at(text.bytes().take_while(u8::is_ascii_digit).count());
    let fraction = if rest.is_empty() { rest } else { rest.strip_prefix('.')? };
    let is_number = !whole.is_empty() && fraction.bytes().all(|byte| byte.is_ascii_digit());
    is_number.then_some((whole, fraction))
}

/// A number's size tells seconds, milliseconds, microseconds and nanoseconds apart, for all times
/// from 1974 to 5000.
fn unit_by_size(digits: &str, takes_small_numbers: bool) -> Result<u32, TimeError> {
    let (decimals, name) = match digits.trim_start_matches('0').len() {
        0..=11 => (0, "unix"),
        12..=14 => (3, "unix-ms"),
        15..=17 => (6, "unix-us"),
        _ => (9, "unix-ns"),
    };
    let starts_with_date =
        || matches!(&digits[..2], "19" | "20") && digits[..8].parse::<Date>().is_ok();
    let other = match digits.len() {
        8 if starts_with_date() => "%Y%m%d",
        12 if starts_with_date() => "%Y%m%d%H%M",
        14 if starts_with_date() => "%Y%m%d%H%M%S",
        17 if starts_with_date() => "%Y%m%d%H%M%S%f",
        5 if !takes_small_numbers => "excel",
        ..=8 if !takes_small_numbers => "PATTERN",
        _ => return Ok(decimals),
    };
    Err(TimeError(format!(
        "ambiguous time {digits}: pass `--time-format {other}` for a date, or `--time-format \
         {name}` for a number since 1970"
    )))
}

fn unix(text: &str, decimals: u32) -> Option<Written> {
    let (sign, text) = text.strip_prefix('-').map_or((1, text), |rest| (-1, rest));
    let (whole, fraction) = split_number(text)?;
    let whole = i128::from(whole.parse::<i64>().ok()?);
    let digits = fraction.bytes().chain(*b"000").take(3);
    let thousandths = digits.fold(whole, |time, digit| time * 10 + i128::from(digit - b'0'));
    (sign * thousandths).div_euclid(10_i128.pow(decimals)).try_into().ok().map(Written::Exact)
}

fn excel(text: &str) -> Option<Written> {
    // Before day 61, spreadsheets disagree on whether 1900 was a leap year.
    let days = text.replace(',', ".").parse().ok().filter(|days: &f64| *days >= 61.0)?;
    let time = ((days - SPREADSHEET_EPOCH) * DAY as f64).round() as i64;
    Some(Written::Local(Offset::UTC.to_datetime(timestamp(time))))
}
