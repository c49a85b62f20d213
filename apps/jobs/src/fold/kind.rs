//! The folds, and their names.

use std::{fmt, str::FromStr};

use minicbor::{Decode, Decoder, Encode, Encoder, decode, encode};

use super::{decimal::Decimal, number::Number};
use crate::error::Error;

/// The number of decimals of a percentile's share of the values: 0.9999 has four.
const SHARE_DECIMALS: i16 = 4;
const WHOLE: u32 = 10_000;

macro_rules! folds {
    ($($variant:ident)*) => {
        /// A summary of a key's values. All are exact.
        ///
        /// `Distinct` counts the different texts. `P95` is the 95th percentile, and `P99_9` the
        /// 99.9th. A percentile between two values is interpolated, as by SQL's `percentile_cont`.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        #[non_exhaustive]
        #[expect(missing_docs, reason = "the names are self-explanatory")]
        pub enum Fold {
            $($variant),*
        }

        impl Fold {
            /// A fold is encoded as its index here.
            pub(crate) const ALL: &[Self] = &[$(Self::$variant),*];
        }
    };
}

folds! {
    Count Sum Min Max Mean Distinct Median P99_9 P99_99
        P1  P2  P3  P4  P5  P6  P7  P8  P9  P10 P11 P12 P13 P14 P15 P16 P17 P18 P19
    P20 P21 P22 P23 P24 P25 P26 P27 P28 P29 P30 P31 P32 P33 P34 P35 P36 P37 P38 P39
    P40 P41 P42 P43 P44 P45 P46 P47 P48 P49 P50 P51 P52 P53 P54 P55 P56 P57 P58 P59
    P60 P61 P62 P63 P64 P65 P66 P67 P68 P69 P70 P71 P72 P73 P74 P75 P76 P77 P78 P79
    P80 P81 P82 P83 P84 P85 P86 P87 P88 P89 P90 P91 P92 P93 P94 P95 P96 P97 P98 P99
}

impl Fold {
    /// Whether programs of revision 0 lack it.
    pub(crate) const fn needs_revision_1(self) -> bool {
        self as u8 > Self::Mean as u8
    }

    pub(crate) const fn is_percentile(self) -> bool {
        self.share().is_some()
    }

    /// Returns the share of the values that are below a percentile, of [`WHOLE`].
    const fn share(self) -> Option<u32> {
        match self {
            Self::Count | Self::Sum | Self::Min | Self::Max | Self::Mean | Self::Distinct => None,
            Self::Median => Some(5000),
            Self::P99_9 => Some(9990),
            Self::P99_99 => Some(9999),
            _ => Some((self as u32 - Self::P1 as u32 + 1) * 100),
        }
    }

    /// Returns where a percentile is among `count` sorted values, if there are any.
    pub(crate) fn rank(self, count: u64) -> Option<Rank> {
        let place = u128::from(count.checked_sub(1)?) * u128::from(self.share()?);
        let low = (place / u128::from(WHOLE)) as u64;
        let weight = (place % u128::from(WHOLE)) as u32;
        Some(Rank { low, high: low + u64::from(weight > 0), weight })
    }
}

/// The indexes of the values below and above a percentile. They are equal if it is a value.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Rank {
    pub(crate) low: u64,
    pub(crate) high: u64,
    /// The weight of the higher value, of [`WHOLE`].
    weight: u32,
}

impl Rank {
    /// Returns the percentile from the values at the two indexes, without trailing zeros.
    pub(crate) fn between(self, low: Decimal, high: Decimal) -> Number {
        let mut sum = Number::from(low).times(WHOLE - self.weight, SHARE_DECIMALS);
        sum.add(&Number::from(high).times(self.weight, SHARE_DECIMALS));
        sum.trimmed()
    }
}

impl fmt::Display for Fold {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&format!("{self:?}").to_lowercase().replace('_', "."))
    }
}

impl FromStr for Fold {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self, Error> {
        let name = text.trim().to_lowercase();
        let name = if name == "avg" { "mean" } else { &name };
        Self::ALL.iter().copied().find(|fold| fold.to_string() == name).ok_or_else(|| {
            Error::Invalid(format!(
                "unknown fold {text:?}: use one of count, sum, min, max, mean, distinct, median, \
                 p1 to p99, p99.9, p99.99"
            ))
        })
    }
}

impl<C> Encode<C> for Fold {
    fn encode<W: encode::Write>(
        &self,
        encoder: &mut Encoder<W>,
        _: &mut C,
    ) -> Result<(), encode::Error<W::Error>> {
        encoder.u8(*self as u8)?.ok()
    }
}

impl<C> Decode<'_, C> for Fold {
    fn decode(decoder: &mut Decoder<'_>, _: &mut C) -> Result<Self, decode::Error> {
        let fold = Self::ALL.get(usize::from(decoder.u8()?));
        fold.copied().ok_or_else(|| decode::Error::message("unknown fold"))
    }
}
