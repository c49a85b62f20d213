//! The messages of read barriers.

use aether_core::wire::{Reader, WireError, Writer};

/// A message between two members, sent over an authenticated link.
///
/// It is a byte from 1 to 4, for the variants in order, and then each field in 8 bytes, big endian.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Message {
    /// Asks a validator how far it has voted.
    Ask {
        /// The sender's round.
        round: u64,
    },
    /// The reply to [`Ask`](Self::Ask).
    Voted {
        /// The round of the question.
        round: u64,
        /// The sender has voted to finalize no block above this height.
        height: u64,
    },
    /// Asks a member to pass a barrier for the sender.
    Delegate {
        /// The sender's round.
        round: u64,
    },
    /// The reply to [`Delegate`](Self::Delegate).
    Passed {
        /// The round of the question.
        round: u64,
        /// The sender's height after the barrier.
        height: u64,
    },
}

impl Message {
    /// Returns the encoding described above.
    pub fn encode(&self) -> Vec<u8> {
        let mut writer = Writer::default();
        match *self {
            Self::Ask { round } => writer.u8(1).u64(round),
            Self::Voted { round, height } => writer.u8(2).u64(round).u64(height),
            Self::Delegate { round } => writer.u8(3).u64(round),
            Self::Passed { round, height } => writer.u8(4).u64(round).u64(height),
        };
        writer.finish()
    }

    /// Decodes the output of [`encode`](Self::encode). Returns `None` for a later release's kind.
    ///
    /// # Errors
    /// The input is truncated or has trailing bytes.
    pub fn decode(bytes: &[u8]) -> Result<Option<Self>, WireError> {
        let mut reader = Reader::new(bytes);
        let message = match reader.u8()? {
            1 => Self::Ask { round: reader.u64()? },
            2 => Self::Voted { round: reader.u64()?, height: reader.u64()? },
            3 => Self::Delegate { round: reader.u64()? },
            4 => Self::Passed { round: reader.u64()?, height: reader.u64()? },
            _ => return Ok(None),
        };
        reader.end()?;
        Ok(Some(message))
    }
}
