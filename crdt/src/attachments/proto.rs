//! The rules of attachments: valid names, requests between nodes, and which files a node stores.

#[cfg(feature = "net")]
pub(super) mod ledger;
mod message;

pub use self::message::{Holding, MAX_ASKED, Request};

/// Maximum length of a name, in bytes.
pub const MAX_NAME: usize = 1024;
/// Maximum length of a media type with its parameters, in bytes.
pub const MAX_MEDIA_TYPE: usize = 255;

/// Whether a file may have this name: a relative path without control characters or backslashes,
/// whose parts aren't empty, `.` or `..`.
pub fn is_name(name: &str) -> bool {
    name.len() <= MAX_NAME
        && !name.chars().any(|letter| letter.is_control() || letter == '\\')
        && name.split('/').all(|part| !matches!(part, "" | "." | ".."))
}

/// Whether a text is a media type, such as `text/plain; charset=utf-8`. The parameters may be any
/// printable ASCII.
pub fn is_media_type(text: &str) -> bool {
    let is_letter = |byte: u8| byte.is_ascii_alphanumeric() || b"!#$&-^_.+".contains(&byte);
    let is_word = |word: &str| !word.is_empty() && word.bytes().all(is_letter);
    let (essence, parameters) = text.split_once(';').unwrap_or((text, ""));
    let words = essence.trim_end_matches(' ').split_once('/');
    text.len() <= MAX_MEDIA_TYPE
        && words.is_some_and(|(kind, subtype)| is_word(kind) && is_word(subtype))
        && parameters.bytes().all(|byte| (b' '..=b'~').contains(&byte))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_is_a_relative_path() {
        for name in ["a", "trips/2026/Zürich 1.jpg", ".hidden", "a..b", &"x".repeat(1024)] {
            assert!(is_name(name), "{name:?}");
        }
        for name in ["", "/a", "a/", "a//b", ".", "a/../b", "a\\b", "a\n", &"x".repeat(1025)] {
            assert!(!is_name(name), "{name:?}");
        }
    }

    #[test]
    fn a_media_type_fits_in_a_header() {
        for text in ["image/svg+xml", "text/plain; charset=utf-8", "video/webm;codecs=vp8,opus"] {
            assert!(is_media_type(text), "{text:?}");
        }
        let long = format!("a/{}", "b".repeat(254));
        for text in ["", "png", "a/", "a/b/c", "a/b,c/d", "a/b;\r\nc: d", "a/b; é", &long] {
            assert!(!is_media_type(text), "{text:?}");
        }
    }
}
