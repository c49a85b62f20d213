//! The map that selects columns of CSV, or fields of JSON Lines.

use std::io::Read;

use aether_tables::{
    Decimal::{Comma, Point},
    is_totals_label,
};
use memchr::memchr_iter;

use super::{
    Report, Result, excerpt,
    folding::needs_numbers,
    json,
    lines::LineReader,
    piece::{Piece, Table},
    rows::{self, Row},
    sink::Sink,
};
use crate::{
    fold::{Decimal, FoldError},
    program::{Columns, Program, TaskError},
};

/// Builds one record at a time from selected cells.
pub(super) struct Selector<'a, S> {
    sink: &'a mut S,
    names: Vec<&'a str>,
    /// The number of leading columns that are printed as text.
    texts: usize,
    /// The number of columns that are used. Those after the texts are parsed as numbers.
    used: usize,
    text: Vec<u8>,
    numbers: Vec<Option<Decimal>>,
}

impl<'a, S: Sink> Selector<'a, S> {
    pub(super) fn new(program: &Program, columns: &'a Columns, sink: &'a mut S) -> Self {
        let names = columns.names();
        let texts = if program.folds().is_some() { columns.by.len() } else { names.len() };
        let used = if needs_numbers(program) { names.len() } else { texts };
        Self { sink, names, texts, used, text: Vec::new(), numbers: Vec::new() }
    }

    #[inline]
    fn push(&mut self, index: usize, cell: &[u8], table: Option<&Table>) -> Result<()> {
        if index >= self.texts {
            let number = match table {
                Some(table) => table_number(cell, table),
                None => Decimal::parse(cell).map_err(TaskError::from),
            };
            self.numbers
                .push(number.map_err(|error| error.at(format!("column {}", self.names[index])))?);
            return Ok(());
        }
        if index > 0 {
            self.text.push(b'\t');
        }
        for byte in cell {
            match byte {
                b'\t' | b'\n' | b'\r' | b'\\' => self.text.extend(byte.escape_ascii()),
                _ => self.text.push(*byte),
            }
        }
        Ok(())
    }

    #[inline]
    fn emit(&mut self) -> Result<()> {
        self.sink.record(&self.text, &self.numbers)?;
        self.text.clear();
        self.numbers.clear();
        Ok(())
    }

    /// Maps the rows below a header. `lines` counts the lines that succeeded.
    pub(super) fn csv(
        &mut self,
        text: impl Read,
        piece: &Piece,
        table: &Table,
        lines: &mut u64,
        report: &mut Report,
    ) -> Result<()> {
        if table.columns.len() != self.names.len()
            || table.columns.iter().any(|column| *column >= table.width)
        {
            return Err(TaskError::permanent("the split was made for other columns"));
        }
        let mut ends_with_totals = false;
        rows::read(text, table.separator, lines, |row| {
            let first = row.cell(0);
            if first.is_empty() && row.is_empty_from(1) {
                report.count("empty rows", 1);
                return Ok(());
            }
            if row.len() < table.width || !row.is_empty_from(table.width) {
                return Err(wrong_width(row, table));
            }
            ends_with_totals = is_totals_label(&first);
            for (index, column) in table.columns[..self.used].iter().enumerate() {
                self.push(index, &row.cell(*column), Some(table))?;
            }
            self.emit()
        })?;
        if ends_with_totals && piece.range.end == piece.file_size {
            report
                .log(&format!("{}: the last row is counted, but looks like totals\n", piece.name));
        }
        Ok(())
    }

    /// Maps JSON objects. `lines` counts the lines that succeeded.
    pub(super) fn json_lines(
        &mut self,
        text: impl Read,
        lines: &mut u64,
        report: &mut Report,
    ) -> Result<()> {
        let mut absent = 0;
        LineReader::new(text).blocks(|block| {
            let mut found = vec![None; self.used];
            let mut start = 0;
            for end in memchr_iter(b'\n', block) {
                match json::without_mark(&block[start..end]).trim_ascii() {
                    [] => report.count("empty rows", 1),
                    line => {
                        self.object(line, &mut found)?;
                        absent += found.iter().filter(|field| field.is_none()).count() as u64;
                    }
                }
                *lines += 1;
                start = end + 1;
            }
            Ok(block.len())
        })?;
        report.count("missing fields", absent);
        Ok(())
    }

    fn object<'b>(&mut self, line: &'b [u8], found: &mut [Option<&'b str>]) -> Result<()> {
        json::extract(line, &self.names[..self.used], found).map_err(|error| {
            let why = error.to_string().replace(" at line 1 ", " at ");
            TaskError::permanent(format!(
                "invalid JSON {} ({why:.200}): expected one object in each line",
                excerpt(line)
            ))
        })?;
        for (index, field) in found.iter().enumerate() {
            self.push(index, json::text(field.unwrap_or("null")).as_bytes(), None)?;
        }
        self.emit()
    }
}

fn wrong_width(row: &Row, table: &Table) -> TaskError {
    let advice = match row.len() < table.width {
        true => "empty cells need separators too".to_owned(),
        false => format!("a cell that contains {:?} needs quotes", char::from(table.separator)),
    };
    TaskError::permanent(format!(
        "row {} has {} cells, but the header has {}: {advice}",
        excerpt(row.bytes()),
        row.len(),
        table.width
    ))
}

#[inline]
fn table_number(cell: &[u8], table: &Table) -> Result<Option<Decimal>> {
    // If commas separate the cells, assume a decimal point.
    let has_points = table.decimal.map_or(table.separator == b',', |decimal| decimal == '.');
    match Decimal::parse(cell) {
        Ok(number) if has_points || !cell.contains(&b'.') => Ok(number),
        Err(error @ FoldError::TooManyDigits(_)) => Err(error.into()),
        _ => formatted_number(cell, table.decimal).map(Some),
    }
}

/// Parses a number as spreadsheets print it, such as `1.234,50`.
fn formatted_number(cell: &[u8], decimal: Option<char>) -> Result<Decimal> {
    let text = String::from_utf8_lossy(cell);
    let readings = [('.', Point), (',', Comma)].map(|(mark, form)| {
        decimal.is_none_or(|decimal| decimal == mark).then_some(())?;
        Decimal::parse(form.normalize(text.trim_start_matches('+'))?.as_bytes()).ok()?
    });
    match readings {
        [Some(one), Some(other)] if one != other => Err(TaskError::permanent(format!(
            "ambiguous number {text}: pass `--decimal comma` or `--decimal point`"
        ))),
        [Some(number), _] | [_, Some(number)] => Ok(number),
        [None, None] => Err(TaskError::permanent(format!(
            "invalid number {}: expected one like -12{}5, or NA for a missing value",
            excerpt(cell),
            decimal.unwrap_or('.')
        ))),
    }
}
