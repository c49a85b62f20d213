//! The error of operations on people and invites.

use std::io;

use aether_mesh::PeerId;

use super::proto::MAX_NAME;
use crate::{
    log::proto::space::Role,
    replication::{OpenError, WriteFailed},
};

pub(super) type Result<T> = std::result::Result<T, PeopleError>;

/// An error of an operation on a person, a keeper or an invite.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum PeopleError {
    /// This node is nobody's device.
    #[error("this node is no person's device: create a person, or link the node to one")]
    NoPerson,
    /// This node is a device or keeper of the person with this name already.
    #[error("this node already belongs to {0:?}: use a node with another data folder")]
    Taken(String),
    /// The person has removed the node.
    #[error("the person has removed this node for good: start it on an empty data folder")]
    Removed,
    /// The words are valid, and another person's.
    #[error("these are not the recovery words of {0}: check each word, and their order")]
    OtherWords(String),
    /// A name is invalid.
    #[error("invalid name {0:?}: expected 1 to {MAX_NAME} bytes without control characters")]
    Name(String),
    /// A code doesn't start with this prefix.
    #[error("wrong kind of code: expected one that starts with {0:?}")]
    OtherCode(&'static str),
    /// A code is damaged.
    #[error("the code is truncated, corrupt or from a newer release: copy the whole code")]
    TornCode,
    /// A code wasn't made in this node's mesh, which has this name.
    #[error("the code is for another mesh than this node's, {0:?}: use a node in the same mesh")]
    OtherMesh(String),
    /// A code was given to the node that made it.
    #[error("this node made the code: use it on the node that is to join")]
    OwnCode,
    /// The other node doesn't know the code.
    #[error("the code has expired, was revoked or has been used: ask for a new one")]
    Expired,
    /// The standing invite that a ticket carries has ended.
    #[error(
        "the ticket admits nobody any more, because a member was removed or its invite was \
         revoked: ask an admin for a link from `aether space invite`"
    )]
    TicketEnded,
    /// The node that honours a ticket's invite can't be reached.
    #[error(
        "can't join: only the space's creator admits by this ticket, and its node {0} doesn't \
         answer; try again while it is running and connected"
    )]
    CreatorAway(PeerId),
    /// A reader was invited to an open space.
    #[error(
        "an open space has no readers, since everyone with its ticket writes: make a copy with \
         `aether space copy SPACE NAME --access granted`, and invite to that"
    )]
    OpenSpace,
    /// The other node can't be reached.
    #[error("node {0} doesn't answer: try again while it is running and connected")]
    Unreachable(PeerId),
    /// The other node refused, for this reason.
    #[error("the other node refused: {0}")]
    Refused(String),
    /// No reachable node knows the person.
    #[error(
        "no reachable node knows the person of these words: check them, and give the address of a \
         running keeper or device"
    )]
    UnknownPerson,
    /// There is no such node, person, space or invite.
    #[error("{0} not found")]
    NotFound(String),
    /// A device tried to remove itself.
    #[error("a device can't remove itself: do that on another device")]
    Itself,
    /// A removal could void writes that another node has and this node lacks.
    #[error(
        "can't sync space {0:?}, so the removal would void the device's writes that this node \
         lacks: start all keepers and give them room, or a member if there are none, or force the \
         removal"
    )]
    NotSynced(String),
    /// This node can't grant the role by itself.
    #[error(
        "this node can't invite as {0}: admins invite readers and writers, and an owner can then \
         grant more"
    )]
    Role(Role),
    /// A limit is reached.
    #[error("too many {0}: remove one first")]
    TooMany(&'static str),
    /// The system has no randomness.
    #[error("the operating system provides no randomness")]
    Entropy,
    /// The node's folder `people` can't be written.
    #[error("failed to write to the folder `people` of the data folder")]
    Disk(#[source] io::Error),
    /// A space can't be opened or read.
    #[error(transparent)]
    Open(#[from] OpenError),
    /// A space refused a change.
    #[error(transparent)]
    Write(#[from] WriteFailed),
}

impl PeopleError {
    /// Returns the message with its causes.
    pub(super) fn describe(&self) -> String {
        let causes =
            std::iter::successors(std::error::Error::source(self), |&cause| cause.source());
        causes.fold(self.to_string(), |text, cause| format!("{text}: {cause}"))
    }

    pub(crate) fn into_open_error(self) -> OpenError {
        match self {
            Self::Open(error) => error,
            error => OpenError::People(Box::new(error)),
        }
    }
}
