//! Parsing a condition. What people know from SQL and other tools is understood or refused.
//!
//! Numbers with a comma or a unit, dates such as `1/2/2026`, lists, wildcards, `and` and `or` are
//! refused. In double quotes, each is a text.

use std::str::FromStr;

use aether_tables::time::Times;

use super::{Condition, Operand};
use crate::{error::Error, fold::Number};

/// Longer operators come before their prefixes.
const OPERATORS: [&str; 7] = ["<=", ">=", "!=", "==", "<", ">", "="];
const SIGNS: [char; 4] = ['<', '>', '=', '!'];
/// Opening and closing quotes, also as word processors replace them.
const QUOTES: [(char, char); 6] =
    [('"', '"'), ('\'', '\''), ('`', '`'), ('“', '”'), ('„', '“'), ('‘', '’')];

const FORM: &str = "expected a field, one of < <= = != >= >, and a value, such as 'celsius>30'";
const ONE_VALUE: &str = "expected one value: repeat --where for \"and\", use a --map for \"or\" \
                         and for patterns, or put a text in double quotes";
const NUMBER: &str = "write a number like 1200.5, without a comma or a unit, a time like \
                      2026-07-01T12:00, or a text in double quotes";

fn closing_quote(text: &str) -> Option<(&str, char)> {
    QUOTES.iter().find_map(|(open, close)| Some((text.strip_prefix(*open)?, *close)))
}

/// Whether a field's name can be written without quotes.
pub(super) fn is_bare_field(name: &str) -> bool {
    let is_expression = name.ends_with(['~', '^', '*']) || name.to_lowercase().starts_with("not ");
    name == name.trim() && !name.contains(SIGNS) && closing_quote(name).is_none() && !is_expression
}

/// Returns the field's name, and the rest from the operator on.
fn split_field(text: &str) -> Option<(&str, &str)> {
    if let Some((rest, close)) = closing_quote(text) {
        let (name, rest) = rest.split_once(close)?;
        return (!name.contains('"')).then(|| (name, rest.trim_start()));
    }
    let (name, rest) = text.split_at(text.find(SIGNS)?);
    is_bare_field(name.trim()).then(|| (name.trim(), rest))
}

/// Returns a value as it is stored.
fn value(text: &str, is_ordering: bool) -> Result<String, &'static str> {
    let Some((rest, close)) = closing_quote(text) else { return bare(text, is_ordering) };
    let inner = rest.strip_suffix(close).ok_or(ONE_VALUE)?;
    // As in SQL, a quote inside single quotes is doubled.
    if inner.replace("''", "").contains(close) || inner != inner.trim_matches('"') {
        return Err(ONE_VALUE);
    } else if close == '"' {
        return Ok(text.to_owned());
    } else if inner.contains('"') {
        return Err(ONE_VALUE);
    } else if is_ordering && starts_like_number(inner) {
        // SQL compares a column of numbers with '30' as with 30.
        return bare(inner.trim(), is_ordering);
    }
    Ok(format!("\"{}\"", inner.replace("''", "'")))
}

fn starts_like_number(text: &str) -> bool {
    text.chars().find(|c| c.is_alphanumeric()).is_some_and(char::is_numeric)
}

fn bare(text: &str, is_ordering: bool) -> Result<String, &'static str> {
    let signed = text.replace('\u{2212}', "-");
    if Number::parse(signed.as_bytes()).is_some() {
        return Ok(signed);
    } else if text.is_empty() || text.starts_with(SIGNS) || closing_quote(text).is_some() {
        return Err(FORM);
    }
    let is_connective = |word: &str| matches!(&*word.to_lowercase(), "and" | "or" | "&&");
    let is_several = (text.contains(' ') && text.split(' ').any(is_connective))
        || text.contains(SIGNS)
        || text.contains(['|', '*'])
        || text.replace(", ", "").contains(',')
        || text.starts_with('~')
        || is_like_pattern(text)
        || text.ends_with(['"', ';']);
    match Operand::of(text, &Times::default()) {
        Operand::Time(_) | Operand::Month(..) | Operand::Digits(_) => Ok(text.to_owned()),
        Operand::Null | Operand::Bool(_) if is_ordering => Err("compare this value by = or !="),
        _ if starts_like_number(text) && text.contains(',') => Err(NUMBER),
        _ if is_several => Err(ONE_VALUE),
        _ if is_ordering && (starts_like_number(text) || is_relative_time(text)) => Err(NUMBER),
        _ => Ok(text.to_owned()),
    }
}

/// Whether a text has a wildcard of SQL's `like`, and is no percentage or unit.
fn is_like_pattern(text: &str) -> bool {
    let rest = text.trim_matches('%');
    let is_percentage = !text.starts_with('%') && Number::parse(rest.trim().as_bytes()).is_some();
    rest != text && !rest.is_empty() && !is_percentage
}

fn is_relative_time(text: &str) -> bool {
    let word = text.split(|c: char| !c.is_alphabetic()).next().unwrap_or_default();
    matches!(&*word.to_lowercase(), "now" | "today" | "yesterday" | "current" | "date")
}

fn parse(text: &str) -> Result<Condition, &'static str> {
    let (field, rest) = split_field(text).filter(|(field, _)| !field.is_empty()).ok_or(FORM)?;
    let operator = OPERATORS.into_iter().find(|operator| rest.starts_with(operator)).ok_or(FORM)?;
    let is_ordering = operator.starts_with(['<', '>']);
    let value = value(rest[operator.len()..].trim(), is_ordering)?;
    let is_reversed =
        Number::parse(field.as_bytes()).is_some() && value.starts_with(char::is_alphabetic);
    if is_ordering && is_reversed {
        return Err(FORM);
    }
    Ok(Condition { field: field.to_owned(), operator: operator.to_owned(), value })
}

impl FromStr for Condition {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self, Error> {
        parse(text.trim())
            .map_err(|advice| Error::Invalid(format!("invalid condition {text:?}: {advice}")))
    }
}
