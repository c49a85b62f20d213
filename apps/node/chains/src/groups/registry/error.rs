//! Errors of registry commands.

use aether_consensus::proto::ballots::BallotError;

use super::{Entry, MAX_BYTES, MAX_NAME, MAX_VALUE};

/// The reason a command was rejected without effect.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Refused {
    #[error("invalid name: {len} bytes, expected 1 to {MAX_NAME}")]
    Name { len: usize },
    #[error("value too large: {len} bytes of JSON, the limit is {MAX_VALUE}")]
    Value { len: usize },
    #[error("the value is not valid JSON")]
    Json,
    #[error("the registry is full (limit: {MAX_BYTES} bytes of names and values): remove entries")]
    Full,
    #[error("{}", differs(.found.as_ref()))]
    Differs { found: Option<Entry> },
    #[error("cannot add to {found}: not an integer from -2^63 to 2^63-1")]
    NoInteger { found: String },
    #[error("adding {add} to {found} overflows a 64-bit integer")]
    Overflow { found: i64, add: i64 },
    #[error("the registry is still being restored: try again later")]
    Restoring,
    #[error("unexpected snapshot part: not the next part to restore")]
    Part,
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
