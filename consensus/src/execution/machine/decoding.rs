//! Telling a row that doesn't decode from one that is missing.

use std::sync::atomic::{AtomicU64, Ordering};

use serde::de::DeserializeOwned;

/// A row that exists, but is not of the type that was asked for. The message may differ between
/// builds, so never store it in a row.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "row \"{}\" does not decode as {expected}: {reason}; read it as the type that wrote it, or \
     give new fields a default",
    .key.escape_ascii()
)]
pub struct RowError {
    key: Vec<u8>,
    expected: &'static str,
    reason: String,
}

impl RowError {
    /// Returns the row's key.
    pub fn key(&self) -> &[u8] {
        &self.key
    }
}

/// Decodes the value of a row that [`State::write`](crate::State::write) has stored.
///
/// # Errors
/// The value is not a `T`.
pub fn decode_row<T: DeserializeOwned>(key: &[u8], value: &[u8]) -> Result<T, RowError> {
    ciborium::from_reader(value).map_err(|error| {
        let reason = match error {
            ciborium::de::Error::Semantic(_, reason) => reason,
            _ => "invalid CBOR".to_owned(),
        };
        RowError { key: key.to_vec(), expected: std::any::type_name::<T>(), reason }
    })
}

/// Takes an error for a missing row, which stored blocks may rely on. Logs it, ever more rarely.
pub(super) fn or_missing<T>(read: Result<Option<T>, RowError>) -> Option<T> {
    static COUNT: AtomicU64 = AtomicU64::new(1);
    read.unwrap_or_else(|error| {
        let count = COUNT.fetch_add(1, Ordering::Relaxed);
        if count.is_power_of_two() {
            tracing::error!(%error, count, "`read` took a row for missing: use `try_read`");
        }
        None
    })
}
