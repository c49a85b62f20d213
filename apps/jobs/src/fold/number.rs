//! Exact numbers of any length: the results of folds, and sums that outgrow a [`Decimal`].

use std::{cmp::Ordering, fmt};

use num_bigint::{BigInt, Sign};

use super::decimal::{Decimal, MAX_SCALE, MEAN_SCALE, split_digits, write_digits};

/// More digits than any sum or percentile of [`Decimal`]s has.
const MAX_DIGITS: usize = 3 * MAX_SCALE as usize;

/// A number that compares by its value, and prints as valid JSON.
#[derive(Clone, Debug)]
pub(crate) struct Number(Form);

#[derive(Clone, Debug)]
enum Form {
    Short(Decimal),
    /// The units and the scale of a number that is no [`Decimal`].
    Long(BigInt, i16),
}

impl Number {
    fn new(units: BigInt, scale: i16) -> Self {
        match i128::try_from(&units) {
            Ok(units) if units != i128::MIN && scale.abs() <= MAX_SCALE => {
                Decimal { units, scale }.into()
            }
            _ => Self(Form::Long(units, scale)),
        }
    }

    /// Parses what [`Display`](fmt::Display) wrote.
    pub(crate) fn parse(text: &[u8]) -> Option<Self> {
        if let Ok(short) = Decimal::parse(text) {
            return short.map(Self::from);
        }
        let (is_negative, digits, scale) = split_digits(text)?;
        if digits.size_hint().0 > MAX_DIGITS || !(0..MAX_DIGITS as i64).contains(&scale) {
            return None;
        }
        let sign = if is_negative { Sign::Minus } else { Sign::Plus };
        Some(Self::new(BigInt::from_radix_be(sign, &Vec::from_iter(digits), 10)?, scale as i16))
    }

    pub(super) const fn as_decimal(&self) -> Option<Decimal> {
        if let Form::Short(short) = self.0 { Some(short) } else { None }
    }

    const fn scale(&self) -> i16 {
        let (Form::Short(Decimal { scale, .. }) | Form::Long(_, scale)) = self.0;
        scale
    }

    /// Returns the units at a scale that is at least this number's.
    fn units_at(&self, scale: i16) -> BigInt {
        let factor = BigInt::from(10).pow(scale.abs_diff(self.scale()).into());
        match &self.0 {
            Form::Short(short) => factor * short.units,
            Form::Long(units, _) => factor * units,
        }
    }

    pub(super) fn add(&mut self, other: &Self) {
        let scale = self.scale().max(other.scale());
        *self = Self::new(self.units_at(scale) + other.units_at(scale), scale);
    }

    /// Multiplies by `units / 10^scale`.
    pub(super) fn times(&self, units: u32, scale: i16) -> Self {
        Self::new(self.units_at(self.scale()) * units, self.scale() + scale)
    }

    /// Drops the zeros at the end of the decimals.
    pub(super) fn trimmed(&self) -> Self {
        let mut scale = self.scale().max(0);
        let mut units = self.units_at(scale);
        while scale > 0 && &units % 10_u32 == BigInt::ZERO {
            units /= 10_u32;
            scale -= 1;
        }
        Self::new(units, scale)
    }

    /// Divides like [`Decimal::divided_by`].
    pub(super) fn divided_by(&self, count: u64) -> Self {
        if let Some(short) = self.as_decimal() {
            return short.divided_by(count).into();
        }
        let scale = self.scale().max(MEAN_SCALE);
        let units = self.units_at(scale);
        Self::new(&units / count + &units % count * 2_u32 / count, scale)
    }
}

impl From<Decimal> for Number {
    fn from(short: Decimal) -> Self {
        Self(Form::Short(short))
    }
}

impl From<u64> for Number {
    fn from(count: u64) -> Self {
        Decimal::from(count).into()
    }
}

impl Ord for Number {
    fn cmp(&self, other: &Self) -> Ordering {
        if let (Some(ours), Some(theirs)) = (self.as_decimal(), other.as_decimal()) {
            return ours.compare(theirs);
        }
        let scale = self.scale().max(other.scale());
        self.units_at(scale).cmp(&other.units_at(scale))
    }
}

impl PartialOrd for Number {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Number {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for Number {}

impl fmt::Display for Number {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.0 {
            Form::Short(short) => short.fmt(f),
            Form::Long(units, scale) => write_digits(f, &units.to_string(), *scale),
        }
    }
}
