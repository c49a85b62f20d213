//! What a testbed reports.

use aether_ledger_client::{
    Address,
    internal::{ACCOUNTS, APP_ROWS},
};

use crate::host::Changes;

/// An error of a [`Testbed`](crate::Testbed).
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum TestbedError {
    /// The transaction was [refused](crate::Refused).
    #[error("{reason}")]
    Refused {
        /// The refusal's message.
        reason: String,
    },
    /// No block was made.
    #[error("no quorum: restart replicas, heal the cut, or install a program with these rules")]
    NoQuorum,
    /// A replica has executed a block differently than the first one that did, and has crashed.
    #[error(
        "replica {replica} diverged in block {height}, at {row}: results must not depend on hash \
         order, clocks or memory, and a new program must keep the old rules"
    )]
    Diverged {
        /// The block's height, or 0 for the initial rows.
        height: u64,
        /// The replica's number.
        replica: usize,
        /// A description of a row that differs.
        row: String,
    },
    /// A hook has failed. After `migrate`, replicas wait before the block for a corrected program.
    /// Otherwise the block is final without the hook's changes.
    #[error("`Application::{hook}` failed in block {height}: {reason}")]
    Hook {
        /// The block's height.
        height: u64,
        /// The hook's name.
        hook: &'static str,
        /// Its error.
        reason: String,
    },
}

/// Describes a row in which two executions differ: one of the application's, if there is one.
pub(super) fn difference(one: &Changes, other: &Changes) -> Option<String> {
    let differing = one.keys().chain(other.keys()).filter(|key| one.get(*key) != other.get(*key));
    let key = differing.min_by_key(|key| (!key.starts_with(&[APP_ROWS]), *key))?;
    Some(match (&key[..], key.last_chunk()) {
        ([APP_ROWS, own @ ..], _) => format!("the row \"{}\"", own.escape_ascii()),
        ([ACCOUNTS, ..], Some(bytes)) => format!("the account {}", Address::from_bytes(*bytes)),
        _ => format!("the ledger's own row \"{}\"", key.escape_ascii()),
    })
}
