//! Cells that are known to be meant as numbers, and what they tell about the decimal mark.

use std::fmt;

use crate::column::Decimal;

/// What a cell tells about the decimal mark of its table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Evidence {
    /// Nothing: it is the same number with either mark, or no number.
    None,
    /// It is a different number with each mark, like `1.200`.
    Ambiguous,
    /// It is a number only with this mark.
    Proves(Decimal),
}

impl Evidence {
    /// Judges a cell.
    #[inline]
    pub fn of(cell: &[u8]) -> Self {
        if !cell.iter().any(|byte| matches!(byte, b'.' | b',')) {
            return Self::None;
        }
        // A long column may have only this form, so it is recognized without copying.
        if let [b'1'..=b'9', whole @ .., b'.', a, b, c] = cell.strip_prefix(b"-").unwrap_or(cell)
            && whole.len() < 3
            && whole.iter().chain([a, b, c]).all(u8::is_ascii_digit)
        {
            return Self::Ambiguous;
        }
        match (Decimal::Point.read(cell), Decimal::Comma.read(cell)) {
            (Some(_), Some(_)) => Self::Ambiguous,
            (Some(_), None) => Self::Proves(Decimal::Point),
            (None, Some(_)) => Self::Proves(Decimal::Comma),
            (None, None) => Self::None,
        }
    }
}

impl Decimal {
    /// Returns a cell as a plain number such as `-1234.5`, if it is one with this mark. Unlike
    /// [`normalize`](Self::normalize), this takes forms that could be text in a column of unknown
    /// type: `+5`, `1 234`, and the accountants' `(5)` and `5-`.
    pub fn read(self, cell: &[u8]) -> Option<String> {
        let cell = str::from_utf8(cell).ok()?.trim();
        let bracketed = cell.strip_prefix('(').and_then(|rest| rest.strip_suffix(')'));
        let signed = match bracketed.or_else(|| cell.strip_suffix('-')) {
            Some(amount) => format!("-{amount}"),
            None => cell.trim_start_matches('+').to_owned(),
        };
        let plain = self.normalize(&signed.replace(' ', "\u{a0}"))?;
        plain.parse::<f64>().is_ok().then_some(plain)
    }
}

/// The mark's name, as `--decimal` takes it.
impl fmt::Display for Decimal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::Point => "point",
            Self::Comma => "comma",
        })
    }
}
