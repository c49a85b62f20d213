//! File operations that differ between operating systems, and atomic writes.
//!
//! A file is synced by [`File::sync_all`] everywhere: that is `fsync` on Linux,
//! `F_FULLFSYNC` on macOS and `FlushFileBuffers` on Windows, which all reach the medium.

mod atomic;
#[cfg_attr(unix, path = "files/unix.rs")]
#[cfg_attr(windows, path = "files/windows.rs")]
mod system;

use std::{
    fs::{File, OpenOptions},
    io::{self, Write as _},
    path::Path,
};

use tempfile::TempDir;

pub use self::atomic::AtomicFile;
pub use self::system::{
    FileExt, change_stamp, create_private, create_private_dir, free_space, hold_dir, is_file_name,
    is_held, lock_dir, rename, sync_dir, write_parts_at,
};
pub(crate) use self::system::{is_replaced, last_hole, number, uncache};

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
    temporary_dir_in(&std::env::temp_dir(), prefix)
}

/// Like [`temporary_dir`], in a given folder. On Windows, it has that folder's readers.
pub fn temporary_dir_in(parent: &Path, prefix: &str) -> io::Result<TempDir> {
    let mut builder = tempfile::Builder::new();
    #[cfg(unix)]
    builder.permissions(std::os::unix::fs::PermissionsExt::from_mode(0o700));
    builder.prefix(prefix).tempdir_in(parent)
}

/// Returns options with which a new file is its owner's alone. On Windows, it has its folder's
/// readers.
pub fn private_options() -> OpenOptions {
    #[cfg_attr(windows, expect(unused_mut, reason = "Windows has no modes"))]
    let mut options = File::options();
    #[cfg(unix)]
    std::os::unix::fs::OpenOptionsExt::mode(&mut options, 0o600);
    options
}

/// Refuses a name that no file can have. On Windows, `NUL` names a device in every folder.
pub fn check_name(path: &Path) -> io::Result<()> {
    match path.file_name() {
        Some(name) if !is_file_name(&name.to_string_lossy()) => Err(io::Error::new(
            io::ErrorKind::InvalidInput,
            "this system reserves the name or one of its characters; choose another",
        )),
        _ => Ok(()),
    }
}

/// Creates one of several private files with different names in a new folder. Fails if the file
/// system takes two names for one, as those of macOS and Windows do with `a` and `A`.
pub fn create_distinct(path: &Path) -> io::Result<File> {
    let created = private_options().read(true).write(true).create_new(true).open(path);
    created.map_err(|error| match error.kind() {
        io::ErrorKind::AlreadyExists => io::Error::new(
            error.kind(),
            "another file's name differs from it only in case or in the encoding of accents: use a \
             case-sensitive file system, or rename one at the source",
        ),
        _ => error,
    })
}

/// Writes a file, atomically and durably: a crash leaves the old bytes or the new ones.
pub fn replace(path: &Path, bytes: &[u8], readers: Readers) -> io::Result<()> {
    let mut new = AtomicFile::create(path, readers)?;
    new.write_all(bytes)?;
    new.commit()
}

/// Like [`replace`], but fails with [`io::ErrorKind::AlreadyExists`] if the name is taken.
pub fn write_new(path: &Path, bytes: &[u8], readers: Readers) -> io::Result<()> {
    let mut new = AtomicFile::create(path, readers)?;
    new.write_all(bytes)?;
    new.commit_new()
}

#[cfg(test)]
mod tests {
    use std::{fs, thread};

    use super::*;

    #[test]
    fn names_that_the_file_system_confuses_never_share_a_file() {
        let folder = tempfile::tempdir().unwrap();
        let first = folder.path().join("caf\u{e9}");
        create_distinct(&first).unwrap().write_all(b"first").unwrap();
        for name in ["caf\u{e9}", "CAF\u{c9}", "cafe\u{301}"] {
            if let Err(error) = create_distinct(&folder.path().join(name)) {
                assert!(error.to_string().contains("only in case"), "{error}");
            }
            assert_eq!(fs::read(&first).unwrap(), b"first");
        }
    }

    #[test]
    fn a_file_is_replaced_though_somebody_is_reading_it() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("file");
        fs::write(&path, "old").unwrap();
        let reader = File::open(&path).unwrap();
        thread::scope(|scope| {
            scope.spawn(|| replace(&path, b"new", Readers::Default).unwrap());
            thread::sleep(std::time::Duration::from_millis(200));
            assert_eq!(io::read_to_string(reader).unwrap(), "old");
        });
        assert_eq!(fs::read(&path).unwrap(), b"new");
    }

    #[test]
    #[cfg_attr(windows, ignore = "needs Unix: file modes")]
    fn a_temporary_store_is_its_owners_alone() {
        #[cfg(unix)]
        {
            use std::os::unix::fs::MetadataExt as _;
            let store = crate::Store::temporary(crate::Options::default()).unwrap();
            assert_eq!(fs::metadata(store.path()).unwrap().mode() & 0o777, 0o700);
        }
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
