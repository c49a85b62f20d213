//! Opening a group by founding or joining it.

use std::{convert::Infallible, error::Error};

use aether_core::Hash;
use aether_light::Genesis;
use aether_mesh::{Closed, Node, identity::peer_id};
use futures::future::BoxFuture;

use super::{handle::Group, options::Options};
use crate::{
    execution::machine::StateMachine,
    founding::{
        charter::Charter,
        error::FoundingError,
        handle::Memberships,
        ticket::{Ticket, TicketTarget},
    },
};

/// A group that this node has [founded](Group::found), which may still be waiting for validators.
/// Dropping it does not cancel the founding: [`Memberships::leave`] does.
#[derive(Debug)]
#[must_use = "call `started` to open the group"]
pub struct PendingGroup<S> {
    node: Node,
    key: Hash,
    ticket: Ticket,
    machine: S,
    options: Options,
}

impl<S: StateMachine> PendingGroup<S> {
    /// Returns the ticket with which other nodes [join](Group::join). Unless the charter
    /// [restricts](Charter::allowed) it, any holder can take a free validator slot.
    pub const fn ticket(&self) -> &Ticket {
        &self.ticket
    }

    /// Waits, without a timeout, until all validators have joined and signed, and opens the group.
    ///
    /// # Errors
    /// The founding was aborted, or the group can't be opened.
    pub async fn started(self) -> Result<Group<S>, FoundingError> {
        Group::open_listed(&self.node, self.key, given(self.machine), self.options).await
    }
}

/// Like [`PendingGroup`], where `B` [builds](Group::found_with) the state machine.
#[derive(Debug)]
#[must_use = "call `started` to open the group"]
pub struct FoundedGroup<B>(PendingGroup<B>);

impl<B> FoundedGroup<B> {
    /// Returns the [ticket](PendingGroup::ticket) with which other nodes join.
    pub const fn ticket(&self) -> &Ticket {
        &self.0.ticket
    }

    /// Waits, without a timeout, until all validators have joined and signed, and opens the group.
    ///
    /// # Errors
    /// The founding was aborted, the state machine can't be built, or the group can't be opened.
    pub async fn started<S, E>(self) -> Result<Group<S>, FoundingError>
    where
        B: FnOnce(&Genesis) -> Result<S, E>,
        S: StateMachine,
        E: Into<BuildError>,
    {
        let PendingGroup { node, key, machine: build, options, .. } = self.0;
        Group::open_listed(&node, key, build, options).await
    }
}

type BuildError = Box<dyn Error + Send + Sync>;

/// Returns the builder of a state machine that doesn't depend on the genesis.
fn given<S>(machine: S) -> impl FnOnce(&Genesis) -> Result<S, Infallible> {
    move |_| Ok(machine)
}

impl<S: StateMachine> Group<S> {
    /// Founds a group with this node as a validator. The others [join](Self::join) with its
    /// [ticket](PendingGroup::ticket), and all sign the same genesis.
    ///
    /// The founding is stored, so the same call after a restart resumes it or reopens the group.
    /// An aborted founding of that name is replaced.
    ///
    /// # Errors
    /// The charter is invalid or differs from the stored charter, or storage fails.
    pub async fn found(
        node: &Node,
        charter: Charter,
        machine: S,
        options: Options,
    ) -> Result<PendingGroup<S>, FoundingError> {
        Self::begin_founding(node, charter, machine, options).await
    }

    /// Like [`found`](Self::found), but builds the state machine from the genesis, once all
    /// validators have signed it.
    ///
    /// # Errors
    /// As for [`found`](Self::found).
    pub async fn found_with<B, E>(
        node: &Node,
        charter: Charter,
        build: B,
        options: Options,
    ) -> Result<FoundedGroup<B>, FoundingError>
    where
        B: FnOnce(&Genesis) -> Result<S, E>,
    {
        Self::begin_founding(node, charter, build, options).await.map(FoundedGroup)
    }

    async fn begin_founding<M>(
        node: &Node,
        charter: Charter,
        machine: M,
        options: Options,
    ) -> Result<PendingGroup<M>, FoundingError> {
        let (key, ticket) = store_founding(node, charter).await?;
        Ok(PendingGroup { node: node.clone(), key, ticket, machine, options })
    }

    /// Joins the group of a ticket, as a validator if its founding has a free slot and otherwise
    /// as a follower. Waits, without a timeout, until the group has started.
    ///
    /// A ticket that you [made](Ticket::new) from a genesis starts the group once all its
    /// validators have joined, if no connected node has a block of it. Its seeds must be
    /// validators, and an only validator's ticket must have none.
    ///
    /// The membership is stored, so the same call after a restart reopens the group. Cancelling
    /// does not withdraw from the founding: [`Memberships::leave`] does.
    ///
    /// A [`Ticket`] lacks the checkpoint that its text may have. Parse the text as a
    /// [`PinnedTicket`](crate::PinnedTicket), and [accept](crate::PinnedTicket::accept) that first.
    ///
    /// # Errors
    /// The ticket is for another named mesh, the founding was aborted, or the group can't be
    /// opened. A node without blocks is also refused if the ticket's seeds have a recovery that it
    /// lacks.
    pub async fn join(
        node: &Node,
        ticket: &Ticket,
        machine: S,
        options: Options,
    ) -> Result<Self, FoundingError> {
        Self::join_with(node, ticket, given(machine), options).await
    }

    /// Like [`join`](Self::join), but builds the state machine from the genesis.
    ///
    /// # Errors
    /// As for [`join`](Self::join), or `build` fails.
    pub async fn join_with<E: Into<BuildError>>(
        node: &Node,
        ticket: &Ticket,
        build: impl FnOnce(&Genesis) -> Result<S, E>,
        options: Options,
    ) -> Result<Self, FoundingError> {
        let key = store_membership(node, ticket, true).await?;
        let group = Self::open_listed(node, key, build, options).await?;
        group.member.stop_if_left_behind(node, &ticket.seeds).await?;
        if matches!(ticket.target, TicketTarget::Genesis(_)) {
            group.member.start_if_new(node, &ticket.seeds).await;
        }
        Ok(group)
    }

    /// Like [`join`](Self::join), but does not apply for a validator slot.
    ///
    /// # Errors
    /// As for [`join`](Self::join).
    pub async fn follow(
        node: &Node,
        ticket: &Ticket,
        machine: S,
        options: Options,
    ) -> Result<Self, FoundingError> {
        Self::follow_with(node, ticket, given(machine), options).await
    }

    /// Like [`follow`](Self::follow), but builds the state machine from the genesis.
    ///
    /// # Errors
    /// As for [`follow`](Self::follow), or `build` fails.
    pub async fn follow_with<E: Into<BuildError>>(
        node: &Node,
        ticket: &Ticket,
        build: impl FnOnce(&Genesis) -> Result<S, E>,
        options: Options,
    ) -> Result<Self, FoundingError> {
        let key = store_membership(node, ticket, false).await?;
        let group = Self::open_listed(node, key, build, options).await?;
        group.member.stop_if_left_behind(node, &ticket.seeds).await?;
        Ok(group)
    }

    /// Opens a group that this node founded or joined earlier, by name or id. Waits until the
    /// group has started.
    ///
    /// # Errors
    /// The name is unknown or ambiguous, the founding was aborted, or the group can't be opened.
    pub async fn reopen(
        node: &Node,
        name: &str,
        machine: S,
        options: Options,
    ) -> Result<Self, FoundingError> {
        Self::reopen_with(node, name, given(machine), options).await
    }

    /// Like [`reopen`](Self::reopen), but builds the state machine from the genesis.
    ///
    /// # Errors
    /// As for [`reopen`](Self::reopen), or `build` fails.
    pub async fn reopen_with<E: Into<BuildError>>(
        node: &Node,
        name: &str,
        build: impl FnOnce(&Genesis) -> Result<S, E>,
        options: Options,
    ) -> Result<Self, FoundingError> {
        let record = Memberships::open(node).await?.find(name)?;
        Self::open_listed(node, record.key(), build, options).await
    }

    async fn open_listed<E: Into<BuildError>>(
        node: &Node,
        key: Hash,
        build: impl FnOnce(&Genesis) -> Result<S, E>,
        options: Options,
    ) -> Result<Self, FoundingError> {
        let genesis = wait_for_genesis(node, key).await?;
        let machine = build(&genesis).map_err(|error| FoundingError::Machine(error.into()))?;
        Ok(Self::open(node, &genesis, machine, options).await?)
    }

    /// Returns a ticket with the genesis, with which other nodes join through `node`.
    /// It has no checkpoint, so prefer [`pinned_ticket`](Self::pinned_ticket).
    ///
    /// # Errors
    /// The node has stopped.
    #[doc(hidden)]
    pub async fn ticket(&self, node: &Node) -> Result<Ticket, Closed> {
        // A member that has stopped still has its genesis.
        let current = self.status().await.map(|status| status.validators);
        let validators = current.as_ref().unwrap_or(&self.genesis().validators);
        let validators = validators.iter().map(|validator| peer_id(&validator.key)).collect();
        Ticket::issue(node, TicketTarget::Genesis(self.genesis().clone()), validators).await
    }
}

// These futures are boxed, so that they are compiled in this crate.

/// Stores a new founding, or finds the stored one. Returns its key and ticket.
fn store_founding(
    node: &Node,
    charter: Charter,
) -> BoxFuture<'_, Result<(Hash, Ticket), FoundingError>> {
    Box::pin(async move {
        let memberships = Memberships::open(node).await?;
        let mut stored = None;
        for record in memberships.list().into_iter().filter(|it| it.name() == charter.name) {
            let Some(own) = record.founding.as_ref().filter(|it| it.is_founder()) else { continue };
            if record.is_aborted() {
                memberships.leave(&record, true).await?;
            } else if *own.draft() == charter.draft(node, own.draft().nonce)? {
                stored = Some(record);
            } else {
                return Err(FoundingError::Exists);
            }
        }
        let record = match stored {
            Some(record) => record,
            None => memberships.found(&charter).await?,
        };
        let ticket = record.ticket(node).await?;
        Ok((record.key(), ticket))
    })
}

/// Adds a ticket's group to the node's memberships, and returns its key.
fn store_membership<'a>(
    node: &'a Node,
    ticket: &'a Ticket,
    wants_vote: bool,
) -> BoxFuture<'a, Result<Hash, FoundingError>> {
    Box::pin(
        async move { Ok(Memberships::open(node).await?.join(ticket, wants_vote).await?.key()) },
    )
}

fn wait_for_genesis(node: &Node, key: Hash) -> BoxFuture<'_, Result<Genesis, FoundingError>> {
    Box::pin(async move { Memberships::open(node).await?.started(key).await })
}
