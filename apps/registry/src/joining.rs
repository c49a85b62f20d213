//! Becoming a member of a registry's group.

use aether_consensus::{
    FoundingError, Genesis, Group, Memberships, OpenError, Options, Ticket, TicketTarget,
};
use aether_mesh::Node;
use futures::future::BoxFuture;

use crate::{
    init::{RegistryInit, RegistryInitError},
    machine::Registry,
};

/// An error joining or opening a registry.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum JoinError {
    /// The group doesn't run a registry that this release knows.
    #[error(transparent)]
    Init(#[from] RegistryInitError),
    /// The ticket is for another mesh, or the founding failed.
    #[error(transparent)]
    Founding(#[from] FoundingError),
    /// The group has started, but can't be opened.
    #[error(transparent)]
    Open(#[from] OpenError),
}

impl Registry {
    /// Joins the registry of a ticket, as a validator if its founding has a free slot and otherwise
    /// as a follower. Waits, without a timeout, until the group has started. The same call after a
    /// restart reopens the group.
    ///
    /// # Errors
    /// The ticket is not a registry's, or as for [`Group::join`].
    pub async fn join(
        node: &Node,
        ticket: &Ticket,
        options: Options,
    ) -> Result<Group<Self>, JoinError> {
        Self::open(node, &started(node, ticket, true).await?, options).await
    }

    /// Like [`join`](Self::join), but does not apply for a validator slot.
    ///
    /// # Errors
    /// As for [`join`](Self::join).
    pub async fn follow(
        node: &Node,
        ticket: &Ticket,
        options: Options,
    ) -> Result<Group<Self>, JoinError> {
        Self::open(node, &started(node, ticket, false).await?, options).await
    }

    /// Opens the registry of a genesis.
    ///
    /// # Errors
    /// The genesis is not a registry's, or as for [`Group::open`].
    pub async fn open(
        node: &Node,
        genesis: &Genesis,
        options: Options,
    ) -> Result<Group<Self>, JoinError> {
        open_boxed(node, genesis, options).await
    }
}

/// Boxed, so that the group's driver is compiled in this crate.
fn open_boxed<'a>(
    node: &'a Node,
    genesis: &'a Genesis,
    options: Options,
) -> BoxFuture<'a, Result<Group<Registry>, JoinError>> {
    Box::pin(async move {
        let init = RegistryInit::decode(&genesis.application)?;
        let id = genesis.id().map_err(OpenError::from)?;
        Ok(Group::open(node, genesis, Registry::new(id, &init), options).await?)
    })
}

/// Joins the group of a ticket, and returns its genesis once it has started.
async fn started(node: &Node, ticket: &Ticket, wants_vote: bool) -> Result<Genesis, JoinError> {
    // Check first, or this node would take a validator's slot in a group that it can't run.
    RegistryInit::decode(match &ticket.target {
        TicketTarget::Draft(draft) => &draft.application,
        TicketTarget::Genesis(genesis) => &genesis.application,
    })?;
    let memberships = Memberships::open(node).await?;
    let membership = memberships.join(ticket, wants_vote).await?;
    Ok(memberships.started(membership.key()).await?)
}

#[cfg(test)]
mod tests {
    use aether_consensus::Charter;
    use aether_mesh::Preset;

    use super::*;

    #[tokio::test]
    async fn the_group_of_another_application_is_not_joined() {
        let founder = Node::spawn(Preset::Local).await.unwrap();
        let memberships = Memberships::open(&founder).await.unwrap();
        let founded = memberships.found(&Charter::new("counter", 2)).await.unwrap();
        let ticket = founded.ticket(&founder).await.unwrap();
        let node = Node::spawn(Preset::Local).await.unwrap();
        let joined = Registry::join(&node, &ticket, Options::default()).await;
        assert!(matches!(joined, Err(JoinError::Init(RegistryInitError::BadMagic))));
        assert!(Memberships::open(&node).await.unwrap().list().is_empty());
    }
}
