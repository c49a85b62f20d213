//! A pipeline's messages as the rows of a table.

use std::{fmt, io::Write};

use aether_node_frame::terminal::output::sanitize;
use aether_tables::csv_writer::write_safe_row;
use anyhow::{Context as _, bail};
use serde::{
    Deserializer as _,
    de::{MapAccess, Visitor},
};
use serde_json::value::RawValue;

/// Collects an object's fields in their order, and its numbers with all their digits.
struct Fields;

impl<'a> Visitor<'a> for Fields {
    type Value = Vec<(String, &'a RawValue)>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a JSON object")
    }

    fn visit_map<A: MapAccess<'a>>(self, mut object: A) -> Result<Self::Value, A::Error> {
        std::iter::from_fn(|| object.next_entry().transpose()).collect()
    }
}

/// Writes JSON objects as CSV that is safe in a spreadsheet.
pub struct Rows {
    has_header: bool,
    columns: Vec<String>,
    is_terminal: bool,
}

impl Rows {
    /// Without `columns`, they are the fields of the first object.
    pub fn new(columns: &[&str], is_terminal: bool) -> Self {
        let columns = columns.iter().map(|name| (*name).to_owned()).collect();
        Self { has_header: false, columns, is_terminal }
    }

    pub fn write(&mut self, out: &mut impl Write, message: &str) -> anyhow::Result<()> {
        let mut parser = serde_json::Deserializer::from_str(message);
        let fields = parser.deserialize_map(Fields).and_then(|all| parser.end().map(|()| all));
        let fields = fields.context("it isn't a JSON object: leave out --out-format")?;
        if self.columns.is_empty() {
            self.columns = fields.iter().map(|(name, _)| name.clone()).collect();
        }
        let mut cells = vec![String::new(); self.columns.len()];
        for (name, json) in fields {
            let Some(at) = self.columns.iter().position(|column| *column == name) else {
                bail!("it has a field {name:?}, which the first lacked: leave out --out-format");
            };
            cells[at] = match serde_json::from_str::<Option<String>>(json.get()) {
                Ok(text) => self.cell(&text.unwrap_or_default()),
                Err(_) => self.cell(json.get()),
            };
        }
        if !std::mem::replace(&mut self.has_header, true) {
            write_safe_row(out, &Vec::from_iter(self.columns.iter().map(|name| self.cell(name))))?;
        }
        Ok(write_safe_row(out, &cells)?)
    }

    fn cell(&self, text: &str) -> String {
        if self.is_terminal { sanitize(text) } else { text.to_owned() }
    }
}
