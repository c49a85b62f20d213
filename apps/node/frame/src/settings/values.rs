//! Value deserializers. Files supply typed values or text; variables and flags supply text.

use std::{path::PathBuf, time::Duration};

use aether_mesh::Multiaddr;
use figment::value::Value;
use serde::{
    Deserialize, Deserializer, Serialize as _,
    de::{DeserializeOwned, Error},
};

/// Deserializes a number, boolean or name, also from its text form.
pub fn word<'de, D, T>(deserializer: D) -> Result<T, D::Error>
where
    D: Deserializer<'de>,
    T: DeserializeOwned,
{
    let given = <Value as Deserialize>::deserialize(deserializer)?;
    let text = given.as_str().map(|text| text.trim().to_owned());
    let value = match &text {
        Some(text) => match (text.parse::<i64>(), text.parse::<bool>()) {
            (Ok(number), _) => number.into(),
            (_, Ok(truth)) => truth.into(),
            _ => resolve_localhost(text).into(),
        },
        None => given,
    };
    let lower = Value::from(text.as_deref().unwrap_or_default().to_lowercase());
    if let (Err(_), Ok(parsed)) = (value.deserialize::<T>(), lower.deserialize::<T>())
        && text.is_some()
    {
        return Ok(parsed);
    }
    value.deserialize().map_err(|error: figment::Error| match text {
        Some(text) => D::Error::custom(format!("{text:?}: {}", error.kind)),
        None => D::Error::custom(error.kind),
    })
}

/// Rewrites `localhost:PORT` as a socket address, and leaves any other text as it is.
pub fn resolve_localhost(text: &str) -> String {
    match text.split_once(':') {
        Some((host, port)) if host.eq_ignore_ascii_case("localhost") => format!("127.0.0.1:{port}"),
        _ => text.to_owned(),
    }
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

/// Parses a number of bytes. `G` and `GB` are powers of 1,000; `Gi` and `GiB` are powers of 1,024.
pub(crate) fn parse_size(text: &str) -> Result<u64, String> {
    parse_size::parse_size(text).map_err(|error| match error {
        parse_size::Error::PosOverflow => format!("size {text:?} is too large"),
        _ => format!(
            "invalid size {text:?}: expected a number of bytes, or a size such as 500MB or 8GiB"
        ),
    })
}

/// Deserializes a number of bytes, or a size such as `8GiB`.
pub fn some_size<'de, D, T>(deserializer: D) -> Result<Option<T>, D::Error>
where
    D: Deserializer<'de>,
    T: DeserializeOwned,
{
    let given = <Value as Deserialize>::deserialize(deserializer)?;
    let bytes = match given.as_str() {
        Some(text) => parse_size(text).map_err(D::Error::custom)?.into(),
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

/// Parses a multiaddress, with a user-facing error message.
pub fn parse_address(text: &str) -> Result<Multiaddr, String> {
    text.parse().map_err(|_| {
        format!(
            "invalid multiaddress {text:?}: expected an address such as \
             /ip4/192.0.2.1/udp/4001/quic-v1"
        )
    })
}

pub(super) fn addresses<'de, D: Deserializer<'de>>(
    deserializer: D,
) -> Result<Vec<Multiaddr>, D::Error> {
    let parse = |text: String| parse_address(&text).map_err(D::Error::custom);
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
    let text = String::deserialize(deserializer)?;
    match aether_mesh::access::Ticket::parse(&text) {
        Ok(_) => Ok(Some(text)),
        Err(error) => Err(D::Error::custom(error)),
    }
}

/// Deserializes a duration such as `5m`.
pub fn some_time<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<Duration>, D::Error> {
    let text = String::deserialize(deserializer)?;
    let time = humantime::parse_duration(text.trim());
    time.map(Some).map_err(|error| D::Error::custom(format!("{text:?}: {error}")))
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
