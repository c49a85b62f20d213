//! JetStream API errors. Clients match on the error codes, and on some of the descriptions.

use serde::Serialize;

use crate::error::{Error, Kind, Rule};

#[derive(Clone, Debug, Serialize)]
pub(super) struct ApiError {
    code: u16,
    pub(super) err_code: u16,
    description: String,
}

impl ApiError {
    pub(super) const BAD_REQUEST: u16 = 10003;

    pub(super) fn new(code: u16, err_code: u16, description: impl ToString) -> Self {
        Self { code, err_code, description: description.to_string() }
    }

    pub(super) fn bad(description: impl ToString) -> Self {
        Self::new(400, Self::BAD_REQUEST, description)
    }

    pub(super) fn not_offered(what: &str) -> Self {
        Self::bad(format!("{what} is not supported by this server"))
    }

    pub(super) fn needs_writer(what: &str) -> Self {
        let text =
            format!("{what} needs the role writer, but the client's node has the role reader");
        Self::new(403, Self::BAD_REQUEST, text)
    }

    /// Replaces the description.
    pub(super) fn described(self, description: String) -> Self {
        Self { description, ..self }
    }

    /// Turns a generic bad request into `err_code`, the code for an invalid stream or consumer
    /// configuration. Other errors are unchanged.
    pub(super) fn in_settings(self, err_code: u16) -> Self {
        if self.err_code == Self::BAD_REQUEST { Self { code: 500, err_code, ..self } } else { self }
    }
}

/// Fails with status 400 unless `holds` is true.
pub(super) fn check(holds: bool, err_code: u16, description: &str) -> Result<(), ApiError> {
    if holds { Ok(()) } else { Err(ApiError::new(400, err_code, description)) }
}

impl From<Error> for ApiError {
    fn from(error: Error) -> Self {
        let (code, err_code) = match &error {
            Error::NotFound(Kind::Stream, _) => return Self::new(404, 10059, "stream not found"),
            Error::NotFound(Kind::Consumer, _) => {
                return Self::new(404, 10014, "consumer not found");
            }
            Error::NotFound(..) => return Self::new(404, 10037, "no message found"),
            Error::Exists(Kind::Stream, _) => {
                let text = "stream name already in use with a different configuration";
                return Self::new(400, 10058, text);
            }
            Error::Exists(..) => return Self::new(400, 10148, "consumer already exists"),
            Error::Stream(rule) => match rule {
                Rule::Overlap => (400, 10065),
                Rule::MaxMessages | Rule::MaxBytes | Rule::MaxPerSubject => (503, 10077),
                Rule::MaxMessageSize => (400, 10054),
                Rule::MaxConsumers => (400, 10026),
                Rule::Sealed => (400, 10109),
                Rule::DenyDelete => (500, 10057),
                Rule::DenyPurge => (500, 10110),
                Rule::DenyRollup => (500, 10111),
                Rule::DenyTtl => (400, 10166),
                Rule::WorkQueueAck => (400, 10098),
                Rule::WorkQueueStart => (400, 10101),
                Rule::WorkQueueOverlap => (400, 10100),
            },
            Error::WrongLastSequence(_) => (400, 10071),
            Error::WrongLastId(_) => (400, 10070),
            Error::Invalid(_) | Error::Stale(_) => (400, Self::BAD_REQUEST),
            Error::Full(_) => (503, 10077),
            Error::NoSpace => (500, 10047),
            Error::Busy => (429, 10167),
            Error::Unavailable(_) => (503, 10008),
        };
        Self::new(code, err_code, error)
    }
}
