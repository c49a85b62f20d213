//! JSON parsing that preserves numbers exactly, or rejects them.
//!
//! Integers are 64-bit, signed or unsigned. Other numbers become the nearest 64-bit float, as in
//! almost all programs. `serde_json` would also turn a larger integer into a float, and its fast
//! path gets the last bit of many floats wrong. Each number is therefore parsed again from the
//! source text.

use std::{fmt, str::from_utf8};

use serde::de::{
    DeserializeOwned, DeserializeSeed, Deserializer, Error, MapAccess, SeqAccess, Visitor,
};
use serde_json::{Map, Number, Value};

/// Deserializes a type from JSON.
///
/// # Errors
/// As [`value`], or the JSON doesn't match the type.
pub fn read<T: DeserializeOwned>(json: &[u8]) -> Result<T, serde_json::Error> {
    serde_json::from_value(value(json)?)
}

/// Parses an arbitrary JSON value.
///
/// # Errors
/// The JSON is invalid, repeats a key in an object, or has a number that can't be stored exactly.
pub fn value(json: &[u8]) -> Result<Value, serde_json::Error> {
    let mut from = serde_json::Deserializer::from_slice(json);
    let value = ExactVisitor(&mut Numbers { json, at: 0 }).deserialize(&mut from)?;
    from.end()?;
    Ok(value)
}

/// A cursor over the numbers in a JSON text.
struct Numbers<'a> {
    json: &'a [u8],
    at: usize,
}

impl Numbers<'_> {
    /// Parses the next number, whose syntax `serde_json` has already checked.
    fn next<E: Error>(&mut self) -> Result<Value, E> {
        let mut is_text = false;
        while let Some(byte) = self.json.get(self.at) {
            match byte {
                b'"' => is_text = !is_text,
                b'\\' => self.at += 1,
                b'-' | b'0'..=b'9' if !is_text => break,
                _ => {}
            }
            self.at += 1;
        }
        let rest = self.json.get(self.at..).unwrap_or_default();
        let is_part = |byte: &u8| matches!(byte, b'0'..=b'9' | b'+' | b'-' | b'.' | b'e' | b'E');
        let length = rest.iter().position(|byte| !is_part(byte)).unwrap_or(rest.len());
        self.at += length;
        let text = from_utf8(&rest[..length]).unwrap_or_default();
        number(text).map(Value::Number).ok_or_else(|| {
            E::custom(format_args!(
                "number {text} cannot be stored exactly: use an integer from {} to {}, a 64-bit \
                 float, or a quoted string",
                i64::MIN,
                u64::MAX
            ))
        })
    }
}

/// 2^53. Below it a float holds every integer, so rounding affects only fractional digits.
const MAX_EXACT: f64 = 9_007_199_254_740_992.0;

/// Parses a JSON number; `None` if it wouldn't round-trip.
fn number(text: &str) -> Option<Number> {
    // The integer 0 has no sign.
    if text != "-0" {
        if let Ok(integer) = text.parse::<u64>() {
            return Some(integer.into());
        }
        if let Ok(integer) = text.parse::<i64>() {
            return Some(integer.into());
        }
    }
    let float: f64 = text.parse().ok()?;
    if float.is_normal() && float.abs() < MAX_EXACT {
        return Number::from_f64(float);
    }
    // Programs print a float with the fewest digits that identify it, or with more of its exact
    // digits. Both are accepted, as long as no given digit is lost.
    let wanted = digits(text);
    let is_integer = !text.contains(['.', 'e', 'E']);
    let found = match wanted.len() {
        0 => String::new(),
        // No float has this many significant digits.
        768.. => return None,
        _ if is_integer => format!("{float:e}"),
        count => format!("{float:.*e}", count - 1),
    };
    if digits(&found) == wanted { Number::from_f64(float) } else { None }
}

/// Returns the significant digits, without leading or trailing zeros.
fn digits(number: &str) -> String {
    let number = number.split(['e', 'E']).next().unwrap_or_default();
    let digits: String = number.chars().filter(char::is_ascii_digit).collect();
    digits.trim_matches('0').to_owned()
}

/// A visitor that builds a value, parsing its numbers from the source text.
struct ExactVisitor<'a, 'b>(&'a mut Numbers<'b>);

impl<'de> DeserializeSeed<'de> for ExactVisitor<'_, '_> {
    type Value = Value;

    fn deserialize<D: Deserializer<'de>>(self, from: D) -> Result<Value, D::Error> {
        from.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for ExactVisitor<'_, '_> {
    type Value = Value;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("any JSON value")
    }

    fn visit_unit<E>(self) -> Result<Value, E> {
        Ok(Value::Null)
    }

    fn visit_bool<E>(self, value: bool) -> Result<Value, E> {
        Ok(Value::Bool(value))
    }

    fn visit_u64<E: Error>(self, _: u64) -> Result<Value, E> {
        self.0.next()
    }

    fn visit_i64<E: Error>(self, _: i64) -> Result<Value, E> {
        self.0.next()
    }

    fn visit_f64<E: Error>(self, _: f64) -> Result<Value, E> {
        self.0.next()
    }

    fn visit_str<E>(self, text: &str) -> Result<Value, E> {
        Ok(Value::String(text.to_owned()))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut from: A) -> Result<Value, A::Error> {
        let mut values = Vec::new();
        while let Some(value) = from.next_element_seed(ExactVisitor(self.0))? {
            values.push(value);
        }
        Ok(Value::Array(values))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut from: A) -> Result<Value, A::Error> {
        let mut values = Map::new();
        while let Some(name) = from.next_key::<String>()? {
            let value = from.next_value_seed(ExactVisitor(self.0))?;
            if values.contains_key(&name) {
                return Err(A::Error::custom(format_args!("duplicate key {name:?}")));
            }
            values.insert(name, value);
        }
        Ok(Value::Object(values))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn numbers_come_out_as_they_were_or_are_refused() {
        for (text, printed) in [
            ("0", "0"),
            ("-0", "-0.0"),
            ("-0.0", "-0.0"),
            ("18446744073709551615", "18446744073709551615"),
            ("-9223372036854775808", "-9223372036854775808"),
            ("9007199254740993", "9007199254740993"),
            ("0.1", "0.1"),
            ("12.50", "12.5"),
            // `serde_json` parses this as 0.844421851525048.
            ("0.8444218515250481", "0.8444218515250481"),
            ("1e5", "100000.0"),
            ("5e-324", "5e-324"),
            // Excess digits, as some programs print floats and databases print averages.
            ("33.3333333333333333", "33.333333333333336"),
            ("9007199254740992.0000", "9007199254740992.0"),
            ("0.1000000000000000055511151231257827", "0.1"),
            // 2^64 as printed by browsers.
            ("18446744073709552000", "1.8446744073709552e+19"),
        ] {
            assert_eq!(value(text.as_bytes()).unwrap().to_string(), printed, "{text}");
        }
        for text in [
            "18446744073709551616",
            "-9223372036854775809",
            "123456789012345678901234567890",
            "12345678901234567.89",
            "1e400",
            "1e-400",
            "NaN",
            "Infinity",
            "007",
            "+1",
        ] {
            assert!(value(text.as_bytes()).is_err(), "{text}");
        }
        let long = format!("1{}.5", "1234567890".repeat(10_000));
        assert!(value(long.as_bytes()).is_err());
    }

    #[test]
    fn numbers_are_distinguished_from_digits_in_texts() {
        let text = r#" {"a1\"2": [1.5, "3\\", -4, "\u0035"], "6": {"7": 8e1}, "": null} "#;
        let expected = json!({"a1\"2": [1.5, "3\\", -4, "5"], "6": {"7": 80.0}, "": null});
        assert_eq!(value(text.as_bytes()).unwrap(), expected);
        let wrong = value(b"{\"a\": [1,\n 18446744073709551616]}").unwrap_err().to_string();
        assert!(wrong.contains("18446744073709551616") && wrong.contains("line 2"), "{wrong}");
    }

    #[test]
    fn no_value_is_lost_to_another_of_its_name() {
        let wrong = value(br#"{"a": 1, "a": 2}"#).unwrap_err().to_string();
        assert!(wrong.contains("duplicate key \"a\""), "{wrong}");
        for wrong in [r#""\ud800""#, "\"\u{0}\"", "1 2", "", "{", "\"a"] {
            assert!(value(wrong.as_bytes()).is_err(), "{wrong}");
        }
    }
}
