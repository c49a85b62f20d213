//! Cuts: all that an open store holds at one moment, for backups.

use std::{
    fs::{self, File},
    io::{self, Read as _, Take},
    path::Path,
};

use crate::{
    CopyError, Keyspace, Snapshot, Store,
    dedicated_log::DedicatedLog,
    folder::{LOGS, is_name},
    segments,
};

/// A state that a crash could have left, with every commit that was acknowledged before
/// [`Store::cut`]. Later commits don't change it. It keeps the store open.
///
/// To restore it, put the rows into a new store, and the files into that store's folder before
/// any of its logs is opened.
#[derive(Debug)]
#[non_exhaustive]
pub struct Cut {
    /// The rows.
    pub snapshot: Snapshot,
    /// All keyspaces, to be read through the snapshot.
    pub keyspaces: Vec<Keyspace>,
    /// The logs and segments, by their paths in the store's folder, with `/` as the separator.
    pub files: Vec<(String, Take<File>)>,
}

impl Store {
    /// Takes a cut. Commits wait while the logs and segments are opened, but not while they are
    /// read: a log is only ever appended to or replaced, so an open file and its length suffice.
    ///
    /// # Errors
    /// A file or keyspace can't be opened.
    pub fn cut(&self) -> Result<Cut, CopyError> {
        let path = self.inner.shared.folder.logs();
        let (snapshot, files) = {
            // With every writer held, no log can rely on rows that the snapshot lacks, and no row
            // on records that the files lack.
            let _disk = self.inner.shared.disk();
            let dedicated = self.inner.dedicated();
            let _held: Vec<_> = dedicated.iter().map(DedicatedLog::file).collect();
            (self.snapshot(), open_logs(&path))
        };
        let files = files.map_err(|source| CopyError::Io { path, source })?;
        let names = self.keyspaces();
        let keyspaces = names.iter().map(|name| self.keyspace(name)).collect::<Result<_, _>>()?;
        Ok(Cut { snapshot, keyspaces, files })
    }

    /// Returns the names of all existing logs.
    ///
    /// # Errors
    /// Their folder can't be read.
    pub fn logs(&self) -> Result<Vec<String>, CopyError> {
        let path = self.inner.shared.folder.logs();
        stems(&path, "log").map_err(|source| CopyError::Io { path, source })
    }
}

/// Returns the names of the logs that have a file or folder with this extension.
fn stems(folder: &Path, extension: &str) -> io::Result<Vec<String>> {
    let mut stems = Vec::new();
    for entry in fs::read_dir(folder)? {
        let name = entry?.file_name();
        let parts = name.to_str().and_then(|name| name.rsplit_once('.'));
        let parts = parts.filter(|(stem, found)| *found == extension && is_name(stem));
        stems.extend(parts.map(|(stem, _)| stem.to_owned()));
    }
    Ok(stems)
}

fn open_logs(folder: &Path) -> io::Result<Vec<(String, Take<File>)>> {
    let mut names: Vec<_> = stems(folder, "log")?.iter().map(|log| format!("{log}.log")).collect();
    for log in stems(folder, segments::EXTENSION)? {
        let name = format!("{log}.{}", segments::EXTENSION);
        let numbers = segments::numbers(&folder.join(&name))?;
        names.extend(numbers.iter().map(|number| format!("{name}/{number}")));
    }
    let mut files = Vec::new();
    for name in names {
        let file = match File::open(folder.join(&name)) {
            // A segment that was pruned just now.
            Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
            file => file?,
        };
        let len = file.metadata()?.len();
        files.push((format!("{LOGS}/{name}"), file.take(len)));
    }
    Ok(files)
}
