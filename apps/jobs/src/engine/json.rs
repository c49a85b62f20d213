//! Picks fields out of JSON objects, without building the objects.

use std::{borrow::Cow, fmt};

use serde::{
    Deserialize, Deserializer as _,
    de::{IgnoredAny, MapAccess, Visitor},
};
use serde_json::{Deserializer, value::RawValue};

/// Finds the fields with these names in a JSON object, and puts each one's JSON at the same index
/// of `found`. A name such as `a.b` also finds the field `b` of the object in the field `a`.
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
                if rest.is_empty() {
                    *found = Some(json);
                } else if let Some(inner) = rest.strip_prefix('.') {
                    let mut nested = [None];
                    // A value that isn't an object has no fields.
                    let _ = extract(json.as_bytes(), &[inner], &mut nested);
                    *found = found.or(nested[0]);
                }
            }
        }
        Ok(())
    }
}
