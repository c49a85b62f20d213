//! What a member has taken on its operator's word. It outlives the member's copy of the group.

use aether_core::{
    Hash,
    wire::{Reader, Writer},
};
use aether_light::{Checkpoint, GroupId, Handover, Validators};
use aether_store::{Batch, Keyspace, Store};

use crate::{
    error::OpenError,
    simplex::proto::record::Record,
    storage::chain::{ANCHOR, row},
};

/// Stored as the height (8), and the checkpoint.
#[derive(Clone, Debug, Default)]
pub(crate) struct Anchor {
    /// The height that the member must reach before it votes or is ready.
    pub(crate) height: u64,
    pub(crate) checkpoint: Checkpoint,
}

impl Anchor {
    pub(crate) fn new(checkpoint: Checkpoint) -> Self {
        Self { height: checkpoint.height(), checkpoint }
    }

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

    /// Returns the hash of the last recovery, or else the group's id.
    pub(crate) fn lineage(&self, group: &GroupId) -> Hash {
        let last = self.checkpoint.recoveries().last();
        last.map_or(*group.as_hash(), |recovery| recovery.header.hash(group))
    }

    /// Returns the id that the member's links are named by, so that they stay within a lineage.
    pub(crate) fn link_id(&self, group: &GroupId) -> GroupId {
        GroupId::from_hash(self.lineage(group))
    }

    /// Whether a checkpoint names a block that one of the recoveries has given up.
    pub(super) fn has_given_up(&self, group: &GroupId, other: &Checkpoint) -> bool {
        self.checkpoint.recoveries().iter().any(|recovery| !other.allows(group, &recovery.header))
    }

    /// Returns whom a member in `epoch` dials: the validators before a recovery may all be gone.
    pub(crate) fn dialed<'a>(&'a self, epoch: u64, current: &'a Validators) -> &'a Validators {
        self.ahead(epoch).last().map_or(current, |recovery| &recovery.next)
    }

    /// Returns the recoveries that a member in `epoch` has yet to pass.
    pub(crate) fn ahead(&self, epoch: u64) -> &[Handover] {
        let all = self.checkpoint.recoveries();
        &all[all.partition_point(|recovery| recovery.header.epoch < epoch)..]
    }

    /// Whether a record of the vote log could finalize a block that a recovery has given up.
    pub(crate) fn overrules(&self, record: &Record) -> bool {
        let epoch = match record {
            Record::Block(block) => block.header().epoch,
            Record::Certificate(certificate) => certificate.vote().epoch,
            _ => return false,
        };
        !self.ahead(epoch).is_empty()
    }
}
