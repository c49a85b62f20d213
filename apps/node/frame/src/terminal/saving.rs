//! Files that a command saves under a name that its user gives.

use std::{io, path::Path};

use aether_store::files::{AtomicFile, Readers};

/// Starts a file that replaces `given`, or the file that `given` links to. Unless it is only for
/// its owner, it keeps that file's permissions.
///
/// Refuses a pipe or a device, such as `/dev/null`: renaming would put a file in its place.
pub fn save_as(given: &Path, readers: Readers) -> io::Result<AtomicFile> {
    if !given.exists() {
        return AtomicFile::create(given, readers);
    }
    if !given.is_file() {
        return Err(io::Error::other("it is not a regular file; give a file name"));
    }
    let path = given.canonicalize()?;
    match readers {
        Readers::Default => AtomicFile::keeping_permissions(&path),
        readers => AtomicFile::create(&path, readers),
    }
}

#[cfg(all(test, windows))]
mod tests {
    #[test]
    #[ignore = "needs Unix: sockets, symbolic links and file modes"]
    fn special_files_and_links_are_not_replaced() {}
}

#[cfg(all(test, unix))]
mod tests {
    use std::{
        fs,
        os::unix::{
            fs::{PermissionsExt as _, symlink},
            net::UnixListener,
        },
    };

    use super::*;

    #[test]
    fn only_regular_files_are_replaced() {
        let folder = tempfile::tempdir().unwrap();
        let _socket = UnixListener::bind(folder.path().join("socket")).unwrap();
        symlink("socket", folder.path().join("link")).unwrap();
        for name in ["socket", "link", "."] {
            let error = save_as(&folder.path().join(name), Readers::Owner).unwrap_err();
            assert!(error.to_string().contains("not a regular file"), "{name}: {error}");
        }
    }

    #[test]
    fn a_link_stays_and_its_file_gains_no_readers() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("file");
        let link = folder.path().join("link");
        symlink("file", &link).unwrap();
        for (readers, mode) in [(Readers::Default, 0o640), (Readers::Owner, 0o600)] {
            fs::write(&file, "old").unwrap();
            fs::set_permissions(&file, fs::Permissions::from_mode(0o640)).unwrap();
            save_as(&link, readers).unwrap().commit().unwrap();
            assert!(link.is_symlink() && fs::read(&file).unwrap().is_empty());
            assert_eq!(fs::metadata(&file).unwrap().permissions().mode() & 0o777, mode);
        }
    }
}
