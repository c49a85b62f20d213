//! Helpers for JetStream's JSON. Zero values stand for defaults, and an unsupported setting is
//! rejected unless it has its zero value.

use std::time::Duration;

use serde::{Serialize, de::DeserializeOwned};
use serde_json::{Map, Value, json};

use super::error::ApiError;
use crate::door::{format_time, parse_time};

pub(super) const ZERO_TIME: &str = "0001-01-01T00:00:00Z";
/// The maximum size of one page of a list, in bytes.
const FULL_PAGE: usize = 4 << 20;

/// The fields of a request that have not been read yet.
#[derive(Debug, Default)]
pub(super) struct Fields(Map<String, Value>);

fn is_zero(value: &Value) -> bool {
    match value {
        Value::Null | Value::Bool(false) => true,
        Value::Bool(true) => false,
        Value::Number(number) => number.as_f64() == Some(0.0),
        Value::String(text) => text.is_empty(),
        Value::Array(values) => values.is_empty(),
        Value::Object(fields) => fields.is_empty(),
    }
}

/// Serializes a value to a JSON object without the fields that have zero values.
pub(super) fn compact(value: impl Serialize) -> Map<String, Value> {
    let Ok(Value::Object(mut fields)) = serde_json::to_value(value) else { return Map::new() };
    fields.retain(|_, value| !is_zero(value));
    fields
}

/// Adds the non-zero fields of `more` to `object`.
pub(super) fn with(mut object: Value, more: impl Serialize) -> Value {
    compact(more).into_iter().for_each(|(name, value)| object[name] = value);
    object
}

pub(super) fn nanos(duration: Option<Duration>) -> u64 {
    duration.unwrap_or_default().as_nanos().min(i64::MAX as u128) as u64
}

pub(super) fn limit(limit: Option<u64>) -> i64 {
    limit.and_then(|limit| limit.try_into().ok()).unwrap_or(-1)
}

pub(super) fn time(millis: Option<u64>) -> String {
    millis.map_or_else(|| ZERO_TIME.to_owned(), format_time)
}

/// Normalizes a client's time to UTC, keeping nanoseconds. The broker itself uses milliseconds.
pub(super) fn exact_time(text: &str) -> Result<String, ApiError> {
    parse_time(text).map_err(invalid)?;
    Ok(text.parse::<jiff::Timestamp>().map_err(invalid)?.to_string())
}

/// Formats `millis`, using the more precise `given` text if it denotes the same millisecond.
pub(super) fn time_as_given(millis: u64, given: Option<&str>) -> String {
    let given = given.filter(|text| parse_time(text) == Ok(millis));
    given.map_or_else(|| format_time(millis), str::to_owned)
}

/// Returns the JSON name of an enum value, or the first name if the value is not in `words`.
pub(super) fn word<T: PartialEq>(words: &[(&'static str, T)], value: &T) -> &'static str {
    words.iter().find(|(_, known)| known == value).unwrap_or(&words[0]).0
}

/// Builds one page of a list response, with the items in the field `name`.
pub(super) fn page(
    name: &str,
    total: usize,
    offset: usize,
    limit: usize,
    items: impl Iterator<Item = Value>,
) -> Value {
    let mut bytes = 0;
    let fits = |item: &Value| {
        bytes += item.to_string().len();
        bytes < FULL_PAGE
    };
    let items: Vec<Value> = items.take(limit).take_while(fits).collect();
    json!({"total": total, "offset": offset, "limit": limit, name: items})
}

fn invalid(error: impl std::fmt::Display) -> ApiError {
    ApiError::new(400, 10025, format!("invalid JSON: {error}"))
}

impl Fields {
    pub(super) fn parse(body: &[u8]) -> Result<Self, ApiError> {
        match body.trim_ascii() {
            b"" | b"[]" => Ok(Self::default()),
            body => Ok(Self(compact(
                serde_json::from_slice::<Option<Map<_, _>>>(body).map_err(invalid)?,
            ))),
        }
    }

    pub(super) fn take<T: DeserializeOwned + Default>(
        &mut self,
        name: &str,
    ) -> Result<T, ApiError> {
        let read = self.0.remove(name).map(serde_json::from_value).transpose();
        read.map(Option::unwrap_or_default).map_err(|error| invalid(format!("{name}: {error}")))
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn object(&mut self, name: &str) -> Result<Self, ApiError> {
        Ok(Self(compact(self.take::<Map<_, _>>(name)?)))
    }

    /// Takes a limit, where -1 means unlimited.
    pub(super) fn limit(&mut self, name: &str) -> Result<Option<u64>, ApiError> {
        Ok(self.take::<Option<i64>>(name)?.and_then(|limit| limit.try_into().ok()))
    }

    pub(super) fn duration(&mut self, name: &str) -> Result<Option<Duration>, ApiError> {
        Ok(self.take::<Option<u64>>(name)?.map(Duration::from_nanos))
    }

    pub(super) fn time(&mut self, name: &str) -> Result<Option<u64>, ApiError> {
        let text = self.take::<Option<String>>(name)?.filter(|text| text != ZERO_TIME);
        text.map(|text| parse_time(&text)).transpose().map_err(invalid)
    }

    /// Takes an enum field whose names and values are in `words`. The first is the default.
    pub(super) fn word<T: Copy>(&mut self, name: &str, words: &[(&str, T)]) -> Result<T, ApiError> {
        let Some(given) = self.take::<Option<String>>(name)? else { return Ok(words[0].1) };
        let found = words.iter().find(|(word, _)| *word == given).map(|(_, value)| *value);
        found.ok_or_else(|| ApiError::not_offered(&format!("{name} {given:?}")))
    }

    /// Takes all fields that belong to the struct `T`.
    pub(super) fn split<T: DeserializeOwned + Serialize>(&mut self) -> Result<T, ApiError> {
        let part = T::deserialize(&self.0).map_err(invalid)?;
        let names = serde_json::to_value(&part).map_err(invalid)?;
        self.0.retain(|name, _| names.get(name).is_none());
        Ok(part)
    }

    /// Fails if any unread field has a non-default value.
    pub(super) fn finish(self) -> Result<(), ApiError> {
        let is_default = |value: &Value| match value {
            Value::String(word) => ["none", "default", ZERO_TIME].contains(&&**word),
            Value::Object(fields) => fields.values().all(is_zero),
            _ => false,
        };
        let set = self.0.iter().find(|(_, value)| !is_default(value));
        set.map_or(Ok(()), |(name, _)| Err(ApiError::not_offered(name)))
    }
}
