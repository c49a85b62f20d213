//! Event times, in milliseconds since 1970.

use std::{ops::Range, time::Duration};

use jiff::{Timestamp, civil::DateTime, tz::Offset};

/// The years 1 to 9000.
const VALID: Range<i64> = -62_135_596_800_000..221_845_392_000_000;

pub(super) fn millis(duration: Duration) -> i64 {
    duration.as_millis().try_into().unwrap_or(i64::MAX)
}

/// Parses RFC 3339, in UTC unless it has an offset, or a number since 1970.
pub(super) fn parse(text: &str) -> Option<i64> {
    parse_number(text).or_else(|| parse_date(text)).filter(|time| VALID.contains(time))
}

/// The number's size tells seconds, milliseconds, microseconds and nanoseconds apart, for all times
/// from 1974 to 5000.
fn parse_number(text: &str) -> Option<i64> {
    let (whole, fraction) = text.split_once('.').unwrap_or((text, ""));
    let whole = i64::try_from(whole.parse::<u64>().ok()?).ok()?;
    if !fraction.bytes().all(|byte| byte.is_ascii_digit()) {
        return None;
    }
    Some(match whole.checked_ilog10().unwrap_or(0) {
        0..11 => {
            let digits = fraction.bytes().chain(*b"000").take(3);
            digits.fold(whole, |time, digit| time * 10 + i64::from(digit - b'0'))
        }
        11..14 => whole,
        14..17 => whole / 1000,
        _ => whole / 1_000_000,
    })
}

fn parse_date(text: &str) -> Option<i64> {
    // Parsing without an offset would ignore the name of a zone.
    let in_utc = || text.parse::<DateTime>().ok().filter(|_| !text.contains('['));
    let time = text.parse().ok().or_else(|| Offset::UTC.to_timestamp(in_utc()?).ok())?;
    Some(time.as_second() * 1000 + i64::from(time.subsec_nanosecond().div_euclid(1_000_000)))
}

pub(super) fn show(time: i64) -> Timestamp {
    Timestamp::from_millisecond(time).unwrap_or(Timestamp::MIN)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_read_as_devices_write_them() {
        let numbers = ["1357016400.25", "1357016400250", "1357016400250999", "1357016400250999999"];
        let dates = ["2013-01-01T00:00:00.25-05:00", "2013-01-01 05:00:00.2509"];
        for text in numbers.into_iter().chain(dates) {
            assert_eq!(parse(text), Some(1_357_016_400_250), "{text}");
        }
        assert_eq!(parse("1969-12-31T23:59:59.9995Z"), Some(-1));
        for text in ["", "null", "-1", "1.x", "1/2/2013", "2013-01-01T05:00[Asia/Tokyo]"] {
            assert_eq!(parse(text), None, "{text}");
        }
    }
}
