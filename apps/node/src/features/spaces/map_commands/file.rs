//! Import and export of maps as JSON lines or CSV tables.

use std::{
    collections::BTreeMap,
    fs::{self, File},
    hash::{DefaultHasher, Hash as _, Hasher as _},
    io::{self, BufRead as _, BufWriter, IsTerminal as _, Read, Write},
    path::Path,
};

use aether_crdt::proto::map::{MAX_KEY, MAX_VALUE};
use aether_store::files;
use anyhow::{Context as _, anyhow, bail};
use indicatif::{ProgressBar, ProgressStyle};
use serde_json::Value;
use tempfile::NamedTempFile;

use super::{
    PAGE, page,
    table::Table,
    text::{Diagnostic, Text},
    warn_unreadable,
};
use crate::{
    exact_json,
    features::spaces::{
        cli::{Columns, ExportArgs, Format, FormatArgs, ImportArgs, MapArgs},
        types::{MapBatch, MapEntry},
    },
    terminal::{
        Common, Connected, Output,
        csv_writer::{CsvWriter, escape},
        output,
    },
};

/// The maximum number of keys per batch.
const BATCH: usize = 1000;

/// The approximate size limit of a batch, in bytes of JSON; the API accepts 4 MiB.
const BATCH_BYTES: usize = 1 << 20;

pub(super) async fn import(common: &Common, args: &ImportArgs) -> anyhow::Result<()> {
    let node = Connected::new(common, &args.place.remote)?;
    let unread = || format!("nothing was imported from {}", args.file.display());
    let ImportArgs { place, file, table: form, columns } = args;
    let found = Source::detect(open(file)?, form.format_of(file), form.text, columns);
    let (source, warnings) = found.with_context(unread)?;
    let keys = match source.check() {
        Ok(keys) => keys,
        Err(problem) => return Err(source.to_error(&problem)).with_context(unread),
    };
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
    let mut entries = source.entries().map_err(|problem| source.to_error(&problem))?;
    let mut done = 0;
    loop {
        let (mut batch, mut bytes) = (MapBatch::default(), 0);
        while batch.put.len() < BATCH && bytes < BATCH_BYTES {
            let Some(entry) = entries.next() else { break };
            let (at, MapEntry { key, value }) =
                entry.map_err(|problem| source.to_error(&problem))?;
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

type Entries<'a> = Box<dyn Iterator<Item = Result<(u64, MapEntry), Diagnostic>> + 'a>;

/// An input file, by format.
enum Source {
    Lines(Text),
    Table(Table),
}

impl Source {
    /// Reads a file, detecting its format unless one is given. Also returns any warnings.
    fn detect(
        from: impl Read,
        format: Option<Format>,
        is_text: bool,
        columns: &Columns,
    ) -> anyhow::Result<(Self, Vec<String>)> {
        let text = Text::copy(from, columns.encoding)?;
        if format == Some(Format::Jsonl) || (format.is_none() && is_json(&text)?) {
            return Ok((Self::Lines(text), Vec::new()));
        }
        let (table, warnings) = Table::find(text, columns, is_text)?;
        Ok((Self::Table(table), warnings))
    }

    const fn text(&self) -> &Text {
        match self {
            Self::Lines(text) => text,
            Self::Table(table) => table.text(),
        }
    }

    fn to_error(&self, problem: &Diagnostic) -> anyhow::Error {
        self.text().render(problem).map_or_else(Into::into, |message| anyhow!(message))
    }

    /// Iterates over all entries from the start, with their byte offsets.
    fn entries(&self) -> Result<Entries<'_>, Diagnostic> {
        Ok(match self {
            Self::Lines(text) => Box::new(lines(text)?),
            Self::Table(table) => Box::new(table.entries()?),
        })
    }

    /// Validates all entries before any is written, and returns the number of keys.
    fn check(&self) -> Result<usize, Diagnostic> {
        let mut keys = BTreeMap::new();
        for entry in self.entries()? {
            let (at, MapEntry { key, value }) = entry?;
            if key.len() > MAX_KEY {
                let why = format!("key too long: {} bytes, the limit is {MAX_KEY}", key.len());
                return Err(Diagnostic::new(at, why));
            }
            let json = value.to_string();
            // A value's JSON is never shorter than a third of its stored size.
            if json.len() > MAX_VALUE / 3 && stored_size(&value) > MAX_VALUE {
                return Err(Diagnostic::new(
                    at,
                    format!("value too large: the limit is {MAX_VALUE} bytes"),
                ));
            }
            let before = keys.insert(hash(&key), hash(&json));
            // JSON lines may be a change log, but conflicting rows in a table are a mistake.
            let is_table = matches!(self, Self::Table(_));
            if is_table && before.is_some_and(|before| before != hash(&json)) {
                let why = format!("duplicate key {key:?} with a different value: remove one row");
                return Err(Diagnostic::new(at, why));
            }
        }
        Ok(keys.len())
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

fn lines(
    text: &Text,
) -> Result<impl Iterator<Item = Result<(u64, MapEntry), Diagnostic>> + '_, Diagnostic> {
    let problem = |error: io::Error| Diagnostic::new(0, error.to_string());
    let (mut from, mut next) = (text.reader().map_err(problem)?, 0);
    Ok(std::iter::from_fn(move || {
        loop {
            let (mut line, at) = (String::new(), next);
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
                    Diagnostic::new(at, why)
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
    // Write to a temporary file, and rename it once it is complete.
    let temp = tempfile::Builder::new().make_in(files::parent(file), |path| File::create_new(path));
    let temp = temp.with_context(there)?;
    let out = Box::new(BufWriter::new(temp.reopen()?));
    let done = write(&node, place, out, format, *table).await?;
    persist(temp, file).with_context(there)?;
    output::note(&format!("{done} keys written to {}", file.display()));
    Ok(())
}

fn persist(temp: NamedTempFile, name: &Path) -> io::Result<()> {
    temp.as_file().sync_all()?;
    temp.persist_noclobber(name)?;
    files::sync_dir(files::parent(name))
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
    let (mut after, mut done, mut unreadable) = (None::<String>, 0, 0);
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
