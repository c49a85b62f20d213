//! Adding content: it is hashed while being copied, synced, and only then renamed into place.

use std::{
    fs::{self, File},
    io::{self, Read, Seek as _, SeekFrom, Write as _},
    path::Path,
};

use aether_core::BlobId;

use super::{
    BlobStore, Progress,
    blob::BlobGuard,
    collection::{Collection, CollectionError, Entry},
    error::{AddError, FileError},
    folder::TempFile,
    index::{Reservation, on_disk},
    tree::{self, Builder, GROUP, MAX_SIZE},
};

/// Bytes read and hashed at a time; a multiple of the group size.
const BUFFER: usize = 16 * GROUP as usize;

/// A guard for newly added content, which stays in use while the guard exists. To prevent eviction,
/// pin the blob before dropping the guard.
#[derive(Debug)]
pub struct Added {
    in_use: BlobGuard,
    /// The files, if a folder was added.
    children: Vec<BlobGuard>,
    size: u64,
    is_collection: bool,
}

impl Added {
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
        let mut reservation = Reservation::new(self.inner.clone());
        let mut content = self.inner.folder.temporary()?;
        let (id, size) = self.copy_in(reader, &mut content, &mut reservation, progress)?;
        let in_use = BlobGuard::get_or_create(&self.inner, id);
        in_use.install(content, size, &mut reservation)?;
        Ok(Added { in_use, children: Vec::new(), size, is_collection: false })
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
            self.add_folder(path, progress)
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

    fn add_folder(&self, path: &Path, progress: Progress<'_>) -> Result<Added, AddError> {
        let mut names = Vec::new();
        list(path, "", &mut names)?;
        let mut collection = Collection::new();
        let mut children = Vec::new();
        let mut done = 0;
        for name in names {
            let added = self.add_file(&path.join(&name), &mut |bytes| progress(done + bytes))?;
            done += added.size;
            collection.insert(name, Entry { id: added.id(), size: added.size })?;
            children.push(added.in_use);
        }
        let added = self.add_bytes(&collection.encode()?)?;
        Ok(Added { children, is_collection: true, ..added })
    }

    fn copy_in(
        &self,
        reader: &mut dyn Read,
        content: &mut TempFile,
        reservation: &mut Reservation,
        progress: Progress<'_>,
    ) -> Result<(BlobId, u64), AddError> {
        let mut builder = Builder::new(0, &self.inner.folder.tmp());
        let mut buffer = vec![0; BUFFER];
        let mut size = 0;
        loop {
            let len = fill(reader, &mut buffer).map_err(AddError::Read)?;
            let is_only = size == 0 && len <= GROUP as usize;
            let data = &buffer[..len];
            if len > 0 || is_only {
                size += len as u64;
                if size > MAX_SIZE {
                    return Err(AddError::TooLarge);
                }
                reserve(reservation, size)?;
                let written = content.file.write_all(data).and_then(|()| {
                    let mut groups = data.chunks(GROUP as usize).collect::<Vec<_>>();
                    if groups.is_empty() {
                        groups.push(data);
                    }
                    groups.iter().try_for_each(|group| builder.push(group, is_only))
                });
                written.map_err(FileError::at(content.path().to_owned()))?;
                progress(size);
            }
            if len < buffer.len() {
                break;
            }
        }
        let root = finish(builder, &mut content.file);
        let root = root.map_err(FileError::at(content.path().to_owned()))?;
        Ok((BlobId::from_bytes(*root.as_bytes()), size))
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

/// Grows the reservation to cover a blob of `size` bytes.
fn reserve(reservation: &mut Reservation, size: u64) -> Result<(), AddError> {
    let total = on_disk(size + tree::outboard_len(size));
    if total > reservation.remaining() {
        reservation.grow(total - reservation.remaining())?;
    }
    Ok(())
}

/// Appends the outboard to the content and syncs both.
fn finish(builder: Builder, content: &mut File) -> io::Result<blake3::Hash> {
    let (root, mut outboard) = builder.finish(true)?;
    content.seek(SeekFrom::End(0))?;
    io::copy(&mut outboard, content)?;
    content.sync_all()?;
    Ok(root)
}

/// Reads until the buffer is full or the reader ends.
fn fill(reader: &mut dyn Read, buffer: &mut [u8]) -> io::Result<usize> {
    let mut len = 0;
    while len < buffer.len() {
        match reader.read(&mut buffer[len..]) {
            Ok(0) => break,
            Ok(read) => len += read,
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
    Ok(len)
}

/// Recursively collects the relative paths of all files in a folder.
fn list(path: &Path, prefix: &str, names: &mut Vec<String>) -> Result<(), AddError> {
    for entry in fs::read_dir(path).map_err(FileError::at(path.to_owned()))? {
        let entry = entry.map_err(FileError::at(path.to_owned()))?;
        let name = entry.file_name();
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
            list(&entry.path(), &format!("{name}/"), names)?;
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
