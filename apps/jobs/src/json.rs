//! Picks fields out of JSON objects, without building the objects.

use std::{borrow::Cow, fmt};

use serde::{
    Deserialize, Deserializer as _,
    de::{Error as _, IgnoredAny, MapAccess, Visitor},
};
use serde_json::{Deserializer, value::RawValue};

const DUPLICATE: &str = "duplicate field";

/// Finds the fields with these names in a JSON object, and puts each one's JSON at the same index
/// of `found`. A name such as `a.b` also finds the field `b` of the object in the field `a`.
/// Fails if one of the names has two values.
pub(crate) fn extract<'a>(
    line: &'a [u8],
    names: &[impl AsRef<str>],
    found: &mut [Option<&'a str>],
) -> serde_json::Result<()> {
    found.fill(None);
    let line = str::from_utf8(line).map_err(serde::de::Error::custom)?;
    let mut parser = Deserializer::from_str(line);
    parser.deserialize_map(Picker { names, found })?;
    parser.end()
}

/// Whether [`extract`] failed since a name has two values.
pub(crate) fn is_duplicate(error: &serde_json::Error) -> bool {
    error.to_string().starts_with(DUPLICATE)
}

/// Whether a text starts with an array of objects.
pub(crate) fn is_array(text: &[u8]) -> bool {
    let inner = text.trim_ascii().strip_prefix(b"[").map(<[u8]>::trim_ascii);
    matches!(inner, Some([b'{', ..] | [b']']))
}

/// Returns the text of a JSON string, and any other value as it is written.
pub(crate) fn text(json: &str) -> Cow<'_, str> {
    match json.strip_prefix('"').and_then(|rest| rest.strip_suffix('"')) {
        Some(inner) if inner.contains('\\') => {
            serde_json::from_str(json).map_or(inner.into(), Cow::Owned)
        }
        Some(inner) => inner.into(),
        None => json.into(),
    }
}

/// A field's name, which is copied only if it has escapes.
#[derive(Deserialize)]
struct Name<'a>(#[serde(borrow)] Cow<'a, str>);

struct Picker<'a, 'b, N> {
    names: &'b [N],
    found: &'b mut [Option<&'a str>],
}

impl<'a, N: AsRef<str>> Visitor<'a> for Picker<'a, '_, N> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a JSON object")
    }

    fn visit_map<A: MapAccess<'a>>(self, mut object: A) -> Result<(), A::Error> {
        while let Some(Name(field)) = object.next_key()? {
            if !self.names.iter().any(|name| name.as_ref().starts_with(&*field)) {
                object.next_value::<IgnoredAny>()?;
                continue;
            }
            let json = object.next_value::<&RawValue>()?.get();
            for (name, found) in self.names.iter().zip(&mut *self.found) {
                let Some(rest) = name.as_ref().strip_prefix(&*field) else { continue };
                let twice = || A::Error::custom(format!("{DUPLICATE} {:?}", name.as_ref()));
                let mut value = [rest.is_empty().then_some(json)];
                if let Some(inner) = rest.strip_prefix('.') {
                    // A value that isn't an object has no fields.
                    let outcome = extract(json.as_bytes(), &[inner], &mut value);
                    if outcome.is_err_and(|error| is_duplicate(&error)) {
                        return Err(twice());
                    }
                }
                if let [Some(new)] = value
                    && found.replace(new).is_some_and(|old| old != new)
                {
                    return Err(twice());
                }
            }
        }
        Ok(())
    }
}
