//! The CBOR form of headers, as they are kept on disk.

use ciborium::Value;
use http::{HeaderMap, HeaderName, HeaderValue};

use crate::body::Failure;

pub(crate) fn encode_fields(fields: &HeaderMap) -> Vec<(String, Value)> {
    let plain = |(name, value): (&HeaderName, &HeaderValue)| {
        (name.to_string(), Value::Bytes(value.as_bytes().to_vec()))
    };
    fields.iter().map(plain).collect()
}

pub(crate) fn decode_fields(plain: Vec<(String, Value)>) -> Result<HeaderMap, Failure> {
    let mut fields = HeaderMap::new();
    for (name, value) in plain {
        let Value::Bytes(value) = value else {
            return Err("malformed stored header: expected a byte string".into());
        };
        fields.append(HeaderName::try_from(name)?, HeaderValue::from_bytes(&value)?);
    }
    Ok(fields)
}
