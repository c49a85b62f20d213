//! Files that a command saves under a name that its user gives.

#[cfg(unix)]
use std::os::{
    fd::AsFd,
    unix::fs::{FileTypeExt as _, MetadataExt as _, OpenOptionsExt as _},
};
use std::{
    fs::{self, File},
    io::{self, IsTerminal as _, Write},
    path::Path,
};

use aether_store::files::{AtomicFile, Readers};

/// Where a command's data goes: see [`save_as`].
#[derive(Debug)]
#[must_use = "a file is deleted unless it is committed"]
pub enum Destination {
    File(AtomicFile),
    /// A pipe, a device or stdout. It is written straight through, since renaming would put a file
    /// in its place.
    Stream(File),
}

impl Destination {
    /// Finishes the data, and replaces a file of that name if `may_replace`.
    pub fn commit(self, may_replace: bool) -> io::Result<()> {
        match self {
            Self::File(new) if may_replace => new.commit(),
            Self::File(new) => new.commit_new(),
            Self::Stream(stream) if is_disk(&stream.metadata()?) => stream.sync_all(),
            Self::Stream(_) => Ok(()),
        }
    }
}

impl Write for Destination {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match self {
            Self::File(new) => new.write(bytes),
            Self::Stream(stream) => stream.write(bytes).map_err(|error| match error.kind() {
                // A broken pipe would count as success.
                io::ErrorKind::BrokenPipe => io::Error::other("its reader has closed it early"),
                _ => error,
            }),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Whether writing overwrites what a device holds.
#[cfg_attr(not(unix), expect(unused_variables, reason = "only Unix has such files"))]
fn is_disk(found: &fs::Metadata) -> bool {
    #[cfg(unix)]
    return found.file_type().is_block_device();
    #[cfg(not(unix))]
    false
}

/// Returns a copy of a standard stream, if `given` is a name for it.
#[cfg(unix)]
fn standard(stream: impl AsFd, given: &Path) -> Option<File> {
    let stream = File::from(stream.as_fd().try_clone_to_owned().ok()?);
    let own = stream.metadata().ok()?;
    let named = fs::metadata(given).ok()?;
    let is_alias = !named.is_file() || given.starts_with("/dev") || given.starts_with("/proc");
    (is_alias && (own.dev(), own.ino()) == (named.dev(), named.ino())).then_some(stream)
}

#[cfg(not(unix))]
fn standard(_stream: impl Write, _given: &Path) -> Option<File> {
    None
}

/// Whether `given` names stdout, as `/dev/stdout` does. Nothing else may then be printed there.
pub fn is_stdout(given: &Path) -> bool {
    standard(io::stdout(), given).is_some()
}

/// Whether `given` is written straight through. Opening and writing it may then block for ever.
pub fn is_stream(given: &Path) -> bool {
    is_stdout(given) || fs::metadata(given).is_ok_and(|found| !found.is_file() && !found.is_dir())
}

/// Whether saving as `given` would replace something.
pub fn is_taken(given: &Path) -> bool {
    match is_stream(given) {
        true => fs::metadata(given).is_ok_and(|found| is_disk(&found)),
        false => given.symlink_metadata().is_ok(),
    }
}

/// Starts a file for its owner alone. It may replace `given`, or the file that `given` links to,
/// and with [`Readers::Default`] then keeps its permissions. A pipe or a device is opened instead.
pub fn save_as(given: &Path, readers: Readers) -> io::Result<Destination> {
    if is_stream(given) {
        return open_stream(given).map(Destination::Stream);
    }
    let new = match readers {
        _ if !given.exists() => AtomicFile::create(given, Readers::Owner),
        _ if !given.is_file() => Err(not_a_file()),
        Readers::Default => AtomicFile::keeping_permissions(&given.canonicalize()?),
        readers => AtomicFile::create(&given.canonicalize()?, readers),
    };
    new.map(Destination::File)
}

fn not_a_file() -> io::Error {
    io::Error::other("it is not a regular file, a pipe or a device; give a file name")
}

fn open_stream(given: &Path) -> io::Result<File> {
    let stream = standard(io::stdout(), given).map_or_else(|| open_special(given), Ok)?;
    if stream.is_terminal() {
        return Err(io::Error::other("it is a terminal; redirect it, or give a file name"));
    }
    Ok(stream)
}

fn open_special(given: &Path) -> io::Result<File> {
    let mut options = File::options();
    #[cfg(unix)]
    {
        let kind = fs::metadata(given)?.file_type();
        if kind.is_socket() {
            return Err(not_a_file());
        }
        if kind.is_fifo() && standard(io::stderr(), given).is_some() {
            return Err(io::Error::other("messages go there too; use /dev/stdout"));
        }
        // Only with `create` does Linux refuse a stranger's pipe in a folder such as /tmp.
        options.create(true).truncate(false).mode(0o600);
    }
    options.write(true).open(given)
}

#[cfg(all(test, windows))]
mod tests {
    #[test]
    #[ignore = "needs Unix: sockets, symbolic links and file modes"]
    fn special_files_and_links_are_not_replaced() {}
}

#[cfg(all(test, unix))]
mod tests {
    use std::os::unix::{
        fs::{PermissionsExt as _, symlink},
        net::UnixListener,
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
            save_as(&link, readers).unwrap().commit(true).unwrap();
            assert!(link.is_symlink() && fs::read(&file).unwrap().is_empty());
            assert_eq!(fs::metadata(&file).unwrap().permissions().mode() & 0o777, mode);
        }
    }
}
