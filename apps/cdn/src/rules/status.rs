//! The `Cache-Status` header, which reports how a request was handled (RFC 9211).

use std::fmt;

use http::{HeaderName, StatusCode};

pub(crate) const CACHE_STATUS: HeaderName = HeaderName::from_static("cache-status");

/// The reason why a request was forwarded to the origin.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Forwarded {
    /// No response is stored for the URL.
    Missing,
    /// No stored variant matches the request.
    Varies,
    /// The stored response needed revalidation.
    Stale,
    /// The method can't be served from a cache.
    Method,
    /// The cache was bypassed, because the last response for the URL was uncacheable.
    Bypass,
}

/// The cache's handling of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[doc(alias = "Told")]
pub enum CacheStatus {
    /// The request was served from a stored response.
    Hit {
        /// Seconds of freshness left; negative if the response is stale.
        left: i64,
        /// Whether the response was served because the origin failed.
        is_stand_in: bool,
    },
    /// The request was forwarded to the origin.
    Forwarded {
        /// The reason for forwarding.
        why: Forwarded,
        /// The origin's status code, if it responded.
        status: Option<StatusCode>,
        /// Whether the response was stored.
        is_stored: bool,
    },
    /// The request waited for the response to another request.
    Collapsed,
}

impl CacheStatus {
    /// Whether the request was a cache hit.
    pub const fn is_hit(&self) -> bool {
        matches!(self, Self::Hit { .. })
    }
}

impl fmt::Display for CacheStatus {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("aether")?;
        match self {
            Self::Hit { left, is_stand_in } => {
                write!(f, "; hit; ttl={left}")?;
                if *is_stand_in { f.write_str("; detail=origin-failed") } else { Ok(()) }
            }
            Self::Collapsed => f.write_str("; fwd=uri-miss; collapsed"),
            Self::Forwarded { why, status, is_stored } => {
                let why = match why {
                    Forwarded::Missing => "uri-miss",
                    Forwarded::Varies => "vary-miss",
                    Forwarded::Stale => "stale",
                    Forwarded::Method => "method",
                    Forwarded::Bypass => "bypass",
                };
                write!(f, "; fwd={why}")?;
                if let Some(status) = status {
                    write!(f, "; fwd-status={}", status.as_u16())?;
                }
                if *is_stored { f.write_str("; stored") } else { Ok(()) }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_says_what_the_specification_knows() {
        let hit = CacheStatus::Hit { left: -3, is_stand_in: true };
        assert_eq!(hit.to_string(), "aether; hit; ttl=-3; detail=origin-failed");
        let status = Some(StatusCode::OK);
        let miss = CacheStatus::Forwarded { why: Forwarded::Varies, status, is_stored: true };
        assert_eq!(miss.to_string(), "aether; fwd=vary-miss; fwd-status=200; stored");
    }
}
