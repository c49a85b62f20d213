//! Turning a backup into a data folder.
//!
//! The folder may be a mount point, so it can't be renamed into place. Everything is built, checked
//! and marked as restored in a folder inside it, and then moved up. Removing that folder completes
//! the restore: a node refuses to run while it exists. Nothing else is ever deleted.

use std::{
    fs,
    io::{self, Read},
    path::Path,
};

use aether_consensus::{Restored, mark_restored};
use aether_store::{Batch, Durability, Options, Store, files};
use anyhow::{Context as _, anyhow, ensure};

use crate::{
    format::{self, Part, Summary},
    save::{KEY, STORE, present},
};

/// The folder, in the data folder, in which a restore is built.
pub const UNFINISHED: &str = "unfinished-restore";

/// What an empty data folder may have: the system's own files, and what a restore makes first. On
/// Windows, the folder's lock is a file.
const NO_DATA: [&str; 5] = ["lost+found", ".DS_Store", "desktop.ini", ".lock", UNFINISHED];

/// Restores a backup into a data folder that is missing or empty. `adopt` gets the folder with the
/// restored files before they are moved into place, so that it can change their owner. Blocks.
///
/// # Errors
/// The backup is not intact, or the folder is not empty or can't be written.
pub fn restore(
    input: impl Read,
    data: &Path,
    how: Restored,
    adopt: impl FnOnce(&Path) -> io::Result<()>,
) -> anyhow::Result<Summary> {
    files::create_private_dir(data)?;
    check_empty(data)?;
    // Of two restores at once, the second waits, and then finds the first one's result.
    let _lock = files::lock_dir(data)?;
    check_empty(data)?;
    let new = data.join(UNFINISHED);
    present(fs::remove_dir_all(&new))?;
    files::create_private_dir(&new)?;
    let summary = build(input, &new, how).inspect_err(|_| {
        // What can't be removed now is removed by the next attempt.
        let _ = fs::remove_dir_all(&new);
    })?;
    adopt(&new)?;
    files::sync_dir(data)?;
    for entry in fs::read_dir(&new)?.collect::<io::Result<Vec<_>>>()? {
        files::rename(&entry.path(), &data.join(entry.file_name()))?;
    }
    files::sync_dir(data)?;
    fs::remove_dir(&new)?;
    files::sync_dir(data)?;
    Ok(summary)
}

fn check_empty(data: &Path) -> anyhow::Result<()> {
    for entry in fs::read_dir(data)? {
        let name = entry?.file_name();
        ensure!(
            NO_DATA.iter().any(|other| name == *other),
            "the folder is not empty, it has {name:?}: empty it, or choose another"
        );
    }
    Ok(())
}

fn build(input: impl Read, new: &Path, how: Restored) -> anyhow::Result<Summary> {
    let store = Store::open(new.join(STORE), Options::default())?;
    let summary = format::read(input, |part| match part {
        Part::Rows { keyspace, rows } => {
            let keyspace = store.keyspace(keyspace)?;
            let mut batch = Batch::new();
            for (key, value) in rows {
                batch.put(&keyspace, *key, value);
            }
            store.commit(batch, Durability::Buffered).wait()?;
            Ok(())
        }
        Part::File { path, content } => {
            write(new, path, content).with_context(|| format!("can't restore {path:?}"))
        }
    })?;
    ensure!(new.join(KEY).is_file(), "the backup has no {KEY}");
    mark_restored(&store, how).map_err(|error| anyhow!(error))?;
    store.flush()?;
    drop(store);
    sync_folders(new)?;
    Ok(summary)
}

/// Creates a file. No link is ever created here, so a path of plain names stays inside `new`.
fn write(new: &Path, path: &str, content: &mut dyn Read) -> anyhow::Result<()> {
    let is_reserved = match path.split('/').collect::<Vec<_>>()[..] {
        [STORE, "logs", _, ..] => false,
        [STORE | UNFINISHED | "lost+found", ..] => true,
        _ => false,
    };
    ensure!(!is_reserved, "no backup has such a file");
    let path = new.join(path);
    files::create_private_dir(files::parent(&path))?;
    let mut file = files::create_private(&path)?;
    io::copy(content, &mut file)?;
    Ok(file.sync_all()?)
}

fn sync_folders(folder: &Path) -> io::Result<()> {
    for entry in fs::read_dir(folder)? {
        let entry = entry?;
        if entry.file_type()?.is_dir() {
            sync_folders(&entry.path())?;
        }
    }
    files::sync_dir(folder)
}
