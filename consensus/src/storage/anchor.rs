//! The row of a member's [`Anchor`]: the height (8), and the checkpoint.

use aether_core::wire::{Reader, Writer};
use aether_light::{Checkpoint, GroupId};
use aether_store::{Batch, Keyspace, Store};

use super::chain::{ANCHOR, row};
use crate::{error::OpenError, member::proto::Anchor};

impl Anchor {
    pub(crate) fn load(store: &Store, group: &GroupId) -> Result<Self, OpenError> {
        let Some(value) = store.keyspace("groups")?.get(&row(group, ANCHOR, &[]))? else {
            return Ok(Self::default());
        };
        let mut reader = Reader::new(&value);
        match (reader.u64(), Checkpoint::read(group, &mut reader)) {
            (Ok(height), Ok(checkpoint)) => Ok(Self { height, checkpoint }),
            _ => Err(OpenError::Row { row: "trusted checkpoint" }),
        }
    }

    pub(crate) fn write(&self, rows: &Keyspace, group: &GroupId, batch: &mut Batch) {
        let mut writer = Writer::default();
        self.checkpoint.write(writer.u64(self.height));
        batch.put(rows, row(group, ANCHOR, &[]), &writer.finish());
    }
}
