//! Requests for a range of bytes (RFC 9110, section 14).

use aether_listener::http::byte_range;
use axum::http::{HeaderMap, header};

/// Returns the offsets of the requested bytes of a body with this entity tag and size. Returns
/// `None` if the whole body is to be sent, as when `If-Range` names another tag.
pub fn requested_range(headers: &HeaderMap, tag: &str, size: u64) -> Option<(u64, u64)> {
    let range = byte_range(headers.get(header::RANGE)?.as_bytes(), size)?;
    let is_current = headers.get(header::IF_RANGE).is_none_or(|of| of == tag);
    is_current.then_some((range.start, range.end))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn if_range_must_name_the_current_tag() {
        let range = |of: Option<&str>| {
            let mut headers = HeaderMap::new();
            headers.insert(header::RANGE, "bytes=1-2".parse().unwrap());
            if let Some(of) = of {
                headers.insert(header::IF_RANGE, of.parse().unwrap());
            }
            requested_range(&headers, "\"a\"", 10).is_some()
        };
        assert!(range(None) && range(Some("\"a\"")));
        assert!(!range(Some("\"b\"")) && !range(Some("Sat, 29 Oct 1994 19:43:31 GMT")));
    }
}
