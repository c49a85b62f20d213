//! Errors of registry commands.

use aether_consensus::proto::ballots::BallotError;

use crate::machine::{Entry, MAX_BYTES, MAX_NAME, MAX_VALUE};

/// The reason a command was rejected without effect.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Refused {
    /// The name is empty or too long.
    #[error("invalid name: {len} bytes, expected 1 to {MAX_NAME}")]
    Name {
        /// Its length in bytes.
        len: usize,
    },
    /// The value is too long.
    #[error("value too large: {len} bytes of JSON, the limit is {MAX_VALUE}")]
    Value {
        /// Its length in bytes.
        len: usize,
    },
    /// The value is not JSON.
    #[error("the value is not valid JSON")]
    Json,
    /// The registry would exceed [`MAX_BYTES`].
    #[error("the registry is full (limit: {MAX_BYTES} bytes of names and values): remove entries")]
    Full,
    /// A swap's condition is not met.
    #[error("{}", differs(.found.as_ref()))]
    Differs {
        /// The current entry, if there is one.
        found: Option<Entry>,
    },
    /// The value to add to is not an integer.
    #[error("cannot add to {found}: not an integer from -2^63 to 2^63-1")]
    NoInteger {
        /// The current value.
        found: String,
    },
    /// The sum doesn't fit in 64 bits.
    #[error("adding {add} to {found} overflows a 64-bit integer")]
    Overflow {
        /// The current value.
        found: i64,
        /// The amount.
        add: i64,
    },
    /// The initial state is not complete yet.
    #[error("the registry is still being restored: try again later")]
    Restoring,
    /// The registry expects another part of its archive, or none.
    #[error("unexpected snapshot part: not the next part to restore")]
    Part,
    /// The ballot was not counted.
    #[error(transparent)]
    Ballot(#[from] BallotError),
}

fn differs(found: Option<&Entry>) -> String {
    match found {
        None => "swap condition not met: the entry does not exist".to_owned(),
        Some(Entry { version, value, .. }) => {
            format!("swap condition not met: found {value} at version {version}")
        }
    }
}
