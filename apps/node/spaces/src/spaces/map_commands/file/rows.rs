//! JSON objects as the rows of a table: an array of them, or one on each line.

use std::io::{self, Read as _};

use aether_tables::{Error, Text, exact_json};
use serde_json::{Value, json};

use crate::spaces::cli::Columns;

/// Returns the first two bytes that aren't white space.
fn start(text: &Text) -> io::Result<Vec<u8>> {
    let is_blank = |byte: &io::Result<u8>| byte.as_ref().is_ok_and(u8::is_ascii_whitespace);
    text.reader()?.bytes().filter(|byte| !is_blank(byte)).take(2).collect()
}

pub(super) fn is_array(text: &Text) -> io::Result<bool> {
    Ok(matches!(start(text)?[..], [b'[', b'{' | b']']))
}

/// Rewrites rows as lines of `key` and `value`. Returns `None` if the text is in that form
/// already, or is no JSON. The rows are held in memory.
pub(super) fn to_lines(text: &Text, columns: &Columns) -> Result<Option<Text>, Error> {
    let has_columns = columns.key_column.is_some() || columns.value_column.is_some();
    let all = || io::read_to_string(text.reader()?);
    let rows: Result<Vec<Value>, _> = match start(text)?[..] {
        _ if is_array(text)? => exact_json::read(all()?.as_bytes()),
        [b'{', ..] if has_columns => {
            let all = all()?;
            let lines = all.lines().filter(|line| !line.trim().is_empty());
            lines.map(|line| exact_json::value(line.as_bytes())).collect()
        }
        _ => return Ok(None),
    };
    let rows = rows.map_err(|error| text.error_at(0, &format!("invalid JSON rows: {error}")))?;
    let mut lines = String::new();
    for (number, row) in (1..).zip(&rows) {
        let entry = entry(row, columns);
        let entry = entry.map_err(|why| text.error_at(0, &format!("JSON row {number}: {why}")))?;
        lines += &format!("{entry}\n");
    }
    Text::copy(lines.as_bytes(), None).map(Some)
}

pub(super) fn entry(row: &Value, columns: &Columns) -> Result<Value, String> {
    let field = |name: &str| {
        row.get(name)
            .ok_or_else(|| format!("no field {name:?}: see --key-column and --value-column"))
    };
    let key = match field(columns.key_column.as_deref().unwrap_or("key"))? {
        Value::String(text) => text.clone(),
        Value::Number(number) => number.to_string(),
        other => return Err(format!("the key {other} is neither text nor a number")),
    };
    let value = match (&columns.value_column, &columns.key_column) {
        (Some(name), _) => field(name)?,
        (None, Some(_)) => row,
        (None, None) => field("value")?,
    };
    Ok(json!({ "key": key, "value": value }))
}
