//! Linux and macOS.

pub use std::os::unix::fs::FileExt;
use std::{
    fs::{DirBuilder, File},
    io,
    os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _},
    path::Path,
};

use rustix::fs::{SeekFrom, seek, statvfs};

/// Files that a disk must have room for, so that tables can be written and merged.
const SPARE_FILES: u64 = 64;

/// Makes a new file that other users can't read, open for writing.
pub fn create_private(path: &Path) -> io::Result<File> {
    File::options().write(true).create_new(true).mode(0o600).open(path)
}

/// Makes a folder that other users can't read, with its parents. One that exists stays as it is.
pub fn create_private_dir(path: &Path) -> io::Result<()> {
    DirBuilder::new().recursive(true).mode(0o700).create(path)
}

/// Makes the names in a folder durable.
pub fn sync_dir(path: &Path) -> io::Result<()> {
    File::open(path)?.sync_all()
}

/// Waits for the exclusive lock of a folder, which lasts until the answer is dropped.
pub fn lock_dir(path: &Path) -> io::Result<File> {
    let folder = File::open(path)?;
    folder.lock()?;
    Ok(folder)
}

/// Marks a folder as in use until the answer is dropped. Systems delete temporary files that nobody
/// has touched for days, except in folders that are locked (tmpfiles.d).
pub fn hold_dir(path: &Path) -> io::Result<File> {
    let folder = File::open(path)?;
    if let Err(error) = folder.try_lock_shared() {
        tracing::debug!(%error, "the system may delete the folder once it is unused for days");
    }
    Ok(folder)
}

/// Whether any process may [hold](hold_dir) a folder.
pub fn is_held(path: &Path) -> bool {
    !File::open(path).is_ok_and(|folder| folder.try_lock().is_ok())
}

/// Bytes that a folder's disk has free for this user: none, if it has room for few more files.
pub fn free_space(path: &Path) -> io::Result<u64> {
    let stat = statvfs(path)?;
    // File systems that don't count their files say 0.
    let has_files = stat.f_files == 0 || stat.f_favail >= SPARE_FILES;
    Ok(if has_files { stat.f_bavail.saturating_mul(stat.f_frsize) } else { 0 })
}

/// Whether a name stands for an entry of its folder, and for nothing else.
pub fn is_file_name(name: &str) -> bool {
    !matches!(name, "" | "." | "..") && !name.contains(['/', '\0'])
}

/// The offset of a file's first hole, if the file system tells it.
pub(crate) fn first_hole(file: &File) -> Option<u64> {
    seek(file, SeekFrom::Hole(0)).ok()
}
