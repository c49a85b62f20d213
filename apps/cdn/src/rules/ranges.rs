//! Range requests (RFC 9110, section 14).

use std::ops::Range;

use aether_listener::http::byte_range;
use http::{HeaderMap, StatusCode, header};

use super::conditions::is_same;

/// The part of a response that a request selects.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RequestedRange {
    /// The whole body.
    All,
    /// A byte range.
    Part(Range<u64>),
    /// Nothing: the requested range lies beyond the end.
    Nothing,
}

/// Returns the range that a request selects from a response with these headers and length. A
/// request with multiple ranges gets the whole body, since supporting them isn't worth the cost. So
/// does a request with an unknown range unit.
pub fn wanted(request: &HeaderMap, fields: &HeaderMap, len: u64) -> RequestedRange {
    let Some(range) = request.get(header::RANGE) else { return RequestedRange::All };
    if request.get(header::IF_RANGE).is_some_and(|wanted| !is_same(wanted, fields)) {
        return RequestedRange::All;
    }
    match byte_range(range.as_bytes(), len) {
        None => RequestedRange::All,
        Some(part) if part.is_empty() => RequestedRange::Nothing,
        Some(part) => RequestedRange::Part(part),
    }
}

/// Rewrites the headers of a full response of `len` bytes for the range that the request selects.
/// Returns the status, and the byte range to send.
pub(crate) fn select(
    request: &HeaderMap,
    fields: &mut HeaderMap,
    len: u64,
) -> (StatusCode, Range<u64>) {
    let (status, range, part) = match wanted(request, fields, len) {
        RequestedRange::All => return (StatusCode::OK, 0..len),
        RequestedRange::Part(part) => {
            (StatusCode::PARTIAL_CONTENT, format!("{}-{}", part.start, part.end - 1), part)
        }
        RequestedRange::Nothing => (StatusCode::RANGE_NOT_SATISFIABLE, "*".to_owned(), 0..0),
    };
    fields.insert(
        header::CONTENT_RANGE,
        format!("bytes {range}/{len}").parse().expect("a byte range is a valid header value"),
    );
    fields.insert(header::CONTENT_LENGTH, (part.end - part.start).into());
    (status, part)
}

/// Parses `Content-Range` into the byte range and the total length.
pub(crate) fn content_range(fields: &HeaderMap) -> Option<(Range<u64>, u64)> {
    let text = fields.get(header::CONTENT_RANGE)?.to_str().ok()?.strip_prefix("bytes ")?;
    let (part, len) = text.split_once('/')?;
    let (first, last) = part.split_once('-')?;
    let len = len.parse().ok()?;
    let (first, last): (u64, u64) = (first.parse().ok()?, last.parse().ok()?);
    (first <= last && last < len).then(|| (first..last + 1, len))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of(range: &'static str, if_range: Option<&'static str>) -> RequestedRange {
        let mut request = HeaderMap::new();
        let mut fields = HeaderMap::new();
        request.insert(header::RANGE, range.parse().unwrap());
        if let Some(tag) = if_range {
            request.insert(header::IF_RANGE, tag.parse().unwrap());
        }
        fields.insert(header::ETAG, "\"a\"".parse().unwrap());
        wanted(&request, &fields, 10)
    }

    #[test]
    fn a_request_selects_a_part_or_nothing_or_all() {
        assert_eq!(of("bytes=8-", None), RequestedRange::Part(8..10));
        assert_eq!(of("bytes=10-", None), RequestedRange::Nothing);
        assert_eq!(of("bytes=0-1,3-4", None), RequestedRange::All);
    }

    #[test]
    fn a_part_of_another_version_is_not_given() {
        assert_eq!(of("bytes=0-1", Some("\"a\"")), RequestedRange::Part(0..2));
        assert_eq!(of("bytes=0-1", Some("\"b\"")), RequestedRange::All);
    }
}
