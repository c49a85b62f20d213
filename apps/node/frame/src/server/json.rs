//! Lossless parsing of JSON bodies, and conversion of CBOR to JSON (RFC 8949, section 6.1).

use aether_node_api::problem::Problem;
use aether_tables::exact_json;
use axum::{
    body::{Body, Bytes},
    extract::{FromRequest, Request},
    http::StatusCode,
    response::{IntoResponse as _, Response},
};
use ciborium::Value as Cbor;
use serde::de::{DeserializeOwned, IgnoredAny};
use serde_json::{Map, Number, Value as Json};

/// A JSON body extractor that rejects numbers which wouldn't round-trip.
pub struct ExactJson<T>(pub T);

impl<S: Send + Sync, T: DeserializeOwned> FromRequest<S> for ExactJson<T> {
    type Rejection = Response;

    async fn from_request(request: Request, state: &S) -> Result<Self, Response> {
        let (head, body) = request.into_parts();
        let whole = Request::from_parts(head.clone(), body);
        let bytes = Bytes::from_request(whole, state)
            .await
            .map_err(|rejection| rejection.into_response())?;
        // Reject invalid JSON in the same way as other routes.
        let again = Request::from_parts(head, Body::from(bytes.clone()));
        if let Err(refused) = axum::Json::<IgnoredAny>::from_request(again, state).await {
            return Err(refused.into_response());
        }
        let wrong = |error| Problem::new(StatusCode::UNPROCESSABLE_ENTITY, error).into_response();
        exact_json::read(&bytes).map(Self).map_err(wrong)
    }
}

/// Converts CBOR to the nearest JSON: bytes become unpadded base64url, keys become text, tags are
/// dropped, and unrepresentable numbers become `null`.
pub fn from_cbor(value: Cbor) -> Json {
    match value {
        Cbor::Bool(value) => Json::Bool(value),
        Cbor::Integer(value) => integer(value.into()),
        Cbor::Float(value) => Number::from_f64(value).map_or(Json::Null, Json::Number),
        Cbor::Text(text) => Json::String(text),
        Cbor::Bytes(bytes) => Json::String(data_encoding::BASE64URL_NOPAD.encode(&bytes)),
        Cbor::Array(values) => values.into_iter().map(from_cbor).collect(),
        Cbor::Map(entries) => {
            let entry = |(key, value)| (text(key), from_cbor(value));
            Json::Object(entries.into_iter().map(entry).collect::<Map<_, _>>())
        }
        Cbor::Tag(_, value) => from_cbor(*value),
        _ => Json::Null,
    }
}

fn integer(value: i128) -> Json {
    Number::from_i128(value).map_or(Json::Null, Json::Number)
}

fn text(key: Cbor) -> String {
    match from_cbor(key) {
        Json::String(text) => text,
        other => other.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn what_json_can_say_stays_as_it_is() {
        let value = json!({"a": [1, -2, 0.5, "b", true, null], "c": {"d": u64::MAX}});
        let mut bytes = Vec::new();
        ciborium::into_writer(&value, &mut bytes).unwrap();
        let cbor: Cbor = ciborium::from_reader(&bytes[..]).unwrap();
        assert_eq!(from_cbor(cbor), value);
    }

    #[test]
    fn what_json_can_not_say_comes_near() {
        let bytes = Cbor::Bytes(vec![0xff, 0xfe]);
        let entries = vec![(Cbor::Integer(7.into()), bytes), (Cbor::Null, Cbor::Float(f64::NAN))];
        let tagged = Cbor::Tag(1, Box::new(Cbor::Map(entries)));
        assert_eq!(from_cbor(tagged), json!({"7": "__4", "null": null}));
    }
}
