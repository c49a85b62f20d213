//! How events are grouped by time.

use std::{fmt, time::Duration};

use aether_tables::time::Period;
use humantime::format_duration;
use minicbor::{Decode, Encode};

use crate::error::{Error, require};

/// The maximum number of sliding windows that contain one event.
const MAX_OVERLAP: u128 = 3600;
pub(super) const MAX_DURATION: Duration = Duration::from_secs(3660 * 24 * 3600);

/// How events are grouped by time. A window includes its start, but not its end.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
#[non_exhaustive]
#[rustfmt::skip]
pub enum Window {
    /// Windows of this length, one after the other since 1970 in UTC. With a time zone, they go
    /// by its clocks, from a midnight before a Monday.
    #[n(0)] Tumbling(#[n(0)] Duration),
    /// Windows that overlap.
    #[n(1)] Sliding {
        /// The length of a window: a multiple of `every`.
        #[n(0)] length: Duration,
        /// The time between the starts of two windows.
        #[n(1)] every: Duration,
    },
    /// A key's window ends when it has had no event for this long.
    #[n(2)] Session(#[n(0)] Duration),
    /// The days, weeks or months of the calendar, in the time zone or in UTC.
    #[n(3)] Calendar(#[cbor(n(0), with = "by_name")] Period),
}

impl Window {
    /// Returns the length, or a session's gap. The periods of the calendar have none.
    pub(super) const fn length(self) -> Duration {
        match self {
            Self::Tumbling(length) | Self::Sliding { length, .. } | Self::Session(length) => length,
            Self::Calendar(_) => Duration::ZERO,
        }
    }

    pub(super) const fn every(self) -> Duration {
        if let Self::Sliding { every, .. } = self { every } else { self.length() }
    }

    pub(super) fn check(self) -> Result<(), Error> {
        if let Self::Calendar(_) = self {
            return Ok(());
        }
        let is_valid = |time: Duration| {
            !time.is_zero() && time <= MAX_DURATION && time.as_nanos().is_multiple_of(1_000_000)
        };
        require(is_valid(self.length()) && is_valid(self.every()), || {
            format!("invalid {self}: use whole milliseconds, from 1ms to 10 years")
        })?;
        let length = self.length().as_millis();
        let every = self.every().as_millis();
        require(length.is_multiple_of(every) && length / every <= MAX_OVERLAP, || {
            format!("invalid {self}: --window must be 1 to {MAX_OVERLAP} whole times --every")
        })
    }
}

impl fmt::Display for Window {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let length = format_duration(self.length());
        let every = format_duration(self.every());
        match self {
            Self::Tumbling(_) => write!(f, "windows of {length}"),
            Self::Sliding { .. } => write!(f, "windows of {length} every {every}"),
            Self::Session(_) => write!(f, "sessions with a gap of {length}"),
            Self::Calendar(period) => write!(f, "a window for each {period}"),
        }
    }
}

/// Encodes a period as its name.
mod by_name {
    use minicbor::{
        Decoder, Encoder,
        decode::Error,
        encode::{Error as EncodeError, Write},
    };

    use super::Period;

    pub(super) fn encode<C, W: Write>(
        period: &Period,
        encoder: &mut Encoder<W>,
        _: &mut C,
    ) -> Result<(), EncodeError<W::Error>> {
        encoder.str(&period.to_string())?.ok()
    }

    pub(super) fn decode<C>(decoder: &mut Decoder<'_>, _: &mut C) -> Result<Period, Error> {
        decoder.str()?.parse().map_err(Error::message)
    }
}
