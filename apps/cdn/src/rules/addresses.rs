//! URL normalization (RFC 3986, section 6.2.2).

use std::borrow::Cow;

/// Returns the normal form of a path and its query: `/café`, `/caf%c3%a9` and `/%63af%C3%A9` all
/// become `/caf%C3%A9`.
///
/// Delimiters stay distinct from their encodings: `/` isn't `%2F`, and `+` is neither `%2B` nor a
/// space.
pub fn normal(path: &str) -> Cow<'_, str> {
    if path.bytes().all(|byte| is_plain(byte) || is_delimiter(byte)) {
        return Cow::Borrowed(path);
    }
    let mut normal = String::with_capacity(path.len());
    let mut rest = path.as_bytes();
    while let Some((first, others)) = rest.split_first() {
        let encoded = others.first_chunk().filter(|_| *first == b'%').and_then(decode);
        let byte = encoded.unwrap_or(*first);
        if is_plain(byte) || encoded.is_none() && is_delimiter(byte) {
            normal.push(char::from(byte));
        } else {
            normal.push_str(&format!("%{byte:02X}"));
        }
        rest = if encoded.is_some() { &others[2..] } else { others };
    }
    Cow::Owned(normal)
}

/// Whether a character is never a delimiter, and so is equivalent to its encoding.
const fn is_plain(byte: u8) -> bool {
    byte.is_ascii_alphanumeric()
        || matches!(byte, b'-' | b'_' | b'~' | b'!' | b'$' | b'\'' | b'(' | b')' | b'*')
        || matches!(byte, b',' | b':' | b'@' | b'[' | b']')
}

/// Whether a character is a delimiter within a path or a query, or between the two. The dot counts
/// as one: `..` refers to the parent directory, but some servers don't recognize it when it is
/// percent-encoded.
const fn is_delimiter(byte: u8) -> bool {
    matches!(byte, b'.' | b'/' | b'?' | b'#' | b'&' | b'=' | b';' | b'+')
}

fn decode(digits: &[u8; 2]) -> Option<u8> {
    let digits = std::str::from_utf8(digits).ok()?;
    let is_number = digits.bytes().all(|digit| digit.is_ascii_hexdigit());
    u8::from_str_radix(digits, 16).ok().filter(|_| is_number)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn spellings_of_an_address_have_one_form() {
        let same = [
            (&["/café", "/caf%c3%a9", "/%63af%C3%A9"][..], "/caf%C3%A9"),
            (&["/a b", "/a%20b"], "/a%20b"),
            (&["/~a/(1).pdf", "/%7Ea/%281%29.pdf"], "/~a/(1).pdf"),
            (&["/100%", "/100%25"], "/100%25"),
            (&["/?a[]=ü", "/?a%5b%5d=%C3%BC"], "/?a[]=%C3%BC"),
            (&["/%+1", "/%25+1"], "/%25+1"),
        ];
        for (spellings, form) in same {
            for spelling in spellings {
                assert_eq!(normal(spelling), form, "{spelling}");
            }
            assert_eq!(normal(form), form, "it stays");
        }
    }

    #[test]
    fn what_parts_an_address_is_not_what_stands_for_it() {
        let apart =
            ["a/b", "a%2Fb", "a+b", "a%2Bb", "a%20b", "a?b", "a%3Fb", "a&b", "a%26b", "..", "%2E."];
        let forms: std::collections::BTreeSet<_> = apart.into_iter().map(normal).collect();
        assert_eq!(forms.len(), apart.len());
        assert_eq!(normal("a%2fb"), "a%2Fb", "the case of its digits says nothing");
    }
}
