//! Arguments that may come from stdin.

use std::{
    fs::File,
    io::{self, IsTerminal as _, Read as _},
    path::Path,
};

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

/// Reads a small file with a secret, or stdin for `-`, in UTF-8 or as Windows writes UTF-16.
pub fn read_secret_file(path: &Path) -> anyhow::Result<String> {
    const MAX_BYTES: usize = 64 << 10;
    let mut bytes = Vec::new();
    if path == Path::new("-") {
        bytes = read_stdin(MAX_BYTES)?;
    } else {
        let read =
            File::open(path).and_then(|file| file.take(MAX_BYTES as u64).read_to_end(&mut bytes));
        read.with_context(|| format!("can't read {}", path.display()))?;
    }
    let text = match bytes.strip_prefix(&[0xff, 0xfe]) {
        Some(units) => {
            let units = units.as_chunks().0.iter().copied().map(u16::from_le_bytes);
            char::decode_utf16(units).collect::<Result<String, _>>().ok()
        }
        None => String::from_utf8(bytes).ok(),
    };
    let text = text.with_context(|| format!("{} is not text: save it as UTF-8", path.display()))?;
    Ok(text.trim_start_matches('\u{feff}').to_owned())
}

/// Asks for a secret without showing it. `flag` is what a script gives instead.
pub fn prompt_secret(what: &str, flag: &str) -> anyhow::Result<String> {
    let has_terminal = io::stdin().is_terminal() || io::stderr().is_terminal();
    anyhow::ensure!(has_terminal, "can't ask for the {what} without a terminal: pass {flag}");
    rpassword::prompt_password(format!("{what}: "))
        .with_context(|| format!("can't read the {what}"))
}
