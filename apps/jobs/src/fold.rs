//! Exact counts, sums, extremes, means and percentiles.
//!
//! Values are decimals, not floats, so a result depends neither on the order of the values nor on
//! how they were divided among tasks.

mod decimal;
mod kind;
mod number;

use std::{fmt, mem};

use minicbor::{Decode, Decoder, Encode, Encoder, data::Type, decode, encode};

pub use self::kind::Fold;
pub(crate) use self::{
    decimal::{Decimal, FoldError, is_missing, plain_number},
    kind::Rank,
    number::Number,
};

/// The count, the sum and the extremes of some values. Partials can be merged in any order.
#[derive(Clone, Debug, Default)]
pub(crate) struct Partial {
    /// The number of values, including the missing ones.
    count: u64,
    /// The number of values that aren't missing. If it is 0, the other fields mean nothing.
    numbers: u64,
    /// The sum without the carry. Its scale isn't negative.
    sum: Decimal,
    /// The part of the sum for which 38 digits weren't enough. It has less than 400 bytes.
    carry: Option<Box<Number>>,
    min: Decimal,
    max: Decimal,
}

impl Partial {
    /// Adds a value. A missing one is only counted.
    #[inline]
    pub(crate) fn add(&mut self, value: Option<Decimal>) {
        self.count = self.count.saturating_add(1);
        if let Some(number) = value {
            self.include(1, number, number, number);
        }
    }

    /// Adds all values of another partial.
    #[inline]
    pub(crate) fn merge(&mut self, other: &Self) {
        self.count = self.count.saturating_add(other.count);
        if other.numbers > 0 {
            self.include(other.numbers, other.sum, other.min, other.max);
            other.carry.iter().for_each(|carry| self.add_to_carry(carry));
        }
    }

    #[inline]
    fn include(&mut self, numbers: u64, sum: Decimal, min: Decimal, max: Decimal) {
        let is_first = self.numbers == 0;
        self.min = if is_first { min } else { self.min.min(min) };
        self.max = if is_first { max } else { self.max.max(max) };
        self.numbers = self.numbers.saturating_add(numbers);
        match self.sum.checked_add(sum) {
            Some(sum) => self.sum = sum,
            None => self.overflow(sum),
        }
    }

    /// Starts the short sum anew, so that one odd value doesn't slow down all that follow.
    #[cold]
    fn overflow(&mut self, value: Decimal) {
        let mut both = Number::from(mem::take(&mut self.sum));
        both.add(&value.into());
        self.add_to_carry(&both);
    }

    fn add_to_carry(&mut self, number: &Number) {
        self.carry.get_or_insert_with(|| Box::new(0.into())).add(number);
    }

    fn total(&self) -> Number {
        let mut total = Number::from(self.sum);
        self.carry.iter().for_each(|carry| total.add(carry));
        total
    }

    /// Returns the number of values, including the missing ones.
    pub(crate) const fn count(&self) -> u64 {
        self.count
    }

    /// Returns the number of missing values.
    pub(crate) const fn missing(&self) -> u64 {
        self.count.saturating_sub(self.numbers)
    }

    /// Returns a fold's result. Without any numbers, only the count has one. Distinct counts and
    /// percentiles need the values themselves.
    pub(crate) fn result(&self, fold: Fold) -> Option<Number> {
        match fold {
            Fold::Count => Some(self.count().into()),
            _ if self.numbers == 0 => None,
            Fold::Sum => Some(self.total()),
            Fold::Min => Some(self.min.into()),
            Fold::Max => Some(self.max.into()),
            Fold::Mean => Some(self.total().divided_by(self.numbers)),
            _ => None,
        }
    }

    /// Parses what [`Display`](fmt::Display) wrote.
    pub(crate) fn parse(text: &[u8]) -> Option<Self> {
        let mut fields = str::from_utf8(text).ok()?.splitn(5, ',');
        let count = fields.next()?.parse().ok()?;
        let numbers = fields.next()?.parse().ok()?;
        let total = Number::parse(fields.next()?.as_bytes())?;
        let (sum, carry) = match total.as_decimal() {
            Some(sum) => (sum, None),
            None => (Decimal::default(), Some(Box::new(total))),
        };
        let mut number = || Decimal::parse(fields.next()?.as_bytes()).ok()?;
        Some(Self { count, numbers, sum, carry, min: number()?, max: number()? })
    }
}

/// The form in a map's output, which is made of lines.
impl fmt::Display for Partial {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { count, numbers, min, max, .. } = self;
        write!(f, "{count},{numbers},{},{min},{max}", self.total())
    }
}

/// Which part of a sum is in the carry depends on the order of the values, and doesn't count.
impl PartialEq for Partial {
    fn eq(&self, other: &Self) -> bool {
        self.to_string() == other.to_string()
    }
}

/// A partial with a long sum is encoded as its text.
impl<C> Encode<C> for Partial {
    fn encode<W: encode::Write>(
        &self,
        encoder: &mut Encoder<W>,
        _: &mut C,
    ) -> Result<(), encode::Error<W::Error>> {
        match self.total().as_decimal() {
            Some(sum) => encoder.encode((self.count, self.numbers, sum, self.min, self.max))?.ok(),
            None => encoder.str(&self.to_string())?.ok(),
        }
    }
}

impl<C> Decode<'_, C> for Partial {
    fn decode(decoder: &mut Decoder<'_>, _: &mut C) -> Result<Self, decode::Error> {
        if decoder.datatype()? == Type::String {
            let partial = Self::parse(decoder.str()?.as_bytes());
            return partial.ok_or_else(|| decode::Error::message("invalid partial result"));
        }
        let (count, numbers, sum, min, max) = decoder.decode()?;
        Ok(Self { count, numbers, sum, carry: None, min, max })
    }
}

#[cfg(test)]
mod tests;
