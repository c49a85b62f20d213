//! Exact decimal numbers.

use std::{borrow::Cow, cmp::Ordering, fmt};

pub(crate) use aether_tables::is_missing;
use minicbor::{Decode, Decoder, Encode, Encoder, decode, encode};

/// The furthest that a number's last digit may be from the point. That of a float is within 340.
pub(super) const MAX_SCALE: i16 = 400;
/// The most decimals of a small number that is written without an exponent. 10^38 is also the
/// largest power of ten in an `i128`.
const PLAIN_SCALE: i16 = 38;
/// The minimum number of decimals of a mean.
pub(super) const MEAN_SCALE: i16 = 6;
const POWERS: [i128; PLAIN_SCALE as usize + 1] = {
    let mut powers = [1; PLAIN_SCALE as usize + 1];
    let mut places = 1;
    while places < powers.len() {
        powers[places] = 10 * powers[places - 1];
        places += 1;
    }
    powers
};
/// Added to an exponent, so that it has three digits and no sign.
const SORTABLE_BIAS: i16 = 500;

/// Why values can't be folded.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum FoldError {
    #[error("invalid number {0:?}: expected one like -12.5 or 3e4, or NA for a missing value")]
    NotANumber(String),
    #[error("number {0} has more than 38 digits, or an exponent beyond 400: round it")]
    TooManyDigits(String),
}

/// The number `units / 10^scale`. It prints with the decimals that it was written with, as valid
/// JSON.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Decimal {
    pub(super) units: i128,
    pub(super) scale: i16,
}

impl Decimal {
    /// Parses a cell such as `-12.50` or `3e4`. Returns `None` for an empty cell, `NA` and the
    /// like.
    #[inline]
    pub(crate) fn parse(cell: &[u8]) -> Result<Option<Self>, FoldError> {
        match Self::parse_short(cell) {
            Some(number) => Ok(Some(number)),
            None => Self::parse_any(cell.trim_ascii()),
        }
    }

    /// Parses the common form: no exponent, and few enough digits for 64 bits.
    #[inline]
    fn parse_short(cell: &[u8]) -> Option<Self> {
        let (is_negative, digits) = split_sign(cell);
        if digits.len() > 18 || !digits.last()?.is_ascii_digit() {
            return None;
        }
        let mut units = 0_i64;
        let mut scale = 0;
        for (at, byte) in digits.iter().enumerate() {
            match byte {
                b'0'..=b'9' => units = units * 10 + i64::from(byte - b'0'),
                b'.' if scale == 0 => scale = (digits.len() - at - 1) as i16,
                _ => return None,
            }
        }
        Some(Self { units: if is_negative { -units } else { units }.into(), scale })
    }

    fn parse_any(cell: &[u8]) -> Result<Option<Self>, FoldError> {
        if is_missing(cell) {
            return Ok(None);
        }
        let shown = || String::from_utf8_lossy(&cell[..cell.len().min(60)]).into_owned();
        let (is_negative, mut digits, scale) =
            split_digits(cell).ok_or_else(|| FoldError::NotANumber(shown()))?;
        let units = digits
            .try_fold(0_i128, |units, digit| units.checked_mul(10)?.checked_add(digit.into()));
        let units = units.map(|units| if is_negative { -units } else { units });
        let number = units.and_then(|units| Self::new(units, scale));
        number.map(Some).ok_or_else(|| FoldError::TooManyDigits(shown()))
    }

    /// A whole number keeps its exponent only if its digits don't fit.
    fn new(units: i128, scale: i64) -> Option<Self> {
        let scale = (scale.abs() <= MAX_SCALE.into()).then_some(scale as i16)?;
        let number = Self { units, scale };
        let scale = scale.max(0);
        Some(number.units_at(scale).map_or(number, |units| Self { units, scale }))
    }

    /// Whether it is written without an exponent.
    pub(super) const fn is_plain(self) -> bool {
        matches!(self.scale, 0..=PLAIN_SCALE)
    }

    /// Returns the units at a scale that is at least this number's, unless they overflow.
    #[inline]
    fn units_at(self, scale: i16) -> Option<i128> {
        match scale - self.scale {
            0 => Some(self.units),
            _ if self.units == 0 => Some(0),
            places => self.units.checked_mul(*POWERS.get(places as usize)?),
        }
    }

    /// Compares by value alone.
    #[inline]
    pub(super) fn compare(self, other: Self) -> Ordering {
        let scale = self.scale.max(other.scale);
        match (self.units_at(scale), other.units_at(scale)) {
            (Some(ours), Some(theirs)) => ours.cmp(&theirs),
            // The number that overflows is further from zero.
            (None, _) => self.units.cmp(&0),
            (_, None) => 0.cmp(&other.units),
        }
    }

    /// Returns the one form of this value that has no needless zeros.
    pub(crate) fn trimmed(self) -> Self {
        let Self { mut units, mut scale } = self;
        while scale != 0 && scale > -MAX_SCALE && units % 10 == 0 {
            units /= 10;
            scale -= 1;
        }
        Self { units, scale }
    }

    /// Appends a form whose bytes order as the values do: the sign, the exponent and the digits.
    /// Those of a negative number are inverted, and end with a byte above all digits.
    pub(crate) fn push_sortable(self, out: &mut Vec<u8>) {
        let digits = self.units.unsigned_abs().to_string();
        let exponent = SORTABLE_BIAS + digits.len() as i16 - self.scale;
        let exponent = [100, 10, 1].map(|place| b'0' + (exponent / place % 10) as u8);
        let bytes = exponent.into_iter().chain(digits.trim_end_matches('0').bytes());
        match self.units.signum() {
            0 => out.push(b'O'),
            1 => out.extend([b'P'].into_iter().chain(bytes)),
            _ => out.extend([b'N'].into_iter().chain(bytes.map(invert)).chain([b'~'])),
        }
    }

    /// Parses what [`push_sortable`](Self::push_sortable) wrote.
    pub(crate) fn from_sortable(text: &[u8]) -> Option<Self> {
        let (sign, bytes) = match text {
            b"O" => return Some(Self::default()),
            [b'P', rest @ ..] => (1, Cow::Borrowed(rest)),
            [b'N', rest @ .., b'~'] => (-1, rest.iter().copied().map(invert).collect()),
            _ => return None,
        };
        let (exponent, digits) = str::from_utf8(&bytes).ok()?.split_at_checked(3)?;
        let scale =
            i64::from(SORTABLE_BIAS) + digits.len() as i64 - exponent.parse::<i64>().ok()?;
        let number = Self { units: digits.parse().ok()?, scale: scale.try_into().ok()? };
        let scale = number.scale.max(-MAX_SCALE);
        Self::new(number.units_at(scale)?.checked_mul(sign)?, scale.into())
    }

    #[inline]
    pub(super) fn checked_add(self, other: Self) -> Option<Self> {
        let scale = self.scale.max(other.scale);
        Some(Self { units: self.units_at(scale)?.checked_add(other.units_at(scale)?)?, scale })
    }

    /// Divides by a count above 0, and rounds half away from zero: to six decimals as far as they
    /// fit, or to this number's if it has more.
    pub(super) fn divided_by(self, count: u64) -> Self {
        let count = i128::from(count);
        let mut units = self.units / count;
        let mut rest = self.units % count;
        let mut scale = self.scale;
        while scale < MEAN_SCALE && units.unsigned_abs() < power(PLAIN_SCALE - 1).unsigned_abs() {
            units = units * 10 + rest * 10 / count;
            rest = rest * 10 % count;
            scale += 1;
        }
        Self { units: units + rest * 2 / count, scale }
    }
}

#[inline]
const fn split_sign(cell: &[u8]) -> (bool, &[u8]) {
    match cell {
        [b'-', rest @ ..] => (true, rest),
        [b'+', rest @ ..] | rest => (false, rest),
    }
}

const fn power(places: i16) -> i128 {
    POWERS[places as usize]
}

const fn invert(digit: u8) -> u8 {
    (b'0' + b'9').wrapping_sub(digit)
}

/// Writes JSON's `7.0` and `7e0` as `7`. Leaves all but numbers as they are.
pub(crate) fn plain_number(json: &str) -> Cow<'_, str> {
    let is_number = json.starts_with(|first: char| first == '-' || first.is_ascii_digit());
    if is_number
        && json.contains(['.', 'e', 'E', '-'])
        && let Ok(Some(number)) = Decimal::parse(json.as_bytes())
    {
        return number.trimmed().to_string().into();
    }
    json.into()
}

/// Returns whether a number is negative, the values of its digits, and its scale.
pub(super) fn split_digits(text: &[u8]) -> Option<(bool, impl Iterator<Item = u8>, i64)> {
    let (is_negative, rest) = split_sign(text);
    let rest = str::from_utf8(rest).ok()?;
    let (mantissa, exponent) = rest.split_once(['e', 'E']).unwrap_or((rest, "0"));
    let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
    let digits = whole.bytes().chain(fraction.bytes());
    if matches!(mantissa, "" | ".") || !digits.clone().all(|byte| byte.is_ascii_digit()) {
        return None;
    }
    let scale = fraction.len() as i64 - i64::from(exponent.parse::<i32>().ok()?);
    Some((is_negative, digits.map(|digit| digit - b'0'), scale))
}

/// Writes `units / 10^scale`, with an exponent in place of many zeros.
pub(super) fn write_digits(f: &mut fmt::Formatter<'_>, units: &str, scale: i16) -> fmt::Result {
    let (sign, digits) = units.split_at(units.starts_with('-').into());
    let before_point = digits.len() as i64 - i64::from(scale);
    let is_plain = scale >= 0 && before_point > 0;
    let (whole, fraction) = digits.split_at(if is_plain { before_point as usize } else { 1 });
    let point = if fraction.is_empty() { "" } else { "." };
    write!(f, "{sign}{whole}{point}{fraction}")?;
    if is_plain { Ok(()) } else { write!(f, "e{}", before_point - 1) }
}

/// Orders by value, and equal values by their decimals, so that extremes don't depend on the order
/// of the input.
impl Ord for Decimal {
    #[inline]
    fn cmp(&self, other: &Self) -> Ordering {
        self.compare(*other).then(self.scale.cmp(&other.scale))
    }
}

impl PartialOrd for Decimal {
    #[inline]
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl From<u64> for Decimal {
    fn from(count: u64) -> Self {
        Self { units: count.into(), scale: 0 }
    }
}

impl fmt::Display for Decimal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.scale == 0 {
            return self.units.fmt(f);
        } else if !self.is_plain() {
            return write_digits(f, &self.units.to_string(), self.scale);
        }
        let sign = if self.units < 0 { "-" } else { "" };
        let whole = (self.units / power(self.scale)).abs();
        let fraction = (self.units % power(self.scale)).abs();
        write!(f, "{sign}{whole}.{fraction:0width$}", width = self.scale as usize)
    }
}

/// Encodes the scale and the two halves of the units in zigzag form, which keeps small negative
/// numbers short.
impl<C> Encode<C> for Decimal {
    fn encode<W: encode::Write>(
        &self,
        encoder: &mut Encoder<W>,
        _: &mut C,
    ) -> Result<(), encode::Error<W::Error>> {
        let zigzag = ((self.units << 1) ^ (self.units >> 127)).cast_unsigned();
        encoder.encode((self.scale, (zigzag >> 64) as u64, zigzag as u64))?.ok()
    }
}

impl<C> Decode<'_, C> for Decimal {
    fn decode(decoder: &mut Decoder<'_>, _: &mut C) -> Result<Self, decode::Error> {
        let (scale, high, low): (i16, u64, u64) = decoder.decode()?;
        let zigzag = u128::from(high) << 64 | u128::from(low);
        let units = (zigzag >> 1).cast_signed() ^ -(zigzag & 1).cast_signed();
        Self::new(units, scale.into()).ok_or_else(|| decode::Error::message("too many decimals"))
    }
}
