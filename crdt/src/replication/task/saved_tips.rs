//! The tips of local feeds, recorded at a clean shutdown of the driver.

use std::collections::BTreeMap;

use aether_core::{
    Hash, PublicKey,
    wire::{Reader, Writer},
};
use aether_store::{Batch, Durability, Store};

use super::{Commit, Driver, OpenSpace, StartError, marker};
use crate::log::proto::id::{EntryId, SpaceId};

/// Reads the tips saved by the previous run. Returns none unless that run shut down cleanly and
/// used this same folder.
pub(super) fn read(
    store: &Store,
    records: &[Vec<u8>],
) -> Result<BTreeMap<(SpaceId, PublicKey), EntryId>, StartError> {
    // The first record is the marker of the folder in which that run stopped.
    let mark = marker::read(store.path());
    match records.split_first() {
        Some((first, ends)) if mark.as_ref() == Some(first) => {
            ends.iter().map(|record| read_tip(record).ok_or(StartError::List)).collect()
        }
        _ => Ok(BTreeMap::new()),
    }
}

impl Driver {
    /// Tracks the new tips of local feeds, and erases the tips saved at the last clean shutdown
    /// before any entry is written. The log of tips is synced before the storage engine.
    pub(super) fn track_tips(&mut self, changes: &mut Commit) {
        if !changes.tips.is_empty() && self.has_saved_tips {
            changes.batch.rewrite(&self.tips_log, Vec::new());
            self.has_saved_tips = false;
        }
        self.tips.extend(changes.tips.iter().map(|(of, tip)| (*of, *tip)));
    }

    /// Records the tips of local feeds, so that the next run can continue them.
    pub(super) async fn save_tips(&mut self) {
        let goes_on = |((space, _), tip): &(&(SpaceId, PublicKey), &EntryId)| {
            let goes_on =
                |open: &OpenSpace| !open.replica.has_failed() && open.replica.continues(&tip.feed);
            self.spaces.get(space).map_or_else(|| self.removals.is_closed(space), goes_on)
        };
        let ends = self.tips.iter().filter(goes_on).map(|((space, _), tip)| write_tip(space, tip));
        let ends: Vec<Vec<u8>> = ends.collect();
        let mark = marker::make(self.store.path()).unwrap_or_else(|error| {
            tracing::warn!(
                %error,
                "failed to write the data folder's marker file: a restart will begin new feeds"
            );
            None
        });
        let Some(mark) = mark else { return };
        let mut batch = Batch::new();
        batch.rewrite(&self.tips_log, [vec![mark], ends].concat()).use_reserve();
        if let Err(error) = self.store.commit(batch, Durability::Synced).await {
            tracing::warn!(%error, "failed to save the positions of this node's feeds: new feeds \
                                    will be started after a restart");
        }
    }
}

fn write_tip(space: &SpaceId, tip: &EntryId) -> Vec<u8> {
    let mut writer = Writer::default();
    writer.array(space.as_hash().as_bytes());
    tip.write(&mut writer);
    writer.finish()
}

fn read_tip(record: &[u8]) -> Option<((SpaceId, PublicKey), EntryId)> {
    let mut reader = Reader::new(record);
    let space = SpaceId::from_hash(Hash::from_bytes(reader.array().ok()?));
    let tip = EntryId::read(&mut reader).ok()?;
    Some(((space, tip.feed.author), tip))
}
