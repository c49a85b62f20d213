//! Header fields: lists, dates and hop-by-hop headers.

use std::time::{Duration, SystemTime};

use http::{HeaderMap, HeaderName, header};

/// Returns the members of a list header, across all its lines. Splits at unquoted commas, trims
/// whitespace and skips empty members (RFC 9110, section 5.6.1).
pub fn members<'a>(fields: &'a HeaderMap, name: &HeaderName) -> impl Iterator<Item = &'a [u8]> {
    fields.get_all(name).into_iter().flat_map(|line| split(line.as_bytes()))
}

/// Returns the list members of one header line.
pub fn split(line: &[u8]) -> impl Iterator<Item = &[u8]> {
    let mut is_quoted = false;
    let mut is_escaped = false;
    let parts = line.split(move |byte| {
        let is_literal = std::mem::take(&mut is_escaped);
        match byte {
            b'\\' if is_quoted => is_escaped = !is_literal,
            b'"' if !is_literal => is_quoted = !is_quoted,
            _ => {}
        }
        *byte == b',' && !is_quoted
    });
    parts.map(<[u8]>::trim_ascii).filter(|part| !part.is_empty())
}

/// Parses a date in any of HTTP's three formats. Returns `None` if the header is absent, repeated
/// or invalid.
pub fn date(fields: &HeaderMap, name: &HeaderName) -> Option<SystemTime> {
    let mut lines = fields.get_all(name).into_iter();
    let line = lines.next()?;
    let others = lines.next();
    let text = line.to_str().ok().filter(|_| others.is_none())?;
    httpdate::parse_http_date(text.trim()).ok().or_else(|| parse_leniently(text.trim()))
}

/// Reads `Retry-After`, which is seconds or a date (RFC 9110, section 10.2.3). Returns `None` if
/// the header is absent, invalid or in the past.
pub fn retry_after(fields: &HeaderMap, now: SystemTime) -> Option<Duration> {
    let text = fields.get(header::RETRY_AFTER)?.to_str().ok()?;
    let until = || httpdate::parse_http_date(text).ok()?.duration_since(now).ok();
    text.parse().map(Duration::from_secs).ok().or_else(until)
}

/// Parses a date, ignoring letter case and an incorrect weekday (RFC 9111, section 4.2).
fn parse_leniently(text: &str) -> Option<SystemTime> {
    const DAYS: [&str; 7] =
        ["Monday", "Tuesday", "Wednesday", "Thursday", "Friday", "Saturday", "Sunday"];
    let (weekday, rest) = text.split_at(text.find([',', ' '])?);
    let mut is_inner = false;
    let capitalize = |letter: char| match std::mem::replace(&mut is_inner, letter.is_alphabetic()) {
        true => letter.to_ascii_lowercase(),
        false => letter.to_ascii_uppercase(),
    };
    let rest = rest.chars().map(capitalize).collect::<String>().replace("Gmt", "GMT");
    let days = DAYS.iter().map(|day| if weekday.len() == 3 { &day[..3] } else { day });
    days.into_iter().find_map(|day| httpdate::parse_http_date(&format!("{day}{rest}")).ok())
}

/// Removes hop-by-hop headers, which are neither forwarded nor stored (RFC 9110, section 7.6.1):
/// those listed in `Connection`, and the well-known ones.
pub fn remove_hops(fields: &mut HeaderMap) {
    static KNOWN: [HeaderName; 9] = [
        header::CONNECTION,
        header::PROXY_AUTHENTICATE,
        header::PROXY_AUTHORIZATION,
        header::TE,
        header::TRANSFER_ENCODING,
        header::UPGRADE,
        HeaderName::from_static("keep-alive"),
        HeaderName::from_static("proxy-authentication-info"),
        HeaderName::from_static("proxy-connection"),
    ];
    // Most requests have none, and comparing names is cheaper than hashing them.
    if !fields.keys().any(|name| KNOWN.contains(name)) {
        return;
    }
    let listed = members(fields, &header::CONNECTION).map(HeaderName::from_bytes);
    let listed: Vec<HeaderName> = listed.filter_map(Result::ok).collect();
    for name in listed.iter().chain(&KNOWN) {
        fields.remove(name);
    }
}

/// Whether a response's media type gains from compression.
pub(crate) fn is_compressible(fields: &HeaderMap) -> bool {
    let kind = fields.get(header::CONTENT_TYPE).and_then(|kind| kind.to_str().ok());
    let kind = kind.and_then(|kind| kind.split(';').next()).unwrap_or_default().trim();
    let endings = ["json", "xml", "javascript", "/wasm", "/ttf", "/otf", "icon"];
    kind.starts_with("text/") && kind != "text/event-stream"
        || endings.iter().any(|ending| kind.ends_with(ending))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rules::fields_of as fields;

    #[test]
    fn a_comma_in_quotes_parts_nothing() {
        let of = |line: &'static str| -> Vec<String> {
            split(line.as_bytes()).map(|it| String::from_utf8(it.to_vec()).unwrap()).collect()
        };
        assert_eq!(of(r#" a ,, b="1, 2" ,c"#), ["a", r#"b="1, 2""#, "c"]);
        assert_eq!(of(r#"a="\",b\\",c"#), [r#"a="\",b\\""#, "c"]);
        assert_eq!(of(" , "), [""; 0]);
    }

    #[test]
    fn what_is_for_one_connection_goes() {
        let mut all = fields(&[
            ("connection", "a, Keep-Alive"),
            ("a", "1"),
            ("b", "2"),
            ("keep-alive", "x"),
            ("upgrade", "h2c"),
        ]);
        remove_hops(&mut all);
        assert_eq!(all, fields(&[("b", "2")]));
    }

    #[test]
    fn a_date_may_have_any_case_and_weekday_but_no_other_form() {
        let of = |text| date(&fields(&[("date", text)]), &header::DATE);
        let right = of("Mon, 08 Aug 2050 02:01:18 GMT");
        assert!(right.is_some());
        for same in [
            "MON, 08 AUG 2050 02:01:18 gMT",
            "Thu Aug  8 02:01:18 2050",
            "monday, 08-aug-50 02:01:18 gmt",
        ] {
            assert_eq!(of(same), right, "{same}");
        }
        for wrong in ["Mon, 08 Aug 2050 02:01:18 UTC", "Mon 08 Aug 2050 02:01:18 GMT", ","] {
            assert_eq!(of(wrong), None, "{wrong}");
        }
    }

    #[test]
    fn a_date_stands_alone() {
        let one = ("date", "Sun, 06 Nov 1994 08:49:37 GMT");
        assert!(date(&fields(&[one]), &header::DATE).is_some());
        assert_eq!(date(&fields(&[one, one]), &header::DATE), None);
        assert_eq!(date(&fields(&[("date", "0")]), &header::DATE), None);
    }

    #[test]
    fn retry_after_is_seconds_or_a_date() {
        let now = SystemTime::UNIX_EPOCH + Duration::from_secs(20);
        let wait = |text| retry_after(&fields(&[("retry-after", text)]), now);
        assert_eq!(wait("7"), Some(Duration::from_secs(7)));
        assert_eq!(wait("Thu, 01 Jan 1970 00:01:00 GMT"), Some(Duration::from_secs(40)));
        assert_eq!(wait("Thu, 01 Jan 1970 00:00:10 GMT"), None);
        assert_eq!(wait("soon"), None);
    }
}
