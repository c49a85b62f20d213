//! Turns a result's lines into CSV or JSON Lines with named columns.

use std::{
    io::{self, Write},
    mem,
};

use aether_node_api::jobs::JobHeading;
use aether_node_frame::terminal::output;
use aether_tables::csv_writer::write_safe_row;

use crate::jobs::cli::OutFormat;

/// A writer that converts each line. Flushing it ends the table.
pub(super) struct Named<W> {
    out: W,
    format: OutFormat,
    heading: JobHeading,
    /// The names of the columns, once the first line has shown how many there are.
    names: Vec<String>,
    line: Vec<u8>,
}

/// Returns different names for at least `width` fields.
fn names(heading: &JobHeading, width: usize) -> Vec<String> {
    let JobHeading { texts, folds, values, .. } = heading;
    let counts = folds.iter().filter(|fold| *fold == "count").count();
    let figures = width.saturating_sub(texts.len() + counts);
    let prefixes: Vec<String> = match figures.checked_div(folds.len() - counts) {
        _ if values.len() > 1 => values.iter().map(|name| format!("{}_", name.trim())).collect(),
        Some(count @ 2..) => (1..=count).map(|number| format!("value{number}_")).collect(),
        _ => vec![String::new()],
    };
    let mut names = Vec::from_iter(texts.iter().map(|name| name.trim().to_owned()));
    for fold in folds {
        match &**fold {
            "count" => names.push(fold.clone()),
            _ => names.extend(prefixes.iter().map(|prefix| format!("{prefix}{fold}"))),
        }
    }
    for index in 0..names.len() {
        while names[..index].contains(&names[index]) {
            names[index].push('_');
        }
    }
    names.extend((names.len() + 1..=width).map(|number| format!("column{number}")));
    names
}

fn unescape(field: &[u8]) -> Vec<u8> {
    let mut bytes = field.iter().copied();
    let next = || {
        Some(match bytes.next()? {
            b'\\' => match bytes.next()? {
                b't' => b'\t',
                b'n' => b'\n',
                b'r' => b'\r',
                other => other,
            },
            plain => plain,
        })
    };
    std::iter::from_fn(next).collect()
}

impl<W: Write> Named<W> {
    pub(super) const fn new(out: W, format: OutFormat, heading: JobHeading) -> Self {
        Self { out, format, heading, names: Vec::new(), line: Vec::new() }
    }

    fn start(&mut self, width: usize) -> io::Result<()> {
        self.names = names(&self.heading, width);
        match self.format {
            OutFormat::Csv if !self.names.is_empty() => write_safe_row(&mut self.out, &self.names),
            _ => Ok(()),
        }
    }

    const fn is_figure(&self, index: usize) -> bool {
        !self.heading.folds.is_empty() && index >= self.heading.texts.len()
    }

    fn convert(&mut self, line: &[u8]) -> io::Result<()> {
        let cell = |(index, field): (usize, &[u8])| match field {
            b"NA" if self.is_figure(index) => Vec::new(),
            _ if self.heading.is_escaped => unescape(field),
            _ => field.to_vec(),
        };
        let cells = Vec::from_iter(line.split(|byte| *byte == b'\t').enumerate().map(cell));
        if self.names.is_empty() {
            self.start(cells.len())?;
        }
        if cells.len() != self.names.len() {
            return Err(io::Error::other(format!(
                "the result is no table: its lines have {} and {} fields; leave out --out-format",
                self.names.len(),
                cells.len()
            )));
        }
        if self.format == OutFormat::Csv {
            return write_safe_row(&mut self.out, &cells);
        }
        for (index, (name, cell)) in self.names.iter().zip(&cells).enumerate() {
            self.out.write_all(if index == 0 { b"{" } else { b"," })?;
            serde_json::to_writer(&mut self.out, name)?;
            self.out.write_all(b":")?;
            match self.is_figure(index) {
                true => self.out.write_all(if cell.is_empty() { b"null" } else { cell })?,
                false => serde_json::to_writer(&mut self.out, &output::json_value(cell))?,
            }
        }
        self.out.write_all(b"}\n")
    }
}

impl<W: Write> Write for Named<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        for piece in bytes.split_inclusive(|byte| *byte == b'\n') {
            self.line.extend_from_slice(piece);
            if self.line.pop_if(|byte| *byte == b'\n').is_some() {
                let line = mem::take(&mut self.line);
                self.convert(line.strip_suffix(b"\r").unwrap_or(&line))?;
            }
        }
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        if self.names.is_empty() {
            self.start(0)?;
        }
        self.out.flush()
    }
}
