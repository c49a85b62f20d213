//! The units of the calendar.

use std::{fmt, str::FromStr};

use super::TimeError;

/// A unit of the calendar. A week starts on Monday.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
#[expect(missing_docs, reason = "the names are self-explanatory")]
pub enum Period {
    Minute,
    Hour,
    Day,
    Week,
    Month,
    Quarter,
    Year,
}

impl fmt::Display for Period {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&format!("{self:?}").to_lowercase())
    }
}

/// Parses a name such as `day`, or a length such as `1d`.
impl FromStr for Period {
    type Err = TimeError;

    fn from_str(text: &str) -> Result<Self, TimeError> {
        match &*text.replace(' ', "").to_lowercase() {
            "1m" if text.contains('M') => Ok(Self::Month),
            "minute" | "1minute" | "1min" | "1m" | "60s" => Ok(Self::Minute),
            "hour" | "1hour" | "1h" | "60m" => Ok(Self::Hour),
            "day" | "1day" | "1d" | "24h" => Ok(Self::Day),
            "week" | "1week" | "1w" | "7days" | "7d" => Ok(Self::Week),
            "month" | "1month" | "1mo" => Ok(Self::Month),
            "quarter" | "3months" | "3mo" => Ok(Self::Quarter),
            "year" | "1year" | "1y" => Ok(Self::Year),
            _ => Err(TimeError(format!(
                "unknown period {text:?}: use minute, hour, day, week, month, quarter or year"
            ))),
        }
    }
}
