//! The spaces of a node.

mod archives;
mod checkpoints;
mod compaction;
mod copy;
mod partitioned;
mod trash;

use std::sync::Arc;

use aether_core::{Domain, SecretKey};
use aether_mesh::{Node, identity::public_key};
use futures::future::BoxFuture;
use tokio::sync::{mpsc, oneshot};

pub use self::{
    archives::{ExportError, ExportProgress, ImportError, Imported},
    checkpoints::Footprint,
    compaction::{CompactError, CompactProgress, Compacted},
    copy::CopySpaceError,
    trash::{Restored, Trash, TrashError, TrashItem, TrashKind},
};
use crate::{
    attachments::{AttachmentConfig, Service},
    log::proto::{
        id::SpaceId,
        space::{Genesis, Mode},
    },
    partitioned::Maps,
    people::{People, PeopleError},
    replication::{
        DriverHandle, OpenError, Request, Space, SpaceShared, StartError, Ticket, owner_key,
        subject_of,
    },
};

/// The spaces of a node. Each is replicated among all members of the mesh that have it.
///
/// Spaces live in the node's store, and are served to peers as long as this handle, a [`Space`] or
/// a collection exists. Partitioned maps are served as long as this handle or the map's handle
/// exists. Nothing is written after the node stops. Cloning is cheap. Open `Spaces` only once per
/// node.
#[derive(Clone, Debug)]
pub struct Spaces {
    driver: Arc<DriverHandle>,
    maps: Arc<Maps>,
}

impl Spaces {
    /// Opens and serves the node's stored spaces and partitioned maps. Reads the feed records of
    /// each.
    ///
    /// # Errors
    /// The store can't be read, or the spaces are already open.
    pub async fn open(node: &Node) -> Result<Self, StartError> {
        Self::open_with_attachments(node, AttachmentConfig::default()).await
    }

    /// Like [`open`](Self::open), with settings for which [attachments](Space::attachments) the
    /// node stores.
    ///
    /// # Errors
    /// As [`open`](Self::open).
    pub async fn open_with_attachments(
        node: &Node,
        config: AttachmentConfig,
    ) -> Result<Self, StartError> {
        Self::start(node, config).await
    }

    /// Boxed, so that the services are compiled only in this crate.
    fn start(node: &Node, config: AttachmentConfig) -> BoxFuture<'_, Result<Self, StartError>> {
        Box::pin(async move {
            let spaces = Self { driver: DriverHandle::spawn(node).await?, maps: Arc::default() };
            let open = spaces.list().await.map_err(|_| StartError::Closed)?;
            let closed = spaces.closed().await.map_err(|_| StartError::Closed)?;
            let all = open.iter().map(Space::id).chain(closed.iter().map(ClosedSpace::id));
            Service::start(&spaces.driver, config, all.collect()).await?;
            People::start(&spaces.driver).await?;
            checkpoints::start(&spaces.driver);
            for space in open {
                Service::follow(&space);
                spaces.resume_map(&space).await;
            }
            Ok(spaces)
        })
    }

    /// Returns this node's person, and the people for whom it keeps spaces.
    pub fn people(&self) -> People {
        People::new(Arc::clone(&self.driver))
    }

    /// Creates a space in which reading and writing [need a role](Mode::Granted). Everyone who
    /// joins with this node's [ticket](Space::ticket) becomes a writer, until the first
    /// [removal](Space::remove). Names need not be unique: the id identifies a space.
    ///
    /// # Errors
    /// The name is longer than 255 bytes, or the disk fails.
    pub async fn create(&self, name: &str) -> Result<Space, OpenError> {
        let genesis = self.new_genesis(name, Mode::Granted)?;
        // First, so that a crash leaves no space without its invite.
        let invited = self.people().add_standing_invite(genesis.space_id()).await;
        invited.map_err(PeopleError::into_open_error)?;
        self.found(genesis, false).await
    }

    /// Creates a space of a given mode, whose tickets give no role. Only this node has the owner
    /// key. Unless the space is [open](Mode::Open), the node becomes an admin, and can
    /// [grant](Space::grant) roles to others. A [private](Mode::Private) space is owned by this
    /// node's [person](People) instead, if it has one, and all of their devices become admins.
    ///
    /// # Errors
    /// The name is longer than 255 bytes, the mode isn't supported, or the disk fails.
    pub async fn create_as(&self, name: &str, mode: Mode) -> Result<Space, OpenError> {
        if mode == Mode::Private
            && let Some(space) =
                self.people().create_space(name).await.map_err(PeopleError::into_open_error)?
        {
            space.enable_checkpoints().await;
            return Ok(space);
        }
        self.create_with(name, mode, false).await
    }

    /// Opens the space that a name and a shared secret identify, with no ticket: all nodes that
    /// call this with the same arguments get the same open space, even if they have never met.
    /// All of them can compact it and make checkpoints, but none can change its members.
    ///
    /// # Errors
    /// The name is longer than 255 bytes, or the disk fails.
    pub async fn open_shared(&self, name: &str, secret: &[u8; 32]) -> Result<Space, OpenError> {
        let (salt, owner) = shared_salt_and_owner(name, secret);
        let space =
            self.open_genesis(Genesis::new(Mode::Open, salt, name, [owner.public()])?).await?;
        space.share_ownership(owner).await;
        Ok(space)
    }

    /// Like [`open_shared`](Self::open_shared), unless this node has a space of that name, as from
    /// an earlier secret. Returns that space's id then, and leaves it closed if it is.
    ///
    /// # Errors
    /// As [`open_shared`](Self::open_shared) and [`find`](Self::find).
    pub async fn find_or_open_shared(
        &self,
        name: &str,
        secret: &[u8; 32],
    ) -> Result<SpaceId, OpenError> {
        let found = match self.find(name).await {
            Err(OpenError::NotFound { .. }) => {
                return Ok(self.open_shared(name, secret).await?.id());
            }
            found => found?,
        };
        let (_, owner) = shared_salt_and_owner(name, secret);
        let open = self.get(&found.to_string()).await.ok();
        if let Some(space) = open.filter(|space| space.genesis().is_owner(&owner.public())) {
            space.share_ownership(owner).await;
        }
        Ok(found)
    }

    /// Creates a space, optionally as the control space of a partitioned map.
    async fn create_with(&self, name: &str, mode: Mode, is_map: bool) -> Result<Space, OpenError> {
        self.found(self.new_genesis(name, mode)?, is_map).await
    }

    fn new_genesis(&self, name: &str, mode: Mode) -> Result<Genesis, OpenError> {
        let salt = salt();
        let owner = owner_key(self.driver.node.secret_key(), &salt).public();
        Ok(Genesis::new(mode, salt, name, [owner])?)
    }

    async fn found(&self, genesis: Genesis, is_map: bool) -> Result<Space, OpenError> {
        let space = self.open_with(genesis, is_map).await?;
        space.enable_checkpoints().await;
        Ok(space)
    }

    /// Joins the space that a ticket names. Its contents arrive as soon as a member that has them
    /// is reachable. Joining again returns the same space.
    ///
    /// With an [invite](Space::invite), or a ticket that [carries one](Ticket::role), this node
    /// first gets its role from the inviting node, which has to be running. A node that has the
    /// space and the role needs nobody for the ticket.
    ///
    /// # Errors
    /// The ticket is invalid, the space's mode isn't supported, or the disk fails. Or the inviting
    /// node refuses or doesn't answer for 20 seconds, in which case nothing is joined.
    pub async fn join(&self, ticket: &str) -> Result<Space, OpenError> {
        let redeemed = self.people().redeem(ticket).await.map_err(PeopleError::into_open_error)?;
        let Some(ticket) = redeemed else {
            return Box::pin(self.join_by_ticket(&Ticket::decode(ticket)?)).await;
        };
        let space = self.join_with(&ticket, false).await?;
        space.receive_grant(ticket.issuer()).await;
        Ok(space)
    }

    /// Joins a space, and redeems the ticket's invite if this node lacks its role.
    async fn join_by_ticket(&self, ticket: &Ticket) -> Result<Space, OpenError> {
        let Some(role) = ticket.role() else { return self.join_with(ticket, false).await };
        ticket.check_mesh(&self.driver.node.config().genesis)?;
        let mut held = None;
        if self.find(&ticket.genesis().space_id().to_string()).await.is_ok() {
            let space = self.join_with(ticket, false).await?;
            held = space.standing().await?.role;
            if held >= Some(role) {
                return Ok(space);
            }
        }
        let is_granted = match self.people().redeem_ticket(ticket).await {
            Err(error) if held.is_none() => return Err(error.into_open_error()),
            // A reader stays one.
            redeemed => redeemed.is_ok(),
        };
        let space = self.join_with(ticket, false).await?;
        if is_granted {
            space.receive_role(role).await;
        }
        Ok(space)
    }

    /// Whether somebody who had a space's ticket was shut out: the space has had a removal, or the
    /// invite in this node's tickets was revoked. The creator remembers that after a deletion too.
    ///
    /// # Errors
    /// The node has stopped.
    pub async fn has_shut_out(&self, space: SpaceId) -> Result<bool, OpenError> {
        self.people().has_shut_out(space).await.map_err(PeopleError::into_open_error)
    }

    /// Joins a space, optionally as the control space of a partitioned map.
    async fn join_with(&self, ticket: &Ticket, is_map: bool) -> Result<Space, OpenError> {
        ticket.check_mesh(&self.driver.node.config().genesis)?;
        let share = self.driver.node.share(subject_of(&ticket.genesis().space_id()));
        let dialed = match is_map {
            true => self.driver.node.dial_all(ticket.seeds().to_vec()).await,
            false => share.dial(ticket.seeds().to_vec()).await,
        };
        dialed.map_err(|_| OpenError::Closed)?;
        let space = self.open_with(ticket.genesis().clone(), is_map).await?;
        if ticket.genesis().mode() != Mode::Open {
            // The issuer may have a grant for this node that no other replica has yet.
            space.seek(ticket.issuer().iter().filter_map(public_key).collect()).await;
        }
        Ok(space)
    }

    /// Closes a space until it is [reopened](Self::open_again) or joined, even across restarts. Its
    /// sessions stop and it is no longer served, but its data stays. All its handles return errors
    /// from now on. Returns once the closure and all earlier writes are durable. Closing a closed
    /// space isn't an error. Closing a control space closes its whole partitioned map on this node.
    ///
    /// # Errors
    /// The node doesn't have the space, or the disk fails, in which case the space stays open.
    pub async fn close(&self, space: SpaceId) -> Result<(), OpenError> {
        self.maps.stop(&space).await;
        self.request(|reply| Request::Leave { space, deletes: false, reply }).await?
    }

    /// Deletes an open or closed space from this node. Other nodes retain their copies, but data
    /// that only this node has is lost. Returns once the deletion is durable; the rows are then
    /// removed incrementally, even across restarts. Joining later fetches the space from peers
    /// again. Deleting a control space deletes this node's share of the partitioned map:
    /// [leave](crate::PartitionedMap::leave_members) the map's member list first, or each partition
    /// that this node owns loses a replica.
    ///
    /// # Errors
    /// The node doesn't have the space, or the disk fails, in which case the space isn't deleted.
    pub async fn delete(&self, space: SpaceId) -> Result<(), OpenError> {
        self.maps.stop(&space).await;
        if let Ok(open) = self.get(&space.to_string()).await {
            open.drop_ended_invites().await;
        }
        Service::delete(self.driver.clone(), space).await?;
        // If this fails, they are still refused while the node lacks the space.
        let _ = self.people().forget_invites(space).await;
        Ok(())
    }

    /// Reopens a closed space.
    ///
    /// # Errors
    /// The node doesn't have the space, or the disk fails.
    pub async fn open_again(&self, space: SpaceId) -> Result<Space, OpenError> {
        let opened = self.request(|reply| Request::Reopen { space, reply }).await??;
        Ok(self.make_handle(opened).await)
    }

    /// Returns the spaces that are closed on this node, ordered by id.
    ///
    /// # Errors
    /// The node has stopped.
    pub async fn closed(&self) -> Result<Vec<ClosedSpace>, OpenError> {
        let closed = self.request(|reply| Request::ListClosed { reply }).await?;
        let closed = closed.into_iter();
        Ok(closed.map(|genesis| ClosedSpace { genesis }).collect())
    }

    /// Finds an open or closed space on this node by its id or unique name, and returns its id.
    ///
    /// # Errors
    /// No space matches, or several have this name.
    pub async fn find(&self, id_or_name: &str) -> Result<SpaceId, OpenError> {
        let open = self.list().await?.into_iter().map(|space| space.genesis().clone());
        let closed = self.closed().await?.into_iter().map(|closed| closed.genesis);
        let all: Vec<Genesis> = open.chain(closed).collect();
        let is_it = |genesis: &&Genesis| genesis.space_id().to_string() == id_or_name;
        if let Some(found) = all.iter().find(is_it) {
            return Ok(found.space_id());
        }
        let named: Vec<&Genesis> = all.iter().filter(|of| of.name() == id_or_name).collect();
        match named[..] {
            [] => Err(OpenError::NotFound { name: id_or_name.to_owned() }),
            [found] => Ok(found.space_id()),
            _ => Err(OpenError::Ambiguous { name: id_or_name.to_owned(), count: named.len() }),
        }
    }

    async fn request<T>(
        &self,
        request: impl FnOnce(oneshot::Sender<T>) -> Request,
    ) -> Result<T, OpenError> {
        self.driver.request(request).await
    }

    fn requests(&self) -> &mpsc::Sender<Request> {
        &self.driver.requests
    }

    async fn open_genesis(&self, genesis: Genesis) -> Result<Space, OpenError> {
        self.open_with(genesis, false).await
    }

    async fn open_with(&self, genesis: Genesis, is_map: bool) -> Result<Space, OpenError> {
        let opened = self.request(|reply| Request::Open { genesis, is_map, reply }).await??;
        Ok(self.make_handle(opened).await)
    }

    async fn make_handle(&self, opened: SpaceShared) -> Space {
        let space = Space::new(self.driver.clone(), opened);
        Service::follow(&space);
        self.resume_map(&space).await;
        space
    }

    /// Returns this node's spaces that aren't [closed](Self::closed), ordered by id.
    ///
    /// # Errors
    /// The node has stopped.
    pub async fn list(&self) -> Result<Vec<Space>, OpenError> {
        let all = self.request(|reply| Request::List { reply }).await?.into_iter();
        Ok(all.map(|opened| Space::new(self.driver.clone(), opened)).collect())
    }

    /// Returns a space of this node by its id or unique name.
    ///
    /// # Errors
    /// No space matches, several have this name, or the space is closed.
    pub async fn get(&self, id_or_name: &str) -> Result<Space, OpenError> {
        let is_it = |space: &Space| space.id().to_string() == id_or_name;
        let mut all = self.list().await?;
        if let Some(place) = all.iter().position(is_it) {
            return Ok(all.swap_remove(place));
        }
        all.retain(|space| space.name() == id_or_name);
        match all.len() {
            0 => {
                let found = self.find(id_or_name).await;
                found.and(Err(OpenError::Left { name: id_or_name.to_owned() }))
            }
            1 => Ok(all.swap_remove(0)),
            count => Err(OpenError::Ambiguous { name: id_or_name.to_owned(), count }),
        }
    }
}

#[expect(clippy::disallowed_methods, reason = "a space's salt is drawn here")]
fn salt() -> [u8; 16] {
    rand::random()
}

/// A space that this node stores but doesn't participate in.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClosedSpace {
    genesis: Genesis,
}

impl ClosedSpace {
    /// Returns the space's genesis.
    pub const fn genesis(&self) -> &Genesis {
        &self.genesis
    }

    /// Returns the space's id.
    pub const fn id(&self) -> SpaceId {
        self.genesis.space_id()
    }

    /// Returns the name that the founder gave the space.
    pub fn name(&self) -> &str {
        self.genesis.name()
    }
}

/// Derives the salt and the owner's key of a shared space.
fn shared_salt_and_owner(name: &str, secret: &[u8; 32]) -> ([u8; 16], SecretKey) {
    const SHARED: Domain = Domain::new("aether 2026-12 shared space v1");
    let hash = SHARED.hasher().update(secret).update(name.as_bytes()).finish();
    let salt = *hash.as_bytes().first_chunk().expect("a hash has 32 bytes");
    (salt, owner_key(&SecretKey::from_bytes(*secret), &salt))
}
