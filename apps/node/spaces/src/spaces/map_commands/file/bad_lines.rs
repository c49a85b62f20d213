//! The lines that an import sets aside.

use std::io::{self, BufRead as _, BufWriter, Seek as _, Write as _};

use aether_node_api::spaces::MapEntry;
use aether_node_frame::terminal::{Output, output};
use aether_tables::{BadLine, Error, Text, exact_json};

use super::rows;
use crate::spaces::cli::Columns;

#[derive(Default)]
pub(super) struct BadLines {
    /// The file's name and the format, if each line is printed.
    pub(super) listed: Option<(String, Output)>,
    first: Option<BadLine>,
    pub(super) count: u64,
}

impl BadLines {
    pub(super) fn add(&mut self, bad: BadLine) -> io::Result<()> {
        if let Some((file, format)) = &self.listed {
            let fields = [file, &bad.line.to_string(), &bad.reason, &bad.text];
            let escape =
                |field: &String| output::sanitize(&field.replace('\\', r"\\").replace('\t', r"\t"));
            match format {
                Output::Json => output::json(&fields)?,
                Output::Table => output::line(&fields.map(escape).join("\t"))?,
            }
        }
        self.count += 1;
        self.first.get_or_insert(bad);
        Ok(())
    }

    pub(super) fn note(&self) {
        let Some(BadLine { line, reason, .. }) = &self.first else { return };
        let reason = output::sanitize(reason);
        output::note(&format!("skipped bad lines: {}", self.count));
        output::note(&format!("line {line} is set aside (--list-bad-lines prints all): {reason}"));
    }

    /// Returns JSON Lines in which the bad ones are empty, so that the others keep their numbers.
    pub(super) fn remove_from_json(
        &mut self,
        text: &Text,
        columns: &Columns,
    ) -> Result<Text, Error> {
        let mut kept = BufWriter::new(tempfile::tempfile().map_err(Error::TempFile)?);
        for (number, line) in (1..).zip(text.reader()?.lines()) {
            let line = line?;
            match check(&line, columns) {
                Err(why) if !line.trim().is_empty() => {
                    self.add(BadLine::new(number, why, &line))?
                }
                _ => kept.write_all(line.as_bytes())?,
            }
            kept.write_all(b"\n")?;
        }
        kept.rewind()?;
        Text::copy(kept.get_ref(), None)
    }
}

fn check(line: &str, columns: &Columns) -> Result<(), String> {
    let invalid = |error| format!("invalid JSON: {error}").replace(" at line 1 ", " at ");
    if columns.key_column.is_none() && columns.value_column.is_none() {
        return exact_json::read::<MapEntry>(line.as_bytes()).map(drop).map_err(invalid);
    }
    rows::entry(&exact_json::value(line.as_bytes()).map_err(invalid)?, columns).map(drop)
}
