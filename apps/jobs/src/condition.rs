//! Comparing one field of a row or an event with a value.

mod calendar;
mod columns;
mod syntax;
#[cfg(test)]
mod tests;

use std::{cmp::Ordering, fmt};

use aether_tables::time::Times;
use minicbor::{Decode, Encode};

use self::calendar::{Span, compare_digits};
use crate::fold::{Decimal, Number, is_missing};

/// A comparison such as `celsius>30`, `room='cellar'` or `at>=2026-07-01`, with one of `<`, `<=`,
/// `=`, `!=`, `>=` and `>`. The value decides whether numbers, times or texts are compared. Parsing
/// refuses a value that could be meant in two ways, such as `30,5`.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[rustfmt::skip]
pub struct Condition {
    #[n(0)] pub(crate) field: String,
    #[n(1)] operator: String,
    /// Bare, or in double quotes.
    #[n(2)] value: String,
}

/// What cells are compared with.
#[derive(Clone, Debug)]
enum Operand {
    Number(Number),
    Time(Span),
    /// A month, and its digits for the cells that are no times.
    Month(Span, String),
    /// A time of day or the like, whose digits order as text.
    Digits(String),
    Null,
    Bool(bool),
    /// A text without quotes.
    Word(String),
    Text(String),
}

/// Returns the bytes of a text with each digit as 0.
fn shape(text: &[u8]) -> impl Iterator<Item = u8> {
    text.iter().map(|byte| if byte.is_ascii_digit() { b'0' } else { *byte })
}

/// Reads a truth value as databases and spreadsheets write it.
fn truth(cell: &[u8]) -> Option<bool> {
    const TRUE: &[&str] = &["true", "t", "yes", "y", "on", "1", "1.0", "wahr", "vrai"];
    const FALSE: &[&str] = &["false", "f", "no", "n", "off", "0", "0.0", "falsch", "faux"];
    let is_cell = |word: &&str| cell.eq_ignore_ascii_case(word.as_bytes());
    if TRUE.iter().any(is_cell) { Some(true) } else { FALSE.iter().any(is_cell).then_some(false) }
}

/// Whether a cell is a date, and the value a word.
fn is_date_and_word(cell: &[u8], value: &str) -> bool {
    shape(cell).take(10).eq(*b"0000-00-00") && value.starts_with(char::is_alphabetic)
}

/// Whether a text is a number with a decimal comma or with groups of digits.
fn is_formatted_number(text: &str) -> bool {
    use aether_tables::Decimal::{Comma, Point};
    let is_number = |plain: String| Number::parse(plain.as_bytes()).is_some();
    [Point, Comma].into_iter().filter_map(|mark| mark.normalize(text)).any(is_number)
}

/// Whether two texts are numbers whose order isn't that of their bytes, like 4 and 30.
fn orders_differ(one: &[u8], other: &[u8]) -> bool {
    let by_value = || Some(Number::parse(other)?.cmp(&Number::parse(one)?));
    by_value().is_some_and(|order| order != other.cmp(one))
}

impl Operand {
    fn of(value: &str, times: &Times) -> Self {
        let text = value.trim_matches('"');
        let is_bare = text.len() == value.len();
        let number = Number::parse(text.as_bytes());
        let is_like = |model: &str| shape(text.as_bytes()).eq(model.bytes());
        if let Some(number) = number {
            if is_bare { Self::Number(number) } else { Self::Text(text.into()) }
        } else if let Some(span) = Span::of(text, times) {
            Self::Time(span)
        } else if is_bare
            && is_like("0000-00")
            && let Some(month) = Span::month(text, times)
        {
            Self::Month(month, text.into())
        } else if !is_bare {
            Self::Text(text.into())
        } else if ["00:00", "00:00:00", "0000-00"].into_iter().any(is_like)
            || (is_like("0000-00-00") && times.beyond(text).is_some())
        {
            Self::Digits(text.into())
        } else {
            match &*text.to_lowercase() {
                "null" => Self::Null,
                "true" => Self::Bool(true),
                "false" => Self::Bool(false),
                _ => Self::Word(text.into()),
            }
        }
    }
}

impl Condition {
    /// Returns the name of the field or column.
    pub fn field(&self) -> &str {
        &self.field
    }

    /// Prepares the condition for use on many cells.
    pub(crate) fn test(&self, times: &Times) -> Test {
        let accepts = match &*self.operator {
            "!=" => [true, false, true],
            operator => ['<', '=', '>'].map(|sign| operator.contains(sign)),
        };
        Test { condition: self.clone(), accepts, operand: Operand::of(&self.value, times) }
    }
}

impl fmt::Display for Condition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { field, operator, value } = self;
        let quote = if syntax::is_bare_field(field) { "" } else { "\"" };
        write!(f, "{quote}{field}{quote}{operator}{value}")
    }
}

/// A [`Condition`] whose value is parsed. A missing value is unequal to any number or time, and
/// neither less nor greater.
#[derive(Clone, Debug)]
pub(crate) struct Test {
    condition: Condition,
    /// Whether it holds for a cell that is less, equal and greater.
    accepts: [bool; 3],
    operand: Operand,
}

impl Test {
    pub(crate) const fn is_numeric(&self) -> bool {
        matches!(self.operand, Operand::Number(_))
    }

    pub(crate) const fn is_of_times(&self) -> bool {
        matches!(self.operand, Operand::Time(_) | Operand::Month(..))
    }

    /// Whether it tells less from greater.
    const fn is_ordering(&self) -> bool {
        self.accepts[0] != self.accepts[2]
    }

    const fn accepts(&self, order: Option<Ordering>) -> bool {
        let [less, equal, greater] = self.accepts;
        match order {
            Some(Ordering::Less) => less,
            Some(Ordering::Equal) => equal,
            Some(Ordering::Greater) => greater,
            None => less && greater,
        }
    }

    /// Whether a [numeric](Self::is_numeric) condition holds for a number or a missing value.
    pub(crate) fn holds_number(&self, found: Option<Decimal>) -> bool {
        let Operand::Number(value) = &self.operand else { return self.accepts(None) };
        self.accepts(found.map(|found| Number::from(found).cmp(value)))
    }

    /// Whether the condition holds for a cell. Fails if the cell can't be compared with the value.
    pub(crate) fn holds(&self, cell: &[u8]) -> Result<bool, String> {
        let text = || String::from_utf8_lossy(cell);
        let fail = |why: &str| {
            Err(format!("can't compare \"{:.60}\" by --where {}: {why}", text(), self.condition))
        };
        let is_null = || cell.is_empty() || cell.eq_ignore_ascii_case(b"null");
        // A word is unequal to any time, but digits may be the same time in another form.
        let may_be_time = cell.first().is_some_and(u8::is_ascii_digit);
        let order = match &self.operand {
            Operand::Number(value) => match Decimal::parse(cell) {
                Ok(found) => return Ok(self.holds_number(found)),
                Err(_) => match Number::parse(cell) {
                    None if self.is_ordering() || is_formatted_number(&text()) => {
                        return fail("expected a number like -12.5, or NA for a missing value");
                    }
                    long => long.map(|found| found.cmp(value)),
                },
            },
            Operand::Time(_) | Operand::Month(..) | Operand::Digits(_) if is_missing(cell) => None,
            Operand::Time(span) => return span.holds(self, &text()).or_else(|why| fail(&why)),
            Operand::Month(span, digits) => match span.holds(self, &text()) {
                Ok(holds) => return Ok(holds),
                Err(why) => match compare_digits(cell, digits) {
                    None if self.is_ordering() || may_be_time => return fail(&why),
                    order => order,
                },
            },
            Operand::Digits(digits) => match compare_digits(cell, digits) {
                None if self.is_ordering() || (may_be_time && digits.contains(':')) => {
                    return fail("it isn't written like the value");
                }
                order => order,
            },
            Operand::Null => is_null().then_some(Ordering::Equal),
            Operand::Bool(value) => truth(cell).map(|found| found.cmp(value)),
            Operand::Word(value) | Operand::Text(value)
                if self.is_ordering() && is_date_and_word(cell, value) =>
            {
                return fail("the value isn't a time: write one like 2026-07-01");
            }
            _ if self.is_ordering() && is_null() => None,
            Operand::Word(_) if self.is_ordering() && Number::parse(cell).is_some() => {
                return fail("the value isn't a number; to compare texts, put it in double quotes");
            }
            Operand::Text(value) if self.is_ordering() && orders_differ(cell, value.as_bytes()) => {
                return fail("as texts, these numbers are in another order: drop the quotes");
            }
            Operand::Word(value) | Operand::Text(value) => Some(cell.cmp(value.as_bytes())),
        };
        Ok(self.accepts(order))
    }
}
