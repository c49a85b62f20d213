//! Arguments that may come from stdin.

use std::io::{self, Read as _};

use aether_tables::exact_json;
use anyhow::Context as _;
use serde_json::Value;

/// Reads stdin, but stops one byte past `limit`, which is enough for the node to refuse it.
pub fn read_stdin(limit: usize) -> anyhow::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    io::stdin().take(limit as u64 + 1).read_to_end(&mut bytes).context("can't read stdin")?;
    Ok(bytes)
}

/// Parses a value from the command line, or from stdin for `-`.
pub fn read_value(mut text: String, is_text: bool) -> anyhow::Result<Value> {
    if text == "-" {
        text.clear();
        io::stdin().read_to_string(&mut text).context("can't read the value")?;
    }
    match is_text {
        true => Ok(Value::String(text)),
        false => exact_json::value(text.as_bytes())
            .context("invalid JSON value; quote a string as '\"text\"', or pass --text"),
    }
}

/// Returns the given ticket, or reads it from stdin for `-`.
pub fn read_ticket(mut text: String) -> anyhow::Result<String> {
    if text == "-" {
        text.clear();
        io::stdin().read_to_string(&mut text).context("can't read the ticket")?;
    }
    Ok(text.trim().to_owned())
}
