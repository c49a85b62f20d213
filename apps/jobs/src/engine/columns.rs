//! The map that selects columns of CSV, or fields of JSON Lines.
//!
//! White space outside quotes is trimmed from keys. Without `--encoding`, keys that aren't UTF-8
//! keep their bytes, and the job says so.
//!
//! An object with two values for a named field is a bad line. `--decimal` applies to strings such
//! as `"1.200"`, and never to JSON's numbers.

use std::{
    borrow::Cow,
    collections::{BTreeMap, BTreeSet},
    io::Read,
};

use aether_tables::{Fit, Flaw, Row, scan::without_mark};
use memchr::memchr_iter;

use super::{
    Report, Result, Task, excerpt,
    lines::{LineReader, push_escaped},
    numbers::Bad,
    piece::{Piece, Table},
    selector::{Cells, Selector},
    sink::Sink,
};
use crate::{
    findings::Sighting,
    fold::plain_number,
    json,
    program::{BadLines, Query, TaskError},
};

/// A row, and the index of each wanted column in it.
struct TableCells<'a>(&'a Row<'a>, &'a [usize]);

impl Cells for TableCells<'_> {
    #[inline]
    fn text(&self, index: usize) -> Cow<'_, [u8]> {
        self.0.cell(self.1[index])
    }
}

/// The JSON of each wanted field of an object.
struct Fields<'a>(&'a [Option<&'a str>]);

impl Cells for Fields<'_> {
    fn text(&self, index: usize) -> Cow<'_, [u8]> {
        match json::text(self.0[index].unwrap_or("null")) {
            Cow::Borrowed(text) => text.as_bytes().into(),
            Cow::Owned(text) => text.into_bytes().into(),
        }
    }

    fn identity(&self, index: usize) -> Cow<'_, [u8]> {
        json::text(&plain_number(self.0[index].unwrap_or("null"))).as_bytes().to_vec().into()
    }

    fn is_literal(&self, index: usize) -> bool {
        self.0[index].is_none_or(|json| !json.starts_with('"'))
    }

    fn has(&self, index: usize) -> bool {
        self.0[index].is_some()
    }
}

/// Maps the text below a piece's `top`. `lines` counts the lines that succeeded.
pub(super) fn map(
    task: &Task,
    piece: &Piece,
    top: &[u8],
    text: impl Read,
    lines: &mut u64,
    sink: &mut impl Sink,
    report: &mut Report,
) -> Result<()> {
    let selector = Selector::new(task, piece)?;
    let query = &task.program.query;
    let first_line = piece.first_line(top).unwrap_or(1);
    let mut reader =
        Reader { query, piece, selector, sink, report, first_line, lines, filtered: 0, bad: 0 };
    match &piece.table {
        Some(table) => reader.csv(text, table, top)?,
        None => reader.json_lines(text)?,
    }
    reader.report.count("filtered rows", reader.filtered);
    reader.selector.finish(&piece.name, &mut reader.report.findings);
    Ok(())
}

struct Reader<'a, S> {
    query: &'a Query,
    piece: &'a Piece,
    selector: Selector<'a>,
    sink: &'a mut S,
    report: &'a mut Report,
    first_line: u64,
    lines: &'a mut u64,
    filtered: u64,
    bad: u64,
}

impl<S: Sink> Reader<'_, S> {
    /// Returns the number of the current line.
    const fn line(&self) -> u64 {
        self.first_line + *self.lines
    }

    #[inline]
    fn row(&mut self, cells: &impl Cells, text: &[u8]) -> Result<()> {
        match self.selector.select(cells, self.line()) {
            Ok(true) if matches!(self.query.bad_lines, BadLines::List(_)) => {}
            Ok(true) => self.selector.emit(cells, self.sink)?,
            Ok(false) => self.filtered += 1,
            Err(bad) => self.set_aside(bad, text)?,
        }
        Ok(())
    }

    #[cold]
    fn set_aside(&mut self, Bad { why, can_skip }: Bad, text: &[u8]) -> Result<()> {
        let file = &self.piece.name;
        let line = self.line();
        self.bad += 1;
        match self.query.bad_lines {
            _ if !can_skip => Err(TaskError::permanent(why)),
            BadLines::Fail => {
                Err(TaskError::permanent(format!("{why}; --skip-bad-lines sets such lines aside")))
            }
            BadLines::Skip => {
                self.report.count("bad lines", 1);
                self.report.findings.set_aside(Sighting::new(file, Some(line), &why));
                Ok(())
            }
            BadLines::List(_) => {
                let mut listed = self.selector.node().to_vec();
                for field in [file, &line.to_string(), &why] {
                    push_escaped(&mut listed, field.as_bytes());
                    listed.push(b'\t');
                }
                push_escaped(&mut listed, text.strip_suffix(b"\r").unwrap_or(text));
                self.sink.line(&listed)
            }
        }
    }

    fn csv(&mut self, text: impl Read, table: &Table, top: &[u8]) -> Result<()> {
        let hints = &self.query.hints;
        let mut form = table.form(top, hints);
        let file = &self.piece.name;
        if table.columns.len() != self.selector.names.len()
            || table.columns.iter().any(|column| *column >= form.names.len())
        {
            return Err(TaskError::permanent("the split was made for other columns"));
        }
        self.report.findings.lack(&BTreeSet::new());
        form.columns.clone_from(&table.columns);
        let mut doubts = BTreeMap::new();
        let has_end = self.piece.is_unfinished || self.piece.range.end == self.piece.file_size;
        let footnotes = form.read(text, hints, has_end, |row| -> Result<()> {
            match form.fit(row) {
                Ok(Fit::Data) => {
                    if form.is_suspect(row, hints) {
                        let line = Some(self.line());
                        self.report.findings.note(file, line, &Flaw::JoinedRows.to_string());
                    }
                    let left_out = self.filtered + self.bad;
                    self.row(&TableCells(row, &table.columns), row.bytes())?;
                    if let Some(doubt) = form.doubt(row)
                        && left_out == self.filtered + self.bad
                    {
                        doubts.entry(doubt).or_insert_with(|| self.line());
                    }
                }
                Ok(Fit::Empty) => self.report.count("empty rows", 1),
                Ok(Fit::Header) => self.report.count("repeated headers", 1),
                Err(flaw) => {
                    let bad = Bad { why: row.explain(flaw), can_skip: form.can_skip(row, flaw) };
                    self.set_aside(bad, row.bytes())?;
                }
            }
            *self.lines += row.lines();
            Ok(())
        })?;
        if let Some(footnotes) = footnotes {
            self.report.count("rows below tables", footnotes.rows);
            let note = "the table ends here; this row and those below it are skipped";
            self.report.findings.note(file, Some(self.line()), note);
        }
        for (doubt, line) in doubts {
            let note = format!("this row is counted, but {doubt}; --where can leave it out");
            self.report.findings.note(file, Some(line), &note);
        }
        Ok(())
    }

    fn json_lines(&mut self, text: impl Read) -> Result<()> {
        let wanted = self.selector.names.len();
        let printed = self.selector.printed();
        let mut missing = 0;
        let mut absent = None::<BTreeSet<usize>>;
        LineReader::new(text).blocks(|block| -> Result<usize> {
            let mut found = vec![None; wanted];
            let mut start = 0;
            for end in memchr_iter(b'\n', block) {
                let line = without_mark(&block[start..end]);
                if line.trim_ascii().is_empty() {
                    self.report.count("empty rows", 1);
                } else if let Err(error) =
                    json::extract(line.trim_ascii(), &self.selector.names, &mut found)
                {
                    self.set_aside(invalid_json(line.trim_ascii(), &error), line)?;
                } else {
                    missing += found[..printed].iter().filter(|field| field.is_none()).count();
                    let absent = absent.get_or_insert_with(|| (0..wanted).collect());
                    absent.retain(|index| found[*index].is_none());
                    let number = self.line();
                    self.selector.check_object(line, &found, number)?;
                    self.row(&Fields(&found), line)?;
                }
                *self.lines += 1;
                start = end + 1;
            }
            Ok(block.len())
        })?;
        self.report.count("missing fields", missing as u64);
        absent.iter().for_each(|fields| self.report.findings.lack(fields));
        Ok(())
    }
}

fn invalid_json(line: &[u8], error: &serde_json::Error) -> Bad {
    let why = error.to_string().replace(" at line 1 ", " at ");
    if json::is_duplicate(error) {
        return Bad::row(format!("{why}: rename one"));
    }
    Bad::row(format!(
        "invalid JSON {} ({why:.200}): expected one object in each line",
        excerpt(line)
    ))
}
