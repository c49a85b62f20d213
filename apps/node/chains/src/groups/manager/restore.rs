//! Restoring a new group's initial state from the founder's archive.

use aether_consensus::Group;
use aether_mesh::{BlobId, blobs::PinScope};
use aether_node_api::errors::error_chain;
use aether_registry::{Archive, Command, MAX_ARCHIVE, Refused, Registry};

use super::Groups;
use crate::groups::error::GroupsError;

/// The pin that retains the archive until the group has restored it.
const PIN: &str = "group-restore";

impl Groups {
    /// Stores an archive, and pins it until the group has started, which may take days.
    pub(super) async fn pin_archive(&self, archive: &Archive) -> Result<BlobId, GroupsError> {
        let blobs = self.0.node.blobs();
        let added = blobs.as_cache().add_bytes(archive.encode()).await;
        let id = added.map_err(|error| GroupsError::Archive { why: error_chain(&error) })?.id();
        let pinned = blobs.pin(id, PIN, PinScope::Blob).await;
        pinned.map_err(|error| GroupsError::Archive { why: error_chain(&error) })?;
        Ok(id)
    }

    /// Unpins the archives that no group needs to restore.
    pub(super) async fn unpin_unused(&self) {
        let _pinning = self.0.pinning.lock().await;
        let records = self.0.memberships.list();
        let blobs = self.0.node.blobs();
        let is_due = |id| records.iter().any(|record| record.archive == Some(id));
        for pin in blobs.pins().into_iter().filter(|pin| pin.name == PIN && !is_due(pin.id)) {
            if let Err(error) = blobs.unpin(pin.id, PIN).await {
                tracing::warn!(error = error_chain(&error), "failed to unpin a restored snapshot");
            }
        }
    }

    /// Submits each pending archive to its group, part by part.
    pub(super) async fn restore(&self) {
        for entry in self.list().await {
            let Some(blob) = entry.record.archive else { continue };
            let Ok(group) = entry.registry() else { continue };
            if let Err(why) = self.submit_parts(group, blob).await {
                tracing::warn!(name = entry.name(), why, "failed to restore group, will retry");
                continue;
            }
            if let Err(error) = self.0.memberships.clear_archive(entry.record.key()).await {
                tracing::warn!(
                    error = error_chain(&error),
                    "failed to record that a group was restored"
                );
                continue;
            }
            self.unpin_unused().await;
        }
    }

    async fn submit_parts(&self, group: &Group<Registry>, blob: BlobId) -> Result<(), String> {
        let next = || group.query(|registry, view| registry.next_part(view));
        let Some(mut due) = next().await.map_err(|error| error_chain(&error))? else {
            return Ok(());
        };
        let longest = u64::try_from(MAX_ARCHIVE).expect("MAX_ARCHIVE fits in a u64");
        let bytes = self.0.node.blobs().read(blob, 0..longest).await;
        let bytes = bytes.map_err(|error| error_chain(&error))?;
        let archive = Archive::decode(&bytes).map_err(|error| error_chain(&error))?;
        loop {
            let part =
                archive.part(&due).ok_or("the snapshot does not match the group's genesis")?;
            let command = Command::Restore { part: part.to_vec() };
            match group.submit(&command).await.map_err(|error| error_chain(&error))?.reply {
                // `Refused::Part` means that the group expects a different part, because another
                // node has already submitted this one.
                Ok(_) | Err(Refused::Part) => {}
                Err(refused) => return Err(refused.to_string()),
            }
            match next().await.map_err(|error| error_chain(&error))? {
                Some(next) => due = next,
                None => return Ok(()),
            }
        }
    }
}
