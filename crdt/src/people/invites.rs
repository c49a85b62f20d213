//! Invites: codes that grant a role to the first node that presents them. A standing invite, which
//! tickets carry, grants it to all.

use std::{
    path::Path,
    time::{Duration, SystemTime},
};

use aether_core::{Hash, PublicKey};
use aether_mesh::{
    PeerId,
    identity::{self, peer_id},
};
use futures::future::BoxFuture;
use tokio::time::timeout;

use super::{
    calls::PATIENCE,
    code::{Code, Purpose, hash_secret},
    error::{PeopleError, Result},
    folder::{Folder, Invites, StoredInvite},
    handle::People,
    proto::{Card, NodeKind, Planner, Reply, Request, Secret},
};
use crate::{
    log::proto::{
        access::{Access, MAX_OPERATIONS},
        id::SpaceId,
        space::{Mode, Role},
        time::Wall,
    },
    replication::{
        OpenError, Space, Ticket,
        proto::replica::{Amendment, Replica},
        wall,
    },
};

/// Maximum number of a node's invites that haven't expired, besides one standing invite a space.
const MAX_INVITES: usize = 4096;
/// The changes of access at which a standing invite stops, so that whoever holds it can't use up
/// the room for removals.
const MAX_STANDING_OPERATIONS: usize = MAX_OPERATIONS / 4;

/// An invite that this node has made, and that is neither used nor expired.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Invite {
    /// The id by which it is revoked. It doesn't reveal the link.
    pub id: String,
    /// The space.
    pub space: SpaceId,
    /// The role that it grants.
    pub role: Role,
    /// When it expires, by this node's clock.
    pub expires: SystemTime,
    /// Whether it is the invite that the space's [tickets](Space::ticket) carry. That admits any
    /// number of nodes, and expires in the year 9999.
    pub is_standing: bool,
}

impl Invite {
    /// The longest time for which an invite works.
    pub const MAX_LIFETIME: Duration = Duration::from_secs(366 * 24 * 3600);

    /// Lists the invites in a data folder, whose node need not be running. Blocks.
    pub fn stored_in(data: &Path) -> Vec<Self> {
        open_invites(&Folder::in_data(data).invites())
    }

    /// Revokes the unclaimed one-time invites in a restored data folder. A node does that itself
    /// only if the backup has the file `people/marker`. Blocks.
    ///
    /// # Errors
    /// The folder can't be written.
    #[doc(hidden)]
    pub fn revoke_restored(data: &Path) -> std::io::Result<()> {
        let folder = Folder::in_data(data);
        let mut all = folder.invites();
        let count = all.len();
        all.retain(|_, invite| invite.survives_copy());
        if all.len() == count { Ok(()) } else { folder.put_invites(&all) }
    }

    fn of(hash: &Hash, stored: &StoredInvite) -> Self {
        let expires = SystemTime::UNIX_EPOCH + Duration::from_millis(stored.expires.as_millis());
        let StoredInvite { space, role, is_standing, .. } = *stored;
        Self { id: id_of(hash), space, role, expires, is_standing }
    }
}

impl StoredInvite {
    /// Whether no removal has ended the invite. Asking who redeems it isn't enough, since a removed
    /// member can make new keys. But that is all there is to go by if the invite has no hash.
    pub(super) fn holds(&self, access: &Access, redeemers: &[PublicKey]) -> bool {
        match self.removals {
            _ if self.is_standing => {
                !self.is_used && !access.has_removals() && access.len() < MAX_STANDING_OPERATIONS
            }
            Some(known) => known == access.hash_removals(),
            None => !redeemers.iter().any(|key| access.is_expelled(*key)),
        }
    }
}

fn id_of(hash: &Hash) -> String {
    hash.to_string()[..12].to_owned()
}

/// Ends an invite. That a standing one has ended is remembered.
fn end(all: &mut Invites, hash: &Hash) {
    match all.get_mut(hash) {
        Some(invite) if invite.is_standing => invite.is_used = true,
        _ => _ = all.remove(hash),
    }
}

fn open_invites(all: &Invites) -> Vec<Invite> {
    let open = all.iter().filter(|(_, invite)| !invite.is_used && wall() < invite.expires);
    let mut open: Vec<_> = open.map(|(hash, invite)| Invite::of(hash, invite)).collect();
    open.sort_by_key(|invite| invite.expires);
    open
}

impl Space {
    /// Returns a link that grants a role to the first node that [joins](crate::Spaces::join) with
    /// it, and the invite's description. In a private space the role goes to that node's person,
    /// if it has one. The invite is durable, but only this node honours it, while it runs.
    /// It ends when this node learns of any further removal, since the removed member may have
    /// the link. `lifetime` is cut to [`Invite::MAX_LIFETIME`].
    ///
    /// # Errors
    /// This node may not grant the role by itself, a reader is invited to an open space, or the
    /// disk fails.
    pub async fn invite(&self, role: Role, lifetime: Duration) -> Result<(String, Invite)> {
        if role == Role::Reader && self.genesis().mode() == Mode::Open {
            return Err(PeopleError::OpenSpace);
        }
        let rank = self.standing().await?.role;
        if rank < Some(Role::Admin) || rank <= Some(role) {
            return Err(PeopleError::Role(role));
        }
        let (link, hash) = Code::issue(self.node(), Purpose::Invite, None).await?;
        let millis = lifetime.min(Invite::MAX_LIFETIME).as_millis() as u64;
        let expires = Wall::from_millis(wall().as_millis() + millis);
        let removals = Some(self.inspect(|replica| replica.access().hash_removals()).await?);
        let invite = StoredInvite {
            space: self.id(),
            role,
            expires,
            claimant: None,
            is_used: false,
            is_standing: false,
            removals,
        };
        let add = move |all: &mut Invites| {
            let limit = MAX_INVITES + all.values().filter(|invite| invite.is_standing).count();
            if all.len() >= limit {
                all.retain(|_, invite| !invite.is_used || invite.is_standing);
            }
            all.insert(hash, invite);
            if all.len() > limit { Err(PeopleError::TooMany("open invites")) } else { Ok(()) }
        };
        self.node_people().update_invites(add).await?;
        Ok((link, Invite::of(&hash, &invite)))
    }

    /// Returns this node's open invites to the space, by their expiry.
    pub fn invites(&self) -> Vec<Invite> {
        let mut all = open_invites(&self.node_people().state().invites);
        all.retain(|invite| invite.space == self.id());
        all
    }

    /// Durably revokes one of this node's open invites.
    ///
    /// # Errors
    /// There is no such invite, or the disk fails.
    pub async fn revoke_invite(&self, id: &str) -> Result<()> {
        let id = id.trim().to_ascii_lowercase();
        let space = self.id();
        let revoke = move |all: &mut Invites| {
            let open = all.iter().filter(|(_, invite)| invite.space == space && !invite.is_used);
            let found = open.map(|(hash, _)| *hash).find(|hash| id_of(hash) == id);
            let missing = || PeopleError::NotFound(format!("an open invite with the id {id:?}"));
            end(all, &found.ok_or_else(missing)?);
            Ok(())
        };
        self.node_people().update_invites(revoke).await
    }

    /// Forgets the open invites that a removal has ended, so that they are no longer listed.
    pub(crate) async fn drop_ended_invites(&self) {
        let space = self.id();
        let people = self.node_people();
        let open = |all: &Invites| -> Vec<(Hash, StoredInvite)> {
            let open = all.iter().filter(|(_, one)| one.space == space && !one.is_used);
            open.map(|(hash, one)| (*hash, *one)).collect()
        };
        // They are read first, since a later invite may know of more removals.
        let mut ended = open(&people.state().invites);
        if ended.is_empty() {
            return;
        }
        let read = self.inspect(|replica| {
            let access = replica.access();
            (access.hash_removals(), access.has_removals())
        });
        let Ok((now, has_removals)) = read.await else { return };
        ended.retain(|(_, one)| match one.removals {
            Some(then) => then != now,
            None => one.is_standing && has_removals,
        });
        if !ended.is_empty() {
            let forget = move |all: &mut Invites| {
                ended.iter().for_each(|(hash, _)| end(all, hash));
                Ok(())
            };
            // If this fails, they are refused all the same.
            let _ = people.update_invites(forget).await;
        }
    }

    /// Gives the grant of a redeemed invite some time to arrive, so that the caller can write.
    /// Boxed, so that the replica is compiled only in this crate.
    pub(crate) fn receive_grant(&self, inviter: Option<PeerId>) -> BoxFuture<'_, ()> {
        let inviter = inviter.as_ref().and_then(identity::public_key);
        Box::pin(async move {
            // A large space takes longer, and its standing says when the role is there.
            let _ = timeout(PATIENCE / 2, self.catch_up(inviter.as_slice())).await;
        })
    }

    pub(super) async fn admit(
        &self,
        node: PublicKey,
        card: Option<Card>,
        invite: StoredInvite,
    ) -> Result<()> {
        let role = invite.role;
        let Some(mut card) = card.filter(|_| self.genesis().is_private()) else {
            let amended = self.amend(move |_, replica| {
                let access = replica.access();
                let lacks = access.role_of(&node) < Some(role) || access.is_keeper(&node);
                let grant = Amendment::Grant { member: node, role: Some(role), person: None };
                Vec::from_iter((lacks && invite.holds(access, &[node])).then_some(grant))
            });
            return Ok(amended.await?);
        };
        self.cards(vec![card.person()]).await?.iter().for_each(|known| card.merge(known));
        if card.kind_of(&node) != Some(NodeKind::Device) {
            return Err(PeopleError::Removed);
        }
        let planned = card.clone();
        let plan = move |planner: Planner<'_>, replica: &Replica<_>| match invite
            .holds(replica.access(), &[node, planned.person()])
        {
            true => planner.invite(&planned, role, node),
            false => Vec::new(),
        };
        self.amend(plan).await?;
        self.store_card(&card).await.map(drop)
    }
}

impl People {
    /// Redeems an invite, and returns the ticket of its space. Returns `None` for any other text.
    pub(crate) async fn redeem(&self, text: &str) -> Result<Option<Ticket>> {
        let code = match Code::parse(&self.driver.node, Purpose::Invite, text) {
            Err(PeopleError::OtherCode(_)) => return Ok(None),
            code => code?,
        };
        let card = self.own().ok().map(|known| known.profile.card.clone());
        match self.call_issuer(&code, &Request::Redeem(code.secret, card)).await? {
            Reply::Ticket(ticket) => Ok(Some(Ticket::decode(&ticket).map_err(OpenError::from)?)),
            _ => Err(PeopleError::Unreachable(peer_id(&code.issuer))),
        }
    }

    /// Answers a node that redeems an invite. It may ask again for as long as it has a role.
    pub(super) async fn admit_invited(
        &self,
        node: PublicKey,
        secret: &Secret,
        card: Option<Card>,
    ) -> Result<String> {
        if let Some(invite) = self.standing_invite_of(secret) {
            return self.admit_by_ticket(node, invite).await;
        }
        let hash = hash_secret(secret);
        let open = self.state().invites.get(&hash).copied().filter(|one| one.claimant.is_none());
        // A member that tries the link, such as the inviter's other device, doesn't use it up.
        if let Some(invite) = open
            && let Some(space) = self.open_spaces().await?.remove(&invite.space)
            && space.role_of(&peer_id(&node)).await > Some(invite.role)
        {
            return Ok(space.plain_ticket().await?.to_string());
        }
        let claim = move |all: &mut Invites| {
            let invite = all.get_mut(&hash).ok_or(PeopleError::Expired)?;
            if *invite.claimant.get_or_insert(node) == node {
                Ok(*invite)
            } else {
                Err(PeopleError::Expired)
            }
        };
        let invite = self.update_invites(claim).await?;
        let space = self.open_spaces().await?.remove(&invite.space).ok_or(PeopleError::Expired)?;
        if !invite.is_used {
            space.admit(node, card, invite).await?;
            let mark = move |all: &mut Invites| {
                Ok(all.insert(hash, StoredInvite { is_used: true, ..invite }))
            };
            self.update_invites(mark).await?;
        }
        if space.role_of(&peer_id(&node)).await < Some(invite.role) {
            return Err(PeopleError::Expired);
        }
        Ok(space.plain_ticket().await?.to_string())
    }
}
