//! Writing a file that appears whole or not at all.

use std::{
    fs::{self, File},
    io::{self, Write},
    path::{Path, PathBuf},
};

use tempfile::TempPath;

use super::{Readers, check_name, create_private, parent, rename, sync_dir};

/// A file that is written beside its target, and gets the target's name when it is committed. A
/// crash leaves the target with its old bytes or with all the new ones.
///
/// Dropping it, or failing to commit it, deletes the unfinished file. A process that is killed
/// leaves it behind, under a name that starts with `.new-`. Writes aren't buffered.
///
/// ```
/// use std::io::Write as _;
///
/// use aether_store::files::{AtomicFile, Readers};
///
/// # let folder = tempfile::tempdir()?;
/// # let path = folder.path().join("report");
/// let mut report = AtomicFile::create(&path, Readers::Default)?;
/// writeln!(report, "sold: 3")?;
/// assert!(!path.exists());
/// report.commit()?;
/// assert!(path.exists());
/// # Ok::<(), std::io::Error>(())
/// ```
#[derive(Debug)]
#[must_use = "the file is deleted unless it is committed"]
pub struct AtomicFile {
    /// Declared first so that it is closed first: Windows neither renames nor removes a private
    /// file while it is open.
    file: File,
    unfinished: TempPath,
    target: PathBuf,
}

impl AtomicFile {
    /// Starts an empty file that will be named `target`, in a folder that must exist.
    pub fn create(target: &Path, readers: Readers) -> io::Result<Self> {
        check_name(target)?;
        let create = |path: &Path| match readers {
            Readers::Owner => create_private(path),
            Readers::Default => File::create_new(path),
        };
        let new = tempfile::Builder::new().prefix(".new-").make_in(parent(target), create)?;
        let (file, unfinished) = new.into_parts();
        Ok(Self { file, unfinished, target: target.to_owned() })
    }

    /// Like [`create`](Self::create), with the permissions that `target` has now. If there is no
    /// such file, only the [owner](Readers::Owner) may read it.
    pub fn keeping_permissions(target: &Path) -> io::Result<Self> {
        let Ok(old) = fs::metadata(target) else { return Self::create(target, Readers::Owner) };
        // Nobody else may open the file before it has its mode. On Windows, setting permissions
        // wouldn't lift that restriction again.
        let new = Self::create(target, if cfg!(unix) { Readers::Owner } else { Readers::Default })?;
        new.file.set_permissions(old.permissions())?;
        Ok(new)
    }

    /// Returns the unfinished file, which is open for reading and writing. Close any clone of it
    /// before committing.
    pub const fn as_file(&self) -> &File {
        &self.file
    }

    /// Syncs the file, gives it the target's name, and syncs the folder. A file, pipe or symbolic
    /// link of that name is replaced, not written through.
    pub fn commit(self) -> io::Result<()> {
        let (mut finished, target) = self.close()?;
        rename(&finished, &target)?;
        finished.disable_cleanup(true);
        sync_dir(parent(&target))
    }

    /// Like [`commit`](Self::commit), but fails with [`io::ErrorKind::AlreadyExists`] if the name
    /// is taken.
    pub fn commit_new(self) -> io::Result<()> {
        let (finished, target) = self.close()?;
        match finished.persist_noclobber(&target) {
            // Some file systems have neither links nor an exclusive rename.
            Err(failed) if fs::symlink_metadata(&target).is_err() => {
                failed.path.persist(&target)?;
            }
            Err(_) => return Err(io::ErrorKind::AlreadyExists.into()),
            Ok(()) => {}
        }
        sync_dir(parent(&target))
    }

    fn close(self) -> io::Result<(TempPath, PathBuf)> {
        self.file.sync_all()?;
        Ok((self.unfinished, self.target))
    }
}

impl Write for AtomicFile {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.file.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.file.flush()
    }
}

#[cfg(test)]
mod tests {
    use std::io::Seek as _;

    use tempfile::TempDir;

    use super::*;

    fn target() -> (TempDir, PathBuf) {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("target");
        (folder, path)
    }

    fn unfinished(path: &Path) -> AtomicFile {
        let mut new = AtomicFile::create(path, Readers::Owner).unwrap();
        new.write_all(b"new").unwrap();
        new
    }

    fn count(folder: &TempDir) -> usize {
        fs::read_dir(folder).unwrap().count()
    }

    #[test]
    fn a_file_gets_its_name_when_it_is_whole_and_goes_if_it_is_not() {
        let (folder, path) = target();
        let new = unfinished(&path);
        assert!(!path.exists() && count(&folder) == 1);
        drop(new);
        assert_eq!(count(&folder), 0);
        unfinished(&path).commit_new().unwrap();
        assert_eq!(fs::read(&path).unwrap(), b"new");
        assert_eq!(count(&folder), 1);
    }

    #[test]
    fn only_a_commit_changes_the_target() {
        let (folder, path) = target();
        fs::write(&path, "old").unwrap();
        drop(unfinished(&path));
        let new = unfinished(&path);
        assert_eq!(fs::read(&path).unwrap(), b"old");
        new.commit().unwrap();
        assert_eq!(fs::read(&path).unwrap(), b"new");
        assert_eq!(count(&folder), 1);
    }

    #[test]
    fn a_name_that_was_taken_meanwhile_is_refused() {
        let (folder, path) = target();
        let new = unfinished(&path);
        fs::write(&path, "other").unwrap();
        assert_eq!(new.commit_new().unwrap_err().kind(), io::ErrorKind::AlreadyExists);
        assert_eq!(fs::read(&path).unwrap(), b"other");
        assert_eq!(count(&folder), 1);
    }

    #[test]
    fn a_failed_commit_leaves_nothing_behind() {
        let (folder, path) = target();
        fs::create_dir(&path).unwrap();
        assert!(unfinished(&path).commit().is_err());
        assert_eq!(count(&folder), 1);
    }

    #[test]
    fn an_unfinished_file_can_be_read_back() {
        let (_folder, path) = target();
        let new = unfinished(&path);
        new.as_file().rewind().unwrap();
        assert_eq!(io::read_to_string(new.as_file()).unwrap(), "new");
    }

    #[test]
    #[cfg_attr(windows, ignore = "needs Unix: file modes")]
    fn permissions_are_private_or_kept() {
        #[cfg(unix)]
        {
            use std::os::unix::fs::PermissionsExt as _;
            let mode = |path: &Path| fs::metadata(path).unwrap().permissions().mode() & 0o777;
            let (_folder, path) = target();
            AtomicFile::keeping_permissions(&path).unwrap().commit().unwrap();
            assert_eq!(mode(&path), 0o600);
            fs::set_permissions(&path, fs::Permissions::from_mode(0o460)).unwrap();
            AtomicFile::keeping_permissions(&path).unwrap().commit().unwrap();
            assert_eq!(mode(&path), 0o460);
            unfinished(&path).commit().unwrap();
            assert_eq!(mode(&path), 0o600);
        }
    }

    #[test]
    #[cfg_attr(windows, ignore = "needs Unix: symbolic links")]
    fn a_symbolic_link_is_never_followed() {
        let (folder, path) = target();
        #[cfg(unix)]
        std::os::unix::fs::symlink("elsewhere", &path).unwrap();
        assert!(unfinished(&path).commit_new().is_err());
        unfinished(&path).commit().unwrap();
        assert!(!path.is_symlink());
        assert_eq!(count(&folder), 1);
    }
}
