//! Comparing cells with moments, days, months and times of day.

use std::cmp::Ordering;

use aether_tables::time::{Period, Times};

use super::{Test, shape};

/// The times that are equal to a condition's value.
#[derive(Clone, Debug)]
pub(super) struct Span {
    start: i64,
    end: i64,
    is_day: bool,
    times: Times,
}

impl Span {
    /// Reads a moment, or a date as its whole day.
    pub(super) fn of(text: &str, times: &Times) -> Option<Self> {
        let readings = times.readings(text).or_else(|_| times.without_format().readings(text));
        let [start, _] = readings.ok()?;
        let (midnight, next) = times.calendar(Period::Day).bounds(start);
        let digits = text.bytes().filter(u8::is_ascii_digit).count();
        let is_day = start == midnight && digits <= 8 && !text.contains(':');
        let end = if is_day { next } else { start + 1 };
        Some(Self { start, end, is_day, times: times.clone() })
    }

    /// Reads a month such as `2026-07`. In another century, that is more likely a part number.
    pub(super) fn month(text: &str, times: &Times) -> Option<Self> {
        if !text.starts_with("19") && !text.starts_with("20") {
            return None;
        }
        let [middle, _] = times.without_format().readings(&format!("{text}-15")).ok()?;
        let (start, end) = times.calendar(Period::Month).bounds(middle);
        Some(Self { start, end, is_day: false, times: times.clone() })
    }

    pub(super) fn holds(&self, test: &Test, cell: &str) -> Result<bool, String> {
        let Self { start, end, is_day, ref times } = *self;
        // Noon is after its date, as in SQL.
        let last = if is_day && test.is_ordering() { start } else { end - 1 };
        let judge = |time: i64| test.accepts(Some(time.cmp(&time.clamp(start, last))));
        // The format may be that of another field.
        let plain = |error| times.without_format().decide(cell, judge).or(Err(error));
        match times.decide(cell, judge).or_else(plain) {
            Ok(holds) => Ok(holds),
            Err(error) => match times.beyond(cell) {
                None => Err(error.to_string()),
                order => Ok(test.accepts(order)),
            },
        }
    }
}

/// Rewrites a time such as `2:45 PM` as `14:45`.
fn with_24_hours(cell: &[u8]) -> Option<String> {
    let text = str::from_utf8(cell).ok()?;
    let (clock, words) = text.split_at(text.find(char::is_alphabetic)?);
    let (hour, rest) = clock.split_once(':')?;
    let hour = hour.parse::<u8>().ok().filter(|hour| *hour <= 12)? % 12;
    let words = words.replace('.', "").to_lowercase();
    match words.split(|c: char| !c.is_alphabetic()).next()? {
        "am" | "a" => Some(format!("{hour:02}:{rest}")),
        "pm" | "p" => Some(format!("{}:{rest}", hour + 12)),
        _ => None,
    }
}

/// Compares the start of a cell, if it is written like the value.
pub(super) fn compare_digits(cell: &[u8], value: &str) -> Option<Ordering> {
    let rewritten = with_24_hours(cell);
    let start = rewritten.as_ref().map_or(cell, String::as_bytes).get(..value.len())?;
    shape(start).eq(shape(value.as_bytes())).then(|| start.cmp(value.as_bytes()))
}
