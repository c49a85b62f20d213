//! Exact counts, sums, extremes and means.
//!
//! Values are decimals, not floats, so a result depends neither on the order of the values nor on
//! how they were divided among tasks.

mod decimal;

use std::fmt;

use minicbor::{Decode, Encode};

pub(crate) use self::decimal::{Decimal, FoldError};
use crate::program::Fold;

/// All folds of some values of one column. Partials can be merged in any order.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Encode, Decode)]
#[rustfmt::skip]
pub(crate) struct Partial {
    /// The number of values, including the missing ones.
    #[n(0)] count: u64,
    /// The number of values that aren't missing. If it is 0, the other fields mean nothing.
    #[n(1)] numbers: u64,
    #[n(2)] sum: Decimal,
    #[n(3)] min: Decimal,
    #[n(4)] max: Decimal,
}

impl Partial {
    /// Adds a value. A missing one is only counted. After an error, nothing has changed.
    #[inline]
    pub(crate) fn add(&mut self, value: Option<Decimal>) -> Result<(), FoldError> {
        let number = value.unwrap_or_default();
        let numbers = value.is_some().into();
        self.merge(&Self { count: 1, numbers, sum: number, min: number, max: number })
    }

    /// Adds all values of another partial. After an error, nothing has changed.
    #[inline]
    pub(crate) fn merge(&mut self, other: &Self) -> Result<(), FoldError> {
        let count = self.count.saturating_add(other.count);
        if self.numbers == 0 {
            *self = *other;
        } else if other.numbers > 0 {
            let Some(sum) = self.sum.checked_add(other.sum) else {
                return Err(FoldError::Overflow);
            };
            self.sum = sum;
            self.min = self.min.min(other.min);
            self.max = self.max.max(other.max);
            self.numbers = self.numbers.saturating_add(other.numbers);
        }
        self.count = count;
        Ok(())
    }

    /// Returns the number of values, including the missing ones.
    pub(crate) const fn count(&self) -> u64 {
        self.count
    }

    /// Returns the number of missing values.
    pub(crate) const fn missing(&self) -> u64 {
        self.count.saturating_sub(self.numbers)
    }

    /// Returns a fold's result. Without any numbers, only the count has one.
    pub(crate) fn result(&self, fold: Fold) -> Option<Decimal> {
        match fold {
            Fold::Count => Some(self.count().into()),
            _ if self.numbers == 0 => None,
            Fold::Sum => Some(self.sum),
            Fold::Min => Some(self.min),
            Fold::Max => Some(self.max),
            Fold::Mean => Some(self.sum.divided_by(self.numbers)),
        }
    }

    /// Parses what [`Display`](fmt::Display) wrote.
    pub(crate) fn parse(text: &[u8]) -> Option<Self> {
        let mut fields = str::from_utf8(text).ok()?.splitn(5, ',');
        let count = fields.next()?.parse().ok()?;
        let numbers = fields.next()?.parse().ok()?;
        let mut number = || Decimal::parse(fields.next()?.as_bytes()).ok()?;
        Some(Self { count, numbers, sum: number()?, min: number()?, max: number()? })
    }
}

/// The form in a map's output, which is made of lines.
impl fmt::Display for Partial {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { count, numbers, sum, min, max } = self;
        write!(f, "{count},{numbers},{sum},{min},{max}")
    }
}

#[cfg(test)]
mod tests;
