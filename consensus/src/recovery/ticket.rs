//! Tickets that carry a checkpoint.

use std::{fmt, str::FromStr};

use aether_core::wire::Reader;
use aether_light::{Checkpoint, Genesis};
use aether_mesh::Node;

use super::{closed::ClosedGroup, error::RecoveryError};
use crate::{
    error::OpenError,
    founding::ticket::{self, PREFIX, Ticket, TicketError, TicketTarget},
    member::proto::Anchor,
};

/// A [`Ticket`] with a [`Checkpoint`], which says which history of the group is meant.
///
/// The text is a ticket's, with the checkpoint after the seeds. [`Ticket::decode`] reads it and
/// ignores the checkpoint; [`decode`](Self::decode) also reads a ticket that has none.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PinnedTicket {
    pub(crate) ticket: Ticket,
    pub(crate) checkpoint: Checkpoint,
}

impl PinnedTicket {
    /// Parses a ticket from its text form, ignoring case and line breaks.
    ///
    /// # Errors
    /// The text is not a whole ticket of a group.
    pub fn decode(text: &str) -> Result<Self, TicketError> {
        let bytes = ticket::fields_of(PREFIX, text)?;
        let mut reader = Reader::new(&bytes);
        let mut pinned = Self::from(ticket::read(&mut reader).ok_or(TicketError::Malformed)?);
        if let Some(Ok(group)) = pinned.genesis().map(Genesis::id)
            && reader.clone().end().is_err()
        {
            pinned.checkpoint =
                Checkpoint::read(&group, &mut reader).map_err(|_| TicketError::Malformed)?;
        }
        Ok(pinned)
    }

    /// Returns the ticket to [join](crate::Group::join) with, after [`accept`](Self::accept).
    pub const fn ticket(&self) -> &Ticket {
        &self.ticket
    }

    /// Returns the genesis, unless the ticket was issued before the group started.
    pub const fn genesis(&self) -> Option<&Genesis> {
        match &self.ticket.target {
            TicketTarget::Genesis(genesis) => Some(genesis),
            TicketTarget::Draft(_) => None,
        }
    }

    /// Returns the checkpoint, for a [light client](aether_light::LightClient::with_checkpoint).
    pub const fn checkpoint(&self) -> &Checkpoint {
        &self.checkpoint
    }

    /// Whether the ticket has a recovery that `node` has not accepted.
    ///
    /// # Errors
    /// Storage fails.
    pub fn has_new_recovery(&self, node: &Node) -> Result<bool, OpenError> {
        let Some(genesis) = self.genesis() else { return Ok(false) };
        let own = Anchor::load(node.store(), &genesis.id()?)?.checkpoint;
        Ok(!own.recoveries().starts_with(self.checkpoint.recoveries()))
    }

    /// Whether the ticket names a block that `node` has given up in a recovery.
    ///
    /// # Errors
    /// Storage fails.
    pub fn is_given_up(&self, node: &Node) -> Result<bool, OpenError> {
        let Some(genesis) = self.genesis() else { return Ok(false) };
        let group = genesis.id()?;
        Ok(Anchor::load(node.store(), &group)?.has_given_up(&group, &self.checkpoint))
    }

    /// Has `node` trust the checkpoint, unless it trusts a later one. Call this before the group is
    /// joined or reopened. The member then follows the checkpoint's recoveries, and neither votes
    /// nor is ready until it has reached the checkpoint.
    ///
    /// Whoever made the ticket chooses the validators, so accept only one that you trust.
    ///
    /// # Errors
    /// The node's copy is of another history, the group is open, or storage fails.
    pub async fn accept(&self, node: &Node) -> Result<(), RecoveryError> {
        self.accept_with(node, false).await
    }

    /// Like [`accept`](Self::accept), but replaces a later checkpoint too, and discards a copy of
    /// another history.
    ///
    /// # Errors
    /// No member has a copy to replace it with, the group is open, or storage fails.
    pub async fn accept_discarding(&self, node: &Node) -> Result<(), RecoveryError> {
        self.accept_with(node, true).await
    }

    async fn accept_with(&self, node: &Node, may_discard: bool) -> Result<(), RecoveryError> {
        let Some(genesis) = self.genesis() else { return Ok(()) };
        let closed = ClosedGroup::lock(node, genesis).await?;
        closed.dial(self.ticket.seeds.clone()).await?;
        closed.accept(&self.checkpoint, may_discard).await
    }
}

impl From<Ticket> for PinnedTicket {
    fn from(ticket: Ticket) -> Self {
        Self { ticket, checkpoint: Checkpoint::default() }
    }
}

impl FromStr for PinnedTicket {
    type Err = TicketError;

    fn from_str(text: &str) -> Result<Self, TicketError> {
        Self::decode(text)
    }
}

impl fmt::Display for PinnedTicket {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut writer = ticket::write(&self.ticket)?;
        if self.checkpoint != Checkpoint::default() {
            self.checkpoint.write(&mut writer);
        }
        f.write_str(&ticket::to_text(PREFIX, &writer.finish()))
    }
}
