//! Comparing the disk with what the ledger believes. Files may be deleted or rot under a node.

use std::{fs, io};

use aether_core::BlobId;
use aether_mesh::blobs::{BlobStatus, RemoveError};
use aether_store::files;

use super::{Disk, Folder, Lease, retry};
use crate::{
    attachments::error::{AttachmentError, Result},
    log::proto::id::SpaceId,
    replication::SpaceShared,
};

impl Disk {
    /// Whether the disk has no content of a file, whole or partial.
    pub(in crate::attachments) fn is_absent(&self, space: SpaceId, id: BlobId) -> bool {
        let whole = self.path(space).join("blobs").join(id.to_string());
        // A download may complete between the first two looks.
        let paths = [&whole, &whole.with_extension("part"), &whole];
        paths.iter().all(|path| matches!(path.try_exists(), Ok(false)))
    }

    /// Puts back the parts of a store's folder that were deleted.
    pub(super) fn restore_layout(&self, space: SpaceId) -> io::Result<()> {
        let path = self.path(space);
        for part in ["blobs", "pins", "tmp"].map(|part| path.join(part)) {
            if !part.exists() {
                files::create_private_dir(&part)?;
            }
        }
        // The store fills it in when it is next opened.
        if path.join("FORMAT").exists() { Ok(()) } else { fs::write(path.join("FORMAT"), "") }
    }

    /// Brings the ledger up to date on a file, without reading its content.
    pub(in crate::attachments) fn check(&self, space: &SpaceShared, id: BlobId) -> Result<()> {
        let mut folders = self.lock_for(space)?;
        let folder = self.open(&mut folders, space.genesis.space_id())?;
        self.check_in(&folder, id)
    }

    /// Like [`check`](Self::check), with the folders locked.
    pub(super) fn check_in(&self, folder: &Folder, id: BlobId) -> Result<()> {
        let has_content = matches!(
            folder.store.status(&id),
            BlobStatus::Complete { .. } | BlobStatus::Partial { proved: true, .. }
        );
        if has_content && self.is_absent(folder.space, id) {
            let since = self.ledger().file(folder.space, id).and_then(|file| file.kept_since);
            self.set_kept(folder, id, None)?;
            let remove = || folder.store.remove(&id);
            let removed = retry(remove, |removed| matches!(removed, Err(RemoveError::InUse)));
            self.set_kept(folder, id, since)?;
            removed.map_err(AttachmentError::storage)?;
        }
        self.refresh(folder, id);
        Ok(())
    }
}

impl Lease {
    /// Reads the whole file, and returns whether it is intact. A damaged part is dropped.
    pub(in crate::attachments) fn verify(&self) -> bool {
        let reader = self.folder.store.reader(&self.id);
        let is_intact = reader.is_ok_and(|mut all| io::copy(&mut all, &mut io::sink()).is_ok());
        self.disk.refresh(&self.folder, self.id);
        is_intact
    }
}
