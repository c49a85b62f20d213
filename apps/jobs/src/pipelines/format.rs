//! How events are written, if not as JSON.

use std::fmt;

use aether_tables::Hints;
use minicbor::{Decode, Encode};

/// The fields of [`EventFormat::AccessLog`], named as in an edge's JSON log.
pub(super) const ACCESS_LOG_FIELDS: [&str; 13] = [
    "time",
    "client",
    "user",
    "host",
    "method",
    "path",
    "protocol",
    "status",
    "bytes",
    "seconds",
    "referer",
    "user_agent",
    "cache_status",
];

/// How events are written, if not as JSON. Without windows, they are passed on as JSON.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[non_exhaustive]
#[rustfmt::skip]
pub enum EventFormat {
    /// The common or combined log of Apache, nginx and Aether's edges.
    #[n(0)] AccessLog,
    /// Each message is a table, whose rows are events. It has a header unless columns are given.
    #[n(1)] Csv(#[n(0)] Hints),
}

impl fmt::Display for EventFormat {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::AccessLog => "access-log",
            Self::Csv(_) => "csv",
        })
    }
}
