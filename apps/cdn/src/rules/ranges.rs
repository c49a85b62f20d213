//! Range requests (RFC 9110, section 14).

use std::ops::Range;

use http::{HeaderMap, StatusCode, header};

use super::conditions::is_same;

/// The part of a response that a request selects.
#[derive(Clone, Debug, PartialEq, Eq)]
#[doc(alias = "Wanted")]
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
    parse(range.as_bytes(), len).unwrap_or(RequestedRange::All)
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

fn parse(range: &[u8], len: u64) -> Option<RequestedRange> {
    let text = std::str::from_utf8(range).ok()?.trim();
    let (unit, spec) = text.split_once('=')?;
    let (first, last) = spec.trim().split_once('-')?;
    if !unit.eq_ignore_ascii_case("bytes") {
        return None;
    }
    let number = |digits: &str| {
        let is_number = !digits.is_empty() && digits.bytes().all(|byte| byte.is_ascii_digit());
        is_number.then(|| digits.parse().unwrap_or(u64::MAX))
    };
    let (start, end) = match (first, last) {
        ("", last) => (len.saturating_sub(number(last)?), len),
        (first, "") => (number(first)?, len),
        (first, last) => {
            let first = number(first)?;
            let last = number(last)?;
            if last < first {
                return None;
            }
            (first, last.saturating_add(1).min(len))
        }
    };
    Some(if start < end { RequestedRange::Part(start..end) } else { RequestedRange::Nothing })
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
    fn a_part_ends_where_the_whole_does() {
        assert_eq!(of("bytes=0-1", None), RequestedRange::Part(0..2));
        assert_eq!(of("bytes=8-", None), RequestedRange::Part(8..10));
        assert_eq!(of("Bytes=8-99999999999999999999", None), RequestedRange::Part(8..10));
        assert_eq!(of("bytes=-3", None), RequestedRange::Part(7..10));
        assert_eq!(of("bytes=-30", None), RequestedRange::Part(0..10));
        assert_eq!(of("bytes=10-", None), RequestedRange::Nothing);
        assert_eq!(of("bytes=-0", None), RequestedRange::Nothing);
        for odd in ["bytes=0-1,3-4", "lines=1-2", "bytes=5-2", "bytes=", "bytes=+1-2", "bytes=a-"] {
            assert_eq!(of(odd, None), RequestedRange::All, "{odd}");
        }
    }

    #[test]
    fn a_part_of_another_version_is_not_given() {
        assert_eq!(of("bytes=0-1", Some("\"a\"")), RequestedRange::Part(0..2));
        assert_eq!(of("bytes=0-1", Some("\"b\"")), RequestedRange::All);
    }
}
