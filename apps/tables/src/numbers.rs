//! The one parser of the numbers in cells, and what they tell about the decimal mark.

mod currency;
#[cfg(test)]
mod tests;

use std::{fmt, net::Ipv4Addr};

use crate::column::Decimal;

/// The hyphen, the minus sign, and the dash that word processors put in their place.
const MINUS: [char; 3] = ['-', '\u{2212}', '\u{2013}'];
/// Cells that stand for a missing value, in any case.
const MISSING: [&[u8]; 8] = [b"", b"NA", b"N/A", b"#N/A", b"NaN", b"null", b"\\N", b"-"];

/// Whether a cell stands for a missing number: it is empty, `NA` or the like.
#[inline]
pub fn is_missing(cell: &[u8]) -> bool {
    MISSING.iter().any(|missing| cell.trim_ascii().eq_ignore_ascii_case(missing))
}

/// A cell that is a number.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Amount {
    /// The number in its plain form, such as `-1234.5`.
    pub number: String,
    /// The ISO code of its currency, or a symbol that many countries use, such as `$`.
    pub currency: Option<&'static str>,
    /// Whether it may as well be a name or a code, like `+4930123`, `(12)` or `PHP 8`.
    pub(crate) may_be_code: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Sign {
    Minus,
    Plus,
    /// Brackets, or a minus after the digits.
    Debit,
    /// A plus after the digits.
    Credit,
}

fn strip_sign(text: &str) -> Option<(Sign, &str)> {
    let bracketed = text.strip_prefix('(').and_then(|rest| rest.strip_suffix(')'));
    // The dash in the price `5,-` stands for no cents.
    let trailing = text.strip_suffix(MINUS).filter(|rest| !rest.ends_with(['.', ',']));
    [
        (Sign::Minus, text.strip_prefix(MINUS)),
        (Sign::Plus, text.strip_prefix('+')),
        (Sign::Debit, bracketed.or(trailing)),
        (Sign::Credit, text.strip_suffix('+')),
    ]
    .into_iter()
    .find_map(|(sign, rest)| Some((sign, rest?)))
}

fn strip_currency(text: &str) -> Option<(&'static str, &str)> {
    let is_border = |c: char| {
        c.is_ascii_digit() || c.is_whitespace() || MINUS.contains(&c) || "+()".contains(c)
    };
    let first = text.split(is_border).next()?;
    let last = text.rsplit(is_border).next()?;
    let before = |name: &str| Some((currency::named(name)?, &text[name.len()..]));
    before(first)
        .or_else(|| before(first.strip_suffix(['.', ','])?))
        .or_else(|| Some((currency::named(last)?, text.strip_suffix(last)?)))
}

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
        match (Decimal::Point.amount(cell), Decimal::Comma.amount(cell)) {
            (Some(one), Some(other)) if one.number == other.number => Self::None,
            (Some(_), Some(_)) => Self::Ambiguous,
            (Some(_), None) => Self::Proves(Decimal::Point),
            (None, Some(_)) => Self::Proves(Decimal::Comma),
            (None, None) => Self::None,
        }
    }
}

impl Decimal {
    /// Parses a cell with this mark. Around its digits it may have one currency, and one sign or
    /// the accountants' brackets, in any order: `-$1,234.50`, `(5) EUR`, `1 234,50-`.
    pub fn amount(self, cell: &[u8]) -> Option<Amount> {
        let cell = str::from_utf8(cell).ok()?.trim();
        let mut digits = cell;
        let mut sign = None;
        let mut currency = None;
        loop {
            if let Some((found, rest)) = strip_sign(digits).filter(|_| sign.is_none()) {
                sign = Some(found);
                digits = rest.trim();
            } else if let Some((found, rest)) =
                strip_currency(digits).filter(|_| currency.is_none())
            {
                currency = Some(found);
                digits = rest.trim();
            } else {
                break;
            }
        }
        if digits.starts_with(MINUS) {
            return None;
        }
        let minus = if matches!(sign, Some(Sign::Minus | Sign::Debit)) { "-" } else { "" };
        let number = self.normalize(&format!("{minus}{}", digits.replace(' ', "\u{a0}")))?;
        number.parse::<f64>().ok()?;
        let decimals = number.split_once('.').map_or(0, |(_, fraction)| fraction.len());
        // `65+` and `4.4+` are ranges.
        if sign == Some(Sign::Credit) && decimals != 2 {
            return None;
        }
        let may_be_code = match currency {
            Some(code) => {
                code.len() == 3 && cell.starts_with(code) && digits == number && decimals != 2
            }
            None if sign == Some(Sign::Minus) => false,
            None => decimals == 0 && (sign.is_some() || digits.contains(' ')),
        };
        Some(Amount { number, currency, may_be_code })
    }

    /// Returns the number of an [`amount`](Self::amount) without a currency.
    pub fn read(self, cell: &[u8]) -> Option<String> {
        self.amount(cell).filter(|amount| amount.currency.is_none()).map(|amount| amount.number)
    }

    /// Rewrites a number that uses this separator with a point and without grouping: `1.234,50`
    /// becomes `1234.50`. Returns `None` if the part before the separator isn't a number. The rest
    /// isn't checked. This is the last step of [`amount`](Self::amount).
    pub fn normalize(self, cell: &str) -> Option<String> {
        let cell = cell.trim().replace('\u{2212}', "-");
        // 192.168.178.101 is far more often an address than 192 billion.
        if cell.parse::<Ipv4Addr>().is_ok() {
            return None;
        }
        let (sign, cell) = cell.strip_prefix('-').map_or(("", &cell[..]), |cell| ("-", cell));
        let (cell, exponent) = cell.split_at(cell.find(['e', 'E']).unwrap_or(cell.len()));
        let (mark, other) = match self {
            Self::Point => ('.', ','),
            Self::Comma => (',', '.'),
        };
        let (whole, fraction) = match cell.split_once(mark) {
            Some((whole, fraction)) => (whole, format!(".{fraction}")),
            None => (cell, String::new()),
        };
        let whole = ungrouped(whole, other)?;
        Some(format!("{sign}{whole}{fraction}{exponent}"))
    }
}

/// Strips the thousands separators from an integer.
fn ungrouped(whole: &str, mark: char) -> Option<String> {
    let Some(apart) = whole.chars().find(|c| !c.is_ascii_digit()) else {
        return Some(whole.to_owned());
    };
    let is_known = [mark, '\'', '’', '\u{a0}', '\u{202f}', '\u{2009}'].contains(&apart);
    let mut groups = whole.split(apart);
    let first = groups.next()?;
    let is_sound = is_known
        && matches!(first.len(), 1..=3)
        && !first.starts_with('0')
        && groups.all(|group| group.len() == 3 && group.bytes().all(|byte| byte.is_ascii_digit()));
    is_sound.then(|| whole.replace(apart, ""))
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
