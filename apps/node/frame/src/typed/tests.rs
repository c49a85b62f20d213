//! The program's own tests try each spelling on each argument, setting and parameter.

use super::*;

#[test]
fn text_is_decoded_as_windows_saves_it() {
    let marked = "\u{feff}é😀\r\n";
    let utf16 = |bytes: fn(u16) -> [u8; 2]| marked.encode_utf16().flat_map(bytes).collect();
    let files: [Vec<u8>; 3] = [marked.into(), utf16(u16::to_le_bytes), utf16(u16::to_be_bytes)];
    for file in files {
        assert_eq!(decode(&file).unwrap(), "é😀\r\n");
    }
    for wrong in [&b"caf\xe9"[..], b"a\0b\0", b"\xff\xfea", b"\xff\xfe\0\0a\0\0\0"] {
        assert!(decode(wrong).is_err(), "{wrong:?}");
    }
    assert_eq!(content(marked.into()).unwrap(), marked);
}

#[test]
fn no_start_of_a_peer_id_is_taken() {
    let id = "12D3KooWDpJ7As7BWAwRMfu1VU2WCqNjvq387JEYKDBj4kx6nXTN";
    for length in 0..=id.len() {
        assert_eq!(peer(&id[..length]).is_ok(), length == id.len(), "{length}");
    }
}

#[test]
fn json_that_lost_its_quotes_is_explained() {
    assert!(json("{age: 36}").unwrap_err().contains("shell"));
    assert!(json("{'age': 36}").unwrap_err().contains("double quotes"));
}

/// Tries all texts of up to three pieces against the libraries that read stored settings before.
#[test]
fn no_text_panics_or_changes_its_meaning() {
    let pieces = "|0|1|15|18446744073709551615|.|,|_| |-|+|e|m|M|s|H|µs|y|B|Gi|0x|\"|:|/|[::1]|é";
    let extend = |start: String| pieces.split('|').map(move |piece| format!("{start}{piece}"));
    for text in extend(String::new()).flat_map(extend).flat_map(extend) {
        let text = &text[..];
        assert_extends(text, duration(text), humantime::parse_duration(text).ok());
        // With a space after it, the library took the unit E for an empty exponent.
        assert_extends(text, size(text), parse_size::parse_size(text.trim_end()).ok());
        assert_extends(text, number::<i64>(text), text.parse().ok());
        assert_extends(text, socket(text), text.parse().ok());
        assert_extends(text, multiaddress(text), text.parse().ok());
        assert!(hash(text).is_err() && peer(text).is_err(), "{text}");
        let _ = (seconds(text), capacity(text), json(text), ticket(text));
    }
}

fn assert_extends<T: PartialEq>(text: &str, now: Result<T, String>, before: Option<T>) {
    assert!(before.is_none() || now.ok() == before, "{text:?}");
}
