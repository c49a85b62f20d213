//! Writing a backup: a cut of the store, and then the other files of the data folder.
//!
//! Those files are replaced atomically or appended to, so each is whole as of the moment when it
//! is opened. Blobs come last, so that those that rows and pins refer to are found.
//!
//! The cut has every write that the node had acknowledged or applied, and writes wait only while
//! the logs are opened. Groups first write their newest blocks. If a full disk holds that up for
//! ten seconds, the node logs a warning, and the backup has those blocks only as votes, which count
//! once a quorum runs.
//!
//! A blob that is removed meanwhile may be missing. Partial blobs and the files of running jobs are
//! left out.

use std::{
    fs::{self, File},
    io::{self, Read as _, Write},
    path::Path,
    time::SystemTime,
};

use aether_mesh::identity;
use aether_store::{Store, files};
use anyhow::{Context as _, ensure};

use crate::format::{Manifest, VERSION, Writer};

/// The name of the node's key file in the data folder.
pub const KEY: &str = "identity.key";
/// The name of the store's folder in the data folder.
pub const STORE: &str = "store";
const BLOBS: &str = "blobs/blobs";

/// The deepest nesting of folders. Links are followed, and may form a loop.
const MAX_DEPTH: usize = 16;

/// Writes a backup of the data folder, whose store is open. Blocks.
///
/// # Errors
/// The folder has no [`KEY`] or can't be read, or `out` fails.
pub fn save(data: &Path, store: &Store, out: impl Write) -> anyhow::Result<()> {
    #[expect(clippy::disallowed_methods, reason = "a backup has the time of day")]
    let time = humantime::format_rfc3339_seconds(SystemTime::now()).to_string();
    let peer = identity::peer_id(&identity::load(&data.join(KEY))?.public()).to_string();
    let release = env!("CARGO_PKG_VERSION").to_owned();
    let mut writer = Writer::new(out, &Manifest { format: VERSION, release, peer, time })?;
    add_store(&mut writer, store)?;
    add_folder(&mut writer, data, "")?;
    add(&mut writer, data, BLOBS)?;
    Ok(writer.finish()?)
}

fn add_store(writer: &mut Writer<impl Write>, store: &Store) -> anyhow::Result<()> {
    let cut = store.cut()?;
    for keyspace in &cut.keyspaces {
        let rows = cut.snapshot.prefix(keyspace, b"").map(|row| row.map_err(anyhow::Error::from));
        writer.keyspace(keyspace.name(), rows)?;
    }
    // A snapshot keeps overwritten rows on disk.
    drop(cut.snapshot);
    for (name, file) in cut.files {
        let path = format!("{STORE}/{name}");
        writer.file(&path, file).with_context(|| format!("can't save {path}"))?;
    }
    Ok(())
}

/// Whether a path in the data folder is saved otherwise, or is of no use to a restored node.
fn is_skipped(path: &str) -> bool {
    match path.split('/').collect::<Vec<_>>()[..] {
        [STORE | "api.json" | "job-scratch" | "lost+found"]
        | ["blobs", "blobs" | "lock" | "tmp"]
        | ["attachments", _, "lock" | "tmp"] => true,
        // Temporary files, and what a repair leaves.
        [name] => name.starts_with('.') || name.starts_with("store."),
        // The files of a partial blob change, and only they have extensions.
        ["blobs", "blobs", name] | ["attachments", _, "blobs", name] => name.contains('.'),
        _ => false,
    }
}

/// Adds what is in a folder. `prefix` is empty, or ends with a slash.
fn add_folder(writer: &mut Writer<impl Write>, data: &Path, prefix: &str) -> anyhow::Result<()> {
    ensure!(prefix.matches('/').count() < MAX_DEPTH, "{prefix} is nested too deeply to be saved");
    let folder = data.join(prefix);
    let unreadable = || format!("can't read {}", folder.display());
    let entries = present(fs::read_dir(&folder)).with_context(unreadable)?;
    for entry in entries.into_iter().flatten() {
        let name = entry.with_context(unreadable)?.file_name();
        let plain = name.to_str().filter(|name| files::is_file_name(name));
        let name = plain.with_context(|| {
            format!("can't save {}: rename it, or move it away", folder.join(&name).display())
        })?;
        let path = format!("{prefix}{name}");
        if !is_skipped(&path) {
            add(writer, data, &path)?;
        }
    }
    Ok(())
}

/// Adds a file or a folder, unless it has been removed meanwhile.
fn add(writer: &mut Writer<impl Write>, data: &Path, path: &str) -> anyhow::Result<()> {
    let full = data.join(path);
    let failed = || format!("can't save {}", full.display());
    let Some(found) = present(fs::metadata(&full)).with_context(failed)? else { return Ok(()) };
    if found.is_dir() {
        return add_folder(writer, data, &format!("{path}/"));
    }
    if found.is_file()
        && let Some(file) = present(File::open(&full)).with_context(failed)?
    {
        let len = file.metadata().with_context(failed)?.len();
        writer.file(path, file.take(len)).with_context(failed)?;
    }
    Ok(())
}

/// Turns the error for a missing file into `None`.
pub(crate) fn present<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        result => result.map(Some),
    }
}
