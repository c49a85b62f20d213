//! The marker: a file that shows whether the store is the one that the last run wrote, or an older
//! copy. The rules are in [`lineage`](crate::replication::proto::lineage).
//!
//! The file is empty, and its name holds the mark, so a crash can't tear it. It is never synced: a
//! marker that is behind is valid, and a lost one costs only a new feed.

use std::{
    fs::{self, File},
    io,
    path::{Path, PathBuf},
    time::UNIX_EPOCH,
};

use aether_core::{Domain, Hash};
use aether_store::files;

use crate::replication::proto::lineage::Mark;

/// The marker's folder, in the store's folder.
pub(super) const FOLDER: &str = "spaces-marker";
/// A file beside the marker that is never touched. Its change time stands in for the marker's birth
/// time on systems that keep none.
const ANCHOR: &str = "anchor";

const IDENTITY: Domain = Domain::new("aether 2026-12 marker identity v1");

#[derive(Debug)]
pub(super) struct Marker {
    folder: PathBuf,
    pub(super) mark: Mark,
}

impl Marker {
    /// Replaces any marker in a store's folder by a new one.
    pub(super) fn create(store: &Path, id: u64) -> io::Result<Self> {
        let folder = store.join(FOLDER);
        match fs::remove_dir_all(&folder) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            _ => {}
        }
        fs::create_dir(&folder)?;
        File::create_new(folder.join(ANCHOR))?;
        let file = identity(&File::create_new(folder.join(name(id, 0)))?, &folder)?;
        Ok(Self { folder, mark: Mark { id, file, commits: 0 } })
    }

    /// Returns the marker in a store's folder, if there is exactly one. A copy that was restored
    /// over the folder leaves a second one.
    pub(super) fn find(store: &Path) -> Option<Self> {
        let folder = store.join(FOLDER);
        let mut found = Vec::new();
        for entry in fs::read_dir(&folder).ok()? {
            found.extend(entry.ok()?.file_name().to_str().and_then(parse));
        }
        let [(id, commits)] = found[..] else { return None };
        // Opened for writing, a file in a container's image becomes that container's own copy.
        let file = File::options().read(true).write(true).open(folder.join(name(id, commits)));
        let file = identity(&file.ok()?, &folder).ok()?;
        Some(Self { folder, mark: Mark { id, file, commits } })
    }

    /// Records that the store has synced this many commits. If that fails, the marker is removed,
    /// since it would vouch for a store that lacks them.
    pub(super) fn advance(&mut self, commits: u64) -> io::Result<()> {
        if commits == self.mark.commits {
            return Ok(());
        }
        let [from, to] =
            [self.mark.commits, commits].map(|n| self.folder.join(name(self.mark.id, n)));
        files::rename(&from, &to).inspect_err(|_| drop(fs::remove_file(&from)))?;
        self.mark.commits = commits;
        Ok(())
    }
}

fn name(id: u64, commits: u64) -> String {
    format!("{id:016x}-{commits}")
}

fn parse(name: &str) -> Option<(u64, u64)> {
    let (id, commits) = name.split_once('-')?;
    Some((u64::from_str_radix(id, 16).ok()?, commits.parse().ok()?))
}

/// Returns what tells a file from its copies, and survives renaming. It takes a number and a time:
/// some systems reuse the number, and others let a copy keep the time.
fn identity(file: &File, folder: &Path) -> io::Result<Hash> {
    let born = file.metadata()?.created().ok().and_then(|at| at.duration_since(UNIX_EPOCH).ok());
    let time = match born.filter(|born| !born.is_zero()) {
        Some(born) => born.as_nanos().to_be_bytes().to_vec(),
        None => change_stamp(&folder.join(ANCHOR))?,
    };
    Ok(IDENTITY.hasher().update(&number(file)?.to_be_bytes()).update(&time).finish())
}

#[cfg(unix)]
fn number(file: &File) -> io::Result<u64> {
    use std::os::unix::fs::MetadataExt as _;
    Ok(file.metadata()?.ino())
}

#[cfg(windows)]
fn number(file: &File) -> io::Result<u64> {
    Ok(winapi_util::file::information(file)?.file_index())
}

/// Returns a file's inode and change time, which copying can't preserve.
#[cfg(unix)]
pub(super) fn change_stamp(path: &Path) -> io::Result<Vec<u8>> {
    use std::os::unix::fs::MetadataExt as _;
    let found = fs::metadata(path)?;
    Ok([found.ino().to_be_bytes(), found.ctime().to_be_bytes(), found.ctime_nsec().to_be_bytes()]
        .concat())
}

#[cfg(windows)]
pub(super) fn change_stamp(_: &Path) -> io::Result<Vec<u8>> {
    Err(io::ErrorKind::Unsupported.into())
}

/// Returns a name for the machine's current boot. Only Linux has one.
pub(super) fn boot() -> Option<Hash> {
    fs::read("/proc/sys/kernel/random/boot_id").ok().map(|id| IDENTITY.hash(&id))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_copy_has_another_mark_and_a_folder_that_is_moved_has_the_same() {
        let read = |store: &Path| Marker::find(store).map(|marker| marker.mark);
        let parent = tempfile::tempdir().unwrap();
        let [first, moved, copy] = ["first", "moved", "copy"].map(|name| parent.path().join(name));
        fs::create_dir(&first).unwrap();
        assert_eq!(read(&first), None);
        let mut marker = Marker::create(&first, 7).unwrap();
        marker.advance(3).unwrap();
        assert_eq!(read(&first), Some(marker.mark));
        fs::rename(&first, &moved).unwrap();
        assert_eq!(read(&moved), Some(marker.mark));
        fs::create_dir_all(copy.join(FOLDER)).unwrap();
        for file in [ANCHOR, &name(7, 3)] {
            fs::copy(moved.join(FOLDER).join(file), copy.join(FOLDER).join(file)).unwrap();
        }
        assert_ne!(read(&copy).unwrap().file, marker.mark.file);
        let next = Marker::create(&moved, 8).unwrap();
        assert_eq!(read(&moved), Some(next.mark), "a new marker replaces the old one");
    }
}
