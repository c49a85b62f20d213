//! File operations for Linux and macOS.

pub use std::os::unix::fs::FileExt;
use std::{
    fs::{DirBuilder, File},
    io::{self, IoSlice},
    num::NonZeroU64,
    os::unix::fs::{DirBuilderExt as _, MetadataExt as _, OpenOptionsExt as _},
    path::Path,
};

use rustix::fs::{SeekFrom, seek, statvfs};

/// Minimum number of free inodes, so that tables can be flushed and compacted.
const SPARE_FILES: u64 = 64;

/// Creates a file that other users can't read, and opens it for reading and writing.
pub fn create_private(path: &Path) -> io::Result<File> {
    File::options().read(true).write(true).create_new(true).mode(0o600).open(path)
}

/// Creates a folder that other users can't read, and its parents. An existing one is unchanged.
pub fn create_private_dir(path: &Path) -> io::Result<()> {
    DirBuilder::new().recursive(true).mode(0o700).create(path)
}

/// Writes all parts, one after the other, with as few system calls as possible.
pub fn write_parts_at(
    file: &File,
    mut parts: &mut [IoSlice<'_>],
    mut offset: u64,
) -> io::Result<()> {
    // Skips empty parts.
    IoSlice::advance_slices(&mut parts, 0);
    while !parts.is_empty() {
        let written = rustix::io::retry_on_intr(|| rustix::io::pwritev(file, parts, offset))?;
        if written == 0 {
            return Err(io::ErrorKind::WriteZero.into());
        }
        IoSlice::advance_slices(&mut parts, written);
        offset += written as u64;
    }
    Ok(())
}

/// Renames a file or a folder, replacing any file of the new name.
pub fn rename(from: &Path, to: &Path) -> io::Result<()> {
    std::fs::rename(from, to)
}

/// Makes a folder's entries durable.
pub fn sync_dir(path: &Path) -> io::Result<()> {
    File::open(path)?.sync_all()
}

/// Waits for an exclusive lock on a folder, held until the returned file is dropped.
pub fn lock_dir(path: &Path) -> io::Result<File> {
    let folder = File::open(path)?;
    folder.lock()?;
    Ok(folder)
}

/// Marks a folder as in use until the returned file is dropped. Systems delete temporary files that
/// have been untouched for days, except in locked folders (tmpfiles.d).
pub fn hold_dir(path: &Path) -> io::Result<File> {
    let folder = File::open(path)?;
    if let Err(error) = folder.try_lock_shared() {
        tracing::debug!(
            %error,
            "failed to lock the folder: the system's temporary file cleanup may delete it"
        );
    }
    Ok(folder)
}

/// Whether some process might have marked a folder as [in use](hold_dir).
pub fn is_held(path: &Path) -> bool {
    !File::open(path).is_ok_and(|folder| folder.try_lock().is_ok())
}

/// Whether `path` no longer refers to the folder that `held` marks as [in use](hold_dir).
pub(crate) fn is_replaced(held: &File, path: &Path) -> bool {
    let (Ok(held), Ok(named)) = (held.metadata(), path.metadata()) else { return false };
    (held.dev(), held.ino()) != (named.dev(), named.ino())
}

/// Returns the bytes available to this user on a folder's disk, or 0 if few inodes are left.
pub fn free_space(path: &Path) -> io::Result<u64> {
    let stat = statvfs(path)?;
    // File systems without an inode limit report 0.
    let has_files = stat.f_files == 0 || stat.f_favail >= SPARE_FILES;
    Ok(if has_files { stat.f_bavail.saturating_mul(stat.f_frsize) } else { 0 })
}

/// Whether `name` is a plain file name, which can't refer to anything outside its folder.
pub fn is_file_name(name: &str) -> bool {
    !matches!(name, "" | "." | "..") && !name.contains(['/', '\0'])
}

/// Returns a file's inode.
pub(crate) fn number(file: &File) -> io::Result<u64> {
    Ok(file.metadata()?.ino())
}

/// Returns a file's inode and change time, which copying can't preserve.
pub fn change_stamp(path: &Path) -> io::Result<Vec<u8>> {
    let found = path.metadata()?;
    Ok([found.ino().to_be_bytes(), found.ctime().to_be_bytes(), found.ctime_nsec().to_be_bytes()]
        .concat())
}

/// Returns the offset of a file's last hole, if the file system reports holes.
pub(crate) fn last_hole(file: &File) -> Option<u64> {
    let mut hole = 0;
    loop {
        match seek(file, SeekFrom::Data(hole)) {
            Ok(data) => hole = seek(file, SeekFrom::Hole(data)).ok().filter(|next| *next > hole)?,
            Err(error) => return (error == rustix::io::Errno::NXIO).then_some(hole),
        }
    }
}

/// Advises the system that the first `len` bytes of a synced file need not stay cached.
pub(crate) fn uncache(file: &File, len: NonZeroU64) {
    #[cfg(target_os = "linux")]
    let _ = rustix::fs::fadvise(file, 0, Some(len), rustix::fs::Advice::DontNeed);
    #[cfg(not(target_os = "linux"))]
    let _ = (file, len);
}
