//! Where a result goes: to stdout, or to a file or folder that appears whole or not at all.

use std::{
    fs::{self, File},
    io::{self, BufWriter, IsTerminal as _, Write},
    path::{self, Path, PathBuf},
};

use aether_node_api::jobs::JobHeading;
use aether_node_frame::terminal::{Output, output};
use aether_store::files::{self, AtomicFile};
use anyhow::{Context as _, ensure};
use tempfile::TempDir;

use super::named::Named;
use crate::jobs::cli::{OutArgs, OutFormat};

pub(super) type Sink = Box<dyn Write + Send>;

pub(super) struct Destination {
    place: Place,
    format: Option<OutFormat>,
}

enum Place {
    Stdout(Output),
    File(PathBuf),
    Folder(PathBuf),
}

impl Destination {
    /// Checks that the result can be written, so that no job runs in vain.
    pub(super) fn new(args: &OutArgs, output: Output) -> anyhow::Result<Self> {
        let format = args.out_format;
        let Some(path) = args.out.as_deref().filter(|path| *path != Path::new("-")) else {
            let output = if format.is_some() { Output::Table } else { output };
            return Ok(Self { place: Place::Stdout(output), format });
        };
        let ending = path.extension().unwrap_or_default().to_string_lossy().to_lowercase();
        if format.is_none() && matches!(&*ending, "csv" | "jsonl" | "ndjson") {
            output::note(&format!(
                "the result's lines are written as they are; --out-format {ending} converts them"
            ));
        }
        Ok(Self { place: Place::at(path).with_context(|| unwritable(path))?, format })
    }

    /// Writes a result by `whole`, or into a folder by calling `part` for each of its `parts`.
    pub(super) async fn write(
        &self,
        heading: &JobHeading,
        whole: impl AsyncFnOnce(Sink) -> anyhow::Result<()>,
        parts: u32,
        part: impl AsyncFn(u32, Sink) -> anyhow::Result<()>,
    ) -> anyhow::Result<()> {
        let named = |sink: Sink| -> Sink {
            match self.format {
                Some(format) => Box::new(Named::new(sink, format, heading.clone())),
                None => sink,
            }
        };
        let whole = async |sink| whole(named(sink)).await;
        self.place.write(whole, parts, async |number, sink| part(number, named(sink)).await).await
    }
}

impl Place {
    fn at(given: &Path) -> anyhow::Result<Self> {
        files::check_name(given)?;
        let is_folder = given.is_dir() || given.to_string_lossy().ends_with(path::is_separator);
        // Replace what a link points to, not the link.
        let path = given.canonicalize().unwrap_or_else(|_| given.components().collect());
        if path.try_exists()? {
            if is_folder {
                let is_empty = fs::read_dir(&path)?.next().is_none();
                ensure!(is_empty, "the folder isn't empty; choose a new one");
            } else {
                ensure!(path.is_file(), "it isn't a regular file; redirect stdout instead");
                File::options().append(true).open(&path)?;
            }
        }
        let parent = files::parent(&path);
        ensure!(parent.is_dir(), "there is no folder {}; create it first", parent.display());
        PendingFolder::beside(&path)?;
        Ok(if is_folder { Self::Folder(path) } else { Self::File(path) })
    }

    async fn write(
        &self,
        whole: impl AsyncFnOnce(Sink) -> anyhow::Result<()>,
        parts: u32,
        part: impl AsyncFn(u32, Sink) -> anyhow::Result<()>,
    ) -> anyhow::Result<()> {
        let path = match self {
            Self::Stdout(format) => return whole(stdout(*format)).await,
            Self::File(path) | Self::Folder(path) => path,
        };
        let written = async {
            if matches!(self, Self::File(_)) {
                let new = AtomicFile::keeping_permissions(path)?;
                whole(Box::new(BufWriter::new(new.as_file().try_clone()?))).await?;
                return Ok(new.commit()?);
            }
            let pending = PendingFolder::beside(path)?;
            files::create_private_dir(&pending.path())?;
            for number in 0..parts {
                part(number, create(&pending.path().join(format!("part-{number:05}")))?).await?;
            }
            anyhow::Ok(pending.commit(path)?)
        };
        written.await.with_context(|| unwritable(path))
    }
}

fn unwritable(path: &Path) -> String {
    format!("can't write the result to {}", path.display())
}

/// Creates a file in a new folder.
pub(super) fn create(path: &Path) -> io::Result<Sink> {
    Ok(Box::new(BufWriter::new(files::create_distinct(path)?)))
}

/// A folder that is being written. It is deleted unless it is committed.
struct PendingFolder(TempDir);

impl PendingFolder {
    fn beside(path: &Path) -> io::Result<Self> {
        files::temporary_dir_in(files::parent(path), ".aether-result-").map(Self)
    }

    fn path(&self) -> PathBuf {
        self.0.path().join("result")
    }

    fn commit(self, target: &Path) -> io::Result<()> {
        sync(&self.path())?;
        if let Ok(replaced) = fs::metadata(target) {
            fs::set_permissions(self.path(), replaced.permissions())?;
        }
        files::rename(&self.path(), target)?;
        files::sync_dir(files::parent(target))
    }
}

fn sync(path: &Path) -> io::Result<()> {
    if path.is_file() {
        return File::options().write(true).open(path)?.sync_all();
    }
    fs::read_dir(path)?.try_for_each(|entry| sync(&entry?.path()))?;
    files::sync_dir(path)
}

fn stdout(format: Output) -> Sink {
    let out = BufWriter::with_capacity(64 << 10, io::stdout());
    let render = match format {
        Output::Json => as_json,
        Output::Table if io::stdout().is_terminal() => for_terminal,
        Output::Table => return Box::new(out),
    };
    Box::new(Lines { out, render, line: Vec::new() })
}

fn as_json(line: &[u8]) -> String {
    let fields = line.split(|byte| *byte == b'\t').map(output::json_value);
    fields.collect::<serde_json::Value>().to_string()
}

pub fn for_terminal(line: &[u8]) -> String {
    output::sanitize(&String::from_utf8_lossy(line.strip_suffix(b"\r").unwrap_or(line)))
}

/// A writer that renders each line. Flushing it ends the last line.
pub struct Lines<W> {
    pub out: W,
    pub render: fn(&[u8]) -> String,
    pub line: Vec<u8>,
}

impl<W: Write> Write for Lines<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        for piece in bytes.split_inclusive(|byte| *byte == b'\n') {
            self.line.extend_from_slice(piece);
            if let Some(line) = self.line.strip_suffix(b"\n") {
                writeln!(self.out, "{}", (self.render)(line))?;
                self.line.clear();
            }
        }
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        if !self.line.is_empty() {
            self.write_all(b"\n")?;
        }
        self.out.flush()
    }
}
