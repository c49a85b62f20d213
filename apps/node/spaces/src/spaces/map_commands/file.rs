//! Import and export of maps as JSON lines or CSV tables.

mod bad_lines;
mod rows;

use std::{
    collections::BTreeMap,
    fs::{self, File},
    hash::{DefaultHasher, Hash as _, Hasher as _},
    io::{self, BufRead as _, BufWriter, IsTerminal as _, Read, Write},
    path::Path,
};

use aether_crdt::proto::map::{MAX_KEY, MAX_VALUE};
use aether_node_api::spaces::{MapBatch, MapEntry};
use aether_node_frame::terminal::{Common, Connected, Output, output, scan::warn_unreadable};
use aether_store::files::{AtomicFile, Readers};
use aether_tables::{
    Error, Table, Text,
    csv_writer::{CsvWriter, escape},
    exact_json,
};
use anyhow::{Context as _, bail};
use indicatif::{HumanCount, ProgressBar, ProgressStyle};
use serde_json::Value;

use self::bad_lines::BadLines;
use super::{PAGE, page};
use crate::spaces::cli::{Columns, ExportArgs, Format, FormatArgs, ImportArgs, MapArgs};

/// The maximum number of keys per batch.
const BATCH: usize = 1000;

/// The approximate size limit of a batch, in bytes of JSON; the API accepts 4 MiB.
const BATCH_BYTES: usize = 1 << 20;

pub(super) async fn import(common: &Common, args: &ImportArgs) -> anyhow::Result<()> {
    let node = Connected::new(common, &args.place.remote)?;
    let unread = || format!("nothing was imported from {}", args.file.display());
    let ImportArgs { place, file, table: form, columns } = args;
    let mut bad = BadLines::default();
    bad.listed =
        columns.bad_lines.list_bad_lines.then(|| (file.display().to_string(), common.output));
    let found = Source::detect(open(file)?, form.format_of(file), form.text, columns, &mut bad);
    let (source, warnings) = found.with_context(unread)?;
    if bad.listed.is_some() {
        return Ok(());
    }
    let keys = source.check().with_context(unread)?;
    if let Source::Table(table) = &source
        && !table.guesses().is_empty()
    {
        output::note(&format!("{}: assumed {}", file.display(), table.guesses().join(" ")));
    }
    bad.note();
    warnings.iter().for_each(|warning| output::note(warning));
    put(&node, place, &source, keys).await?;
    match common.output {
        Output::Json => Ok(output::json(&serde_json::json!({ "put": keys }))?),
        Output::Table => {
            output::note(&format!("{keys} keys imported"));
            Ok(())
        }
    }
}

fn open(file: &Path) -> anyhow::Result<Box<dyn Read>> {
    if file == Path::new("-") {
        return Ok(Box::new(io::stdin()));
    }
    Ok(Box::new(File::open(file).with_context(|| format!("can't read {}", file.display()))?))
}

/// Puts all entries, batch by batch.
async fn put(
    node: &Connected,
    place: &MapArgs,
    source: &Source,
    keys: usize,
) -> anyhow::Result<()> {
    let bar = bar(source.text().size()?);
    let mut entries = source.entries()?;
    let mut done = 0;
    loop {
        let mut batch = MapBatch::default();
        let mut bytes = 0;
        while batch.put.len() < BATCH && bytes < BATCH_BYTES {
            let Some(entry) = entries.next() else { break };
            let (at, MapEntry { key, value }) = entry?;
            bar.set_position(at);
            bytes += key.len() + value.to_string().len();
            // The last value of a key wins, as if the entries were written one by one.
            batch.put.insert(key, value);
        }
        if batch.put.is_empty() {
            bar.finish_and_clear();
            return Ok(());
        }
        let written = node.client.write_map(&place.space, &place.map, &batch).await;
        node.explain(written).with_context(|| {
            format!(
                "import failed after at least {done} of {keys} keys; it is safe to run it again"
            )
        })?;
        done += batch.put.len();
    }
}

/// Returns a progress bar, which is hidden unless stderr is a terminal.
fn bar(size: u64) -> ProgressBar {
    if !io::stderr().is_terminal() {
        return ProgressBar::hidden();
    }
    const STYLE: &str =
        "importing {wide_bar} {bytes} of {total_bytes}, {bytes_per_sec}, {eta} left";
    let style = ProgressStyle::with_template(STYLE).expect("the template is valid");
    ProgressBar::new(size).with_style(style)
}

type Entries<'a> = Box<dyn Iterator<Item = Result<(u64, MapEntry), Error>> + 'a>;

/// An input file, by format.
enum Source {
    Lines(Text),
    Table(Box<Table>),
}

impl Source {
    /// Reads a file, detecting its format unless one is given. Also returns any warnings.
    fn detect(
        from: impl Read,
        format: Option<Format>,
        is_text: bool,
        columns: &Columns,
        bad: &mut BadLines,
    ) -> Result<(Self, Vec<String>), Error> {
        let options = columns.to_options(is_text);
        let mut text = Text::copy(from, options.hints.encoding)?;
        let describes_rows = options.hints.describes_rows();
        if describes_rows && format == Some(Format::Jsonl) {
            let why =
                "--separator, --quoting, --header-line, --end-at and --columns need --format csv";
            return Err(Error::InvalidHint(why.into()));
        }
        if format != Some(Format::Csv) && !describes_rows {
            let has_lines = format == Some(Format::Jsonl) || is_json(&text)?;
            if has_lines && options.skips_bad_lines && !rows::is_array(&text)? {
                text = bad.remove_from_json(&text, columns)?;
            }
            match rows::to_lines(&text, columns)? {
                Some(lines) => return Ok((Self::Lines(lines), Vec::new())),
                None if has_lines => return Ok((Self::Lines(text), Vec::new())),
                None => {}
            }
        }
        let (table, warnings) = Table::find(text, &options)?;
        if options.skips_bad_lines {
            table.bad_lines(|line| Ok(bad.add(line)?))?;
        }
        Ok((Self::Table(table.into()), warnings))
    }

    const fn text(&self) -> &Text {
        match self {
            Self::Lines(text) => text,
            Self::Table(table) => table.text(),
        }
    }

    /// Iterates over all entries from the start, with their byte offsets.
    fn entries(&self) -> Result<Entries<'_>, Error> {
        Ok(match self {
            Self::Lines(text) => Box::new(lines(text)?),
            Self::Table(table) => Box::new(table.entries()?.map(|entry| {
                entry.map(|entry| (entry.offset, MapEntry { key: entry.key, value: entry.value }))
            })),
        })
    }

    /// Validates all entries before any is written, and returns the number of keys.
    fn check(&self) -> Result<usize, Error> {
        let mut keys = BTreeMap::new();
        for entry in self.entries()? {
            let (at, MapEntry { key, value }) = entry?;
            if key.len() > MAX_KEY {
                let why = format!("key too long: {} bytes, the limit is {MAX_KEY}", key.len());
                return Err(self.text().error_at(at, &why));
            }
            let json = value.to_string();
            // A value's stored size is at most three times its JSON length, so shorter values need
            // no check.
            if json.len() > MAX_VALUE / 3 {
                check_size(&value).map_err(|why| self.text().error_at(at, &why))?;
            }
            let before = keys.insert(hash(&key), hash(&json));
            // JSON lines may be a change log that repeats keys, but in a table, conflicting rows
            // for one key are a mistake.
            let is_table = matches!(self, Self::Table(_));
            if is_table && before.is_some_and(|before| before != hash(&json)) {
                let why = format!("duplicate key {key:?} with a different value: remove one row");
                return Err(self.text().error_at(at, &why));
            }
        }
        Ok(keys.len())
    }
}

pub(super) fn check_size(value: &Value) -> Result<(), String> {
    let limit = HumanCount(MAX_VALUE as u64);
    match stored_size(value) > MAX_VALUE {
        true => Err(format!("value too large: the limit is {limit} bytes; store it as a blob")),
        false => Ok(()),
    }
}

fn stored_size(value: &Value) -> usize {
    let mut bytes = Vec::new();
    ciborium::into_writer(value, &mut bytes).map_or(usize::MAX, |()| bytes.len())
}

fn hash(text: &str) -> u64 {
    let mut hasher = DefaultHasher::new();
    text.hash(&mut hasher);
    hasher.finish()
}

/// Whether a text starts like JSON lines, or is empty.
fn is_json(text: &Text) -> io::Result<bool> {
    for byte in text.reader()?.bytes() {
        match byte? {
            byte if byte.is_ascii_whitespace() => {}
            byte => return Ok(byte == b'{'),
        }
    }
    Ok(true)
}

/// Iterates over JSON lines, with their byte offsets. Callers must stop at the first error.
fn lines(text: &Text) -> Result<impl Iterator<Item = Result<(u64, MapEntry), Error>> + '_, Error> {
    let problem = |error: io::Error| text.error_at(0, &error.to_string());
    let mut from = text.reader().map_err(problem)?;
    let mut next = 0;
    Ok(std::iter::from_fn(move || {
        loop {
            let mut line = String::new();
            let at = next;
            match from.read_line(&mut line) {
                Ok(0) => return None,
                Ok(length) => next += length as u64,
                Err(error) => return Some(Err(problem(error))),
            }
            if !line.trim().is_empty() {
                let entry = exact_json::read(line.as_bytes()).map(|entry| (at, entry));
                return Some(entry.map_err(|error| {
                    let why = error.to_string().replace(" at line 1 column ", " at column ");
                    let why = format!("expected {{\"key\": \"...\", \"value\": ...}}: {why}");
                    text.error_at(at, &why)
                }));
            }
        }
    }))
}

pub(super) async fn export(common: &Common, args: &ExportArgs) -> anyhow::Result<()> {
    let ExportArgs { place, file, table } = args;
    let node = Connected::new(common, &place.remote)?;

    let format = table.format_of(file).unwrap_or(Format::Jsonl);
    if file == Path::new("-") {
        return write(&node, place, Box::new(io::stdout()), format, *table).await.map(drop);
    }
    let there = || format!("failed to create {} (it must not exist yet)", file.display());
    if fs::symlink_metadata(file).is_ok() {
        bail!(there());
    }
    let new = AtomicFile::create(file, Readers::Owner).with_context(there)?;
    let out = Box::new(BufWriter::new(new.as_file().try_clone()?));
    let done = write(&node, place, out, format, *table).await?;
    new.commit_new().with_context(there)?;
    output::note(&format!("{done} keys written to {}", file.display()));
    Ok(())
}

/// Writes a whole map and returns the number of keys.
async fn write(
    node: &Connected,
    place: &MapArgs,
    out: Box<dyn Write + Send>,
    format: Format,
    form: FormatArgs,
) -> anyhow::Result<usize> {
    let mut sink = Sink::new(out, format, form)?;
    let mut after = None::<String>;
    let mut done = 0;
    let mut unreadable = 0;
    loop {
        let page = page(node, place, "", after.as_deref(), PAGE).await?;
        unreadable += page.unreadable;
        done += page.entries.len();
        page.entries.iter().try_for_each(|entry| sink.write(entry))?;
        match page.next {
            Some(next) => after = Some(next),
            None => break,
        }
    }
    sink.finish()?;
    warn_unreadable(unreadable);
    Ok(done)
}

/// An output file, by format.
enum Sink {
    Jsonl(Box<dyn Write + Send>),
    Csv(CsvWriter, FormatArgs),
}

impl Sink {
    fn new(out: Box<dyn Write + Send>, format: Format, form: FormatArgs) -> anyhow::Result<Self> {
        if format == Format::Jsonl {
            return Ok(Self::Jsonl(out));
        }
        Ok(Self::Csv(CsvWriter::new(out, &["key", "value"])?, form))
    }

    fn write(&mut self, entry: &MapEntry) -> anyhow::Result<()> {
        match self {
            Self::Jsonl(out) => Ok(writeln!(out, "{}", serde_json::to_string(entry)?)?),
            Self::Csv(out, form) => {
                let value = match (&entry.value, form.text) {
                    (Value::String(text), true) if text.is_empty() => String::new(),
                    (Value::String(text), true) => escape(text),
                    (_, true) => {
                        bail!("the value of {:?} is not a string: omit --text", entry.key)
                    }
                    (value, false) => value.to_string(),
                };
                Ok(out.write([escape(&entry.key), value])?)
            }
        }
    }

    fn finish(&mut self) -> io::Result<()> {
        match self {
            Self::Jsonl(out) => out.flush(),
            Self::Csv(out, _) => out.finish(),
        }
    }
}

#[cfg(test)]
mod tests;
