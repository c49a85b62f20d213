//! Turns a job's arguments into local files. Pipes, blobs and earlier results are copied first.

use std::{
    fs::{self, File},
    io::{self, IsTerminal as _},
    path::{Path, PathBuf},
};

use aether_jobs::{
    JobId,
    engine::{self, SourceFile},
};
use aether_mesh::{BlobId, blobs::Collection};
use aether_node_api::{blobs::BlobFile, jobs::files_of};
use aether_node_frame::{
    terminal::{exit::Usage, output},
    typed,
};
use aether_store::files;
use anyhow::{Context as _, ensure};
use glob::MatchOptions;
use tempfile::TempDir;

use super::{
    blocking,
    destination::create,
    download::{Source, download, download_files},
    follow::until_succeeded,
    link::Link,
    show,
};
use crate::jobs::cli::RunArgs;

const STDIN: &str = "-";

#[derive(Default)]
pub(super) struct LocalFiles {
    pub(super) input: Vec<SourceFile>,
    /// The files of `--with`.
    pub(super) with: Vec<SourceFile>,
    /// The folders with the copies.
    temporary: Vec<TempDir>,
}

impl LocalFiles {
    pub(super) async fn gather(link: &Link<'_>, args: &RunArgs) -> anyhow::Result<Self> {
        let mut local = Self::default();
        for path in &args.with {
            local.add_with(path).with_context(|| format!("can't use --with {}", path.display()))?;
        }
        if args.input.is_empty() && args.on.is_none() {
            let advice =
                "no input: name files or folders, pipe it in, or use --on for shared files";
            ensure!(!io::stdin().is_terminal(), Usage(advice.to_owned()));
            local.add_pipe(STDIN.into()).await?;
        }
        for path in &args.input {
            // The shells of Windows leave wildcards to the program.
            let paths = if cfg!(windows) { expand_wildcards(path)? } else { vec![path.clone()] };
            for path in paths {
                local.add(link, path).await?;
            }
        }
        if let Some([one, other]) = SourceFile::find_repeated(&local.input) {
            output::note(&format!(
                "{} and {} are one file, which is read twice",
                one.name, other.name
            ));
        }
        Ok(local)
    }

    fn add_with(&mut self, path: &Path) -> anyhow::Result<()> {
        ensure!(fs::metadata(path)?.is_file(), "it isn't a regular file; name each file");
        File::open(path)?;
        let name = path.file_name().and_then(|name| name.to_str());
        let name = name.context("its name isn't UTF-8; rename it")?;
        let is_new = self.with.iter().all(|file| file.name != name);
        ensure!(is_new, "another file is named {name} too; rename one");
        self.with.push(SourceFile::new(name.to_owned(), std::path::absolute(path)?));
        Ok(())
    }

    async fn add(&mut self, link: &Link<'_>, path: PathBuf) -> anyhow::Result<()> {
        let found = fs::metadata(&path).ok();
        let id = path.to_str().filter(|_| found.is_none()).unwrap_or_default();
        let neither = || format!("there is no file {id}, and reading it as an id failed");
        let id = &typed::hex_id(id);
        if path == Path::new(STDIN) || found.is_some_and(|kind| !kind.is_file() && !kind.is_dir()) {
            self.add_pipe(path).await
        } else if let Ok(job) = id.parse() {
            self.add_result(link, job).await.with_context(neither)
        } else if id.parse::<BlobId>().is_ok() {
            self.add_blob(link, id).await.with_context(neither)
        } else {
            let files = blocking(move || engine::find_files(&[path]).map_err(show::task_error));
            self.input.extend(files.await?);
            Ok(())
        }
    }

    /// Returns an unused path, which is deleted with `self`.
    fn temporary_path(&mut self) -> anyhow::Result<PathBuf> {
        let folder = temporary_folder()?;
        let path = folder.path().join("input");
        self.temporary.push(folder);
        Ok(path)
    }

    async fn add_pipe(&mut self, pipe: PathBuf) -> anyhow::Result<()> {
        let is_stdin = pipe == Path::new(STDIN);
        let name = if is_stdin { "stdin".to_owned() } else { pipe.display().to_string() };
        // Splits name their files, so two copies can't have one name.
        ensure!(self.input.iter().all(|file| file.name != name), "{name} is given twice");
        let path = self.temporary_path()?;
        let mut copy = File::create(&path)?;
        let copied = blocking(move || match is_stdin {
            true => Ok(io::copy(&mut io::stdin(), &mut copy)?),
            false => Ok(io::copy(&mut File::open(pipe)?, &mut copy)?),
        });
        copied.await.with_context(|| format!("can't copy {name} to {}", path.display()))?;
        self.input.push(SourceFile::new(name, path));
        Ok(())
    }

    async fn add_result(&mut self, link: &Link<'_>, id: JobId) -> anyhow::Result<()> {
        let (job, size) = until_succeeded(link, id).await?;
        if let Some(gaps) = show::gaps(&job) {
            output::note(&format!("the input, job {id}, is a {gaps}"));
        }
        let path = self.temporary_path()?;
        download(link, Source::Result(id), size, create(&path)?).await?;
        self.input.push(SourceFile::new(id.to_string(), path));
        Ok(())
    }

    async fn add_blob(&mut self, link: &Link<'_>, id: &str) -> anyhow::Result<()> {
        let path = self.temporary_path()?;
        download(link, Source::Blob(id), 0, create(&path)?).await?;
        let Some(listed) = read_collection(&path)? else {
            self.input.push(SourceFile::new(id.to_owned(), path));
            return Ok(());
        };
        let folder = self.temporary_path()?;
        fs::create_dir(&folder)?;
        download_files(link, &listed, &folder).await?;
        // The same files count as if the folder were local.
        for file in engine::find_files(std::slice::from_ref(&folder)).map_err(show::task_error)? {
            let name = Path::new(id).join(file.path.strip_prefix(&folder)?);
            self.input.push(SourceFile::new(name.display().to_string(), file.path));
        }
        Ok(())
    }
}

/// Expands `*` and `?` as Windows does: case doesn't matter, and brackets stand for themselves.
pub fn expand_wildcards(path: &Path) -> anyhow::Result<Vec<PathBuf>> {
    let pattern = path.to_string_lossy();
    if !pattern.contains(['*', '?']) || path.exists() {
        return Ok(vec![path.to_owned()]);
    }
    let options = MatchOptions {
        case_sensitive: false,
        require_literal_separator: true,
        require_literal_leading_dot: true,
    };
    let found = glob::glob_with(&pattern.replace('[', "[[]"), options)
        .with_context(|| format!("invalid pattern {pattern}"))?;
    let found = found.collect::<Result<Vec<_>, _>>()?;
    ensure!(!found.is_empty(), "no file matches {pattern}; check the pattern");
    Ok(found)
}

pub(super) fn temporary_folder() -> anyhow::Result<TempDir> {
    files::temporary_dir("aether-job-").context("can't create a temporary folder; set TMPDIR")
}

/// Returns the files that a blob lists, if it is a collection.
fn read_collection(blob: &Path) -> io::Result<Option<Vec<BlobFile>>> {
    if fs::metadata(blob)?.len() > Collection::MAX_ENCODED as u64 {
        return Ok(None);
    }
    Ok(Collection::decode(&fs::read(blob)?).ok().as_ref().map(files_of))
}
