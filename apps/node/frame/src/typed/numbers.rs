//! Numbers and switches.

use std::{fmt::Display, num::NonZeroUsize, ops::RangeInclusive, str::FromStr};

use super::trim;

/// A type of whole numbers.
pub trait Whole: Copy + Ord + Display + FromStr {
    const ALL: RangeInclusive<Self>;
}

macro_rules! whole {
    ($($type:ty)*) => {
        $(impl Whole for $type { const ALL: RangeInclusive<Self> = Self::MIN..=Self::MAX; })*
    };
}
whole!(u8 u16 u32 u64 usize i8 i32 i64 NonZeroUsize);

/// Refuses a comma between digits, since `1,500` is 1500 to some people and 1.5 to others.
pub(super) fn check_comma(text: &str) -> Result<(), &'static str> {
    match text.as_bytes().windows(3).any(|part| matches!(part, [b'0'..=b'9', b',', b'0'..=b'9'])) {
        true => Err("a comma is ambiguous, since it may mark thousands or decimals"),
        false => Ok(()),
    }
}

/// Removes the underscores of `1_000_000`.
fn ungroup(text: &str) -> String {
    let is_grouped = text.split('_').all(|group| !group.is_empty());
    if is_grouped { text.replace('_', "") } else { text.to_owned() }
}

/// Returns a parser of the whole numbers in a range.
pub fn within<T: Whole>(range: RangeInclusive<T>) -> impl Fn(&str) -> Result<T, String> + Clone {
    move |text| {
        let text = trim(text);
        check_comma(text).map_err(|why| format!("invalid number {text:?}: {why}; leave it out"))?;
        ungroup(text).parse().ok().filter(|number| range.contains(number)).ok_or_else(|| {
            let least = range.start();
            let most = range.end();
            format!("invalid number {text:?}: expected a whole number from {least} to {most}")
        })
    }
}

/// Parses a whole number, such as `1000` or `1_000`.
pub fn number<T: Whole>(text: &str) -> Result<T, String> {
    within(T::ALL)(text)
}

/// Parses a whole number above 0.
pub fn count<T: Whole + From<u8>>(text: &str) -> Result<T, String> {
    within(T::from(1)..=*T::ALL.end())(text)
}

/// Parses a finite number that isn't negative, such as `0.5`.
pub fn decimal(text: &str) -> Result<f64, String> {
    let text = trim(text);
    let invalid = |why| format!("invalid number {text:?}: {why}; expected a number such as 0.5");
    check_comma(text).map_err(invalid)?;
    match ungroup(text).parse::<f64>() {
        Ok(number) if number < 0.0 => Err(invalid("it is negative")),
        Ok(number) if number.is_finite() => Ok(number),
        _ => Err(invalid("it has no finite value")),
    }
}

/// Extends the parser of a limit by the word `none`.
pub fn or_none<T>(
    parse: fn(&str) -> Result<T, String>,
) -> impl Fn(&str) -> Result<Option<T>, String> + Clone {
    move |text| match trim(text).eq_ignore_ascii_case("none") {
        true => Ok(None),
        false => parse(text).map(Some).map_err(|why| format!("{why}, or `none`")),
    }
}

/// Parses a switch.
pub fn truth(text: &str) -> Result<bool, String> {
    match &trim(text).to_ascii_lowercase()[..] {
        "true" | "yes" | "on" | "1" => Ok(true),
        "false" | "no" | "off" | "0" => Ok(false),
        _ => Err(format!("invalid switch {text:?}: expected true or false")),
    }
}
