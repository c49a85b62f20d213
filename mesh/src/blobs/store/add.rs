//! Adding bytes, files and folders.

use std::{
    fs::{self, File},
    io::{self, BufReader, Read, Write as _},
    path::Path,
};

use aether_core::BlobId;

use super::{
    BlobStore, Progress,
    blob::{BlobGuard, Kept},
    collection::{Collection, CollectionError, Entry},
    error::{AddError, FileError},
    index::Reservation,
};

/// A guard for newly added content, which stays in use while the guard exists. Afterwards only a
/// pin prevents its eviction, such as the one that [`Blobs`](crate::Blobs) sets.
#[derive(Debug)]
pub struct Added {
    in_use: BlobGuard,
    /// The files, if a folder was added.
    children: Vec<Kept>,
    size: u64,
    is_collection: bool,
}

impl Added {
    pub(super) const fn file(in_use: BlobGuard, size: u64) -> Self {
        Self { in_use, children: Vec::new(), size, is_collection: false }
    }

    /// Returns the blob's id.
    pub fn id(&self) -> BlobId {
        *self.in_use.id()
    }

    /// Returns the blob's size in bytes. For a folder, this is the size of the collection blob.
    pub fn size(&self) -> u64 {
        self.size
    }

    /// Whether a folder was added, as a collection.
    pub fn is_collection(&self) -> bool {
        self.is_collection
    }

    /// Returns the number of files added: 1, or the number in the folder.
    pub fn files(&self) -> usize {
        if self.is_collection { self.children.len() } else { 1 }
    }
}

impl BlobStore {
    /// Adds bytes.
    pub fn add_bytes(&self, bytes: &[u8]) -> Result<Added, AddError> {
        self.add_reader(&mut &bytes[..], &mut |_| {})
    }

    /// Adds a reader's entire content, using bounded memory. Content and outboard are synced when
    /// this returns, and invisible to other callers until then.
    pub fn add_reader(
        &self,
        reader: &mut dyn Read,
        progress: Progress<'_>,
    ) -> Result<Added, AddError> {
        let mut blob = self.create()?;
        blob.read_from(reader, progress)?;
        blob.finish()?.add()
    }

    /// Adds a file, or a folder and all its files as a [`Collection`]. Symbolic links and other
    /// special files are rejected rather than silently skipped.
    ///
    /// `progress` receives the number of bytes read so far.
    pub fn add_path(&self, path: &Path, progress: Progress<'_>) -> Result<Added, AddError> {
        let kind = fs::symlink_metadata(path).map_err(FileError::at(path.to_owned()))?;
        if kind.is_file() {
            self.add_file(path, progress)
        } else if kind.is_dir() {
            self.add_folder(path, &mut |_| true, progress)
        } else {
            Err(AddError::Kind { path: path.to_owned() })
        }
    }

    fn add_file(&self, path: &Path, progress: Progress<'_>) -> Result<Added, AddError> {
        let mut file = File::open(path).map_err(FileError::at(path.to_owned()))?;
        self.add_reader(&mut file, progress).map_err(|error| match error {
            AddError::Read(source) => FileError { path: path.to_owned(), source }.into(),
            error => error,
        })
    }

    /// Returns a file's content if the store has it. Hashing costs far less than a synced write.
    fn find_file(&self, path: &Path) -> io::Result<Option<Added>> {
        let mut hasher = blake3::Hasher::new();
        let size =
            io::copy(&mut BufReader::with_capacity(64 << 10, File::open(path)?), &mut hasher)?;
        let id = BlobId::from_bytes(*hasher.finalize().as_bytes());
        let known = BlobGuard::existing(&self.inner, &id).filter(BlobGuard::is_complete);
        Ok(known.map(|in_use| Added::file(in_use, size)))
    }

    /// Adds a folder as a [`Collection`], with the files that `admits` accepts. It gets each path
    /// within the folder, such as `a/b.txt`. What lies in a folder that it refuses is never read.
    /// Files that the store has already are only hashed.
    pub fn add_folder(
        &self,
        path: &Path,
        admits: &mut dyn FnMut(&str) -> bool,
        progress: Progress<'_>,
    ) -> Result<Added, AddError> {
        let mut names = Vec::new();
        list(path, "", admits, &mut names)?;
        let mut collection = Collection::new();
        let mut children = Vec::new();
        let mut done = 0;
        for name in names {
            let file = path.join(&name);
            let added = match self.find_file(&file).map_err(FileError::at(file.clone()))? {
                Some(known) => known,
                None => self.add_file(&file, &mut |bytes| progress(done + bytes))?,
            };
            done += added.size;
            progress(done);
            collection.insert(name, Entry { id: added.id(), size: added.size })?;
            children.push(Kept::new(&added.in_use));
        }
        let added = self.add_bytes(&collection.encode()?)?;
        Ok(Added { children, is_collection: true, ..added })
    }

    /// Stores the content of a single-group blob.
    pub(super) fn install_bytes(
        &self,
        in_use: &BlobGuard,
        data: &[u8],
        reservation: &mut Reservation,
    ) -> Result<(), FileError> {
        let mut content = self.inner.folder.temporary()?;
        let written = content.file.write_all(data).and_then(|()| content.file.sync_all());
        written.map_err(FileError::at(content.path().to_owned()))?;
        in_use.install(content, data.len() as u64, reservation)
    }
}

/// Recursively collects the relative paths of the admitted files in a folder.
fn list(
    path: &Path,
    prefix: &str,
    admits: &mut dyn FnMut(&str) -> bool,
    names: &mut Vec<String>,
) -> Result<(), AddError> {
    for entry in fs::read_dir(path).map_err(FileError::at(path.to_owned()))? {
        let entry = entry.map_err(FileError::at(path.to_owned()))?;
        let name = entry.file_name();
        if !admits(&format!("{prefix}{}", name.to_string_lossy())) {
            continue;
        }
        let unfit = || {
            let name = format!("{prefix}{}", name.as_encoded_bytes().escape_ascii());
            CollectionError::Name { name }
        };
        let name = format!("{prefix}{}", name.to_str().ok_or_else(unfit)?);
        let kind = entry.file_type().map_err(FileError::at(entry.path()))?;
        if kind.is_dir() {
            if name.len() > Collection::MAX_NAME {
                return Err(CollectionError::Name { name: name.chars().take(80).collect() }.into());
            }
            list(&entry.path(), &format!("{name}/"), admits, names)?;
        } else if kind.is_file() {
            if names.len() >= Collection::MAX_ENTRIES {
                return Err(CollectionError::TooMany.into());
            }
            names.push(name);
        } else {
            return Err(AddError::Kind { path: entry.path() });
        }
    }
    Ok(())
}
