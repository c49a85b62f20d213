//! What a member has taken on its operator's word. It outlives the member's copy of the group.

use aether_core::Hash;
use aether_light::{Checkpoint, GroupId, Handover, Validators};

use crate::{comparison::proto::Report, simplex::proto::record::Record};

/// The history that a member must follow, and how far.
#[derive(Clone, Debug, Default)]
pub struct Anchor {
    /// The height that the member must reach before it votes or is ready.
    pub height: u64,
    /// The blocks and recoveries that a ticket has named.
    pub checkpoint: Checkpoint,
}

impl Anchor {
    pub(crate) fn new(checkpoint: Checkpoint) -> Self {
        Self { height: checkpoint.height(), checkpoint }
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
    pub(crate) fn has_given_up(&self, group: &GroupId, other: &Checkpoint) -> bool {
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

    /// Whether a member without memory may vote because its epoch, which began with the last
    /// recovery, has no block yet. One witness with memory must do, since only one may have
    /// survived.
    pub(super) fn is_fresh_recovery<'a>(
        &self,
        group: &GroupId,
        own: &Report,
        others: impl IntoIterator<Item = &'a Report>,
    ) -> bool {
        let mut has_witness = false;
        for other in others {
            if other.height > own.height {
                return false;
            }
            has_witness |= other.has_memory && other.block == own.block;
        }
        has_witness && own.height > 0 && own.block == self.lineage(group)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_witness_admits_only_at_the_recovery_itself() {
        let [last, other] = [1, 2].map(|byte| Hash::from_bytes([byte; 32]));
        let own = Report::new(1, 9, last, last);
        let witness = Report { has_memory: true, ..own };
        let is_fresh = |lineage, others: &[Report]| {
            Anchor::default().is_fresh_recovery(&GroupId::from_hash(lineage), &own, others)
        };
        assert!(is_fresh(last, &[own, witness]));
        assert!(!is_fresh(last, &[own]));
        assert!(!is_fresh(last, &[witness, Report { height: 10, ..own }]));
        assert!(!is_fresh(other, &[witness]));
    }
}
