//! The HTTP status of each error of `aether-kv`.

use aether_consensus::SubmitError;
use aether_kv::{Error, RestoreError};
use axum::http::StatusCode;

use crate::{errors::error_chain, problem::Problem};

impl From<Error> for Problem {
    fn from(error: Error) -> Self {
        let status = match &error {
            Error::Group(SubmitError::Expired) => {
                let why = "timed out waiting for a majority of the store's voters, so the \
                           outcome is unknown: see `aether kv status`";
                return Self::new(StatusCode::GATEWAY_TIMEOUT, why);
            }
            Error::Memory(refusal) => return (*refusal).into(),
            Error::Group(SubmitError::Refused { reason }) => return Self::conflict(reason),
            Error::NoSpace => {
                let why = format!("{error}; for a store, see `aether kv status` and `kv quota`");
                return Self::new(StatusCode::INSUFFICIENT_STORAGE, why);
            }
            Error::Group(SubmitError::Store(_)) => StatusCode::INSUFFICIENT_STORAGE,
            Error::Unavailable { .. } => StatusCode::GATEWAY_TIMEOUT,
            Error::Group(_) => StatusCode::SERVICE_UNAVAILABLE,
            _ => StatusCode::BAD_REQUEST,
        };
        Self::new(status, error_chain(&error))
    }
}

impl From<RestoreError> for Problem {
    fn from(error: RestoreError) -> Self {
        match error {
            RestoreError::Open(error) => error.into(),
            RestoreError::Store(error) => error.into(),
            error => Self::new(StatusCode::UNPROCESSABLE_ENTITY, error_chain(&error)),
        }
    }
}
