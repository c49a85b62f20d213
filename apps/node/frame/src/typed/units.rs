//! Sizes and durations.

use std::time::Duration;

use humantime::{DurationError, parse_duration};

use super::{decimal, numbers::check_comma, trim};

/// Parses a number of bytes. `G` and `GB` are powers of 1,000; `Gi` and `GiB` are powers of 1,024.
pub fn size(text: &str) -> Result<u64, String> {
    const EXPECTED: &str = "expected a number of bytes, or a size such as 500MB or 8GiB";
    let text = trim(text);
    check_comma(text).map_err(|why| format!("invalid size {text:?}: {why}; {EXPECTED}"))?;
    parse_size::parse_size(text.replace(char::is_whitespace, " ")).map_err(|error| match error {
        parse_size::Error::PosOverflow => format!("size {text:?} is too large"),
        _ => format!("invalid size {text:?}: {EXPECTED}"),
    })
}

/// Whether a size has no unit, and is so small that it was hardly meant as bytes.
pub fn lacks_unit(text: &str) -> bool {
    decimal(text).is_ok_and(|bytes| bytes > 0.0 && bytes <= 1024.0)
}

/// Parses a size that is useless if it is only a few bytes, as when its unit was forgotten.
pub fn capacity(text: &str) -> Result<u64, String> {
    let text = trim(text);
    if lacks_unit(text) {
        return Err(format!("size {text} is ambiguous: add a unit, as in {text}GiB or {text}B"));
    }
    size(text)
}

/// Whether a duration has the unit `M`, which means months but is easily typed for minutes.
pub fn has_bare_months(text: &str) -> bool {
    text.split(|letter: char| !letter.is_alphabetic()).any(|unit| unit == "M")
}

/// Parses a duration, such as `90s`, `1.5h` or `1h 30m`. Only 0 needs no unit.
pub fn duration(text: &str) -> Result<Duration, String> {
    let text = trim(text);
    let invalid =
        |why: &str| format!("invalid time {text:?}: {why}; expected one such as 30s, 5m or 7d");
    check_comma(text).map_err(invalid)?;
    let parsed = match has_bare_months(text) {
        true => parse_duration(text),
        false => parse_duration(&text.to_lowercase()),
    };
    parsed.map_err(|error| match error {
        DurationError::NumberOverflow => invalid("it is too long or too precise"),
        _ if text.starts_with('-') => invalid("it is negative"),
        _ if text.contains(':') => invalid("a colon is ambiguous, as it may end hours or minutes"),
        _ if has_bare_months(text) => invalid("M is ambiguous, as it may be minutes or months"),
        _ if decimal(text).is_ok() => invalid("a number without a unit is ambiguous"),
        error => invalid(&error.to_string()),
    })
}

/// Parses a duration whose name says that it is in seconds.
pub fn seconds(text: &str) -> Result<Duration, String> {
    Duration::try_from_secs_f64(decimal(text)?)
        .map_err(|_| format!("invalid time of {text} seconds: it is too long"))
}
