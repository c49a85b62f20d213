//! Converts errors to etcd's status codes and messages. Clients match on the exact messages.

use aether_consensus::SubmitError;
use http::StatusCode;
use tonic::{Code, Status};

use crate::error::Error;

pub(super) fn etcd(code: Code, text: impl std::fmt::Display) -> Status {
    Status::new(code, format!("etcdserver: {text}"))
}

pub(super) fn no_leader() -> Status {
    etcd(Code::Unavailable, "no leader")
}

impl From<Error> for Status {
    fn from(error: Error) -> Self {
        let (code, text) = match &error {
            Error::EmptyKey => (Code::InvalidArgument, "key is not provided"),
            Error::TooLarge => (Code::InvalidArgument, "request is too large"),
            Error::TooManyOps => (Code::InvalidArgument, "too many operations in txn request"),
            Error::DuplicateKey => (Code::InvalidArgument, "duplicate key given in txn request"),
            Error::KeyNotFound => (Code::InvalidArgument, "key not found"),
            Error::Compacted { .. } => {
                (Code::OutOfRange, "mvcc: required revision has been compacted")
            }
            Error::FutureRevision => {
                (Code::OutOfRange, "mvcc: required revision is a future revision")
            }
            Error::NoSpace => (Code::ResourceExhausted, "mvcc: database space exceeded"),
            Error::LeaseNotFound => (Code::NotFound, "requested lease not found"),
            Error::LeaseExists => (Code::FailedPrecondition, "lease already exists"),
            Error::LongLease => (Code::OutOfRange, "too large lease TTL"),
            Error::Stale => return Self::unknown("election: not leader"),
            Error::Unrecorded | Error::Incomplete => return etcd(Code::FailedPrecondition, error),
            Error::LargeResponse | Error::Memory(_) => return etcd(Code::ResourceExhausted, error),
            Error::LongKey | Error::Invalid(_) | Error::ReusedId | Error::Type { .. } => {
                return etcd(Code::InvalidArgument, error);
            }
            Error::Moving | Error::Unavailable { .. } => return etcd(Code::Unavailable, error),
            Error::Group(cause) => match cause {
                SubmitError::Expired => (Code::Unavailable, "request timed out"),
                SubmitError::Busy => (Code::ResourceExhausted, "too many requests"),
                SubmitError::Closed | SubmitError::Removed => (Code::Unavailable, "server stopped"),
                SubmitError::Refused { .. } => return etcd(Code::FailedPrecondition, cause),
                SubmitError::Store(cause) => return etcd(Code::Unavailable, cause),
                _ => return etcd(Code::Unavailable, cause),
            },
        };
        etcd(code, text)
    }
}

/// Returns the HTTP status of an error, as gRPC gateways do.
pub(super) const fn http_status(code: Code) -> StatusCode {
    match code {
        Code::InvalidArgument | Code::OutOfRange | Code::FailedPrecondition => {
            StatusCode::BAD_REQUEST
        }
        Code::NotFound => StatusCode::NOT_FOUND,
        Code::PermissionDenied => StatusCode::FORBIDDEN,
        Code::ResourceExhausted => StatusCode::TOO_MANY_REQUESTS,
        Code::Unimplemented => StatusCode::NOT_IMPLEMENTED,
        Code::Unavailable => StatusCode::SERVICE_UNAVAILABLE,
        _ => StatusCode::INTERNAL_SERVER_ERROR,
    }
}
