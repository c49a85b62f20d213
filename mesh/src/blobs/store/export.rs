//! Exporting verified content to the user's files.

use std::{
    fs::File,
    io::{self, Write as _},
    path::{Path, PathBuf},
};

use aether_core::BlobId;
use aether_store::files::{
    AtomicFile, Readers, create_distinct, create_private_dir, is_file_name, parent, rename,
    sync_dir, temporary_dir_in,
};

use super::{
    BlobStore, Progress,
    blob::BlobGuard,
    collection::Collection,
    error::{ExportError, FileError},
    read::Reader,
};

/// The name prefix of unfinished folders.
const TEMP_PREFIX: &str = ".aether-export-";

impl BlobStore {
    /// Writes a blob to a private file, replacing any existing one. The file is renamed into place
    /// only once it is fully verified and synced.
    ///
    /// `progress` receives the number of bytes written so far.
    pub fn export(
        &self,
        id: &BlobId,
        path: &Path,
        progress: Progress<'_>,
    ) -> Result<(), ExportError> {
        let mut reader = self.reader(id)?;
        let new = AtomicFile::create(path, Readers::Owner);
        let new = new.map_err(FileError::at(parent(path).to_owned()))?;
        write_out(&mut reader, new.as_file(), path, progress)?;
        Ok(new.commit().map_err(FileError::at(path.to_owned()))?)
    }

    /// Reads a blob and decodes it as a collection.
    pub fn collection(&self, id: &BlobId) -> Result<Collection, ExportError> {
        let bytes = self.reader(id)?.read_up_to(Collection::MAX_ENCODED)?;
        Ok(Collection::decode(&bytes)?)
    }

    /// Writes all files of a collection to a new folder, which may replace an empty folder. The
    /// folder appears only once everything is verified and synced. Nothing is written outside it,
    /// whatever the file names and any existing symbolic links.
    ///
    /// `progress` receives the number of bytes written so far.
    pub fn export_folder(
        &self,
        id: &BlobId,
        path: &Path,
        progress: Progress<'_>,
    ) -> Result<(), ExportError> {
        let collection = self.collection(id)?;
        let parent = parent(path);
        // The folder is new, so it only contains entries created here.
        let new =
            temporary_dir_in(parent, TEMP_PREFIX).map_err(FileError::at(parent.to_owned()))?;
        let mut done = 0;
        let mut folders = vec![new.path().to_owned()];
        for (name, entry) in collection.iter() {
            let entry_error = |source| ExportError::Entry { name: name.to_owned(), source };
            let mut reader = self.reader(&entry.id).map_err(entry_error)?;
            if !name.split('/').all(is_file_name) {
                let source = io::ErrorKind::InvalidFilename.into();
                return Err(FileError { path: name.into(), source }.into());
            }
            let target = new.path().join(name);
            create_parents(new.path(), name, &mut folders)?;
            let file = create_distinct(&target).map_err(FileError::at(target.clone()))?;
            let written = write_out(&mut reader, &file, &target, &mut |bytes| {
                progress(done + bytes);
            });
            written.map_err(|error| match error {
                ExportError::Read(error) => entry_error(error),
                error => error,
            })?;
            file.sync_all().map_err(FileError::at(target))?;
            done += reader.size();
        }
        for folder in folders.iter().rev() {
            sync_dir(folder).map_err(FileError::at(folder.clone()))?;
        }
        persist_folder(new, path)?;
        Ok(sync_dir(parent).map_err(FileError::at(parent.to_owned()))?)
    }
}

impl BlobGuard {
    /// Registers a pinned collection's children in the index, once the collection is stored.
    pub(super) fn pin_children(&self) {
        if !self.store.index().needs_children(self.id()) {
            return;
        }
        let bytes = Reader::new(self.clone())
            .and_then(|mut reader| reader.read_up_to(Collection::MAX_ENCODED));
        match bytes.map(|bytes| Collection::decode(&bytes)) {
            Ok(Ok(collection)) => {
                let children = collection.iter().map(|(_, entry)| entry.id).collect();
                self.store.index().set_children(*self.id(), children);
            }
            Ok(Err(error)) => {
                tracing::warn!(
                    %error,
                    blob = %self.id(),
                    "blob is pinned as a collection but is not a valid collection"
                );
            }
            Err(error) => {
                tracing::warn!(%error, blob = %self.id(), "failed to read a pinned collection");
            }
        }
    }
}

fn write_out(
    reader: &mut Reader,
    mut file: &File,
    path: &Path,
    progress: Progress<'_>,
) -> Result<(), ExportError> {
    let mut done = 0;
    loop {
        let bytes = reader.next_bytes()?;
        if bytes.is_empty() {
            return Ok(());
        }
        file.write_all(bytes).map_err(FileError::at(path.to_owned()))?;
        done += bytes.len() as u64;
        progress(done);
    }
}

/// Creates the parent folders of `name`, and records each new one in `made`.
fn create_parents(root: &Path, name: &str, made: &mut Vec<PathBuf>) -> Result<(), FileError> {
    for (end, _) in name.match_indices('/') {
        let folder = root.join(&name[..end]);
        if !folder.exists() {
            create_private_dir(&folder).map_err(FileError::at(folder.clone()))?;
            made.push(folder);
        }
    }
    Ok(())
}

/// Renames a finished folder into place. The OS refuses to replace anything but an empty folder.
fn persist_folder(new: tempfile::TempDir, path: &Path) -> Result<(), ExportError> {
    match rename(new.path(), path) {
        Ok(()) => {
            // The folder was renamed, so there is nothing to clean up.
            let _ = new.keep();
            Ok(())
        }
        Err(error)
            if matches!(
                error.kind(),
                io::ErrorKind::DirectoryNotEmpty
                    | io::ErrorKind::AlreadyExists
                    | io::ErrorKind::NotADirectory
            ) =>
        {
            Err(ExportError::Exists { path: path.to_owned() })
        }
        Err(source) => Err(FileError { path: path.to_owned(), source }.into()),
    }
}
