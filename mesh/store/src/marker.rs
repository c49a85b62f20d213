//! The marker: an empty file that tells a data folder from its copies.
//!
//! Nothing inside a store can show that the store is an old copy. A file's inode and birth time
//! can, because no copy shares them. They survive restarts, remounts, and moves within a file
//! system.
//!
//! A copy that is written over the folder would keep the marker's inode. So the marker is renamed
//! as the store is written: the copy then brings a second file, or replaces the first. Unless the
//! store finds exactly one marker when it opens, it creates a new one.
//!
//! The marker's name is `TURN-COUNT`, so a crash can't tear it. Renames aren't synced, since a name
//! that is behind is valid too.
//!
//! A rolled-back snapshot of a disk keeps the marker, so it doesn't look like a copy. Deleting the
//! marker makes the folder count as one.

use std::{
    fs::{self, File},
    io,
    path::{Path, PathBuf},
    sync::{Mutex, MutexGuard, PoisonError},
    time::{Duration, Instant, SystemTime, UNIX_EPOCH},
};

use aether_core::{Domain, Hash};

use crate::files;

/// The marker's folder, in the store's folder. Operators' scripts delete it by this name.
const FOLDER: &str = "spaces-marker";
/// A file beside the marker that is never touched. Its change time stands in for the marker's birth
/// time on systems that keep none.
const ANCHOR: &str = "anchor";
/// Syncs rename the marker at most this often.
const TURN_INTERVAL: Duration = Duration::from_millis(100);

const IDENTITY: Domain = Domain::new("aether 2026-12 marker identity v1");

/// What tells a store's folder from its copies: see [`Store::marker`](crate::Store::marker).
///
/// Store the [`identity`](Self::identity) with data that must never go back in time, such as votes.
/// If a later run finds another identity, that data may be an old copy. A snapshot of a whole disk
/// keeps the identity, unless its operator deletes the marker.
#[derive(Debug)]
pub struct Marker {
    identity: Hash,
    /// `None` if the store is temporary, or the file can't be written.
    file: Mutex<Option<MarkerFile>>,
}

#[derive(Debug)]
struct MarkerFile {
    folder: PathBuf,
    name: Name,
    turned: Instant,
}

#[derive(Clone, Copy, Debug, Default)]
struct Name {
    /// Changes as the store is written. The clock is added to it, so that no copy has it.
    turn: u64,
    count: u64,
}

impl Marker {
    /// Finds or creates the marker in a store's folder.
    pub(crate) fn open(store: &Path) -> Self {
        let folder = store.join(FOLDER);
        let opened = MarkerFile::find(&folder).map_or_else(|| MarkerFile::create(&folder), Ok);
        match opened {
            Ok((mut file, identity)) => {
                file.turn();
                Self { identity, file: Mutex::new(Some(file)) }
            }
            Err(error) => {
                tracing::warn!(%error, path = %folder.display(),
                    "failed to create the marker: the data folder will count as a copy");
                Self::without_file(store)
            }
        }
    }

    /// Returns a marker whose identity no other run has.
    pub(crate) fn without_file(store: &Path) -> Self {
        let unique = format!("{} {} {}", wall_nanos(), std::process::id(), store.display());
        Self { identity: IDENTITY.hash(unique.as_bytes()), file: Mutex::default() }
    }

    /// Returns a value that changes when the folder is copied, restored or repaired, or when its
    /// marker is deleted. It stays the same while the store is open.
    pub const fn identity(&self) -> Hash {
        self.identity
    }

    /// Returns the last number that was [set](Self::set_count), or an earlier one after a power
    /// failure. It is 0 at first.
    pub fn count(&self) -> u64 {
        self.file().as_ref().map_or(0, |file| file.name.count)
    }

    /// Records a number outside the store's data. A writer that counts its synced commits here and
    /// in its rows notices when the rows alone go back in time. Spaces do, so leave it to them.
    ///
    /// If the number can't be recorded, the folder gets a new identity when it is next opened.
    pub fn set_count(&self, count: u64) {
        let mut slot = self.file();
        let Some(file) = slot.as_mut().filter(|file| file.name.count != count) else { return };
        if let Err(error) = file.rename(Name { count, ..file.name }) {
            tracing::warn!(%error, path = %file.folder.display(),
                "failed to rename the marker: the data folder will count as a copy");
            // The marker may be gone already.
            let _ = fs::remove_file(file.path());
            *slot = None;
        }
    }

    /// Notes a sync, so that a copy from before it differs from the folder.
    pub(crate) fn on_synced(&self) {
        if let Some(file) = self.file().as_mut()
            && file.turned.elapsed() >= TURN_INTERVAL
        {
            file.turn();
        }
    }

    fn file(&self) -> MutexGuard<'_, Option<MarkerFile>> {
        self.file.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for Marker {
    fn drop(&mut self) {
        if let Some(file) = self.file().as_mut() {
            file.turn();
        }
    }
}

impl MarkerFile {
    /// Returns the marker and its identity, if the folder has exactly one.
    fn find(folder: &Path) -> Option<(Self, Hash)> {
        let mut names = Vec::new();
        for entry in fs::read_dir(folder).ok()? {
            names.extend(entry.ok()?.file_name().to_str().and_then(Name::parse));
        }
        let [name] = names[..] else { return None };
        let marker = Self { folder: folder.to_owned(), name, turned: now() };
        // Opened for writing, a file in a container's image becomes that container's own copy.
        let file = File::options().read(true).write(true).open(marker.path()).ok()?;
        Some((marker, identity(&file, folder).ok()?))
    }

    /// Replaces whatever the folder holds by a new marker, and returns it with its identity.
    fn create(folder: &Path) -> io::Result<(Self, Hash)> {
        match fs::remove_dir_all(folder) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            _ => {}
        }
        fs::create_dir(folder)?;
        File::create_new(folder.join(ANCHOR))?;
        let marker = Self { folder: folder.to_owned(), name: Name::default(), turned: now() };
        let identity = identity(&File::create_new(marker.path())?, folder)?;
        files::sync_dir(folder)?;
        files::sync_dir(files::parent(folder))?;
        Ok((marker, identity))
    }

    fn path(&self) -> PathBuf {
        self.folder.join(self.name.text())
    }

    /// Gives the marker a name that no earlier copy has. A failure only leaves the name as it was.
    fn turn(&mut self) {
        self.turned = now();
        let turn = self.name.turn.wrapping_add(wall_nanos() | 1);
        if let Err(error) = self.rename(Name { turn, ..self.name }) {
            tracing::debug!(%error, "failed to rename the marker");
        }
    }

    fn rename(&mut self, name: Name) -> io::Result<()> {
        files::rename(&self.path(), &self.folder.join(name.text()))?;
        self.name = name;
        Ok(())
    }
}

impl Name {
    fn text(self) -> String {
        format!("{:016x}-{}", self.turn, self.count)
    }

    fn parse(text: &str) -> Option<Self> {
        let (turn, count) = text.split_once('-')?;
        Some(Self { turn: u64::from_str_radix(turn, 16).ok()?, count: count.parse().ok()? })
    }
}

#[expect(clippy::disallowed_methods, reason = "the store paces its own renames")]
fn now() -> Instant {
    Instant::now()
}

#[expect(clippy::disallowed_methods, reason = "the time only makes names unique")]
fn wall_nanos() -> u64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    u64::try_from(since.as_nanos()).unwrap_or(u64::MAX)
}

/// Returns what tells a file from its copies, and survives renaming. It takes a number and a time:
/// some systems reuse the number, and others let a copy keep the time.
fn identity(file: &File, folder: &Path) -> io::Result<Hash> {
    let born = file.metadata()?.created().ok().and_then(|at| at.duration_since(UNIX_EPOCH).ok());
    let time = match born.filter(|born| !born.is_zero()) {
        Some(born) => born.as_nanos().to_be_bytes().to_vec(),
        None => files::change_stamp(&folder.join(ANCHOR))?,
    };
    Ok(IDENTITY.hasher().update(&files::number(file)?.to_be_bytes()).update(&time).finish())
}
