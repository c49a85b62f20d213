//! Value deserializers. Files supply typed values or text; variables and flags supply text.

use std::{net::SocketAddr, path::PathBuf, time::Duration};

use aether_mesh::Multiaddr;
use figment::value::Value;
use serde::{
    Deserialize, Deserializer, Serialize as _,
    de::{DeserializeOwned, Error},
};

use crate::typed;

/// Returns a value as it would be written in a variable.
pub(super) fn spelling(value: &Value) -> String {
    value.as_str().map_or_else(|| serde_json::json!(value).to_string(), str::to_owned)
}

/// Deserializes a value with one of the parsers of [`typed`].
fn parsed<'de, D: Deserializer<'de>, T>(
    deserializer: D,
    parse: fn(&str) -> Result<T, String>,
) -> Result<T, D::Error> {
    parse(&spelling(&<Value as Deserialize>::deserialize(deserializer)?)).map_err(D::Error::custom)
}

pub(super) fn socket<'de, D: Deserializer<'de>>(deserializer: D) -> Result<SocketAddr, D::Error> {
    parsed(deserializer, typed::socket)
}

pub fn some_socket<'de, D: Deserializer<'de>>(
    deserializer: D,
) -> Result<Option<SocketAddr>, D::Error> {
    socket(deserializer).map(Some)
}

/// Deserializes a number, boolean or name, also from its text form.
pub fn word<'de, D, T>(deserializer: D) -> Result<T, D::Error>
where
    D: Deserializer<'de>,
    T: DeserializeOwned,
{
    let given = <Value as Deserialize>::deserialize(deserializer)?;
    let text = spelling(&given);
    let text = typed::trim(&text);
    let number = typed::number::<i64>(text);
    let given = match &number {
        Ok(number) => Value::from(*number),
        Err(_) if given.as_str().is_some() => text.into(),
        Err(_) => given,
    };
    given.deserialize().or_else(|error: figment::Error| {
        let others = [typed::truth(text).ok().map(Value::from), Some(text.to_lowercase().into())];
        let found = others.iter().flatten().find_map(|other| other.deserialize().ok());
        let takes_numbers = Value::from(1).deserialize::<T>().is_ok();
        found.ok_or_else(|| match typed::number::<u64>(text) {
            Err(why) if takes_numbers => D::Error::custom(why),
            Ok(0) if takes_numbers => D::Error::custom("must be at least 1, not 0"),
            _ => D::Error::custom(format!("{text:?}: {}", error.kind)),
        })
    })
}

pub fn some_word<'de, D, T>(deserializer: D) -> Result<Option<T>, D::Error>
where
    D: Deserializer<'de>,
    T: DeserializeOwned,
{
    word(deserializer).map(Some)
}

/// Replaces a leading `~` by the home folder, which no shell does in a file or in `--flag=~/x`.
pub fn expand_home(path: PathBuf) -> PathBuf {
    match (path.strip_prefix("~"), std::env::home_dir()) {
        (Ok(below), Some(home)) => home.join(below),
        _ => path,
    }
}

/// Deserializes a number of bytes, or a size such as `8GiB`.
pub fn some_size<'de, D, T>(deserializer: D) -> Result<Option<T>, D::Error>
where
    D: Deserializer<'de>,
    T: DeserializeOwned,
{
    let given = <Value as Deserialize>::deserialize(deserializer)?;
    let bytes = match given.as_str() {
        Some(text) => typed::size(text).map_err(D::Error::custom)?.into(),
        None => given,
    };
    bytes.deserialize().map(Some).map_err(|error: figment::Error| D::Error::custom(error.kind))
}

/// Deserializes a list, or text separated by commas or whitespace.
pub fn words<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<String>, D::Error> {
    let given = <Value as Deserialize>::deserialize(deserializer)?;
    if let Some(text) = given.as_str() {
        let parts = text.split(|c: char| c == ',' || c.is_whitespace());
        return Ok(parts.filter(|part| !part.is_empty()).map(str::to_owned).collect());
    }
    given.deserialize().map_err(|error: figment::Error| D::Error::custom(error.kind))
}

pub(super) fn addresses<'de, D: Deserializer<'de>>(
    deserializer: D,
) -> Result<Vec<Multiaddr>, D::Error> {
    let parse = |text: String| typed::multiaddress(&text).map_err(D::Error::custom);
    words(deserializer)?.into_iter().map(parse).collect()
}

pub(super) fn some_addresses<'de, D: Deserializer<'de>>(
    deserializer: D,
) -> Result<Option<Vec<Multiaddr>>, D::Error> {
    addresses(deserializer).map(Some)
}

/// Deserializes and validates a `tracing_subscriber` filter.
pub(super) fn filter<'de, D: Deserializer<'de>>(deserializer: D) -> Result<String, D::Error> {
    parse_filter(&String::deserialize(deserializer)?).map_err(D::Error::custom)
}

/// Validates a `tracing_subscriber` filter, and returns it as it is applied.
pub fn parse_filter(text: &str) -> Result<String, String> {
    // To the filter, `warning` is the name of a module, and so silences all others.
    let directives = text.split(',').map(|directive| {
        let (module, level) = directive.split_at(directive.rfind('=').map_or(0, |at| at + 1));
        let is_warning = level.trim().eq_ignore_ascii_case("warning");
        format!("{module}{}", if is_warning { "warn" } else { level })
    });
    let text = directives.collect::<Vec<_>>().join(",");
    match tracing_subscriber::EnvFilter::try_new(&text) {
        Ok(_) => Ok(text),
        Err(error) => Err(format!("{text:?}: {error}")),
    }
}

/// Deserializes and validates an invite or membership, so that an error can say where it was set.
pub(super) fn ticket<'de, D: Deserializer<'de>>(
    deserializer: D,
) -> Result<Option<String>, D::Error> {
    let text = typed::ticket(&String::deserialize(deserializer)?);
    match aether_mesh::access::Ticket::parse(&text) {
        Ok(_) => Ok(Some(text)),
        Err(error) => Err(D::Error::custom(error)),
    }
}

/// Deserializes a duration such as `5m`.
pub fn some_time<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<Duration>, D::Error> {
    parsed(deserializer, typed::duration).map(Some)
}

pub fn time_text<S: serde::Serializer>(
    time: &Option<Duration>,
    serializer: S,
) -> Result<S::Ok, S::Error> {
    time.map(|time| humantime::format_duration(time).to_string()).serialize(serializer)
}

/// What is shown instead of a secret.
pub const HIDDEN: &str = "(hidden)";

/// Serializes only whether a secret is present.
pub fn hidden<S: serde::Serializer>(
    secret: &Option<String>,
    serializer: S,
) -> Result<S::Ok, S::Error> {
    secret.as_ref().map(|_| HIDDEN).serialize(serializer)
}
