//! The standing invite of a space that was created without a mode, which its tickets carry.
//!
//! Its secret derives from the creator's key and the space's id, so a space never gets a second
//! one. It is stored under the secret for readers, which derives from that for writers.

use std::time::Duration;

use aether_core::{Domain, Hash, PublicKey};
use aether_mesh::identity::peer_id;
use futures::future::BoxFuture;
use tokio::time::{sleep, timeout};

use super::{
    calls::PATIENCE,
    code::{Code, hash_secret},
    error::{PeopleError, Result},
    folder::{Invites, StoredInvite},
    handle::People,
    proto::{Reply, Request, Secret},
};
use crate::{
    log::proto::{id::SpaceId, space::Role, time::Wall},
    replication::{OpenError, Space, Ticket, TicketInvite},
};

const SECRET: Domain = Domain::new("aether 2027-01 standing invite v1");
/// The last second of the year 9999.
const NEVER: Wall = Wall::from_millis(253_402_300_799_000);
const POLL_INTERVAL: Duration = Duration::from_millis(5);

fn key_of(writers_secret: &Secret) -> Hash {
    hash_secret(&TicketInvite::readers_secret(writers_secret))
}

impl Space {
    /// Returns a ticket for joining the space, with this node's addresses.
    ///
    /// On the node that [created](crate::Spaces::create) the space, the ticket carries a standing
    /// invite: everyone who joins with it while this node runs becomes a writer. That ends at the
    /// first [removal](Self::remove), or when it is [revoked](Self::revoke_invite). Other tickets
    /// give no [role](Ticket::role), which only an open space does without: use an
    /// [invite](Self::invite) then.
    ///
    /// # Errors
    /// The node has stopped.
    pub async fn ticket(&self) -> std::result::Result<Ticket, OpenError> {
        let ticket = self.plain_ticket().await?;
        let people = self.node_people();
        let secret = people.standing_secret(self.id());
        let Some(stored) = people.standing_invite_of(&secret) else { return Ok(ticket) };
        let holds = self.inspect(move |replica| stored.holds(replica.access(), &[])).await;
        let invite = TicketInvite { role: stored.role, issuer: people.node_key(), secret };
        Ok(if holds.unwrap_or(false) { ticket.with_invite(invite) } else { ticket })
    }

    /// Gives a role that was granted some time to arrive, so that the caller can write. Boxed, so
    /// that the replica is compiled only in this crate.
    pub(crate) fn receive_role(&self, role: Role) -> BoxFuture<'_, ()> {
        let arriving = async move {
            while self.inspect(|replica| replica.role()).await.is_ok_and(|own| own < Some(role)) {
                sleep(POLL_INTERVAL).await;
            }
        };
        // If it takes longer, the standing says when the role is there.
        Box::pin(async { timeout(PATIENCE, arriving).await.unwrap_or_default() })
    }
}

impl People {
    fn standing_secret(&self, space: SpaceId) -> Secret {
        let key = self.driver.node.secret_key().to_bytes();
        let hash = SECRET.hasher().update(&key).update(space.as_hash().as_bytes()).finish();
        *hash.as_bytes().first_chunk().expect("a hash has 32 bytes")
    }

    /// Returns the standing invite that a secret stands for, with the role that this secret gives.
    pub(super) fn standing_invite_of(&self, secret: &Secret) -> Option<StoredInvite> {
        let state = self.state();
        let find = |key| state.invites.get(&key).copied().filter(|invite| invite.is_standing);
        let as_reader = |invite| StoredInvite { role: Role::Reader, ..invite };
        find(key_of(secret)).or_else(|| find(hash_secret(secret)).map(as_reader))
    }

    /// Durably gives a space that is being created its standing invite.
    pub(crate) async fn add_standing_invite(&self, space: SpaceId) -> Result<()> {
        let key = key_of(&self.standing_secret(space));
        let invite = StoredInvite {
            space,
            role: Role::Writer,
            expires: NEVER,
            claimant: None,
            is_used: false,
            is_standing: true,
            removals: None,
        };
        self.update_invites(move |all| Ok(all.insert(key, invite))).await.map(drop)
    }

    /// Forgets the open invites to a space that this node no longer has. A copy that it fetches
    /// later wouldn't know at first which removals have ended them.
    pub(crate) async fn forget_invites(&self, space: SpaceId) -> Result<()> {
        let is_open = move |invite: &StoredInvite| invite.space == space && !invite.is_used;
        if !self.state().invites.values().any(is_open) {
            return Ok(());
        }
        let forget = move |all: &mut Invites| {
            all.retain(|_, invite| !is_open(invite));
            Ok(())
        };
        self.update_invites(forget).await
    }

    /// Whether a space that is open here has had a removal, or its standing invite has ended.
    pub(crate) async fn has_shut_out(&self, id: SpaceId) -> Result<bool> {
        if let Some(space) = self.open_spaces().await?.remove(&id)
            && space.inspect(|replica| replica.access().has_removals()).await?
        {
            return Ok(true);
        }
        Ok(self.standing_invite_of(&self.standing_secret(id)).is_some_and(|invite| invite.is_used))
    }

    /// Has the creator of a ticket's space grant this node the ticket's role.
    pub(crate) async fn redeem_ticket(&self, ticket: &Ticket) -> Result<()> {
        let code = Code::in_ticket(&self.driver.node, ticket);
        let Some(code) = code.filter(|code| code.issuer != self.node_key()) else { return Ok(()) };
        match self.call_issuer(&code, &Request::Redeem(code.secret, None)).await {
            Ok(Reply::Ticket(_)) => Ok(()),
            Ok(_) | Err(PeopleError::Unreachable(_)) => {
                Err(PeopleError::CreatorAway(peer_id(&code.issuer)))
            }
            Err(error) => Err(error),
        }
    }

    /// Answers a node that redeems a standing invite. One that has the role is answered also after
    /// the invite's end.
    pub(super) async fn admit_by_ticket(
        &self,
        node: PublicKey,
        invite: StoredInvite,
    ) -> Result<String> {
        let space = self.open_spaces().await?.remove(&invite.space);
        let missing = || PeopleError::NotFound("an open copy of the ticket's space".to_owned());
        let space = space.ok_or_else(missing)?;
        space.admit(node, None, invite).await?;
        if space.role_of(&peer_id(&node)).await < Some(invite.role) {
            return Err(PeopleError::TicketEnded);
        }
        Ok(space.plain_ticket().await?.to_string())
    }
}
