//! Strict decoders for the column encodings.
//!
//! Each decoder accepts exactly what Automerge's encoder writes for the same values, so there is no
//! need to re-encode and compare:
//!
//! - **LEB128**, unsigned and signed, in the shortest form;
//! - **run-length**: a signed count `n`, then for `n > 0` one value repeated `n` times, for `n < 0`
//!   `-n` literal values, for `n = 0` an unsigned count of nulls. A run has at least two values,
//!   and equal adjacent values must be in the same run, so they can't appear in a literal and a run
//!   can't be split. A literal never follows a literal, and nulls never follow nulls;
//! - **boolean**: alternating unsigned counts of false and true; only the first may be zero;
//! - **delta**: run-length over differences from the last non-null value, starting at zero. Values
//!   are 0 to 2^32 - 1.
//!
//! [`Rle::next_run`] reads a run in one step regardless of its claimed length, and a literal one
//! value at a time. Each step consumes at least one byte, so the input length bounds the steps.

/// A deviation of a column or field from the canonical encoding.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ColumnError {
    /// The input ends in the middle of a value.
    #[error("unexpected end of input")]
    Truncated,
    /// An integer in a longer form than needed.
    #[error("overlong integer encoding")]
    Overlong,
    /// An integer that doesn't fit, or a value out of its range.
    #[error("a value is out of range")]
    Range,
    /// Runs that an encoder would have merged, split or omitted.
    #[error("non-canonical run-length encoding")]
    Runs,
    /// Text that isn't UTF-8.
    #[error("text is not valid UTF-8")]
    Text,
    /// A null where none is allowed.
    #[error("unexpected null value")]
    Null,
    /// A column of only nulls or false, which must be omitted.
    #[error("a column of only null or false values must be omitted")]
    Blank,
    /// More or fewer values than there are operations or predecessors.
    #[error("wrong number of values in the column")]
    Count,
}

/// A cursor over a byte slice.
#[derive(Clone, Debug)]
pub(super) struct Reader<'a> {
    rest: &'a [u8],
}

impl<'a> Reader<'a> {
    pub(super) const fn new(bytes: &'a [u8]) -> Self {
        Self { rest: bytes }
    }

    pub(super) const fn is_empty(&self) -> bool {
        self.rest.is_empty()
    }

    pub(super) const fn rest(&self) -> &'a [u8] {
        self.rest
    }

    /// Reads the next `len` bytes.
    pub(super) fn take(&mut self, len: u64) -> Result<&'a [u8], ColumnError> {
        let len = usize::try_from(len).map_err(|_| ColumnError::Truncated)?;
        let (head, rest) = self.rest.split_at_checked(len).ok_or(ColumnError::Truncated)?;
        self.rest = rest;
        Ok(head)
    }

    pub(super) fn array<const N: usize>(&mut self) -> Result<[u8; N], ColumnError> {
        let (head, rest) = self.rest.split_first_chunk().ok_or(ColumnError::Truncated)?;
        self.rest = rest;
        Ok(*head)
    }

    pub(super) fn text(&mut self, len: u64) -> Result<&'a str, ColumnError> {
        std::str::from_utf8(self.take(len)?).map_err(|_| ColumnError::Text)
    }

    pub(super) fn unsigned(&mut self) -> Result<u64, ColumnError> {
        let mut value = 0;
        for place in 0..10 {
            let [byte] = self.array()?;
            if place == 9 && byte > 1 {
                return Err(ColumnError::Range);
            }
            value |= u64::from(byte & 0x7f) << (7 * place);
            if byte & 0x80 == 0 {
                let padded = byte == 0 && place > 0;
                return if padded { Err(ColumnError::Overlong) } else { Ok(value) };
            }
        }
        Err(ColumnError::Range)
    }

    pub(super) fn signed(&mut self) -> Result<i64, ColumnError> {
        let mut value = 0_u64;
        let mut sign_before = None;
        for place in 0..10 {
            let [byte] = self.array()?;
            if place == 9 && byte != 0 && byte != 0x7f {
                return Err(ColumnError::Range);
            }
            value |= u64::from(byte & 0x7f) << (7 * place);
            let sign = byte & 0x40 != 0;
            if byte & 0x80 == 0 {
                // A last byte that only repeats the previous byte's sign is redundant.
                let filler = if sign { 0x7f } else { 0 };
                if byte == filler && sign_before == Some(sign) {
                    return Err(ColumnError::Overlong);
                }
                if sign && place < 9 {
                    value |= u64::MAX << (7 * (place + 1));
                }
                return Ok(value.cast_signed());
            }
            sign_before = Some(sign);
        }
        Err(ColumnError::Range)
    }
}

/// A value type of a run-length encoded column.
pub(super) trait Item<'a>: Copy + PartialEq {
    fn read(reader: &mut Reader<'a>) -> Result<Self, ColumnError>;
}

impl<'a> Item<'a> for u64 {
    fn read(reader: &mut Reader<'a>) -> Result<Self, ColumnError> {
        reader.unsigned()
    }
}

impl<'a> Item<'a> for i64 {
    fn read(reader: &mut Reader<'a>) -> Result<Self, ColumnError> {
        reader.signed()
    }
}

impl<'a> Item<'a> for &'a str {
    fn read(reader: &mut Reader<'a>) -> Result<Self, ColumnError> {
        let len = reader.unsigned()?;
        reader.text(len)
    }
}

/// One value or null, `count` times.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Run<T> {
    pub(super) value: Option<T>,
    pub(super) count: u64,
}

/// The kind of segment that was read last.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Segment {
    Start,
    Nulls,
    Run,
    Literal,
}

/// Reads a run-length encoded column, run by run or value by value.
#[derive(Clone, Debug)]
pub(super) struct Rle<'a, T> {
    reader: Reader<'a>,
    previous: Segment,
    /// The previous value, unless it was null.
    last: Option<T>,
    /// The number of values remaining in the current literal.
    literal: u64,
    /// The remainder of the run that [`Rle::next_value`] is reading.
    current: Run<T>,
}

impl<'a, T: Item<'a>> Rle<'a, T> {
    pub(super) const fn new(bytes: &'a [u8]) -> Self {
        let current = Run { value: None, count: 0 };
        let reader = Reader::new(bytes);
        Self { reader, previous: Segment::Start, last: None, literal: 0, current }
    }

    /// Returns the next run, or one value of a literal; `None` at the end.
    pub(super) fn next_run(&mut self) -> Result<Option<Run<T>>, ColumnError> {
        if self.literal == 0 {
            if self.reader.is_empty() {
                return Ok(None);
            }
            let count = self.reader.signed()?;
            if count == 0 {
                return self.nulls().map(Some);
            }
            if count > 0 {
                return self.repeated(count.unsigned_abs()).map(Some);
            }
            if self.previous == Segment::Literal {
                return Err(ColumnError::Runs);
            }
            self.previous = Segment::Literal;
            self.literal = count.unsigned_abs();
        }
        self.literal -= 1;
        let value = self.value()?;
        Ok(Some(Run { value: Some(value), count: 1 }))
    }

    fn nulls(&mut self) -> Result<Run<T>, ColumnError> {
        let count = self.reader.unsigned()?;
        if count == 0 || self.previous == Segment::Nulls {
            return Err(ColumnError::Runs);
        }
        self.previous = Segment::Nulls;
        self.last = None;
        Ok(Run { value: None, count })
    }

    fn repeated(&mut self, count: u64) -> Result<Run<T>, ColumnError> {
        if count < 2 {
            return Err(ColumnError::Runs);
        }
        self.previous = Segment::Run;
        let value = self.value()?;
        Ok(Run { value: Some(value), count })
    }

    fn value(&mut self) -> Result<T, ColumnError> {
        let value = T::read(&mut self.reader)?;
        if self.last == Some(value) {
            return Err(ColumnError::Runs);
        }
        self.last = Some(value);
        Ok(value)
    }

    /// Returns the next value or null. Past the end it keeps returning null, because an all-null
    /// column is omitted. The caller has already checked the number of values.
    pub(super) fn next_value(&mut self) -> Result<Option<T>, ColumnError> {
        if self.current.count == 0 {
            match self.next_run()? {
                Some(run) => self.current = run,
                None => return Ok(None),
            }
        }
        self.current.count -= 1;
        Ok(self.current.value)
    }
}

/// A running sum of deltas that rejects values outside the range of operation numbers.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Sum {
    value: i64,
}

impl Sum {
    /// Adds `delta` `count` times. The sums are monotonic, so only the first and last are checked.
    pub(super) fn add(&mut self, delta: i64, count: u64) -> Result<u32, ColumnError> {
        let first = self.value.checked_add(delta).ok_or(ColumnError::Range)?;
        u32::try_from(first).map_err(|_| ColumnError::Range)?;
        let count = i64::try_from(count).map_err(|_| ColumnError::Range)?;
        let all = delta.checked_mul(count).ok_or(ColumnError::Range)?;
        self.value = self.value.checked_add(all).ok_or(ColumnError::Range)?;
        u32::try_from(self.value).map_err(|_| ColumnError::Range)
    }
}

/// Reads a delta column value by value.
#[derive(Clone, Debug)]
pub(super) struct Delta<'a> {
    rle: Rle<'a, i64>,
    sum: Sum,
}

impl<'a> Delta<'a> {
    pub(super) const fn new(bytes: &'a [u8]) -> Self {
        Self { rle: Rle::new(bytes), sum: Sum { value: 0 } }
    }

    /// As [`Rle::next_value`].
    pub(super) fn next_value(&mut self) -> Result<Option<u32>, ColumnError> {
        self.rle.next_value()?.map(|delta| self.sum.add(delta, 1)).transpose()
    }
}

/// Reads a boolean column, run by run or value by value.
#[derive(Clone, Debug)]
pub(super) struct Booleans<'a> {
    reader: Reader<'a>,
    /// The value of the next run; `None` before the first.
    next: Option<bool>,
    current: Run<bool>,
}

impl<'a> Booleans<'a> {
    pub(super) const fn new(bytes: &'a [u8]) -> Self {
        let current = Run { value: None, count: 0 };
        Self { reader: Reader::new(bytes), next: None, current }
    }

    /// Returns the next run. The first run holds `false` values and may be empty.
    pub(super) fn next_run(&mut self) -> Result<Option<(bool, u64)>, ColumnError> {
        if self.reader.is_empty() {
            return Ok(None);
        }
        let count = self.reader.unsigned()?;
        if count == 0 && self.next.is_some() {
            return Err(ColumnError::Runs);
        }
        let value = self.next.unwrap_or(false);
        self.next = Some(!value);
        Ok(Some((value, count)))
    }

    /// Returns the next value. Yields false indefinitely at the end, like [`Rle::next_value`].
    pub(super) fn next_value(&mut self) -> Result<bool, ColumnError> {
        while self.current.count == 0 {
            match self.next_run()? {
                Some((value, count)) => self.current = Run { value: Some(value), count },
                None => return Ok(false),
            }
        }
        self.current.count -= 1;
        Ok(self.current.value == Some(true))
    }
}

#[cfg(test)]
mod tests;
