//! Exact decimal numbers.

use std::{cmp::Ordering, fmt};

use minicbor::{Decode, Decoder, Encode, Encoder, decode, encode};

/// The maximum number of decimals: 10^38 is the largest power of ten in an `i128`.
const MAX_SCALE: u8 = 38;
/// The minimum number of decimals of a mean.
const MEAN_SCALE: u8 = 6;
/// Cells that stand for a missing value, in any case.
const MISSING: [&[u8]; 8] = [b"", b"NA", b"N/A", b"#N/A", b"NaN", b"null", b"\\N", b"-"];

/// Why values can't be folded.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum FoldError {
    #[error("invalid number {0:?}: expected one like -12.5 or 3e4, or NA for a missing value")]
    NotANumber(String),
    #[error("number {0} needs more than 38 digits: round it in the map")]
    TooManyDigits(String),
    #[error("overflow: the exact sum needs more than 38 digits: round the values in the map")]
    Overflow,
}

/// The number `units / 10^scale`. It prints with the decimals that it was written with, as valid
/// JSON.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Decimal {
    units: i128,
    scale: u8,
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
                b'.' if scale == 0 => scale = (digits.len() - at - 1) as u8,
                _ => return None,
            }
        }
        Some(Self { units: if is_negative { -units } else { units }.into(), scale })
    }

    fn parse_any(cell: &[u8]) -> Result<Option<Self>, FoldError> {
        if MISSING.iter().any(|missing| cell.eq_ignore_ascii_case(missing)) {
            return Ok(None);
        }
        let shown = || String::from_utf8_lossy(&cell[..cell.len().min(60)]).into_owned();
        let invalid = || FoldError::NotANumber(shown());
        let (is_negative, rest) = split_sign(cell);
        let rest = str::from_utf8(rest).map_err(|_| invalid())?;
        let (mantissa, exponent) = rest.split_once(['e', 'E']).unwrap_or((rest, "0"));
        let exponent: i32 = exponent.parse().map_err(|_| invalid())?;
        let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
        let mut digits = whole.bytes().chain(fraction.bytes());
        if matches!(mantissa, "" | ".") || !digits.clone().all(|byte| byte.is_ascii_digit()) {
            return Err(invalid());
        }
        let units = digits.try_fold(0_i128, |units, digit| {
            units.checked_mul(10)?.checked_add(i128::from(digit - b'0'))
        });
        let units = units.map(|units| if is_negative { -units } else { units });
        let scale = fraction.len() as i64 - i64::from(exponent);
        let number = units.and_then(|units| Self::new(units, scale));
        number.map(Some).ok_or_else(|| FoldError::TooManyDigits(shown()))
    }

    fn new(units: i128, scale: i64) -> Option<Self> {
        let places = u8::try_from(scale.unsigned_abs()).ok().filter(|count| *count <= MAX_SCALE)?;
        match scale < 0 {
            true => Some(Self { units: units.checked_mul(power(places))?, scale: 0 }),
            false => Some(Self { units, scale: places }),
        }
    }

    /// Returns the units at a scale that is at least this number's, unless they overflow.
    #[inline]
    fn units_at(self, scale: u8) -> Option<i128> {
        match scale - self.scale {
            0 => Some(self.units),
            places => self.units.checked_mul(power(places)),
        }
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
        while scale < MEAN_SCALE && units.unsigned_abs() < power(MAX_SCALE - 1).unsigned_abs() {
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

const fn power(places: u8) -> i128 {
    10_i128.pow(places as u32)
}

/// Orders by value, and equal values by their decimals, so that extremes don't depend on the order
/// of the input.
impl Ord for Decimal {
    #[inline]
    fn cmp(&self, other: &Self) -> Ordering {
        let scale = self.scale.max(other.scale);
        match (self.units_at(scale), other.units_at(scale)) {
            (Some(ours), Some(theirs)) => ours.cmp(&theirs).then(self.scale.cmp(&other.scale)),
            // The number that overflows is further from zero.
            (None, _) => self.units.cmp(&0),
            (_, None) => 0.cmp(&other.units),
        }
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
        }
        let sign = if self.units < 0 { "-" } else { "" };
        let whole = (self.units / power(self.scale)).abs();
        let fraction = (self.units % power(self.scale)).abs();
        write!(f, "{sign}{whole}.{fraction:0width$}", width = usize::from(self.scale))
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
        let (scale, high, low): (u8, u64, u64) = decoder.decode()?;
        let zigzag = u128::from(high) << 64 | u128::from(low);
        let units = (zigzag >> 1).cast_signed() ^ -(zigzag & 1).cast_signed();
        Self::new(units, scale.into()).ok_or_else(|| decode::Error::message("too many decimals"))
    }
}
