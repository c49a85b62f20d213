//! Markers, which detect whether the data folder is the one that the last run used, or a copy of
//! it.
//!
//! A node started from a copy, such as a backup, would reuse sequence numbers in its feeds. So a
//! clean shutdown recreates a file and records its inode and change time, which copying can't
//! preserve. Whole-disk copies, such as virtual machine snapshots, aren't detected here; they are
//! detected when a peer has newer entries of the local feed.

use std::{
    fs::{self, File},
    io,
    path::Path,
};

/// The name of the file, in the store's folder.
const NAME: &str = "spaces-ended";

/// Recreates the file and returns its marker; `None` on platforms without markers.
pub(super) fn make(folder: &Path) -> io::Result<Option<Vec<u8>>> {
    let path = folder.join(NAME);
    match fs::remove_file(&path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
        _ => {}
    }
    File::create_new(&path)?.sync_all()?;
    Ok(read(folder))
}

/// Returns the marker of the existing file, if any.
#[cfg(unix)]
pub(super) fn read(folder: &Path) -> Option<Vec<u8>> {
    use std::os::unix::fs::MetadataExt as _;
    let found = fs::metadata(folder.join(NAME)).ok()?;
    let (inode, changed) = (found.ino().to_be_bytes(), found.ctime().to_be_bytes());
    Some([inode, changed, found.ctime_nsec().to_be_bytes()].concat())
}

/// Other platforms have no marker, so each run starts new feeds.
#[cfg(not(unix))]
pub(super) fn read(_: &Path) -> Option<Vec<u8>> {
    None
}

#[cfg(all(test, unix))]
mod tests {
    use super::*;

    #[test]
    fn a_copy_has_another_mark_and_a_folder_that_is_moved_has_the_same() {
        let parent = tempfile::tempdir().unwrap();
        let [first, moved, copy] = ["first", "moved", "copy"].map(|name| parent.path().join(name));
        fs::create_dir(&first).unwrap();
        assert_eq!(read(&first), None);
        let mark = make(&first).unwrap();
        assert_eq!(read(&first), mark);
        fs::rename(&first, &moved).unwrap();
        assert_eq!(read(&moved), mark);
        fs::create_dir(&copy).unwrap();
        fs::copy(moved.join(NAME), copy.join(NAME)).unwrap();
        assert_ne!(read(&copy), mark);
        assert_ne!(make(&moved).unwrap(), mark, "each end has its own");
    }
}
