//! Comparing one field of an event with a value.

use std::{cmp::Ordering, fmt, str::FromStr};

use minicbor::{Decode, Encode};

use crate::error::Error;

/// Longer operators come before their prefixes.
const OPERATORS: [&str; 7] = ["<=", ">=", "!=", "==", "<", ">", "="];

/// A comparison such as `celsius>30` or `room=cellar`, with one of `<`, `<=`, `=`, `!=`, `>=` and
/// `>`. A value that isn't a number, or is in double quotes, is compared as text.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[rustfmt::skip]
pub struct Condition {
    #[n(0)] pub(super) field: String,
    #[n(1)] operator: String,
    #[n(2)] value: String,
}

fn number(text: &str) -> Option<f64> {
    text.parse().ok().filter(|number: &f64| number.is_finite())
}

impl Condition {
    /// Whether the text of a field meets the condition.
    pub(super) fn holds(&self, text: &str) -> bool {
        let order = match (text.parse::<i128>(), self.value.parse(), number(&self.value)) {
            // Long ids differ in digits that a float doesn't have.
            (Ok(found), Ok(value), _) => Some(found.cmp(&value)),
            (_, _, Some(value)) => number(text).and_then(|found| found.partial_cmp(&value)),
            _ => Some(text.cmp(self.value.trim_matches('"'))),
        };
        match order {
            _ if self.operator == "!=" => order != Some(Ordering::Equal),
            Some(Ordering::Less) => self.operator.contains('<'),
            Some(Ordering::Equal) => self.operator.contains('='),
            Some(Ordering::Greater) => self.operator.contains('>'),
            None => false,
        }
    }
}

impl FromStr for Condition {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self, Error> {
        let signs = ['<', '>', '=', '!'];
        let parse = || {
            let (field, rest) = text.split_at(text.find(signs)?);
            let operator = OPERATORS.into_iter().find(|operator| rest.starts_with(operator))?;
            let field = field.trim().to_owned();
            let value = rest[operator.len()..].trim().to_owned();
            let is_one_value = value.starts_with('"') || !value.contains(signs);
            let is_valid = !field.is_empty() && !value.is_empty() && is_one_value;
            is_valid.then(|| Self { field, operator: operator.to_owned(), value })
        };
        parse().ok_or_else(|| {
            Error::Invalid(format!(
                "invalid condition {text:?}: expected a field, one of < <= = != >= >, and a value, \
                 such as 'celsius>30'"
            ))
        })
    }
}

impl fmt::Display for Condition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}{}", self.field, self.operator, self.value)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_compare_by_value_and_the_rest_as_text() {
        let holds = |condition: &str, text| condition.parse::<Condition>().unwrap().holds(text);
        assert!(holds("a > 30", "100") && holds("a>=30", "30.0") && !holds("a>30", "30.00"));
        assert!(holds("a=cellar", "cellar") && holds("a!=1", "x") && !holds("a>30", "null"));
        assert!(!holds("a=9007199254740993", "9007199254740992") && !holds("a=\"07\"", "7"));
        for typo in ["a", ">3", "a>", "a=>3", "a<>3", "a>1 and b<2"] {
            assert!(typo.parse::<Condition>().is_err(), "{typo}");
        }
    }
}
