//! Maps from files, and to files: JSON lines, or tables.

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
    Connected, PAGE, page,
    table::Table,
    text::{Text, Wrong},
    warn_of,
};
use crate::{
    api::{MapBatch, MapEntry},
    cli::{Columns, Common, Exported, Format, Imported, Output, Place, Table as Form},
    commands::sheet::{Sheet, guarded},
    exact, output,
};

/// Keys that are put at once.
const BATCH: usize = 1000;
/// Bytes of JSON that are put at once, about; the interface takes 4 MiB.
const BATCH_BYTES: usize = 1 << 20;

pub(super) async fn import(common: &Common, imported: &Imported) -> anyhow::Result<()> {
    let node = Connected::new(common, &imported.place.remote)?;
    let unread = || format!("nothing of {} is put", imported.file.display());
    let Imported { place, file, table: form, columns } = imported;
    let found = Source::find(open(file)?, form.known(file), form.text, columns);
    let (source, doubts) = found.with_context(unread)?;
    let keys = match source.check() {
        Ok(keys) => keys,
        Err(wrong) => return Err(source.told(&wrong)).with_context(unread),
    };
    doubts.iter().for_each(|doubt| output::note(doubt));
    put(&node, place, &source, keys).await?;
    match common.output {
        Output::Json => Ok(output::json(&serde_json::json!({ "put": keys }))?),
        Output::Table => {
            output::note(&format!("{keys} keys put"));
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
async fn put(node: &Connected, place: &Place, source: &Source, keys: usize) -> anyhow::Result<()> {
    let bar = bar(source.text().size()?);
    let mut entries = source.entries().map_err(|wrong| source.told(&wrong))?;
    let mut done = 0;
    loop {
        let (mut batch, mut bytes) = (MapBatch::default(), 0);
        while batch.put.len() < BATCH && bytes < BATCH_BYTES {
            let Some(entry) = entries.next() else { break };
            let (at, MapEntry { key, value }) = entry.map_err(|wrong| source.told(&wrong))?;
            bar.set_position(at);
            bytes += key.len() + value.to_string().len();
            // Of several values of a key the last counts, as if they were put one by one.
            batch.put.insert(key, value);
        }
        if batch.put.is_empty() {
            bar.finish_and_clear();
            return Ok(());
        }
        let written = node.client.write_map(&place.space, &place.map, &batch).await;
        node.explain(written).with_context(|| {
            format!(
                "{done} of {keys} keys are put, and maybe more; to import it again does no harm"
            )
        })?;
        done += batch.put.len();
    }
}

/// A bar on a terminal, and nothing elsewhere.
fn bar(size: u64) -> ProgressBar {
    if !io::stderr().is_terminal() {
        return ProgressBar::hidden();
    }
    const STYLE: &str =
        "importing {wide_bar} {bytes} of {total_bytes}, {bytes_per_sec}, {eta} left";
    let style = ProgressStyle::with_template(STYLE).expect("the template is sound");
    ProgressBar::new(size).with_style(style)
}

type Entries<'a> = Box<dyn Iterator<Item = Result<(u64, MapEntry), Wrong>> + 'a>;

/// What a file holds.
enum Source {
    Lines(Text),
    Table(Table),
}

impl Source {
    /// Finds out what a file holds, unless its format is known, and what is doubtful about it.
    fn find(
        from: impl Read,
        format: Option<Format>,
        is_text: bool,
        columns: &Columns,
    ) -> anyhow::Result<(Self, Vec<String>)> {
        let text = Text::copy(from, columns.encoding)?;
        if format == Some(Format::Jsonl) || (format.is_none() && is_json(&text)?) {
            return Ok((Self::Lines(text), Vec::new()));
        }
        let (table, doubts) = Table::find(text, columns, is_text)?;
        Ok((Self::Table(table), doubts))
    }

    const fn text(&self) -> &Text {
        match self {
            Self::Lines(text) => text,
            Self::Table(table) => table.text(),
        }
    }

    fn told(&self, wrong: &Wrong) -> anyhow::Error {
        self.text().tell(wrong).map_or_else(Into::into, |told| anyhow!(told))
    }

    /// What there is from the begin, with where it is.
    fn entries(&self) -> Result<Entries<'_>, Wrong> {
        Ok(match self {
            Self::Lines(text) => Box::new(lines(text)?),
            Self::Table(table) => Box::new(table.entries()?),
        })
    }

    /// Looks at all entries before any is put, and counts the keys.
    fn check(&self) -> Result<usize, Wrong> {
        let mut keys = BTreeMap::new();
        for entry in self.entries()? {
            let (at, MapEntry { key, value }) = entry?;
            if key.len() > MAX_KEY {
                let why = format!("a key has at most {MAX_KEY} bytes, not {}", key.len());
                return Err(Wrong::new(at, why));
            }
            let json = value.to_string();
            // No value is shorter in JSON than a third of what is stored of it.
            if json.len() > MAX_VALUE / 3 && stored(&value) > MAX_VALUE {
                return Err(Wrong::new(at, format!("a value has at most {MAX_VALUE} bytes")));
            }
            let before = keys.insert(hash(&key), hash(&json));
            // Lines may tell how a map has changed; a table that says two things is a mistake.
            let is_table = matches!(self, Self::Table(_));
            if is_table && before.is_some_and(|before| before != hash(&json)) {
                let why = format!("{key:?} is there before, with another value: leave one");
                return Err(Wrong::new(at, why));
            }
        }
        Ok(keys.len())
    }
}

fn stored(value: &Value) -> usize {
    let mut bytes = Vec::new();
    ciborium::into_writer(value, &mut bytes).map_or(usize::MAX, |()| bytes.len())
}

fn hash(text: &str) -> u64 {
    let mut hasher = DefaultHasher::new();
    text.hash(&mut hasher);
    hasher.finish()
}

/// Whether a text begins as JSON lines do, or is empty.
fn is_json(text: &Text) -> io::Result<bool> {
    for byte in text.begin()?.bytes() {
        match byte? {
            byte if byte.is_ascii_whitespace() => {}
            byte => return Ok(byte == b'{'),
        }
    }
    Ok(true)
}

fn lines(text: &Text) -> Result<impl Iterator<Item = Result<(u64, MapEntry), Wrong>> + '_, Wrong> {
    let wrong = |error: io::Error| Wrong::new(0, error.to_string());
    let (mut from, mut next) = (text.begin().map_err(wrong)?, 0);
    Ok(std::iter::from_fn(move || {
        loop {
            let (mut line, at) = (String::new(), next);
            match from.read_line(&mut line) {
                Ok(0) => return None,
                Ok(length) => next += length as u64,
                Err(error) => return Some(Err(wrong(error))),
            }
            if !line.trim().is_empty() {
                let entry = exact::read(line.as_bytes()).map(|entry| (at, entry));
                return Some(entry.map_err(|error| {
                    let why = error.to_string().replace(" at line 1 column ", " at column ");
                    let why = format!("that is no {{\"key\": \"...\", \"value\": ...}}: {why}");
                    Wrong::new(at, why)
                }));
            }
        }
    }))
}

pub(super) async fn export(common: &Common, exported: &Exported) -> anyhow::Result<()> {
    let Exported { place, file, table } = exported;
    let node = Connected::new(common, &place.remote)?;
    let format = table.known(file).unwrap_or(Format::Jsonl);
    if file == Path::new("-") {
        return write(&node, place, Box::new(io::stdout()), format, *table).await.map(drop);
    }
    let there = || format!("can't make {}, where nothing may be yet", file.display());
    if fs::symlink_metadata(file).is_ok() {
        bail!(there());
    }
    // It gets its name when it is whole.
    let beside =
        tempfile::Builder::new().make_in(files::parent(file), |path| File::create_new(path));
    let beside = beside.with_context(there)?;
    let out = Box::new(BufWriter::new(beside.reopen()?));
    let done = write(&node, place, out, format, *table).await?;
    keep(beside, file).with_context(there)?;
    output::note(&format!("{done} keys written to {}", file.display()));
    Ok(())
}

fn keep(beside: NamedTempFile, name: &Path) -> io::Result<()> {
    beside.as_file().sync_all()?;
    beside.persist_noclobber(name)?;
    files::sync_dir(files::parent(name))
}

/// Writes a whole map, and counts its keys.
async fn write(
    node: &Connected,
    place: &Place,
    out: Box<dyn Write + Send>,
    format: Format,
    form: Form,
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
    warn_of(unreadable);
    Ok(done)
}

/// A file that is written.
enum Sink {
    Jsonl(Box<dyn Write + Send>),
    Csv(Sheet, Form),
}

impl Sink {
    fn new(out: Box<dyn Write + Send>, format: Format, form: Form) -> anyhow::Result<Self> {
        if format == Format::Jsonl {
            return Ok(Self::Jsonl(out));
        }
        Ok(Self::Csv(Sheet::new(out, &["key", "value"])?, form))
    }

    fn write(&mut self, entry: &MapEntry) -> anyhow::Result<()> {
        match self {
            Self::Jsonl(out) => Ok(writeln!(out, "{}", serde_json::to_string(entry)?)?),
            Self::Csv(out, form) => {
                let value = match (&entry.value, form.text) {
                    (Value::String(text), true) if text.is_empty() => String::new(),
                    (Value::String(text), true) => guarded(text),
                    (_, true) => {
                        bail!("the value of {:?} is no text: leave --text out", entry.key)
                    }
                    (value, false) => value.to_string(),
                };
                Ok(out.write([guarded(&entry.key), value])?)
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
