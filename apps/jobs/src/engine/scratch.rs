//! Temporary files, which are removed when they are dropped.

use std::{
    fs::{self, File},
    io::{self, BufWriter, Read as _, Seek as _, SeekFrom, Write},
};

use aether_store::files::free_space;
use tempfile::{Builder, TempDir, TempPath};

use super::{BUFFER_BYTES, Engine, ReadAt, Result};
use crate::program::TaskError;

const PREFIX: &str = "aether-job-";
/// A task fails rather than leave less than this on the disk, which the node needs too.
const MIN_FREE_BYTES: u64 = 256 << 20;
/// The number of bytes written between two looks at the free space.
const CHECK_EVERY_BYTES: u64 = 1 << 20;

/// A temporary file that is being written.
pub(super) struct ScratchWriter {
    writer: BufWriter<File>,
    file: ScratchFile,
}

/// A finished temporary file. It isn't kept open, since there may be thousands.
#[derive(Debug)]
pub(super) struct ScratchFile {
    pub(super) path: TempPath,
    size: u64,
}

impl Engine {
    pub(super) fn scratch_file(&self) -> Result<ScratchWriter> {
        let (file, path) = self.create(|builder| builder.tempfile_in(&self.scratch))?.into_parts();
        let writer = BufWriter::with_capacity(BUFFER_BYTES, file);
        Ok(ScratchWriter { writer, file: ScratchFile { path, size: 0 } })
    }

    pub(crate) fn scratch_folder(&self) -> Result<TempDir> {
        self.create(|builder| {
            // A wrapper may run the command as another user, who must be able to enter.
            #[cfg(unix)]
            if self.wrapper.is_empty() {
                builder.permissions(std::os::unix::fs::PermissionsExt::from_mode(0o700));
            }
            builder.tempdir_in(&self.scratch)
        })
    }

    fn create<T>(&self, create: impl FnOnce(&mut Builder) -> io::Result<T>) -> Result<T> {
        let created =
            fs::create_dir_all(&self.scratch).and_then(|()| create(Builder::new().prefix(PREFIX)));
        created.map_err(|error| {
            TaskError::new(format!("can't write to {}: {error}", self.scratch.display()))
        })
    }
}

impl ScratchWriter {
    pub(super) fn finish(mut self) -> Result<ScratchFile> {
        self.flush()?;
        Ok(self.file)
    }

    fn failed(&self, why: impl std::fmt::Display) -> io::Error {
        io::Error::other(format!("can't write {}: {why}", self.file.path.display()))
    }
}

impl Write for ScratchWriter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let size = self.file.size + bytes.len() as u64;
        if size / CHECK_EVERY_BYTES > self.file.size / CHECK_EVERY_BYTES
            && let Some(Ok(free @ ..MIN_FREE_BYTES)) = self.file.path.parent().map(free_space)
        {
            return Err(self.failed(format!("only {} MiB left: free some space", free >> 20)));
        }
        self.writer.write_all(bytes).map_err(|error| self.failed(error))?;
        self.file.size = size;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.writer.flush().map_err(|error| self.failed(error))
    }
}

impl ReadAt for ScratchFile {
    fn size(&self) -> u64 {
        self.size
    }

    fn read_exact_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        let mut file = File::open(&self.path)?;
        file.seek(SeekFrom::Start(offset))?;
        file.read_exact(buffer)
    }
}
