//! Writing a new blob: it is hashed while being written, synced, and only then renamed into place.

use std::io::{self, Read, Write};

use aether_core::BlobId;

use super::{
    Added, BlobStore, Progress,
    blob::BlobGuard,
    error::{AddError, FileError},
    folder::TempFile,
    index::{Reservation, on_disk},
    tree::{self, Builder, GROUP, MAX_SIZE},
};

/// Bytes written and hashed at a time; a multiple of the group size.
const BUFFER: usize = 16 * GROUP as usize;

/// Content that is being written into the store, in bounded memory. Dropping it discards the
/// content, and so does a crash.
///
/// Errors returned through [`Write`] have an [`AddError`] as their source. Flushing does nothing.
#[derive(Debug)]
pub struct NewBlob {
    store: BlobStore,
    reservation: Reservation,
    content: TempFile,
    builder: Builder,
    /// The number of bytes in the file.
    size: u64,
    buffer: Vec<u8>,
    /// Whether a write failed, after which the file may not match the hashes.
    has_failed: bool,
}

/// Content that is synced and whose id is known, but that isn't visible in the store yet. A
/// [pin](BlobStore::pin) that is set now protects the blob from its first moment.
#[derive(Debug)]
pub struct FinishedBlob {
    store: BlobStore,
    reservation: Reservation,
    content: TempFile,
    id: BlobId,
    size: u64,
}

impl BlobStore {
    /// Starts a blob whose content the caller writes.
    pub fn create(&self) -> Result<NewBlob, AddError> {
        Ok(NewBlob {
            store: self.clone(),
            reservation: Reservation::new(self.inner.clone()),
            content: self.inner.folder.temporary()?,
            builder: Builder::new(0, &self.inner.folder.tmp()),
            size: 0,
            buffer: Vec::with_capacity(BUFFER),
            has_failed: false,
        })
    }
}

impl NewBlob {
    /// Appends all that a reader has.
    pub(super) fn read_from(
        &mut self,
        reader: &mut dyn Read,
        progress: Progress<'_>,
    ) -> Result<(), AddError> {
        loop {
            let room = (BUFFER - self.buffer.len()) as u64;
            reader.take(room).read_to_end(&mut self.buffer).map_err(AddError::Read)?;
            progress(self.size + self.buffer.len() as u64);
            if self.buffer.len() < BUFFER {
                return Ok(());
            }
            self.write_buffer()?;
        }
    }

    /// Syncs the content and its outboard.
    pub fn finish(mut self) -> Result<FinishedBlob, AddError> {
        self.write_buffer()?;
        let Self { store, reservation, mut content, builder, size, .. } = self;
        let root = builder.finish(true).and_then(|(root, mut outboard)| {
            io::copy(&mut outboard, &mut content.file)?;
            content.file.sync_all().map(|()| root)
        });
        let root = root.map_err(FileError::at(content.path().to_owned()))?;
        let id = BlobId::from_bytes(*root.as_bytes());
        Ok(FinishedBlob { store, reservation, content, id, size })
    }

    /// Writes and hashes the buffer, which is either full or the end of the content.
    fn write_buffer(&mut self) -> Result<(), AddError> {
        let size = self.size + self.buffer.len() as u64;
        if size > MAX_SIZE {
            return Err(AddError::TooLarge);
        }
        let needed = on_disk(size + tree::outboard_len(size));
        if needed > self.reservation.remaining() {
            let more = needed - self.reservation.remaining();
            self.store.check_reserve(more)?;
            self.reservation.grow(more)?;
        }
        let written = match self.has_failed {
            true => Err(io::Error::other("an earlier write failed")),
            false => self.append(size),
        };
        self.has_failed = written.is_err();
        written.map_err(FileError::at(self.content.path().to_owned()))?;
        self.size = size;
        self.buffer.clear();
        Ok(())
    }

    fn append(&mut self, new_size: u64) -> io::Result<()> {
        self.content.file.write_all(&self.buffer)?;
        if new_size <= GROUP {
            return self.builder.push(&self.buffer, true);
        }
        self.buffer.chunks(GROUP as usize).try_for_each(|group| self.builder.push(group, false))
    }
}

impl Write for NewBlob {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.buffer.len() == BUFFER {
            self.write_buffer().map_err(io::Error::other)?;
        }
        let taken = bytes.len().min(BUFFER - self.buffer.len());
        self.buffer.extend_from_slice(&bytes[..taken]);
        Ok(taken)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl FinishedBlob {
    /// Returns the blob's id.
    pub const fn id(&self) -> BlobId {
        self.id
    }

    /// Makes the blob visible, durably.
    pub fn add(mut self) -> Result<Added, AddError> {
        let in_use = BlobGuard::get_or_create(&self.store.inner, self.id);
        in_use.install(self.content, self.size, &mut self.reservation)?;
        Ok(Added::file(in_use, self.size))
    }
}
