//! The CBOR form of headers, as they are kept on disk.

use bytes::Bytes;
use ciborium::Value;
use http::{HeaderMap, HeaderName, HeaderValue};

use crate::body::Failure;

pub(crate) fn encode_fields(fields: &HeaderMap) -> Vec<(String, Value)> {
    let plain = |(name, value): (&HeaderName, &HeaderValue)| {
        (name.to_string(), Value::Bytes(value.as_bytes().to_vec()))
    };
    fields.iter().map(plain).collect()
}

/// Returns headers that are [compact](crate::store::compact).
pub(crate) fn decode_fields(plain: Vec<(String, Value)>) -> Result<HeaderMap, Failure> {
    let values: Option<Vec<&[u8]>> =
        plain.iter().map(|(_, value)| value.as_bytes().map(Vec::as_slice)).collect();
    let values = values.ok_or("malformed stored header: expected a byte string")?;
    let mut buffer = Bytes::from(values.concat());
    let mut fields = HeaderMap::try_with_capacity(plain.len())?;
    for ((name, _), value) in plain.iter().zip(values) {
        let value = HeaderValue::from_maybe_shared(buffer.split_to(value.len()))?;
        fields.append(HeaderName::try_from(name)?, value);
    }
    Ok(fields)
}
