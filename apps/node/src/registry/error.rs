//! Errors of registry commands.

use super::{Entry, MAX_BYTES, MAX_NAME, MAX_VALUE};
use aether_consensus::proto::ballots::BallotError;

/// The reason a command was rejected without effect.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Refused {
    #[error("a name has 1 to {MAX_NAME} bytes, not {len}")]
    Name { len: usize },
    #[error("a value has at most {MAX_VALUE} bytes of JSON, not {len}")]
    Value { len: usize },
    #[error("the value is no JSON")]
    Json,
    #[error("the registry has at most {MAX_BYTES} bytes of names and values: remove some first")]
    Full,
    #[error("{}", differs(.found.as_ref()))]
    Differs { found: Option<Entry> },
    #[error("{found} is no integer from -2^63 to 2^63-1, so nothing can be added to it")]
    NoInteger { found: String },
    #[error("{found} and {add} are together beyond 64 bits")]
    Overflow { found: i64, add: i64 },
    #[error("the registry is still being restored: try again later")]
    Restoring,
    #[error("it isn't the part that is to be restored next")]
    Part,
    #[error(transparent)]
    Ballot(#[from] BallotError),
}

fn differs(found: Option<&Entry>) -> String {
    match found {
        None => "nothing is there, which isn't what was expected".to_owned(),
        Some(Entry { version, value, .. }) => {
            format!("{value} is there, of version {version}, which isn't what was expected")
        }
    }
}
