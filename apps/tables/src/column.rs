//! Type inference for a table's columns: the cells of a column are all numbers or all text.
//! Inferring per cell would mix types, such as the number 123 among the strings 007 and 12a.

use std::collections::BTreeMap;

use minicbor::{Decode, Encode};
use serde_json::{Value, json};

use crate::{
    exact_json,
    numbers::{Amount, is_missing},
    text::Diagnostic,
};

/// A decimal separator.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(index_only)]
#[non_exhaustive]
#[rustfmt::skip]
pub enum Decimal {
    /// `1.5`
    #[n(0)] Point,
    /// `1,5`
    #[n(1)] Comma,
}

/// The byte offset of a cell's row, and the cell's text.
type Cell = (u64, String);

/// The type of a column's cells.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    /// Human-formatted numbers with this decimal separator.
    Number(Decimal),
    /// JSON, as `aether map export` writes it.
    Json,
    /// `TRUE` or `FALSE`, case-insensitive.
    Bool,
    Text,
}

impl Kind {
    /// Parses a cell as this type.
    pub(crate) fn read(self, cell: &str) -> Option<Value> {
        match self {
            Self::Number(_) if is_missing(cell.as_bytes()) => Some(Value::Null),
            Self::Number(decimal) => number(cell, decimal),
            Self::Json => exact_json::value(cell.as_bytes()).ok(),
            Self::Bool => boolean(cell),
            Self::Text => Some(Value::String(cell.to_owned())),
        }
    }
}

/// Evidence for a column's type: the first cell that suggests or rules out each type.
#[derive(Debug, Default)]
pub(crate) struct Column {
    no_number: [Option<Cell>; 2],
    no_json: Option<Cell>,
    no_bool: Option<Cell>,
    number: Option<Cell>,
    /// A word for a missing value that isn't JSON, such as `n/a`. It is null only among numbers.
    missing: Option<Cell>,
    has_null: bool,
    /// A number with a percent sign.
    percentage: Option<Cell>,
    /// The first currency, and its cell.
    currency: Option<(&'static str, Cell)>,
    other_currency: Option<Cell>,
    /// A number that may as well be a code, such as a phone number.
    code: Option<Cell>,
    /// Whether a number is unlike any code.
    has_quantity: bool,
    /// A JSON string, array or object, which shows that JSON is intended.
    json: Option<Cell>,
    /// A number whose value depends on the decimal separator.
    ambiguous: Option<Cell>,
    /// A number with an exponent, which may have been rounded or may not be meant as a number.
    scientific: Option<(Cell, Value)>,
    /// By the number before the point, whether the first cell with it was like 1.10 or like 1.9.
    majors: BTreeMap<u8, bool>,
    /// A cell that shows both of those forms: as numbers, 1.10 would be less than 1.9.
    version: Option<Cell>,
}

impl Column {
    /// Records a cell's evidence. Empty cells fit any type.
    pub(crate) fn observe(&mut self, at: u64, cell: &str) {
        if cell.trim().is_empty() {
            return;
        }
        let keep = |first: &mut Option<Cell>| {
            first.get_or_insert_with(|| (at, cell.to_owned()));
        };
        if is_missing(cell.as_bytes()) {
            keep(&mut self.no_bool);
            match cell.trim() {
                "null" => self.has_null = true,
                _ => keep(&mut self.missing),
            }
            return;
        }
        let amounts = [Decimal::Point, Decimal::Comma].map(|mark| mark.amount(cell.as_bytes()));
        let numbers = amounts.each_ref().map(|amount| value(amount.as_ref()?));
        let amount = amounts.iter().flatten().next();
        amount.into_iter().for_each(|amount| self.observe_amount(at, cell, amount));
        for (number, no_number) in numbers.iter().zip(&mut self.no_number) {
            if number.is_none() {
                keep(no_number);
            }
        }
        match &numbers {
            [Some(one), Some(other)] if one != other => keep(&mut self.ambiguous),
            _ => {}
        }
        if let Some(number) = numbers.into_iter().flatten().next() {
            keep(&mut self.number);
            let printed = number.to_string();
            let has_exponent = amount.is_some_and(|amount| amount.number.contains(['e', 'E']));
            if has_exponent && printed != cell.trim() {
                self.scientific.get_or_insert_with(|| ((at, cell.to_owned()), number));
            }
        }
        match exact_json::value(cell.as_bytes()) {
            Ok(Value::String(_) | Value::Array(_) | Value::Object(_)) => keep(&mut self.json),
            Ok(_) => {}
            Err(_) => keep(&mut self.no_json),
        }
        let bare = cell.trim().trim_matches('%');
        if self.percentage.is_none()
            && bare != cell.trim()
            && [Decimal::Point, Decimal::Comma].iter().any(|mark| number(bare, *mark).is_some())
        {
            keep(&mut self.percentage);
        }
        if boolean(cell).is_none() {
            keep(&mut self.no_bool);
        }
        if let Some((major, is_tenth)) = version(cell)
            && *self.majors.entry(major).or_insert(is_tenth) != is_tenth
        {
            keep(&mut self.version);
        }
    }

    fn observe_amount(&mut self, at: u64, cell: &str, amount: &Amount) {
        let Amount { number, currency, may_be_code } = amount;
        let copy = || (at, cell.to_owned());
        if *may_be_code {
            self.code.get_or_insert_with(copy);
        } else {
            self.has_quantity |=
                currency.is_some() || number.len() < 4 || number.contains(['-', '.']);
        }
        if let Some(currency) = *currency
            && self.currency.get_or_insert_with(|| (currency, copy())).0 != currency
        {
            self.other_currency.get_or_insert_with(copy);
        }
    }

    /// Returns why the column is text, if all its cells could be numbers.
    fn objection(&self) -> Option<Diagnostic> {
        if self.no_number.iter().all(Option::is_some) {
            return None;
        }
        if let Some(((_, (_, first)), (at, cell))) =
            self.currency.as_ref().zip(self.other_currency.as_ref())
        {
            let why = format!(
                "{cell:?} is in another currency than {first:?}, so the column is imported as text"
            );
            return Some(Diagnostic::new(*at, why));
        }
        let (at, cell) = self.code.as_ref().filter(|_| !self.has_quantity)?;
        let why =
            format!("{cell:?} may be a code or a phone number, so the column is imported as text");
        Some(Diagnostic::new(*at, why))
    }

    pub(crate) const fn has_number(&self) -> bool {
        self.number.is_some()
    }

    /// Whether all cells are JSON, or missing values.
    pub(crate) const fn is_json(&self) -> bool {
        self.no_json.is_none()
    }

    /// Returns the decimal separator, if all cells are numbers under exactly one separator.
    pub(crate) fn inferred_decimal(&self) -> Option<Decimal> {
        match &self.no_number {
            [None, Some(_)] => Some(Decimal::Point),
            [Some(_), None] => Some(Decimal::Comma),
            _ => None,
        }
    }

    /// Whether a number depends on the decimal separator, and no other in the column settles it.
    pub(crate) const fn is_ambiguous(&self) -> bool {
        self.ambiguous.is_some() && matches!(self.no_number, [None, None])
    }

    /// Whether the cells could all be numbers, but look like versions.
    const fn is_versions(&self) -> bool {
        self.version.is_some() && self.no_number[0].is_none()
    }

    /// Infers the column's type, using `decimal` for ambiguous numbers.
    pub(crate) fn kind(&self, decimal: Option<Decimal>) -> Result<Kind, Diagnostic> {
        if self.is_versions() || self.objection().is_some() {
            return Ok(Kind::Text);
        }
        let has_missing = self.has_null || self.missing.is_some();
        if matches!(self.no_number, [None, None]) && (self.has_number() || !has_missing) {
            return match (&self.ambiguous, decimal) {
                (None, _) => Ok(Kind::Number(Decimal::Point)),
                (Some(_), Some(decimal)) => Ok(Kind::Number(decimal)),
                (Some((at, cell)), None) => Err(Diagnostic::new(
                    *at,
                    format!("ambiguous number {cell}: pass `--decimal comma` or `--decimal point`"),
                )),
            };
        }
        let no_json = self.no_json.iter().chain(&self.missing).min();
        Ok(match (self.inferred_decimal(), no_json, &self.json, &self.no_bool) {
            (Some(decimal), ..) => Kind::Number(decimal),
            (None, None, ..) => Kind::Json,
            (None, Some((at, cell)), Some((_, json)), _) => {
                let why = format!(
                    "invalid JSON {cell:?} in a column with JSON such as {json}; pass --text to \
                     import all cells as text"
                );
                return Err(Diagnostic::new(*at, why));
            }
            (.., None) => Kind::Bool,
            _ => Kind::Text,
        })
    }

    /// Returns a warning if reading the cells as `kind` turns a word such as `n/a` into null.
    pub(crate) fn missing_warning(&self, kind: Kind) -> Option<Diagnostic> {
        let (at, cell) = self.missing.as_ref().filter(|_| matches!(kind, Kind::Number(_)))?;
        let why = format!(
            "{cell:?} and other missing values among numbers are imported as null; pass --text to \
             keep them"
        );
        Some(Diagnostic::new(*at, why))
    }

    /// Returns a warning if reading the cells as `kind` may surprise the user.
    pub(crate) fn warning(&self, kind: Kind) -> Option<Diagnostic> {
        if let Some((at, cell)) = self.version.as_ref().filter(|_| self.is_versions()) {
            let why = format!(
                "{cell} looks like a version, so the column is imported as text; give numbers the \
                 same count of decimals"
            );
            return (kind == Kind::Text).then(|| Diagnostic::new(*at, why));
        }
        if let Some(objection) = self.objection() {
            return Some(objection);
        }
        match (kind, &self.number, &self.scientific) {
            (Kind::Text, Some((_, number)), _) => {
                // For each decimal separator, some cell is not a number. Report the later of those
                // cells.
                let (at, cell) = self.no_number.iter().flatten().max_by_key(|(at, _)| *at)?;
                let why = format!(
                    "{cell:?} is not a number, so {number} and the rest of the column are \
                     imported as text"
                );
                Some(Diagnostic::new(*at, why))
            }
            (Kind::Text, None, _) => {
                let (at, cell) = self.percentage.as_ref()?;
                let why = format!("{cell:?} has a unit, so the column is imported as text");
                Some(Diagnostic::new(*at, why))
            }
            (Kind::Number(_) | Kind::Json, _, Some(((at, cell), number))) => {
                let why = format!(
                    "{cell} is imported as {number}: check that a spreadsheet hasn't rounded it; \
                     pass --text if it isn't a number"
                );
                Some(Diagnostic::new(*at, why))
            }
            (Kind::Number(_), ..) => {
                let (_, (at, cell)) = self.currency.as_ref()?;
                let why = format!(
                    "{cell:?} and the rest of the column are imported as numbers, without the \
                     currency; pass --text to keep it"
                );
                Some(Diagnostic::new(*at, why))
            }
            _ => None,
        }
    }
}

/// For a cell like 1.10 or 1.9, returns the major version, and whether it is of the first form.
fn version(cell: &str) -> Option<(u8, bool)> {
    let (major, minor) = cell.trim().split_once('.')?;
    match minor.as_bytes() {
        [b'1'..=b'9', b'0'] => Some((major.parse().ok()?, true)),
        [b'0'..=b'9'] => Some((major.parse().ok()?, false)),
        _ => None,
    }
}

fn boolean(cell: &str) -> Option<Value> {
    let cell = cell.trim();
    let is = |word: &str| cell.eq_ignore_ascii_case(word);
    (is("true") || is("false")).then(|| Value::Bool(is("true")))
}

fn number(cell: &str, decimal: Decimal) -> Option<Value> {
    value(&decimal.amount(cell.as_bytes())?)
}

/// Returns an amount as JSON. Rejects extra leading zeros and numbers that can't be stored exactly.
fn value(amount: &Amount) -> Option<Value> {
    let json = &amount.number;
    let number = exact_json::value(json.as_bytes()).ok().filter(Value::is_number)?;
    // In a narrow column, a spreadsheet writes 36 as 3.6E+01.
    let short = json.contains('E').then(|| number.as_f64()).flatten();
    let short = short.filter(|number| number.fract() == 0.0 && number.abs() < 1e15);
    Some(short.map_or(number, |number| json!(number as i64)))
}

#[cfg(test)]
mod tests {
    use Decimal::{Comma, Point};

    use super::*;

    #[test]
    fn versions_stay_text_and_prices_do_not() {
        for (cells, kind) in [
            (["1.9", "2.0", "1.10"], Kind::Text),
            (["1.90", "2.00", "1.10"], Kind::Number(Point)),
            (["1.9", "12", "3.50"], Kind::Number(Point)),
        ] {
            let mut column = Column::default();
            cells.iter().for_each(|cell| column.observe(0, cell));
            assert_eq!(column.kind(None).ok(), Some(kind), "{cells:?}");
            assert_eq!(column.warning(kind).is_some(), kind == Kind::Text);
        }
    }

    #[test]
    fn numbers_are_read_as_people_write_them() {
        for (cell, point, comma) in [
            ("36", "36", "36"),
            (" -5 ", "-5", "-5"),
            ("\u{2212}5", "-5", "-5"),
            ("36.5", "36.5", ""),
            ("36,5", "", "36.5"),
            ("0.125", "0.125", ""),
            ("1.234", "1.234", "1234"),
            ("1,234", "1234", "1.234"),
            ("1,234,567", "1234567", ""),
            ("1.234.567,50", "", "1234567.5"),
            ("1'234.5", "1234.5", ""),
            ("12\u{202f}345,6", "", "12345.6"),
            ("3.6E+01", "36", ""),
            ("1,23457E+12", "", "1234570000000"),
            ("1e5", "100000.0", "100000.0"),
            ("18446744073709551615", "18446744073709551615", "18446744073709551615"),
        ] {
            let read =
                |decimal| number(cell, decimal).map_or(String::new(), |value| value.to_string());
            assert_eq!((&*read(Point), &*read(Comma)), (point, comma), "{cell}");
        }
        for text in [
            "",
            "-",
            "007",
            "+49 30 1234",
            "030-1234",
            "12%",
            "1.2.2024",
            "12:30",
            "192.168.178.101",
            "1/2",
            "12a",
            "18446744073709551616",
            "1,23,456",
            "0x10",
            "NaN",
            "inf",
            "1e400",
            "1e",
            "true",
        ] {
            assert_eq!((number(text, Point), number(text, Comma)), (None, None), "{text}");
        }
    }
}
