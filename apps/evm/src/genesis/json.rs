//! JSON as people save it: in UTF-8 or UTF-16, with comments, and with numbers in several forms.
//!
//! UTF-16 needs a byte order mark. Comments are `//` and `/* */`, or fields such as `comment` and
//! `_note`. A balance or nonce may come with or without quotes. `1e18` is refused, since it could
//! be decimal or hexadecimal. Short words are padded on the left. An account, slot or field that
//! appears twice is refused by name, however it is spelled.

use std::{collections::BTreeMap, fmt};

use alloy_primitives::U256;
use serde::de::{Deserialize, Deserializer as _, MapAccess, Visitor};
use serde_json::value::RawValue;

/// Returns the text of a file, with spaces in place of its comments.
pub(super) fn clean(bytes: &[u8]) -> Result<String, String> {
    let (text, _, is_malformed) = encoding_rs::UTF_8.decode(bytes);
    if is_malformed || text.contains('\0') {
        return Err("the file is not valid UTF-8 text: save it as UTF-8".into());
    }
    let mut text = text.into_owned().into_bytes();
    let mut at = 0;
    let mut is_quoted = false;
    while let Some(rest @ [_, ..]) = text.get_mut(at..) {
        let comment = match (is_quoted, &*rest) {
            (false, [b'/', b'/', ..]) => rest.iter().take_while(|byte| **byte != b'\n').count(),
            (false, [b'/', b'*', inner @ ..]) => {
                let end = inner.windows(2).position(|pair| pair == b"*/");
                end.ok_or("a comment lacks its `*/`")? + 4
            }
            _ => 0,
        };
        rest[..comment].iter_mut().filter(|byte| **byte != b'\n').for_each(|byte| *byte = b' ');
        is_quoted ^= rest[0] == b'"';
        at += if rest[0] == b'\\' { 2 } else { 1 };
    }
    Ok(String::from_utf8_lossy(&text).into_owned())
}

struct Entries;

impl<'a> Visitor<'a> for Entries {
    type Value = Vec<(String, &'a RawValue)>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<M: MapAccess<'a>>(self, mut map: M) -> Result<Self::Value, M::Error> {
        std::iter::from_fn(|| map.next_entry().transpose()).collect()
    }
}

/// Returns the entries of an object, also repeated ones, but no comments and no `null`.
pub(super) fn entries(object: &RawValue) -> Result<Vec<(String, &RawValue)>, String> {
    let all = serde_json::Deserializer::from_str(object.get()).deserialize_map(Entries);
    let mut all = all.map_err(|_| format!("expected an object, found {:.40}", object.get()))?;
    all.retain(|(name, value)| {
        let is_comment =
            name.starts_with(['_', '/', '#']) || name.to_ascii_lowercase().contains("comment");
        !is_comment && value.get() != "null"
    });
    Ok(all)
}

/// The fields of an object that have not been read yet. Their case doesn't matter.
#[derive(Default)]
pub(super) struct Fields<'a>(BTreeMap<String, (String, &'a RawValue)>);

impl<'a> Fields<'a> {
    pub(super) fn of(object: &'a RawValue) -> Result<Self, String> {
        let mut fields = BTreeMap::new();
        for (name, value) in entries(object)? {
            if fields.insert(name.to_ascii_lowercase(), (name.clone(), value)).is_some() {
                return Err(format!("field {name:?} appears twice: keep one"));
            }
        }
        Ok(Self(fields))
    }

    pub(super) fn take<T>(
        &mut self,
        name: &str,
        read: impl FnOnce(&'a RawValue) -> Result<T, String>,
    ) -> Result<Option<T>, String> {
        let value = self.0.remove(&name.to_ascii_lowercase());
        value.map(|(_, value)| read(value)).transpose().map_err(|why| format!("{name}: {why}"))
    }

    /// Takes a field only if `read` has a use for it.
    pub(super) fn take_if<T>(
        &mut self,
        name: &str,
        read: impl FnOnce(&'a RawValue) -> Option<T>,
    ) -> Option<T> {
        let value = read(self.get(name)?)?;
        self.0.remove(&name.to_ascii_lowercase());
        Some(value)
    }

    pub(super) fn get(&self, name: &str) -> Option<&'a RawValue> {
        self.0.get(&name.to_ascii_lowercase()).map(|(_, value)| *value)
    }

    /// Returns the names that are left, as the file spells them, each after a prefix.
    pub(super) fn unread(&self, prefix: &str) -> Vec<String> {
        self.0.values().map(|(name, _)| format!("{prefix}{name}")).collect()
    }
}

pub(super) fn plain<'a, T: Deserialize<'a>>(value: &'a RawValue) -> Result<T, String> {
    serde_json::from_str(value.get()).map_err(|error| error.to_string())
}

/// Returns a string's content, or a number's digits.
pub(super) fn text(value: &RawValue) -> &str {
    value.get().trim_matches('"').trim()
}

/// Returns hexadecimal digits without their `0x`, if they have one.
pub(super) fn digits(text: &str) -> &str {
    let text = text.trim();
    text.strip_prefix("0x").or_else(|| text.strip_prefix("0X")).unwrap_or(text)
}

fn in_radix(digits: &str, radix: u32) -> Option<U256> {
    let is_plain = digits.chars().all(|digit| digit.is_digit(radix));
    U256::from_str_radix(digits, radix.into()).ok().filter(|_| is_plain)
}

/// Reads a number that is decimal, or hexadecimal after `0x`.
pub(super) fn number<T: TryFrom<U256>>(value: &RawValue) -> Result<T, String> {
    let text = text(value);
    let number = in_radix(digits(text), if digits(text) == text { 10 } else { 16 });
    number.and_then(|number| number.try_into().ok()).ok_or_else(|| {
        format!(
            "invalid number {:.80}: expected decimal digits, or 0x and hex digits, below 2^{}",
            value.get(),
            8 * size_of::<T>()
        )
    })
}

/// Reads a slot or its value, which are hexadecimal with or without `0x`.
pub(super) fn word(text: &str) -> Result<U256, String> {
    let invalid = || format!("invalid word \"{text:.80}\": expected up to 64 hexadecimal digits");
    in_radix(digits(text), 16).ok_or_else(invalid)
}
