//! The `Range` header (RFC 9110, section 14).

use std::ops::Range;

/// Returns the bytes that a `Range` header selects from a body of `len` bytes. The range is empty
/// if it can't be satisfied. Returns `None` for a header that is to be ignored: a malformed one, or
/// one with several ranges or another unit.
pub fn byte_range(header: &[u8], len: u64) -> Option<Range<u64>> {
    let (unit, spec) = str::from_utf8(header).ok()?.trim().split_once('=')?;
    let (first, last) = spec.trim().split_once('-')?;
    if !unit.eq_ignore_ascii_case("bytes") {
        return None;
    }
    match (first, last) {
        ("", suffix) => Some(len.saturating_sub(number(suffix)?)..len),
        (first, "") => Some(number(first)?..len),
        (first, last) => {
            let first = number(first)?;
            let last = number(last)?;
            (first <= last).then(|| first..last.saturating_add(1).min(len))
        }
    }
}

fn number(digits: &str) -> Option<u64> {
    let is_number = !digits.is_empty() && digits.bytes().all(|byte| byte.is_ascii_digit());
    is_number.then(|| digits.parse().unwrap_or(u64::MAX))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_range_is_cut_to_the_body_or_empty_or_ignored() {
        let parse = |text: &str| byte_range(text.as_bytes(), 10);
        for (text, range) in [
            ("bytes=0-1", 0..2),
            ("bytes=8-", 8..10),
            ("Bytes=8-99999999999999999999", 8..10),
            ("bytes=-3", 7..10),
            ("bytes=-30", 0..10),
        ] {
            assert_eq!(parse(text), Some(range), "{text}");
        }
        for text in ["bytes=10-", "bytes=20-30", "bytes=-0"] {
            assert!(parse(text).unwrap().is_empty(), "{text}");
        }
        for text in ["bytes=0-1,3-4", "lines=1-2", "bytes=5-2", "bytes=", "bytes=+1-2", "bytes=a-"]
        {
            assert_eq!(parse(text), None, "{text}");
        }
    }
}
