//! Requests for a range of bytes (RFC 9110, section 14).

use axum::http::{HeaderMap, header};

/// Returns the `Range` header, unless `If-Range` doesn't match (RFC 9110, section 13.1.5).
pub fn requested_range<'a>(headers: &'a HeaderMap, tag: &str) -> Option<&'a str> {
    let of = headers.get(header::IF_RANGE);
    let range = headers.get(header::RANGE)?.to_str().ok()?;
    of.is_none_or(|of| of.as_bytes() == tag.as_bytes()).then_some(range)
}

/// Parses a single byte range into offsets; `None` for other ranges, which may be ignored.
pub fn parse_range(text: &str, size: u64) -> Option<(u64, u64)> {
    let (unit, range) = text.split_once('=')?;
    let (first, last) = range.trim().split_once('-')?;
    if !unit.trim().eq_ignore_ascii_case("bytes") {
        return None;
    }
    if first.is_empty() {
        let suffix: u64 = last.parse().ok()?;
        return Some((size.saturating_sub(suffix), size));
    }
    let first = first.parse().ok()?;
    let last = if last.is_empty() { u64::MAX } else { last.parse().ok()? };
    (first <= last).then_some((first, last.saturating_add(1).min(size)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranges_are_those_of_http() {
        let parse = |text| parse_range(text, 100);
        assert_eq!(parse("bytes=0-9"), Some((0, 10)));
        assert_eq!(parse("Bytes=0-0"), Some((0, 1)));
        assert_eq!(parse("bytes=90-"), Some((90, 100)));
        assert_eq!(parse("bytes=90-500"), Some((90, 100)));
        assert_eq!(parse("bytes=-10"), Some((90, 100)));
        assert_eq!(parse("bytes=-500"), Some((0, 100)));
        assert_eq!(parse("bytes=-0"), Some((100, 100)));
        assert_eq!(parse("bytes=200-"), Some((200, 100)));
        for ignored in ["lines=1-2", "bytes=a-b", "bytes=1", "bytes=0-1,5-6", "bytes=9-5"] {
            assert_eq!(parse(ignored), None, "{ignored}");
        }
    }

    #[test]
    fn a_part_is_one_of_what_the_client_has() {
        let range = |of: Option<&str>| {
            let mut headers = HeaderMap::new();
            headers.insert(header::RANGE, "bytes=1-2".parse().unwrap());
            if let Some(of) = of {
                headers.insert(header::IF_RANGE, of.parse().unwrap());
            }
            requested_range(&headers, "\"a\"").is_some()
        };
        assert!(range(None) && range(Some("\"a\"")));
        assert!(!range(Some("\"b\"")) && !range(Some("Sat, 29 Oct 1994 19:43:31 GMT")));
    }
}
