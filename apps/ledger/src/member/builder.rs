//! Starting a member: by founding, joining or reopening its ledger.

use std::fmt;

use aether_consensus::{Charter, Group, Options, PinnedTicket, Ticket};
use aether_mesh::Node;

use super::{Member, error::MemberError};
use crate::{
    founding::PendingLedger,
    genesis::Setup,
    ledger::{Application, Ledger},
    mempool::{Bounds, Mempool},
};

type Make<A> = Box<dyn Fn() -> A + Send + Sync>;

/// A [`Member`] that has no ledger yet.
///
/// Founding and joining are stored, so the same call after a restart reopens the ledger, also in a
/// later version of the program and after a recovery.
#[must_use = "call `found`, `join`, `follow` or `reopen`"]
pub struct MemberBuilder<A> {
    pub(super) node: Node,
    make: Make<A>,
    options: Options,
    bounds: Bounds,
}

impl<A: Application> MemberBuilder<A> {
    pub(super) fn new(node: Node, make: Make<A>) -> Self {
        Self { node, make, options: Options::default(), bounds: Bounds::default() }
    }

    /// Sets the member's options for consensus.
    pub const fn options(mut self, options: Options) -> Self {
        self.options = options;
        self
    }

    /// Sets the limits of the member's mempool.
    pub const fn bounds(mut self, bounds: Bounds) -> Self {
        self.bounds = bounds;
        self
    }

    /// Founds a ledger with this node as a validator.
    ///
    /// **Consistency.** All validators sign the same genesis before any block is made.
    ///
    /// # Errors
    /// The charter or the setup is invalid or differs from the stored one, [`Application::init`]
    /// fails, or storage fails.
    pub async fn found(
        self,
        charter: Charter,
        setup: Setup,
    ) -> Result<PendingMember<A>, MemberError> {
        let founding = Ledger::found(&self.node, charter, setup, (self.make)(), self.options);
        let ledger = Box::pin(founding).await?;
        Ok(PendingMember { builder: self, ledger })
    }

    /// Joins the ledger of a printed ticket: as a validator if its founding has a free seat, and
    /// otherwise as a follower. Waits, without a timeout, until the ledger has started.
    ///
    /// **Consistency.** The member trusts the block and the recoveries that the ticket names, and
    /// neither votes nor serves until it has them. It may still be catching up on return.
    ///
    /// # Errors
    /// The ticket is invalid, is for another mesh, lacks a recovery or contradicts this node's
    /// copy, the founding was aborted, or storage fails.
    pub async fn join(self, ticket: &str) -> Result<Member<A>, MemberError> {
        let pinned = self.trust(ticket).await?;
        let joining = Ledger::join(&self.node, pinned.ticket(), (self.make)(), self.options);
        let group = Box::pin(joining).await?;
        self.finish(group).await
    }

    /// Like [`join`](Self::join), but takes no free seat.
    ///
    /// # Errors
    /// As for [`join`](Self::join).
    pub async fn follow(self, ticket: &str) -> Result<Member<A>, MemberError> {
        let pinned = self.trust(ticket).await?;
        let joining = Ledger::follow(&self.node, pinned.ticket(), (self.make)(), self.options);
        let group = Box::pin(joining).await?;
        self.finish(group).await
    }

    /// Opens a ledger that this node founded or joined earlier, by name or id.
    ///
    /// **Consistency.** The member may still be catching up on return.
    ///
    /// # Errors
    /// The name is unknown or ambiguous, or storage fails.
    pub async fn reopen(self, name: &str) -> Result<Member<A>, MemberError> {
        let group = self.open_group(name).await?;
        self.finish(group).await
    }

    async fn trust(&self, ticket: &str) -> Result<PinnedTicket, MemberError> {
        let pinned: PinnedTicket = ticket.parse()?;
        Box::pin(pinned.accept(&self.node)).await?;
        Ok(pinned)
    }

    pub(super) async fn open_group(&self, name: &str) -> Result<Group<Ledger<A>>, MemberError> {
        Ok(Box::pin(Ledger::reopen(&self.node, name, (self.make)(), self.options)).await?)
    }

    pub(super) async fn open_mempool(
        &self,
        group: Group<Ledger<A>>,
    ) -> Result<Mempool<A>, MemberError> {
        Ok(Box::pin(Mempool::open(group, self.bounds)).await?)
    }

    async fn finish(self, group: Group<Ledger<A>>) -> Result<Member<A>, MemberError> {
        let mempool = self.open_mempool(group).await?;
        Ok(Member { gateways: Vec::new(), mempool, builder: self })
    }
}

impl<A> fmt::Debug for MemberBuilder<A> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("MemberBuilder").field("node", &self.node.id()).finish_non_exhaustive()
    }
}

/// A member that has [founded](MemberBuilder::found) a ledger, which may still wait for validators.
#[must_use = "call `started` to open the ledger"]
pub struct PendingMember<A> {
    builder: MemberBuilder<A>,
    ledger: PendingLedger<A>,
}

impl<A: Application> PendingMember<A> {
    /// Returns the ticket with which the other validators [join](MemberBuilder::join). Unless the
    /// charter [restricts](Charter::allowed) it, any holder can take a free seat.
    pub const fn ticket(&self) -> &Ticket {
        self.ledger.ticket()
    }

    /// Waits, without a timeout, until all validators have joined, and opens the ledger.
    ///
    /// # Errors
    /// The founding was aborted, or storage fails.
    pub async fn started(self) -> Result<Member<A>, MemberError> {
        let group = Box::pin(self.ledger.started()).await?;
        self.builder.finish(group).await
    }
}

impl<A> fmt::Debug for PendingMember<A> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PendingMember").field("builder", &self.builder).finish_non_exhaustive()
    }
}
