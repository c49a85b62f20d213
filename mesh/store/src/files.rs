//! File operations that differ between operating systems, and atomic writes of small files.
//!
//! A file is synced by [`File::sync_all`] everywhere: the standard library makes that `fsync` on
//! Linux, `F_FULLFSYNC` on macOS and `FlushFileBuffers` on Windows, which all reach the medium.

#[cfg_attr(unix, path = "files/unix.rs")]
#[cfg_attr(windows, path = "files/windows.rs")]
mod system;

use std::{
    fs::{self, File},
    io::{self, Write as _},
    path::Path,
};

use tempfile::{TempDir, TempPath};

pub use self::system::{
    FileExt, create_private, create_private_dir, free_space, hold_dir, is_file_name, is_held,
    lock_dir, sync_dir, write_parts_at,
};
pub(crate) use self::system::{first_hole, is_replaced, uncache};

/// The users that may read a new file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Readers {
    /// The file's owner and the system's administrators.
    Owner,
    /// Everyone who may read new files in that folder by default.
    Default,
}

/// Returns the folder that contains `path`, or `.` for a bare name.
pub fn parent(path: &Path) -> &Path {
    path.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."))
}

/// Creates a temporary folder that other users can't read. On Windows, the location is per user.
pub fn temporary_dir(prefix: &str) -> io::Result<TempDir> {
    let mut builder = tempfile::Builder::new();
    #[cfg(unix)]
    builder.permissions(std::os::unix::fs::PermissionsExt::from_mode(0o700));
    builder.prefix(prefix).tempdir()
}

/// Writes a file, atomically and durably: a crash leaves the old bytes or the new ones.
pub fn replace(path: &Path, bytes: &[u8], readers: Readers) -> io::Result<()> {
    write_beside(path, bytes, readers)?.persist(path)?;
    sync_dir(parent(path))
}

/// Like [`replace`], but fails with [`io::ErrorKind::AlreadyExists`] if the name is taken.
pub fn write_new(path: &Path, bytes: &[u8], readers: Readers) -> io::Result<()> {
    match write_beside(path, bytes, readers)?.persist_noclobber(path) {
        // Some file systems have neither links nor an exclusive rename.
        Err(failed) if fs::symlink_metadata(path).is_err() => failed.path.persist(path)?,
        Err(_) => return Err(io::ErrorKind::AlreadyExists.into()),
        Ok(()) => {}
    }
    sync_dir(parent(path))
}

fn write_beside(path: &Path, bytes: &[u8], readers: Readers) -> io::Result<TempPath> {
    let create = |path: &Path| match readers {
        Readers::Owner => create_private(path),
        Readers::Default => File::create_new(path),
    };
    let new = tempfile::Builder::new().prefix(".new-").make_in(parent(path), create)?;
    let (mut file, path) = new.into_parts();
    let written = file.write_all(bytes).and_then(|()| file.sync_all());
    // Windows neither renames nor removes a private file while it is open.
    drop(file);
    written.map(|()| path)
}

#[cfg(test)]
mod tests {
    use std::thread;

    use super::*;

    #[cfg(unix)]
    #[test]
    fn a_temporary_store_is_its_owners_alone() {
        use std::os::unix::fs::MetadataExt as _;
        let store = crate::Store::temporary(crate::Options::default()).unwrap();
        assert_eq!(fs::metadata(store.path()).unwrap().mode() & 0o777, 0o700);
    }

    #[test]
    fn parts_are_written_in_order_even_if_one_call_cannot_take_them_all() {
        let file = tempfile::tempfile().unwrap();
        let bytes: Vec<u8> = (0..251).cycle().take(9000).collect();
        let mut parts: Vec<_> = bytes.chunks(3).map(io::IoSlice::new).collect();
        write_parts_at(&file, &mut parts, 5).unwrap();
        write_parts_at(&file, &mut [io::IoSlice::new(&[])], 0).unwrap();
        let mut read = vec![1; 5 + bytes.len()];
        file.read_exact_at(&mut read, 0).unwrap();
        assert_eq!(read, [&[0; 5], &bytes[..]].concat());
    }

    #[test]
    fn of_several_who_write_a_new_file_one_succeeds_and_nothing_else_is_left() {
        let folder = tempfile::tempdir().unwrap();
        let path = &folder.path().join("key");
        let results = thread::scope(|scope| {
            let write = |n| scope.spawn(move || write_new(path, &[n], Readers::Owner).map(|()| n));
            [1, 2, 3, 4].map(write).map(|writer| writer.join().unwrap())
        });
        let winners: Vec<u8> = results.into_iter().flatten().collect();
        assert_eq!(fs::read(path).unwrap(), winners);
        replace(path, b"other", Readers::Owner).unwrap();
        assert_eq!(fs::read(path).unwrap(), b"other");
        assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 1);
    }
}
