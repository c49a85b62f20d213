//! The JSON representation of map and presence values.

use aether_node_frame::server::json;
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::Value;

/// An arbitrary value. JSON is stored without loss, and stored CBOR is converted to the closest
/// JSON when read.
#[derive(Clone, Debug, PartialEq, Serialize)]
#[serde(transparent)]
pub(crate) struct AnyJson(pub(crate) Value);

impl<'de> Deserialize<'de> for AnyJson {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        ciborium::Value::deserialize(from).map(|value| Self(json::from_cbor(value)))
    }
}

#[cfg(test)]
mod tests {
    use std::fmt::Debug;

    use aether_node_api::client::Client;
    use aether_node_frame::{server::json::ExactJson, terminal::input::read_value};
    use aether_tables::exact_json;
    use axum::{
        body::Body,
        extract::{FromRequest as _, Request},
        http::StatusCode,
    };
    use futures::executor::block_on;
    use serde::de::DeserializeOwned;
    use serde_json::json;

    use super::*;
    use crate::json_cases::{Cases, each};

    fn read(bytes: &[u8]) -> Value {
        let AnyJson(value) = ciborium::from_reader(bytes).unwrap();
        value
    }

    #[test]
    fn any_text_is_one_segment_of_a_url() {
        let client = Client::new("http://127.0.0.1:1/below/").unwrap();
        each(|cases| {
            let name = cases.text();
            let Ok(url) = client.path(["v1", &name, "end"]) else {
                return assert!(name.starts_with('.'));
            };
            let found =
                url.path().strip_prefix("/below/v1/").unwrap().strip_suffix("/end").unwrap();
            assert_eq!(percent_encoding::percent_decode_str(found).decode_utf8().unwrap(), name);
        });
    }

    #[test]
    fn json_comes_back_as_it_was_and_what_is_none_comes_near() {
        let value = json!({"a": [1, -2, 0.5, "b", true, null], "c": {"d": u64::MAX}});
        let mut bytes = Vec::new();
        ciborium::into_writer(&AnyJson(value.clone()), &mut bytes).unwrap();
        assert_eq!(read(&bytes), value);
        bytes.clear();
        ciborium::into_writer(&ciborium::Value::Bytes(vec![0xff, 0xfe]), &mut bytes).unwrap();
        assert_eq!(read(&bytes), json!("__4"));
    }

    fn posted(body: &str) -> Result<Value, StatusCode> {
        let request = Request::builder().header("content-type", "application/json");
        let request = request.body(Body::from(body.to_owned())).unwrap();
        let read = block_on(ExactJson::<Value>::from_request(request, &()));
        read.map(|ExactJson(value)| value).map_err(|refused| refused.status())
    }

    #[test]
    fn a_value_is_the_same_by_every_door() {
        each(|cases| {
            let value = cases.value();
            // Equal numbers can differ as text: 0.0 equals -0.0.
            let text = value.to_string();
            let given = read_value(text.clone(), false).unwrap();
            let sent = posted(&text).unwrap();
            let mut bytes = Vec::new();
            ciborium::into_writer(&AnyJson(sent.clone()), &mut bytes).unwrap();
            let kept = read(&bytes);
            let answer = exact_json::value(&serde_json::to_vec(&kept).unwrap()).unwrap();
            for found in [given, sent, kept, answer] {
                assert_eq!((found.to_string(), found), (text.clone(), value.clone()));
            }
            // A lone hyphen means standard input.
            let text = Some(cases.text()).filter(|text| text != "-").unwrap_or_default();
            assert_eq!(read_value(text.clone(), true).unwrap(), Value::String(text));
        });
    }

    /// Checks that the API reads a value written by a program, and vice versa.
    fn shared<T: Serialize + DeserializeOwned + PartialEq + Debug>(value: &T) {
        let mut bytes = Vec::new();
        ciborium::into_writer(value, &mut bytes).unwrap();
        let json = read(&bytes);
        assert_eq!(json.to_string(), serde_json::to_string(value).unwrap());
        let sent = posted(&json.to_string()).unwrap();
        bytes.clear();
        ciborium::into_writer(&AnyJson(sent), &mut bytes).unwrap();
        assert_eq!(&ciborium::from_reader::<T, _>(&bytes[..]).unwrap(), value);
    }

    #[test]
    fn programs_and_scripts_read_each_other() {
        let any = |cases: &mut Cases| {
            let integer = cases.integer();
            integer.as_u64().iter().for_each(shared);
            integer.as_i64().iter().for_each(shared);
            shared(&cases.float());
            shared(&cases.text());
            shared(&vec![(cases.text(), Some(cases.float())), (cases.text(), None)]);
        };
        each(any);
    }

    #[test]
    fn what_would_come_out_as_something_else_is_refused() {
        for body in ["18446744073709551616", "[1e400]", "{\"a\": 12345678901234567.89}"] {
            assert_eq!(posted(body), Err(StatusCode::UNPROCESSABLE_ENTITY), "{body}");
            assert!(read_value(body.to_owned(), false).is_err(), "{body}");
        }
        for body in ["", "NaN", "\"\\ud800\"", "1 2"] {
            assert!(posted(body).is_err(), "{body}");
        }
    }
}
