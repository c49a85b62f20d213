//! Runs a map on a split.
//!
//! `--words` and `--grep` skip the byte order mark of UTF-8, refuse UTF-16, and note other bytes
//! that aren't UTF-8.

use std::{
    io::{BufRead as _, BufReader, Cursor, Read, Write},
    path::Path,
};

use regex::bytes::Regex;

use super::{
    BUFFER_BYTES, Engine, MapInput, Report, Result, Split, Task, columns,
    command::{FILE_VARIABLES, Invocation},
    lines::{LineReader, LineWriter, MAX_LINE_BYTES, count_lines},
    partitions::write_lines,
    piece::{MAX_HEADER_BYTES, Piece, read_start},
    repeat::Recipe,
    scan,
    scratch::ScratchWriter,
    sink::{Labelled, Sink, Sorter},
};
use crate::program::{Format, Function, Map, TaskError};

const NOT_UTF8: &str =
    "the text isn't UTF-8, so words with such bytes may be missed: see --encoding";
const SHARED_HEADER: &str = "assumed --format csv: each run of the command gets this header once; \
                             pass --format text if it is data";

impl Engine {
    /// Runs the map on one split. With a reduce, the output is sorted partitions and an index;
    /// without, it is the plain lines. Equal input gives equal bytes, whatever the memory is.
    ///
    /// # Errors
    /// The input is malformed or has changed, the map or the disk fails, or the task is cancelled.
    /// Discard the output then.
    pub fn map(&self, task: &Task, mut input: MapInput, out: &mut dyn Write) -> Result<Report> {
        let split = input.split()?;
        self.map_split(task, &split, input, out)
            .map_err(|error| TaskError { split: Some(split.to_string()), ..error })
    }

    /// Runs the map on lines in memory.
    pub(crate) fn map_bytes(
        &self,
        task: &Task,
        mut input: &[u8],
        out: &mut dyn Write,
    ) -> Result<Report> {
        let split = Split { pieces: vec![Piece::text("input", input.len() as u64)] };
        self.map_split(task, &split, MapInput::Packed(&mut input), out)
            .map_err(|error| TaskError { repeat: None, ..error })
    }

    fn map_split(
        &self,
        task: &Task,
        split: &Split,
        input: MapInput,
        out: &mut dyn Write,
    ) -> Result<Report> {
        task.program.check().map_err(TaskError::permanent)?;
        let mut mapper = Mapper {
            engine: self,
            task,
            split,
            report: Report::default(),
            stdin: None,
            regex: None,
        };
        let outcome = mapper.run(input, out);
        if let Some(node) = task.node {
            mapper.report.findings.place_on(node);
        }
        mapper.report.conclude(outcome)
    }
}

/// A running map task.
struct Mapper<'a> {
    engine: &'a Engine,
    task: &'a Task<'a>,
    split: &'a Split,
    report: Report,
    stdin: Option<Stdin>,
    /// The pattern of `--grep`, once it is compiled.
    regex: Option<Regex>,
}

/// The input that has been collected for the next run of the map command.
struct Stdin {
    file: ScratchWriter,
    /// The header that its tables share. For other files, it is empty.
    header: Vec<u8>,
    recipe: Recipe,
}

impl Mapper<'_> {
    fn run(&mut self, input: MapInput, out: &mut dyn Write) -> Result<()> {
        let program = self.task.program;
        if program.reduce.is_none() {
            let mut lines = LineWriter::new(out);
            self.read(input, &mut lines)?;
            self.report.count("output lines", lines.finish()?);
            return Ok(());
        }
        let partitions = if program.combine.is_some() { 1 } else { program.reducers };
        let mut sorter = Sorter::new(self.engine, self.task, partitions);
        self.read(input, &mut sorter)?;
        self.report.count("mapped lines", sorter.lines);
        match &program.combine {
            Some(command) => self.combine(command, sorter, out),
            None => sorter.finish(out, &mut self.report),
        }
    }

    /// Runs the combiner once on all lines, so that the output doesn't depend on the spills.
    fn combine(&mut self, command: &str, mapped: Sorter, out: &mut dyn Write) -> Result<()> {
        let mut sorted = self.engine.scratch_file()?;
        mapped.finish(&mut sorted, &mut self.report)?;
        let mut stdin = self.engine.scratch_file()?;
        let lines = sorted.finish()?;
        write_lines(&lines, 1, self.task.cancel, &mut stdin)?;
        drop(lines);
        let invocation =
            Invocation { role: "combine", command, stdin: stdin.finish()?, file: None };
        let mut combined = Sorter::new(self.engine, self.task, self.task.program.reducers);
        self.engine.run_command(self.task, &invocation, &mut self.report, &mut |line| {
            combined.line(line)
        })?;
        combined.finish(out, &mut self.report)
    }

    fn read(&mut self, input: MapInput, sink: &mut impl Sink) -> Result<()> {
        match self.task.node_in_key()? {
            Some(node) if !matches!(self.task.program.map, Map::Columns(_)) => {
                self.read_pieces(input, &mut Labelled::new(node, sink))
            }
            _ => self.read_pieces(input, sink),
        }
    }

    fn read_pieces(&mut self, mut input: MapInput, sink: &mut impl Sink) -> Result<()> {
        for piece in &self.split.pieces {
            let (bytes, path) = input.open(piece).map_err(|error| error.at(piece))?;
            let mut text = piece.decode(bytes, self.task.cancel)?;
            let top = self.start_piece(piece, &mut text).map_err(|error| error.at(piece))?;
            if let Map::Command(command) = &self.task.program.map {
                let title = piece.table.as_ref().map_or(0, |table| table.header.start as usize);
                let header = top.get(title..).unwrap_or_default();
                if self.stdin.as_ref().is_some_and(|stdin| piece.is_alone || stdin.header != header)
                {
                    self.run_command(None, sink)?;
                }
                let is_shared = self.stdin.is_some() || piece.range.start > 0;
                if is_shared && !header.is_empty() && self.task.program.format.is_none() {
                    self.report.findings.note(&piece.name, Some(count_lines(&top)), SHARED_HEADER);
                }
                self.collect(piece, &path, top.len(), header, text)
                    .map_err(|error| error.at(piece))?;
                if self.task.program.is_per_file
                    || piece.is_alone
                    || piece.format == Format::Whole
                    || FILE_VARIABLES.iter().any(|variable| command.contains(variable))
                {
                    self.run_command(Some(&piece.name), sink)?;
                }
                continue;
            }
            let mut lines = 0;
            self.map_piece(piece, &top, text, &mut lines, sink).map_err(|error| {
                let Piece { name, range, .. } = piece;
                error.at(match piece.first_line(&top) {
                    Some(first) => format!("{name}, line {}", first + lines),
                    None => format!("{name}, line {} after byte {}", lines + 1, range.start),
                })
            })?;
            self.report.count("input lines", lines);
        }
        self.run_command(None, sink)
    }

    /// Reports what is left out of a piece, and reads up to the end of its header.
    fn start_piece(&mut self, piece: &Piece, text: impl Read) -> Result<Vec<u8>> {
        self.report.count("input bytes", piece.len());
        if let Some(note) = &piece.note {
            self.report.findings.note(&piece.name, None, note);
        }
        if piece.is_unfinished {
            self.report.count("unfinished lines", 1);
            self.report.log(&format!(
                "{}: the last line is left out: it has no line feed, and the file just changed\n",
                piece.name
            ));
        }
        let Some(table) = &piece.table else { return Ok(Vec::new()) };
        if piece.range.start == 0 {
            self.report.count("rows above headers", table.title_rows);
        }
        Ok(read_start(text, table.header.end.min(MAX_HEADER_BYTES))?)
    }

    /// Runs a map that isn't a command. `lines` counts the lines that succeeded.
    fn map_piece(
        &mut self,
        piece: &Piece,
        top: &[u8],
        text: impl Read,
        lines: &mut u64,
        sink: &mut impl Sink,
    ) -> Result<()> {
        let mut is_utf8 = true;
        let mut check = |text: &[u8]| is_utf8 &= text.is_ascii() || str::from_utf8(text).is_ok();
        let mapped = match &self.task.program.map {
            Map::Lines | Map::Command(_) => each_line(text, lines, |line| sink.line(line)),
            Map::Words => {
                let words = |block: &[u8]| {
                    check(block);
                    scan::words(block, |words| sink.words(block, words))?;
                    *lines += count_lines(block);
                    Ok(block.len())
                };
                LineReader::new(without_mark(piece, text)?).blocks(words)
            }
            Map::Grep(pattern) => {
                let regex = match &self.regex {
                    Some(regex) => regex,
                    None => self.regex.insert(Regex::new(pattern).map_err(TaskError::permanent)?),
                };
                each_line(without_mark(piece, text)?, lines, |line| {
                    check(line);
                    if regex.is_match(line) { sink.line(line) } else { Ok(()) }
                })
            }
            Map::Columns(_) => {
                columns::map(self.task, piece, top, text, lines, sink, &mut self.report)
            }
            Map::Function(name) => self.call_function(name, piece, text, lines, sink),
        };
        if !is_utf8 {
            self.report.findings.note(&piece.name, None, NOT_UTF8);
        }
        mapped
    }

    fn call_function(
        &self,
        name: &Function,
        piece: &Piece,
        text: impl Read,
        lines: &mut u64,
        sink: &mut impl Sink,
    ) -> Result<()> {
        let mut emit = |line: &[u8]| sink.line(line);
        let mut map = self.engine.functions.start_map(name, &piece.name, &mut emit)?;
        match (&piece.table, piece.format) {
            (Some(table), _) => table.dialect().read(text, |row| {
                row.flaw()
                    .map_or_else(|| map(row.bytes()), |flaw| Err(TaskError::permanent(flaw)))?;
                *lines += row.lines();
                Ok(())
            }),
            (None, Format::Whole) if piece.len() > MAX_LINE_BYTES as u64 => {
                Err(TaskError::permanent(format!(
                    "file too large for a function: the limit is {MAX_LINE_BYTES} bytes"
                )))
            }
            (None, Format::Whole) => map(&read_start(text, piece.len())?),
            (None, _) => each_line(text, lines, map),
        }
    }

    /// Appends a piece to the command's input. Its `top` bytes, ending in `header`, were read.
    fn collect(
        &mut self,
        piece: &Piece,
        path: &Path,
        top: usize,
        header: &[u8],
        text: impl Read,
    ) -> Result<()> {
        let new_header = if self.stdin.is_none() { header } else { &[] };
        let stdin = match &mut self.stdin {
            Some(stdin) => stdin,
            None => self.stdin.insert(Stdin {
                file: self.engine.scratch_file()?,
                header: header.to_vec(),
                recipe: Recipe::default(),
            }),
        };
        stdin.recipe.add(piece, path, (top - new_header.len()) as u64);
        stdin.file.write_all(new_header)?;
        let (mut lines, last) = copy(text, &mut stdin.file)?;
        if last != b'\n' && piece.format != Format::Whole {
            stdin.file.write_all(b"\n")?;
            stdin.recipe.add_line_feed();
            lines += 1;
        }
        self.report.count("input lines", lines);
        Ok(())
    }

    /// Runs the map command on the input that has been collected, if any.
    fn run_command(&mut self, file: Option<&str>, sink: &mut impl Sink) -> Result<()> {
        let Map::Command(command) = &self.task.program.map else { return Ok(()) };
        let Some(stdin) = self.stdin.take() else { return Ok(()) };
        let invocation = Invocation { role: "map", command, stdin: stdin.file.finish()?, file };
        self.engine
            .run_command(self.task, &invocation, &mut self.report, &mut |line| sink.line(line))
            .map_err(|error| TaskError {
                repeat: stdin.recipe.line(&invocation, self.task),
                ..error
            })
    }
}

fn each_line(
    text: impl Read,
    lines: &mut u64,
    mut each: impl FnMut(&[u8]) -> Result<()>,
) -> Result<()> {
    let mut reader = LineReader::new(text);
    while reader.advance()? {
        each(reader.line())?;
        *lines += 1;
    }
    Ok(())
}

/// Returns the number of line feeds copied, and the last byte, or a line feed if there is none.
fn copy(from: impl Read, to: &mut ScratchWriter) -> Result<(u64, u8)> {
    let mut from = BufReader::with_capacity(BUFFER_BYTES, from);
    let mut lines = 0;
    let mut last = b'\n';
    while let bytes @ [.., end] = from.fill_buf()? {
        to.write_all(bytes)?;
        lines += count_lines(bytes);
        last = *end;
        let length = bytes.len();
        from.consume(length);
    }
    Ok((lines, last))
}

/// Skips a file's byte order mark, which would become part of its first word.
fn without_mark(piece: &Piece, mut text: impl Read) -> Result<impl Read> {
    let mut start = if piece.range.start == 0 { read_start(&mut text, 3)? } else { Vec::new() };
    match start[..] {
        [0xef, 0xbb, 0xbf] => start.clear(),
        [0xff, 0xfe, _] | [0xfe, 0xff, _] => {
            return Err(TaskError::permanent("the text is in UTF-16: save it as UTF-8"));
        }
        _ if aether_tables::starts_with_nul(&start) => {
            return Err(aether_tables::Error::UnmarkedUtf16.into());
        }
        _ => {}
    }
    Ok(Cursor::new(start).chain(text))
}
