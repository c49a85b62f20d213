//! Why an operation of a member has failed.

use std::{error::Error, io, path::PathBuf};

use aether_consensus::{FoundingError, RecoveryError, RowError, SubmitError, TicketError};
use aether_mesh::{Closed, PeerId, SpawnError};

pub(super) type Cause = Box<dyn Error + Send + Sync>;

/// An error of a [`Member`](crate::Member) or a [`Cluster`](crate::Cluster).
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum MemberError {
    /// The node can't be started.
    #[error(transparent)]
    Node(#[from] SpawnError),
    /// The text is no ticket.
    #[error(transparent)]
    Ticket(#[from] TicketError),
    /// The ticket lacks a recovery of its ledger.
    #[error(
        "the ticket is outdated, because node {by} has recovered the ledger: get a new one from \
         `Member::ticket` on that node"
    )]
    #[non_exhaustive]
    OutdatedTicket {
        /// A node that has the recovery.
        by: PeerId,
    },
    /// The ticket doesn't name this member's ledger.
    #[error(
        "the ticket is not for this member's ledger {name:?}, or is from before its start: give \
         the one that `Member::recover` has returned"
    )]
    #[non_exhaustive]
    OtherLedger {
        /// The name of this member's ledger.
        name: String,
    },
    /// The ledger can't be founded, joined or opened.
    #[error(transparent)]
    Open(FoundingError),
    /// The member has stopped, or the group didn't answer.
    #[error(transparent)]
    Group(#[from] SubmitError),
    /// A row has another type.
    #[error(transparent)]
    Row(#[from] RowError),
    /// A gateway can't listen.
    #[error(
        "failed to listen on {address}: check that the port is free and the address belongs to \
         this machine"
    )]
    #[non_exhaustive]
    Listen {
        /// The address.
        address: String,
        /// The system's error.
        source: io::Error,
    },
    /// A vote was refused.
    #[error("{reason}")]
    #[non_exhaustive]
    Vote {
        /// The reason, and what to do.
        reason: String,
    },
    /// A recovery can't be made or accepted.
    #[error(transparent)]
    Recovery(#[from] RecoveryError),
    /// A backup can't be written.
    #[error("failed to write the backup {}: {reason}", file.display())]
    #[non_exhaustive]
    Backup {
        /// The backup.
        file: PathBuf,
        /// The reason.
        reason: Cause,
    },
    /// A backup can't be restored.
    #[error("failed to restore {} into {}: {reason}", file.display(), folder.display())]
    #[non_exhaustive]
    Restore {
        /// The backup.
        file: PathBuf,
        /// The data folder.
        folder: PathBuf,
        /// The reason.
        reason: Cause,
    },
    /// The members of a cluster didn't [agree](crate::Cluster::agree) in time.
    #[error(
        "the members didn't agree within two minutes; a quorum must be running and connected: \
         {states}"
    )]
    #[non_exhaustive]
    NoAgreement {
        /// Each member's height and condition.
        states: String,
    },
}

impl From<FoundingError> for MemberError {
    fn from(error: FoundingError) -> Self {
        match error {
            FoundingError::Recovered { by } => Self::OutdatedTicket { by },
            error => Self::Open(error),
        }
    }
}

impl From<Closed> for MemberError {
    fn from(_: Closed) -> Self {
        SubmitError::Closed.into()
    }
}
