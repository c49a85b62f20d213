//! A replica's status report for [inquiries](super::inquiry), and its encoding.

use std::sync::Arc;

use aether_core::wire::{Reader, WireError, Writer};

use super::{
    Halt,
    proto::{LogId, Membership, ReplicaId, Vitals},
};

/// A replica's report on its own status.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Report {
    pub(super) replica: ReplicaId,
    pub(super) is_running: bool,
    /// Whether the replica's disk accepts writes.
    pub(super) is_writable: bool,
    pub(super) term: u64,
    pub(super) leader: Option<ReplicaId>,
    /// The last entry of the replica's log.
    pub(super) last: LogId,
    pub(super) commit: u64,
    /// The latest membership in the replica's log. Majorities are computed from this membership.
    pub(super) membership: Arc<Membership>,
    /// The other members, if the replica is the leader.
    pub(super) followers: Vec<Follower>,
    pub(super) vitals: Option<Vitals>,
}

/// A leader's view of another member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Follower {
    pub(super) id: ReplicaId,
    /// The index up to which the member has synced the log.
    pub(super) matched: u64,
    /// Whether the member has replied within an election timeout.
    pub(super) is_active: bool,
    /// Whether the member has the latest membership, and all entries that were committed one to two
    /// seconds ago.
    pub(super) is_current: bool,
}

pub(super) fn read_flag(reader: &mut Reader<'_>) -> Result<bool, WireError> {
    Ok(reader.u8()? != 0)
}

/// Reads a count, and that many items.
pub(super) fn read_list<'a, T>(
    reader: &mut Reader<'a>,
    mut read: impl FnMut(&mut Reader<'a>) -> Result<T, WireError>,
) -> Result<Vec<T>, WireError> {
    (0..reader.varint()?).map(|_| read(reader)).collect()
}

impl Report {
    /// Whether the replica is running and believes that it is the leader.
    pub(super) fn leads(&self) -> bool {
        self.is_running && self.leader == Some(self.replica)
    }

    pub(super) fn halt(&self) -> Option<Halt> {
        self.vitals.as_ref()?.halt
    }

    pub(super) fn awaits_members(&self) -> bool {
        self.vitals.as_ref().is_some_and(|vitals| vitals.awaits_members)
    }

    /// Whether the replica has lost writes, and no leader has taken it back yet.
    pub(super) fn is_stranded(&self) -> bool {
        let is_known = self.membership.members().any(|id| id.node == self.replica.node);
        is_known && !self.membership.contains(&self.replica) && self.leader.is_none()
    }

    /// Encodes the fields in order. Each flag takes one byte, including the flag that says whether
    /// `leader` is set.
    pub(super) fn write(&self, writer: &mut Writer) {
        self.replica.write(writer);
        writer.u8(self.is_running.into()).u8(self.is_writable.into()).varint(self.term);
        writer.u8(self.leader.is_some().into());
        self.leader.iter().for_each(|leader| leader.write(writer));
        self.last.write(writer);
        self.membership.write(writer.varint(self.commit));
        writer.varint(self.followers.len() as u64);
        for follower in &self.followers {
            follower.id.write(writer);
            writer.varint(follower.matched);
            writer.u8(follower.is_active.into()).u8(follower.is_current.into());
        }
        self.vitals.iter().for_each(|vitals| vitals.write(writer));
    }

    pub(super) fn read(reader: &mut Reader<'_>) -> Result<Self, WireError> {
        Ok(Self {
            replica: ReplicaId::read(reader)?,
            is_running: read_flag(reader)?,
            is_writable: read_flag(reader)?,
            term: reader.varint()?,
            leader: read_flag(reader)?.then(|| ReplicaId::read(reader)).transpose()?,
            last: LogId::read(reader)?,
            commit: reader.varint()?,
            membership: Arc::new(Membership::read(reader)?),
            followers: read_list(reader, |reader| {
                Ok(Follower {
                    id: ReplicaId::read(reader)?,
                    matched: reader.varint()?,
                    is_active: read_flag(reader)?,
                    is_current: read_flag(reader)?,
                })
            })?,
            vitals: Vitals::read(reader).ok(),
        })
    }
}
