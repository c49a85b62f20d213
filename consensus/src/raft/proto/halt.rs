//! The reasons for which a replica stops after comparing itself with the others.

use aether_core::{
    PublicKey,
    wire::{Reader, WireError, Writer},
};

/// Why a member has stopped serving, although its disk and its program work.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Halt {
    /// The leader lacks an entry that this member has committed, so some disk has lost synced
    /// writes. The halt outlasts a restart.
    LogDiffers {
        /// The leader.
        peer: PublicKey,
        /// The last entry that this member has committed.
        index: u64,
    },
    /// The member's state differs from the other voters'. The halt outlasts a restart.
    StateDiffers {
        /// One of those voters.
        peer: PublicKey,
        /// The entry after which the states were compared.
        index: u64,
    },
    /// Another process runs with this node's key. A restart ends the halt.
    KeyInUse,
    /// The member was its group's only voter, and its disk has turned out to be an old copy. It may
    /// have begun a second history. The halt outlasts a restart.
    OldCopy {
        /// A node that has heard from this member since the copy was made.
        peer: PublicKey,
        /// The last entry that this member has committed.
        index: u64,
    },
}

impl Halt {
    /// Returns the halt of the replica `me`, once `peer` has shown that its disk has lost writes.
    /// A replica that needs others' votes can't have gone on alone, and merely loses its own.
    #[cfg(feature = "net")]
    pub(crate) fn after_loss(
        me: super::ReplicaId,
        applied: &super::Base,
        peer: PublicKey,
    ) -> Option<Self> {
        let is_alone = applied.membership.has_quorum(|id| *id == me);
        is_alone.then_some(Self::OldCopy { peer, index: applied.last.index })
    }

    /// Encodes a tag (1), which is 0 for no halt, and the peer (32) and index (8) if there are any.
    pub(crate) fn write(halt: Option<Self>, writer: &mut Writer) {
        match halt {
            None => writer.u8(0),
            Some(Self::LogDiffers { peer, index }) => {
                writer.u8(1).array(peer.as_bytes()).u64(index)
            }
            Some(Self::StateDiffers { peer, index }) => {
                writer.u8(2).array(peer.as_bytes()).u64(index)
            }
            Some(Self::KeyInUse) => writer.u8(3),
            Some(Self::OldCopy { peer, index }) => writer.u8(4).array(peer.as_bytes()).u64(index),
        };
    }

    pub(crate) fn read(reader: &mut Reader<'_>) -> Result<Option<Self>, WireError> {
        let key = PublicKey::from_bytes;
        Ok(match reader.u8()? {
            0 => None,
            1 => Some(Self::LogDiffers { peer: key(reader.array()?), index: reader.u64()? }),
            2 => Some(Self::StateDiffers { peer: key(reader.array()?), index: reader.u64()? }),
            3 => Some(Self::KeyInUse),
            4 => Some(Self::OldCopy { peer: key(reader.array()?), index: reader.u64()? }),
            tag => return Err(super::log::unknown_tag(tag, 4)),
        })
    }
}
