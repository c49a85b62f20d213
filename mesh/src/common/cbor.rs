//! CBOR for the application's values. Errors are converted to plain text, since ciborium's own
//! errors display as their `Debug` form.

use ciborium::{de, ser};
use serde::{Serialize, de::DeserializeOwned};

pub(crate) fn encode(value: &impl Serialize) -> Result<bytes::Bytes, String> {
    let mut bytes = Vec::new();
    match ciborium::into_writer(value, &mut bytes) {
        Ok(()) => Ok(bytes.into()),
        Err(ser::Error::Io(error)) => Err(error.to_string()),
        Err(ser::Error::Value(reason)) => Err(reason),
    }
}

pub(crate) fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, String> {
    ciborium::from_reader(bytes).map_err(|error| match error {
        de::Error::Io(_) => "the CBOR value is truncated".to_owned(),
        de::Error::Syntax(at) => format!("invalid CBOR at byte {at}"),
        de::Error::Semantic(_, reason) => reason,
        de::Error::RecursionLimitExceeded => "the CBOR value is nested too deeply".to_owned(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn errors_are_plain_text() {
        let error = |bytes: &[u8]| decode::<ciborium::Value>(bytes).unwrap_err();
        assert_eq!(error(&[0x82, 1]), "the CBOR value is truncated");
        assert_eq!(error(&[0x1c]), "invalid CBOR at byte 0");
        assert!(decode::<String>(&[1]).unwrap_err().starts_with("invalid type: integer"));
    }
}
