//! Conditional requests and `304 Not Modified` responses.

use http::{HeaderMap, HeaderName, HeaderValue, header};

use super::fields::{date, members, remove_hops};

/// Whether a request should get `304 Not Modified` (RFC 9110, section 13.2.2). `fields` are the
/// headers of the response that it would otherwise get.
pub fn is_unchanged(request: &HeaderMap, fields: &HeaderMap) -> bool {
    if request.contains_key(header::IF_NONE_MATCH) {
        let own = fields.get(header::ETAG).map(|tag| opaque(tag.as_bytes()));
        let is_own = |tag: &[u8]| tag == b"*" || own == Some(opaque(tag));
        return members(request, &header::IF_NONE_MATCH).any(is_own);
    }
    let Some(since) = date(request, &header::IF_MODIFIED_SINCE) else { return false };
    // RFC 9111, section 4.3.2.
    let changed = date(fields, &header::LAST_MODIFIED).or_else(|| date(fields, &header::DATE));
    changed.is_some_and(|changed| changed <= since)
}

/// Whether a request's `If-Match` or `If-Unmodified-Since` fails for a response with these headers
/// (RFC 9110, section 13.2.2).
pub(crate) fn has_changed(request: &HeaderMap, fields: &HeaderMap) -> bool {
    if request.contains_key(header::IF_MATCH) {
        let own = fields.get(header::ETAG).map(HeaderValue::as_bytes);
        let own = own.filter(|tag| !tag.starts_with(b"W/"));
        return !members(request, &header::IF_MATCH).any(|tag| tag == b"*" || own == Some(tag));
    }
    let since = date(request, &header::IF_UNMODIFIED_SINCE);
    since.is_some_and(|since| date(fields, &header::LAST_MODIFIED) > Some(since))
}

/// Strips the weakness indicator from an entity tag.
fn opaque(tag: &[u8]) -> &[u8] {
    tag.strip_prefix(b"W/").unwrap_or(tag)
}

/// The headers that make a request conditional.
pub const CONDITIONS: [HeaderName; 5] = [
    header::IF_NONE_MATCH,
    header::IF_MODIFIED_SINCE,
    header::IF_MATCH,
    header::IF_UNMODIFIED_SINCE,
    header::IF_RANGE,
];

/// Adds a stored response's validators to a request (RFC 9111, section 4.3.1).
pub fn ask(request: &mut HeaderMap, stored: &HeaderMap) {
    let known =
        [(header::IF_NONE_MATCH, header::ETAG), (header::IF_MODIFIED_SINCE, header::LAST_MODIFIED)];
    for (condition, validator) in known {
        if let Some(value) = stored.get(validator) {
            request.insert(condition, value.clone());
        }
    }
}

/// Updates stored headers from a 304 response, except those that describe the stored body (RFC
/// 9111, section 3.2).
pub fn freshen(stored: &mut HeaderMap, new: &HeaderMap) {
    let mut new = new.clone();
    remove_hops(&mut new);
    let of_bytes = [
        header::CONTENT_ENCODING,
        header::CONTENT_LENGTH,
        header::CONTENT_RANGE,
        header::ETAG,
        HeaderName::from_static("content-md5"),
        HeaderName::from_static("content-digest"),
    ];
    for name in of_bytes {
        new.remove(name);
    }
    // Drop the old `Age`: the age is computed from the 304 response.
    stored.remove(header::AGE);
    for name in new.keys() {
        stored.remove(name);
    }
    for (name, value) in &new {
        stored.append(name, value.clone());
    }
}

/// Removes the headers that don't belong in a 304 response (RFC 9110, section 15.4.5).
pub fn unchanged(fields: &mut HeaderMap) {
    let of_content = [
        header::CONTENT_LENGTH,
        header::CONTENT_TYPE,
        header::CONTENT_ENCODING,
        header::CONTENT_LANGUAGE,
        header::CONTENT_RANGE,
    ];
    for name in of_content {
        fields.remove(name);
    }
}

/// Whether an `If-Range` value matches the stored response (RFC 9110, section 13.1.5).
pub fn is_same(wanted: &HeaderValue, fields: &HeaderMap) -> bool {
    let is_weak = wanted.as_bytes().starts_with(b"W/");
    let is_tag = wanted.as_bytes().starts_with(b"\"") && fields.get(header::ETAG) == Some(wanted);
    !is_weak && (is_tag || fields.get(header::LAST_MODIFIED) == Some(wanted))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rules::fields_of as fields;

    const OLD: &str = "Sun, 06 Nov 1994 08:49:37 GMT";
    const NEW: &str = "Mon, 07 Nov 1994 08:49:37 GMT";

    #[test]
    fn a_tag_counts_before_a_date() {
        let stored = fields(&[("etag", "W/\"a\""), ("last-modified", NEW)]);
        let is = |lines| is_unchanged(&fields(lines), &stored);
        assert!(is(&[("if-none-match", "\"b\", \"a\"")]) && is(&[("if-none-match", "*")]));
        assert!(!is(&[("if-none-match", "\"b\""), ("if-modified-since", NEW)]));
        assert!(is(&[("if-modified-since", NEW)]) && !is(&[("if-modified-since", OLD)]));
        assert!(!is(&[]) && !is(&[("if-modified-since", "soon")]));
    }

    #[test]
    fn what_describes_the_bytes_stays_as_it_was() {
        let mut stored = fields(&[("a", "1"), ("b", "2"), ("etag", "\"a\""), ("age", "9")]);
        let new =
            fields(&[("a", "3"), ("a", "4"), ("etag", "\"b\""), ("connection", "c"), ("c", "5")]);
        freshen(&mut stored, &new);
        assert_eq!(stored, fields(&[("b", "2"), ("etag", "\"a\""), ("a", "3"), ("a", "4")]));
    }

    #[test]
    fn a_part_is_of_the_same_only_by_a_strong_validator() {
        let stored = fields(&[("etag", "\"a\""), ("last-modified", OLD)]);
        let is = |wanted: &'static str| is_same(&HeaderValue::from_static(wanted), &stored);
        assert!(is("\"a\"") && is(OLD));
        assert!(!is("W/\"a\"") && !is("\"b\"") && !is(NEW));
    }
}
