//! Block times as dates, for error messages.

use std::{
    fmt,
    time::{Duration, UNIX_EPOCH},
};

/// The start of the year 10000, in milliseconds since 1970. RFC 3339 cannot express it.
const YEAR_10000: u64 = 253_402_300_800_000;

/// Displays milliseconds since 1970 as an RFC 3339 date, or as a number if there is no such date.
pub(crate) struct Date(pub(crate) u64);

impl fmt::Display for Date {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self(millis) = *self;
        match UNIX_EPOCH.checked_add(Duration::from_millis(millis)) {
            Some(time) if millis < YEAR_10000 => humantime::format_rfc3339_seconds(time).fmt(f),
            _ => write!(f, "Unix time {millis} ms"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_time_can_be_displayed() {
        assert_eq!(Date(0).to_string(), "1970-01-01T00:00:00Z");
        assert_eq!(Date(1_798_926_243_684).to_string(), "2027-01-02T21:44:03Z");
        assert_eq!(Date(YEAR_10000 - 1).to_string(), "9999-12-31T23:59:59Z");
        assert_eq!(Date(YEAR_10000).to_string(), "Unix time 253402300800000 ms");
        assert_eq!(Date(u64::MAX).to_string(), "Unix time 18446744073709551615 ms");
    }
}
