//! Human- and machine-readable output.

use std::{
    io::{self, IsTerminal as _, Write as _},
    time::Duration,
};

use comfy_table::{Attribute, Cell, ContentArrangement, Table, presets};
use serde::Serialize;
use serde_json::json;

use super::Output;

/// Prints bytes as they are. As JSON they are a string, or `{"base64": …}` if they aren't UTF-8.
pub fn print_value(format: Output, value: &[u8]) -> anyhow::Result<()> {
    if format == Output::Json {
        return Ok(json(&json_value(value))?);
    }
    let mut out = io::stdout();
    match out.is_terminal() {
        true => {
            String::from_utf8_lossy(value).lines().try_for_each(|text| line(&sanitize(text)))?
        }
        false => out.write_all(value).and_then(|()| out.flush())?,
    }
    Ok(())
}

/// Converts bytes to a JSON string, or to `{"base64": …}` if they aren't UTF-8.
pub fn json_value(value: &[u8]) -> serde_json::Value {
    let encoded = |_| json!({ "base64": data_encoding::BASE64.encode(value) });
    str::from_utf8(value).map_or_else(encoded, |text| json!(text))
}

/// Prints an error and its causes to stderr.
pub fn report(error: &anyhow::Error) {
    let mut text = String::from("error: ");
    for (depth, cause) in error.chain().enumerate() {
        let cause = cause.to_string();
        // Some errors already include their source's message, so don't print it twice.
        if depth > 0 && !text.ends_with(&cause) {
            text.push_str(": ");
            text.push_str(&cause);
        } else if depth == 0 {
            text.push_str(&cause);
        }
    }
    note(&text);
}

/// Prints a message to stderr, ignoring write errors.
pub fn note(text: &str) {
    let _ = writeln!(io::stderr(), "{text}");
}

/// Prints a line.
pub fn line(text: &str) -> io::Result<()> {
    let mut out = io::stdout().lock();
    writeln!(out, "{text}")?;
    out.flush()
}

/// Prints one line per field: its name, then its value.
pub fn fields<'a>(lines: impl IntoIterator<Item = (&'a str, String)>) -> io::Result<()> {
    lines.into_iter().try_for_each(|(name, text)| line(&format!("{name:<10} {text}")))
}

/// Prints a value as JSON: pretty-printed on a terminal, otherwise on one line.
pub fn json<T: Serialize>(value: &T) -> io::Result<()> {
    let text = match io::stdout().is_terminal() {
        true => serde_json::to_string_pretty(value)?,
        false => serde_json::to_string(value)?,
    };
    line(&text)
}

/// Whether `NO_COLOR` is set (no-color.org).
pub fn no_color() -> bool {
    std::env::var_os("NO_COLOR").is_some_and(|value| !value.is_empty())
}

/// Whether output may be coloured: on a terminal, unless `NO_COLOR` is set.
pub fn is_coloured() -> bool {
    io::stdout().is_terminal() && !no_color()
}

/// Creates a borderless table with the given header.
pub fn table(header: &[&str]) -> Table {
    let mut table = Table::new();
    table.load_style(presets::NOTHING).set_content_arrangement(ContentArrangement::Disabled);
    if no_color() {
        table.force_no_tty();
    }
    table.set_header(header.iter().map(|name| Cell::new(name).add_attribute(Attribute::Bold)));
    table
}

/// Escapes control characters in untrusted text, so that it can't break lines or control the
/// terminal.
pub fn sanitize(text: &str) -> String {
    let escape = |c: char| match c {
        '\t' => "\t".to_owned(),
        c if c.is_control() => c.escape_default().to_string(),
        c => c.to_string(),
    };
    text.chars().map(escape).collect()
}

/// Quotes a word for a POSIX shell, if necessary.
pub fn quote(word: &str) -> String {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "/:._-".contains(c);
    match !word.is_empty() && word.chars().all(is_plain) {
        true => word.to_owned(),
        false => format!("'{}'", word.replace('\'', r"'\''")),
    }
}

/// Formats a duration using its two largest units.
pub fn duration(seconds: f64) -> String {
    let whole = Duration::try_from_secs_f64(seconds).unwrap_or_default().as_secs();
    let text = humantime::format_duration(Duration::from_secs(whole)).to_string();
    text.split(' ').take(2).collect::<Vec<_>>().join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn foreign_text_stays_on_its_line() {
        assert_eq!(sanitize("a\tb ä"), "a\tb ä");
        assert_eq!(sanitize("a\nb\u{1b}[31m\u{9b}"), "a\\nb\\u{1b}[31m\\u{9b}");
    }

    #[test]
    fn durations_are_short() {
        assert_eq!(duration(0.4), "0s");
        assert_eq!(duration(3_725.9), "1h 2m");
        assert_eq!(duration(f64::NAN), "0s");
    }
}
