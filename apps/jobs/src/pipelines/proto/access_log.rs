//! The lines of an access log: the common and the combined format, and that of Aether's edges.

use std::fmt::Write as _;

use super::keys::quoted;
use crate::pipelines::format::ACCESS_LOG_FIELDS;

/// Takes the next word, or the next text in quotes or brackets.
fn take<'a>(rest: &mut &'a str) -> Option<&'a str> {
    let text = rest.trim_start();
    let (field, after) = match text.as_bytes().first()? {
        b'[' if text.contains("] \"") => text[1..].split_once(']')?,
        b'"' => {
            let mut is_escaped = false;
            text[1..].split_once(|c| {
                let is_end = c == '"' && !is_escaped;
                is_escaped = c == '\\' && !is_escaped;
                is_end
            })?
        }
        _ => text.split_once(' ').unwrap_or((text, "")),
    };
    *rest = after;
    Some(field)
}

/// Returns a field as JSON, without the log's escapes.
fn text(field: &str) -> String {
    if matches!(field, "-" | "") {
        return "null".into();
    }
    let mut bytes = Vec::with_capacity(field.len());
    let mut rest = field.as_bytes();
    let digit = |byte: &u8| char::from(*byte).to_digit(16).map(|digit| digit as u8);
    loop {
        let (byte, length) = match rest {
            [] => return quoted(&String::from_utf8_lossy(&bytes)),
            [b'\\', b'x', high, low, ..] => {
                digit(high).zip(digit(low)).map_or((b'\\', 1), |(high, low)| (high << 4 | low, 4))
            }
            [b'\\', b't', ..] => (b'\t', 2),
            [b'\\', byte @ (b'"' | b'\'' | b'\\'), ..] => (*byte, 2),
            [byte, ..] => (*byte, 1),
        };
        bytes.push(byte);
        rest = &rest[length..];
    }
}

fn number(field: &str) -> Option<String> {
    field.parse::<serde_json::Number>().is_ok().then(|| field.to_owned())
}

/// Returns a line as an object with [`ACCESS_LOG_FIELDS`], unless it is of another format.
pub(super) fn to_json(mut line: &str) -> Option<String> {
    let [client, _, user, time, request, status, bytes] = [(); 7].map(|()| take(&mut line));
    let [referer, agent, cache, host, seconds] = [(); 5].map(|()| take(&mut line).unwrap_or("-"));
    // Other servers append other things.
    let seconds = number(seconds).filter(|_| line.trim().is_empty());
    let [cache, host] = if seconds.is_some() { [cache, host] } else { ["-"; 2] };
    let (method, target) = request?.split_once(' ').unwrap_or_default();
    let (path, protocol) = target.rsplit_once(' ').unwrap_or((target, "-"));
    let values: [String; ACCESS_LOG_FIELDS.len()] = [
        text(time.filter(|time| time.contains(':'))?),
        text(client?),
        text(user?),
        text(host),
        text(method),
        text(path),
        text(protocol),
        number(status.filter(|status| status.len() == 3)?)?,
        number(if bytes? == "-" { "0" } else { bytes? })?,
        seconds.unwrap_or_else(|| "null".into()),
        text(referer),
        text(agent),
        text(cache),
    ];
    let mut json = String::new();
    for (name, value) in ACCESS_LOG_FIELDS.iter().zip(values) {
        let before = if json.is_empty() { '{' } else { ',' };
        write!(json, "{before}\"{name}\":{value}").ok()?;
    }
    Some(json + "}")
}
