//! Replicas, and the set of them that forms a group.

use std::collections::BTreeSet;

use aether_core::{
    PublicKey,
    wire::{Reader, WireError, Writer},
};

/// The maximum number of voters and learners in a group.
pub const MAX_MEMBERS: usize = 128;

/// The identity of a replica: one incarnation of a group's log on one node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ReplicaId {
    /// The node's key.
    pub node: PublicKey,
    /// A random number, drawn whenever the node joins the group or finds that it has lost writes.
    pub incarnation: u64,
}

impl ReplicaId {
    pub(crate) fn write(&self, writer: &mut Writer) {
        writer.array(self.node.as_bytes()).u64(self.incarnation);
    }

    pub(crate) fn read(reader: &mut Reader<'_>) -> Result<Self, WireError> {
        Ok(Self { node: PublicKey::from_bytes(reader.array()?), incarnation: reader.u64()? })
    }
}

/// The members of a group. A replica uses the latest membership in its log, committed or not.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Membership {
    /// The replicas that elect leaders and commit entries.
    pub voters: BTreeSet<ReplicaId>,
    /// The replicas that only receive the log.
    pub learners: BTreeSet<ReplicaId>,
    /// The target number of voters. The leader promotes learners until it is reached.
    pub target: u8,
}

impl Membership {
    /// Returns the voters, then the learners.
    pub fn members(&self) -> impl Iterator<Item = &ReplicaId> {
        self.voters.iter().chain(&self.learners)
    }

    /// Whether a replica is a voter or a learner.
    pub fn contains(&self, id: &ReplicaId) -> bool {
        self.voters.contains(id) || self.learners.contains(id)
    }

    /// Whether a majority of the voters satisfies the predicate.
    pub fn has_quorum(&self, counts: impl Fn(&ReplicaId) -> bool) -> bool {
        2 * self.voters.iter().filter(|id| counts(id)).count() > self.voters.len()
    }

    /// Returns the highest value that a majority of the voters has reached.
    pub(super) fn quorum_value(&self, value: impl Fn(&ReplicaId) -> u64) -> u64 {
        let reached = |least: &u64| self.has_quorum(|id| value(id) >= *least);
        self.voters.iter().map(&value).filter(reached).max().unwrap_or(0)
    }

    pub(super) fn without(&self, id: &ReplicaId) -> Self {
        let mut next = self.clone();
        next.voters.remove(id);
        next.learners.remove(id);
        next
    }

    /// Encodes the target (1), then the voters and the learners, each as a count and the ids (40).
    pub(crate) fn write(&self, writer: &mut Writer) {
        writer.u8(self.target);
        for set in [&self.voters, &self.learners] {
            writer.varint(set.len() as u64);
            set.iter().for_each(|id| id.write(writer));
        }
    }

    pub(crate) fn read(reader: &mut Reader<'_>) -> Result<Self, WireError> {
        let target = reader.u8()?;
        let mut set = || (0..reader.varint()?).map(|_| ReplicaId::read(reader)).collect();
        let voters: Result<_, WireError> = set();
        Ok(Self { voters: voters?, learners: set()?, target })
    }
}
