//! Dividing time into steps.

use std::time::Duration;

use jiff::{
    civil::{Date, DateTime},
    tz::{AmbiguousOffset, Offset, TimeZone},
};

use super::{Period, millis, timestamp};

const HOUR: i64 = 3_600_000;
pub(super) const DAY: i64 = 24 * HOUR;
/// 5 January 1970.
const FIRST_MONDAY: i64 = 4 * DAY;
/// 1 January 2026, when a zone's hours started at the minute that they do today.
const RECENT: i64 = 1_767_225_600_000;

/// Steps that follow each other without a gap, such as the days of a zone. Times are
/// [valid](super::VALID) ones, or a few years beyond.
#[derive(Clone, Debug)]
pub struct Grid(Steps);

#[derive(Clone, Debug)]
enum Steps {
    Fixed {
        length: i64,
        origin: i64,
    },
    /// By the zone's clocks, so that a day has 23 to 25 hours.
    Local {
        length: i64,
        zone: TimeZone,
    },
    Months {
        count: i64,
        zone: TimeZone,
    },
}

fn offset_at(zone: &TimeZone, time: i64) -> i64 {
    i64::from(zone.to_offset(timestamp(time)).seconds()) * 1000
}

/// Returns when the zone's clocks first show this time or a later one.
fn first_showing(zone: &TimeZone, local: DateTime) -> i64 {
    let choice = zone.to_ambiguous_timestamp(local);
    let is_skipped = matches!(choice.offset(), AmbiguousOffset::Gap { .. });
    let Ok(earlier) = choice.earlier() else { return i64::MAX };
    let change = is_skipped.then(|| zone.following(earlier).next()).flatten();
    millis(change.map_or(earlier, |change| change.timestamp()))
}

impl Grid {
    /// Returns steps of one length, of at least a millisecond, from 1970 in UTC.
    pub fn fixed(length: Duration) -> Self {
        let length = length.as_millis().clamp(1, super::VALID.end as u128) as i64;
        Self(Steps::Fixed { length, origin: 0 })
    }

    pub(super) fn local(length: Duration, zone: &TimeZone) -> Option<Self> {
        let length = i64::try_from(length.as_millis()).ok()?;
        let fits = (1..=36_600 * DAY).contains(&length) && (DAY % length == 0 || length % DAY == 0);
        fits.then(|| Self::by_clock(length, zone))
    }

    fn by_clock(length: i64, zone: &TimeZone) -> Self {
        Self(match HOUR % length {
            // The hour that the clocks repeat has steps of its own.
            0 => Steps::Fixed { length, origin: -offset_at(zone, RECENT) },
            _ => Steps::Local { length, zone: zone.clone() },
        })
    }

    pub(super) fn calendar(period: Period, zone: &TimeZone) -> Self {
        let months = |count| Self(Steps::Months { count, zone: zone.clone() });
        match period {
            Period::Minute => Self::by_clock(60_000, zone),
            Period::Hour => Self::by_clock(HOUR, zone),
            Period::Day => Self::by_clock(DAY, zone),
            Period::Week => Self::by_clock(7 * DAY, zone),
            Period::Month => months(1),
            Period::Quarter => months(3),
            Period::Year => months(12),
        }
    }

    /// Returns the start and the end of the step that contains a time.
    #[inline]
    pub fn bounds(&self, time: i64) -> (i64, i64) {
        let number = self.number(time);
        (self.start(number), self.start(number + 1))
    }

    /// Returns the start of the step that is `steps` after that of a time.
    pub fn shift(&self, time: i64, steps: i64) -> i64 {
        self.start(self.number(time) + steps)
    }

    #[inline]
    fn number(&self, time: i64) -> i64 {
        let mut number = match &self.0 {
            Steps::Fixed { length, origin } => return (time - origin).div_euclid(*length),
            Steps::Local { length, zone } => {
                (time + offset_at(zone, time) - FIRST_MONDAY).div_euclid(*length)
            }
            Steps::Months { count, zone } => {
                let local = zone.to_datetime(timestamp(time));
                (i64::from(local.year()) * 12 + i64::from(local.month()) - 1).div_euclid(*count)
            }
        };
        // Clocks that were put back show the times of a step that has ended.
        while super::VALID.contains(&time) && self.start(number + 1) <= time {
            number += 1;
        }
        number
    }

    #[inline]
    fn start(&self, number: i64) -> i64 {
        match &self.0 {
            Steps::Fixed { length, origin } => origin + number * length,
            Steps::Local { length, zone } => {
                let local = Offset::UTC.to_datetime(timestamp(FIRST_MONDAY + number * length));
                first_showing(zone, local)
            }
            Steps::Months { count, zone } => {
                let months = number * count;
                let year = months.div_euclid(12).try_into().unwrap_or(i16::MAX);
                let first = Date::new(year, months.rem_euclid(12) as i8 + 1, 1);
                first.map_or(i64::MAX, |first| first_showing(zone, first.into()))
            }
        }
    }
}
