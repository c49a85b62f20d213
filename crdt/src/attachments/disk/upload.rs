//! Storing content whose id and size aren't known in advance.

use std::{io::Write as _, mem, sync::Arc};

use aether_mesh::blobs::NewBlob;

use super::{Disk, Folder, Lease};
use crate::{
    attachments::{
        error::{AttachmentError, Result},
        proto::ledger::charge,
    },
    log::proto::store,
    replication::SpaceShared,
};

/// Content that is being written. Dropping it discards the content, and so does a kill.
pub(in crate::attachments) struct Upload {
    blob: NewBlob,
    room: Room,
    size: u64,
}

/// Bytes that are reserved in the ledger until this is dropped.
struct Room {
    disk: Arc<Disk>,
    space: SpaceShared,
    folder: Arc<Folder>,
    bytes: u64,
}

impl Upload {
    pub(in crate::attachments) fn begin(disk: &Arc<Disk>, space: &SpaceShared) -> Result<Self> {
        let folder = disk.folder(space)?;
        let blob = folder.store.create().map_err(AttachmentError::storage)?;
        let mut room = Room { disk: disk.clone(), space: space.clone(), folder, bytes: 0 };
        room.grow_to(charge(0))?;
        Ok(Self { blob, room, size: 0 })
    }

    pub(in crate::attachments) fn write(&mut self, bytes: &[u8]) -> Result<()> {
        self.size += bytes.len() as u64;
        self.room.grow_to(charge(self.size))?;
        self.blob.write_all(bytes).map_err(AttachmentError::storage)
    }

    /// Makes the content durable, as a kept file.
    pub(in crate::attachments) fn finish(self) -> Result<Lease> {
        let Self { blob, mut room, size } = self;
        let blob = blob.finish().map_err(AttachmentError::storage)?;
        let lease = {
            let _folders = room.disk.lock_for(&room.space)?;
            room.disk.check_in(&room.folder, blob.id())?;
            let mut ledger = room.disk.ledger();
            ledger.reserve(room.folder.space, mem::take(&mut room.bytes), 0);
            ledger.acquire(room.folder.space, blob.id(), size);
            Lease { disk: room.disk.clone(), folder: room.folder.clone(), id: blob.id() }
        };
        // The store would prefer an earlier copy, unless it knows that to be damaged.
        lease.verify();
        let _added = blob.add().map_err(AttachmentError::storage)?;
        lease.set_kept(Some(store::last(&room.space.storage)?.as_number()))?;
        Ok(lease)
    }
}

impl Room {
    fn grow_to(&mut self, bytes: u64) -> Result<()> {
        let space = self.folder.space;
        let mut folders = self.disk.lock_for(&self.space)?;
        let mut made = self.disk.make_room(&mut folders, space, |_| bytes - self.bytes);
        if let Err(AttachmentError::Quota { used, .. }) = &mut made {
            *used -= self.bytes;
        }
        made?;
        self.disk.ledger().reserve(space, mem::replace(&mut self.bytes, bytes), bytes);
        Ok(())
    }
}

impl Drop for Room {
    fn drop(&mut self) {
        self.disk.ledger().reserve(self.folder.space, self.bytes, 0);
    }
}
