//! Text as editors and shells deliver it.

use std::{fmt::Display, io, str::FromStr};

use aether_tables::exact_json;
use serde_json::Value;

const BYTE_ORDER_MARK: char = '\u{feff}';

pub(super) fn is_blank(letter: char) -> bool {
    letter.is_whitespace() || matches!(letter, BYTE_ORDER_MARK | '\u{200b}')
}

/// Removes blanks around a value, and quotes that `cmd`, `jq` or a file of variables has left.
pub fn trim(text: &str) -> &str {
    let text = text.trim_matches(is_blank);
    let inside = |quote| text.strip_prefix(quote)?.strip_suffix(quote);
    inside('"').or_else(|| inside('\'')).map_or(text, |text| text.trim_matches(is_blank))
}

/// Parses a value whose type has a parser of its own.
pub fn trimmed<T: FromStr<Err: Display>>(text: &str) -> Result<T, String> {
    trim(text).parse().map_err(|error: T::Err| error.to_string())
}

/// Like [`trimmed`], for a word that means the same in capitals.
pub fn lowercase<T: FromStr<Err: Display>>(text: &str) -> Result<T, String> {
    trimmed(&text.to_ascii_lowercase())
}

/// Decodes UTF-8, or UTF-16 with a byte order mark, and drops the mark.
pub fn decode(bytes: &[u8]) -> io::Result<String> {
    let (text, _, is_malformed) = encoding_rs::UTF_8.decode(bytes);
    // UTF-32, and UTF-16 without a mark, would pass for text that is full of NULs.
    if is_malformed || text.contains('\0') {
        let advice = "it is not valid UTF-8 text; save it as UTF-8";
        return Err(io::Error::new(io::ErrorKind::InvalidData, advice));
    }
    Ok(text.into_owned())
}

/// Like [`decode`], for text that is stored: UTF-8 is kept byte for byte.
pub fn content(bytes: Vec<u8>) -> io::Result<String> {
    String::from_utf8(bytes).or_else(|error| decode(error.as_bytes()))
}

/// Parses JSON without rounding any number.
pub fn json(text: &str) -> Result<Value, String> {
    let text = text.trim_start_matches(BYTE_ORDER_MARK);
    exact_json::value(text.as_bytes()).map_err(|error| {
        let cause = match text.contains('"') {
            false if text.contains(['\'', '“', '”']) => {
                "; JSON has only straight double quotes"
            }
            false if text.contains('{') => "; if the shell removes quotes, pass - and use stdin",
            _ => "",
        };
        format!("{error}{cause}")
    })
}
