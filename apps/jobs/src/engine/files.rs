//! Finds the files that a user means by a list of files and folders.
//!
//! A file that is given twice is read twice, with a note.

use std::{
    collections::BTreeMap,
    fs, io,
    path::{Path, PathBuf},
};

use super::Result;
use crate::program::TaskError;

/// A file, and the name by which messages and maps know it.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct SourceFile {
    /// The name that is shown. Its extension suggests the format.
    pub name: String,
    /// Where the file is on this machine.
    pub path: PathBuf,
}

impl SourceFile {
    /// Names a file.
    pub fn new(name: impl Into<String>, path: impl Into<PathBuf>) -> Self {
        Self { name: name.into(), path: path.into() }
    }

    /// Returns the first two of these that are one file, by whatever paths.
    pub fn find_repeated(files: &[Self]) -> Option<[&Self; 2]> {
        let mut seen = BTreeMap::new();
        files
            .iter()
            .find_map(|file| Some([seen.insert(file.path.canonicalize().ok()?, file)?, file]))
    }
}

/// Lists files in the order given, and the contents of each folder by name. Inside folders, names
/// that start with a dot, links to folders and special files are skipped.
///
/// # Errors
/// A path can't be read, isn't UTF-8, or is neither a file nor a folder.
pub fn find_files(paths: &[PathBuf]) -> Result<Vec<SourceFile>> {
    let mut files = Vec::new();
    let mut pending: Vec<PathBuf> = paths.iter().rev().cloned().collect();
    while let Some(path) = pending.pop() {
        let failed = |why: &dyn std::fmt::Display| {
            TaskError::permanent(format!("can't read {}: {why}", path.display()))
        };
        let metadata = path.metadata().map_err(|error| failed(&error))?;
        if metadata.is_dir() {
            pending.extend(children(&path).map_err(|error| failed(&error))?.into_iter().rev());
        } else if metadata.is_file() {
            let name = path.to_str().ok_or_else(|| failed(&"its name isn't UTF-8: rename it"))?;
            files.push(SourceFile::new(name, &path));
        } else {
            return Err(failed(&"not a regular file: save its contents to one first"));
        }
    }
    Ok(files)
}

fn children(folder: &Path) -> io::Result<Vec<PathBuf>> {
    let mut paths = Vec::new();
    for entry in fs::read_dir(folder)? {
        let entry = entry?;
        let path = entry.path();
        let is_hidden = entry.file_name().as_encoded_bytes().starts_with(b".");
        // A broken link is kept, so that it is reported.
        if !is_hidden && (entry.file_type()?.is_dir() || path.is_file() || !path.exists()) {
            paths.push(path);
        }
    }
    paths.sort();
    Ok(paths)
}
