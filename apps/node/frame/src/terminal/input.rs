//! Arguments that may come from stdin.

use std::{
    fs::{self, File},
    io::{self, IsTerminal as _, Read as _},
    path::Path,
};

use anyhow::Context as _;
use serde_json::Value;

use crate::typed;

/// Reads stdin, but stops one byte past `limit`, which is enough for the node to refuse it.
pub fn read_stdin(limit: usize) -> anyhow::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    io::stdin().take(limit as u64 + 1).read_to_end(&mut bytes).context("can't read stdin")?;
    Ok(bytes)
}

/// Reads a file, or stdin for `-`.
pub fn read_file(path: &Path) -> io::Result<Vec<u8>> {
    if path != Path::new("-") {
        return fs::read(path);
    }
    let mut bytes = Vec::new();
    io::stdin().read_to_end(&mut bytes)?;
    Ok(bytes)
}

/// Reads a text file, or stdin for `-`, as editors and shells save it.
pub fn read_text(path: &Path) -> anyhow::Result<String> {
    let name = if path == Path::new("-") { Path::new("stdin") } else { path };
    let text = read_file(path).and_then(|bytes| typed::decode(&bytes));
    text.with_context(|| format!("can't read {}", name.display()))
}

/// Returns an argument, or the text on stdin for `-`.
pub fn or_stdin(text: String) -> anyhow::Result<String> {
    if text == "-" { read_text(Path::new("-")) } else { Ok(text) }
}

/// Parses a value from the command line, or from stdin for `-`.
pub fn read_value(text: String, is_text: bool) -> anyhow::Result<Value> {
    match is_text {
        true if text == "-" => {
            let text = read_file(Path::new("-")).and_then(typed::content);
            Ok(Value::String(text.context("can't read the value")?))
        }
        true => Ok(Value::String(text)),
        false => typed::json(&or_stdin(text)?)
            .map_err(anyhow::Error::msg)
            .context("invalid JSON value; quote a string as '\"text\"', or pass --text"),
    }
}

/// Returns the given ticket, or reads it from stdin for `-`.
pub fn read_ticket(text: String) -> anyhow::Result<String> {
    Ok(typed::ticket(&or_stdin(text)?))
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
    typed::decode(&bytes).with_context(|| format!("can't read {}", path.display()))
}

/// Asks for a secret without showing it. `flag` is what a script gives instead.
pub fn prompt_secret(what: &str, flag: &str) -> anyhow::Result<String> {
    let has_terminal = io::stdin().is_terminal() || io::stderr().is_terminal();
    anyhow::ensure!(has_terminal, "can't ask for the {what} without a terminal: pass {flag}");
    rpassword::prompt_password(format!("{what}: "))
        .with_context(|| format!("can't read the {what}"))
}
