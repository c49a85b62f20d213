//! Why a group wasn't recovered, or a copy not replaced.

use std::fmt;

use aether_light::ValidatorsError;
use aether_mesh::identity::peer_id;

use super::proto::Objection;
use crate::error::{OpenError, SubmitError};

/// An error recovering a group, accepting a ticket's checkpoint, or discarding a copy.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum RecoveryError {
    /// The plan has an objection.
    #[error("not recovered: {0}")]
    Objection(Objection),
    /// The member's copy is no longer the one that was compared.
    #[error(
        "not recovered: the stored copy ends at block {stored}, not at block {planned} that was \
         compared: try again"
    )]
    #[non_exhaustive]
    Changed {
        /// The height in the plan.
        planned: u64,
        /// The height of the stored copy.
        stored: u64,
    },
    /// The member's state is not known to follow from its blocks.
    #[error(
        "not recovered: this node's state differs from the validators': recover on another node, \
         or stop those that differ and restart this one, which executes its blocks again"
    )]
    Diverged,
    /// The group has had all the recoveries that a ticket can list.
    #[error("the group has been recovered 255 times, which is the limit: found a new one")]
    TooMany,
    /// The member's copy has blocks that the ticket's history lacks.
    #[error(
        "this node's copy, which ends at block {height}, has blocks that the ticket's history \
         lacks: at least those from block {from} on would be lost"
    )]
    #[non_exhaustive]
    Conflict {
        /// The height of the member's copy.
        height: u64,
        /// The lowest block that is known to differ.
        from: u64,
    },
    /// Discarding the member's copy might destroy the last one.
    #[error(
        "this node's copy was kept, because no other member answers with a copy to replace it: \
         start one that has not halted, or recover the group from this copy"
    )]
    NoOtherCopy,
    /// The other copies are of the same history, but lack commands that the member's has.
    #[error(
        "this node's copy was kept, because the other member's ends at block {height} and lacks \
         later commands: wait until it has caught up, start another, or recover the group"
    )]
    #[non_exhaustive]
    OthersBehind {
        /// The height of the copy that would replace the member's.
        height: u64,
    },
    /// The named validators don't form a valid set.
    #[error(transparent)]
    Validators(#[from] ValidatorsError),
    /// The group is open, or its data can't be read or written.
    #[error(transparent)]
    Open(#[from] OpenError),
    /// The member stopped.
    #[error(transparent)]
    Stopped(#[from] SubmitError),
}

impl fmt::Display for Objection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (key, text) = match self {
            Self::HasQuorum => {
                return f.write_str(
                    "a quorum of the validators still votes, and would go on with a second \
                     history: change the validators by election or by stake",
                );
            }
            Self::Halted => {
                return f.write_str(
                    "this node has halted, so its copy may be wrong: recover on one that has not",
                );
            }
            Self::Behind(height) => {
                return write!(
                    f,
                    "the history is known to reach block {height}, which would be lost: start a \
                     member that has it, or restore a backup"
                );
            }
            Self::Recovered(key) => (
                key,
                "has recovered the group already: run `aether group join TICKET` with its ticket",
            ),
            Self::NotJoined(key) => (key, "has not joined with this node's latest ticket"),
            Self::Ahead(key) => (key, "has later blocks, which would be lost"),
            Self::Differs(key) => {
                (key, "has another history or state, which would be lost: decide which to keep")
            }
            Self::Silent(key) => (
                key,
                "would be a validator, but doesn't answer: start it, and join the group there",
            ),
        };
        write!(f, "{} {text}", peer_id(key))
    }
}
