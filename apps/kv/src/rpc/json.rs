//! The JSON encoding of messages, as in etcd's gRPC gateway: bytes in base64, 64-bit integers as
//! strings, enums by name, and zero values omitted.

use bytes::Bytes;
use data_encoding::{BASE64, BASE64_NOPAD};
use serde_json::{Map, Value};

use super::{TxnRequest, TxnResponse};

/// JSON conversion of a message or a field. For an enum field, `names` lists its variants.
pub(crate) trait Json: Default {
    /// Returns `None` for a zero value.
    fn to_json(&self, names: &[&str]) -> Option<Value>;

    fn from_json(value: &Value, names: &[&str]) -> Result<Self, String>;
}

impl TxnRequest {
    /// Parses a request in the JSON format of etcd's `/v3/kv/txn`.
    ///
    /// # Errors
    /// A field is invalid. The error message names the field.
    pub fn from_gateway(json: &Value) -> Result<Self, String> {
        Self::from_json(json, &[])
    }
}

impl TxnResponse {
    /// Encodes the response in the JSON format of etcd's `/v3/kv/txn`.
    pub fn to_gateway(&self) -> Value {
        self.to_json(&[]).unwrap_or_default()
    }
}

pub(super) fn object<const N: usize>(fields: [(&str, Option<Value>); N]) -> Value {
    fields.into_iter().filter_map(|(name, value)| Some((name, value?))).collect()
}

/// Reads a field, which may be spelled as `range_end` or `rangeEnd`. Unknown fields are ignored.
pub(super) fn field<T: Json>(
    fields: &Map<String, Value>,
    name: &str,
    names: &[&str],
) -> Result<T, String> {
    let letters = |name: &str| name.replace('_', "").to_ascii_lowercase();
    match fields.iter().find(|(given, _)| letters(given) == letters(name)) {
        None | Some((_, Value::Null)) => Ok(T::default()),
        Some((given, value)) => T::from_json(value, names).map_err(|why| format!("{given}: {why}")),
    }
}

macro_rules! integers {
    ($($type:ty),*) => {$(
        impl Json for $type {
            fn to_json(&self, _: &[&str]) -> Option<Value> {
                (*self != 0).then(|| self.to_string().into())
            }

            fn from_json(value: &Value, _: &[&str]) -> Result<Self, String> {
                let text = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
                text.parse().map_err(|_| format!("expected a 64-bit integer, got {value}"))
            }
        }
    )*};
}

integers!(i64, u64);

impl Json for u32 {
    fn to_json(&self, _: &[&str]) -> Option<Value> {
        (*self != 0).then(|| (*self).into())
    }

    fn from_json(value: &Value, names: &[&str]) -> Result<Self, String> {
        Self::try_from(u64::from_json(value, names)?).map_err(|error| error.to_string())
    }
}

/// Protobuf enums are stored as `i32`.
impl Json for i32 {
    fn to_json(&self, names: &[&str]) -> Option<Value> {
        let name = names.get(usize::try_from(*self).ok().filter(|index| *index > 0)?)?;
        Some((*name).into())
    }

    fn from_json(value: &Value, names: &[&str]) -> Result<Self, String> {
        let found = (0..).zip(names).find(|(number, name)| *value == **name || *value == *number);
        let (number, _) = found.ok_or_else(|| {
            format!("invalid value {value}, expected one of {}", names.join(", "))
        })?;
        Ok(number)
    }
}

impl Json for bool {
    fn to_json(&self, _: &[&str]) -> Option<Value> {
        self.then_some(Value::Bool(true))
    }

    fn from_json(value: &Value, _: &[&str]) -> Result<Self, String> {
        value.as_bool().ok_or_else(|| format!("expected true or false, got {value}"))
    }
}

impl Json for String {
    fn to_json(&self, _: &[&str]) -> Option<Value> {
        (!self.is_empty()).then(|| self.as_str().into())
    }

    fn from_json(value: &Value, _: &[&str]) -> Result<Self, String> {
        value.as_str().map(str::to_owned).ok_or_else(|| "expected a string".to_owned())
    }
}

impl Json for Bytes {
    fn to_json(&self, _: &[&str]) -> Option<Value> {
        (!self.is_empty()).then(|| BASE64.encode(self).into())
    }

    /// Accepts standard and URL-safe base64, with or without padding and line breaks.
    fn from_json(value: &Value, names: &[&str]) -> Result<Self, String> {
        let text = String::from_json(value, names)?.replace(['=', '\n', '\r'], "");
        let decoded = BASE64_NOPAD.decode(text.replace('-', "+").replace('_', "/").as_bytes());
        decoded
            .map(Self::from)
            .map_err(|_| "invalid base64: keys and values must be base64-encoded".to_owned())
    }
}

impl<T: Json> Json for Box<T> {
    fn to_json(&self, names: &[&str]) -> Option<Value> {
        T::to_json(self, names)
    }

    fn from_json(value: &Value, names: &[&str]) -> Result<Self, String> {
        T::from_json(value, names).map(Self::new)
    }
}

impl<T: Json> Json for Option<T> {
    fn to_json(&self, names: &[&str]) -> Option<Value> {
        self.as_ref()?.to_json(names)
    }

    fn from_json(value: &Value, names: &[&str]) -> Result<Self, String> {
        T::from_json(value, names).map(Some)
    }
}

impl<T: Json> Json for Vec<T> {
    fn to_json(&self, names: &[&str]) -> Option<Value> {
        (!self.is_empty()).then(|| self.iter().filter_map(|item| item.to_json(names)).collect())
    }

    fn from_json(value: &Value, names: &[&str]) -> Result<Self, String> {
        let items = value.as_array().ok_or("expected a list")?;
        items.iter().map(|item| T::from_json(item, names)).collect()
    }
}
