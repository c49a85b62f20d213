//! The HTTP status of each error of `aether-queue`.

use aether_queue::{Error, Kind};
use axum::http::StatusCode;

use crate::problem::Problem;

impl From<Error> for Problem {
    fn from(error: Error) -> Self {
        let status = match &error {
            Error::NotFound(Kind::Task, _) => {
                let hint = "finished tasks are deleted after their queue's retention period";
                return Self::new(StatusCode::NOT_FOUND, format!("{error}; {hint}"));
            }
            Error::NotFound(..) => StatusCode::NOT_FOUND,
            Error::Exists(..) | Error::Stale(_) => StatusCode::CONFLICT,
            Error::Full(_) | Error::Busy => StatusCode::SERVICE_UNAVAILABLE,
            Error::NoSpace => StatusCode::INSUFFICIENT_STORAGE,
            Error::Unavailable(_) => StatusCode::GATEWAY_TIMEOUT,
            _ => StatusCode::UNPROCESSABLE_ENTITY,
        };
        Self::new(status, error)
    }
}
