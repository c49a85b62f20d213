//! A member's backup, which is that of `aether backup`.

use std::{
    fs::File,
    io::{self, BufWriter},
    path::Path,
};

use aether_consensus::Restored;
use aether_mesh::Node;
use aether_store::files::{AtomicFile, Readers};

use super::error::{Cause, MemberError};

pub(super) async fn create(node: Node, file: &Path) -> Result<(), MemberError> {
    let target = file.to_owned();
    let saved = blocking(move || save(&node, &target)).await;
    saved.map_err(|reason| MemberError::Backup { file: file.to_owned(), reason })
}

/// Turns a [backup](crate::Member::back_up) into a data folder, which must be missing or empty.
/// Start the member on it as before, and never on its old folder again.
///
/// **Consistency.** Start no node on the folder until this has returned `Ok`. With
/// [`Restored::Member`], a validator fetches what it lacks and only follows until the others admit
/// it, so it never signs twice. [`Restored::WholeMesh`] is for an only validator, or for restoring
/// all of them: they go on from the newest backup, and later blocks are lost.
///
/// # Errors
/// The file is no intact backup, or the folder is in use or can't be written.
pub async fn restore_backup(
    file: impl AsRef<Path>,
    folder: impl AsRef<Path>,
    how: Restored,
) -> Result<(), MemberError> {
    let (file, folder) = (file.as_ref().to_owned(), folder.as_ref().to_owned());
    let (source, target) = (file.clone(), folder.clone());
    let restored = blocking(move || restore(&source, &target, how)).await;
    restored.map_err(|reason| MemberError::Restore { file, folder, reason })
}

async fn blocking(work: impl FnOnce() -> Result<(), Cause> + Send + 'static) -> Result<(), Cause> {
    aether_task::spawn_blocking(work).await?
}

fn save(node: &Node, file: &Path) -> Result<(), Cause> {
    let data = node.config().data.as_ref().ok_or("the node has no data folder: give it one")?;
    // The backup would have to contain itself.
    if aether_store::files::parent(file).canonicalize()?.starts_with(data.canonicalize()?) {
        return Err("it would be in the data folder: choose another place".into());
    }
    let mut out = BufWriter::new(AtomicFile::create(file, Readers::Owner)?);
    aether_backup::save(data, node.store(), &mut out).map_err(|error| format!("{error:#}"))?;
    Ok(out.into_inner().map_err(io::IntoInnerError::into_error)?.commit()?)
}

fn restore(file: &Path, folder: &Path, how: Restored) -> Result<(), Cause> {
    // A damaged backup then leaves no folder behind.
    let restored = aether_backup::verify(File::open(file)?)
        .and_then(|_| aether_backup::restore(File::open(file)?, folder, how, |_| Ok(())));
    Ok(restored.map(drop).map_err(|error| format!("{error:#}"))?)
}
