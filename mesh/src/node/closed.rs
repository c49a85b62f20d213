//! The node's and the builder's part in closed meshes.

use aether_core::{Genesis, SecretKey};
use libp2p::PeerId;
use tokio::sync::{mpsc, oneshot};

use super::{Builder, Closed, Node, SpawnError};
use crate::{
    access::{
        self, AccessStatus, Capability, Door, Invite, Member, Membership, PeerAccess, Refusal,
        Request, Revocation, RevocationError, Ticket, wall_now,
    },
    identity::public_key,
    proto::access::Input,
};

/// What a node of a closed mesh has to do with its guard.
pub(crate) struct Gate {
    pub(crate) door: Door,
    pub(crate) requests: mpsc::Sender<Request>,
}

impl Gate {
    async fn apply(&self, input: Input) -> Result<(), AccessError> {
        let (reply, barrier) = oneshot::channel();
        self.requests.send(Request { input, reply }).await.map_err(|_| Closed)?;
        let barrier = barrier.await.map_err(|_| Closed)?.ok_or(AccessError::NotDurable)?;
        barrier.await.map_err(|_| AccessError::NotDurable)
    }
}

/// Why something isn't done about who is in the mesh.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum AccessError {
    /// The mesh is open: everybody is in it.
    #[error("this node's mesh is open: there are no members to admit or revoke")]
    Open,
    /// The revocation is worth nothing here.
    #[error(transparent)]
    Revocation(#[from] RevocationError),
    /// The capability is worth nothing here.
    #[error(transparent)]
    Refused(#[from] Refusal),
    /// It is in force, but the disk is full, busy or has failed. The node keeps trying.
    #[error("it is in force, but a restart may forget it: look at the disk, then repeat this")]
    NotDurable,
    /// The node has stopped.
    #[error(transparent)]
    Closed(#[from] Closed),
}

impl Node {
    /// This node's place in its mesh; `None` if that is open.
    pub fn access(&self) -> Option<AccessStatus> {
        Some(self.inner.gate.as_ref()?.door.status())
    }

    /// What lets this node into its mesh; `None` if that is open.
    pub fn capability(&self) -> Option<Capability> {
        Some(self.inner.gate.as_ref()?.door.capability())
    }

    /// The place of a connected peer in a closed mesh, as its capability says.
    pub fn access_of(&self, peer: &PeerId) -> Option<PeerAccess> {
        self.inner.gate.as_ref()?.door.peer(&public_key(peer)?)
    }

    /// The members of a closed mesh that this node has met, also long ago: the last 4,096.
    pub fn members_met(&self) -> Vec<Member> {
        self.inner.gate.as_ref().map_or_else(Vec::new, |gate| gate.door.members())
    }

    /// The revocations that are in force here.
    pub fn revocations(&self) -> Vec<Revocation> {
        self.inner.gate.as_ref().map_or_else(Vec::new, |gate| gate.door.revocations())
    }

    /// The place that whoever holds an invite to this node's mesh would have if they joined by it
    /// now. So an invite can say who asks where no connection of the mesh does, such as at an HTTP
    /// interface. It is no good once it has expired, or is revoked as far as this node has heard.
    ///
    /// The invite's own key stands for the peer, and nobody joins. Some ten signatures at most,
    /// 60 µs each.
    pub fn access_by(&self, invite: &Invite) -> Result<PeerAccess, AccessError> {
        let gate = self.inner.gate.as_ref().ok_or(AccessError::Open)?;
        if invite.genesis() != &self.inner.config.genesis {
            return Err(Refusal::OtherMesh.into());
        }
        let key = invite.id();
        let membership = invite.join(key, wall_now())?;
        let pass = gate.door.check(&key, &membership.capability)?;
        Ok(PeerAccess { role: pass.role, expires: pass.expires })
    }

    /// Puts a revocation into force: here at once, and wherever it reaches from here. Nodes that
    /// are away hear of it when they are back. It is durable here when this returns.
    pub async fn revoke(&self, revocation: Revocation) -> Result<(), AccessError> {
        let gate = self.inner.gate.as_ref().ok_or(AccessError::Open)?;
        revocation.verify(&self.inner.config.genesis)?;
        if gate.door.is_over(&revocation) {
            return Err(RevocationError::Over { at: revocation.at() }.into());
        }
        gate.apply(Input::Revoke(revocation)).await
    }

    /// Shows this capability from now on, and keeps it: for a renewal that an admin who is offline
    /// signed. Connections stay.
    pub async fn hold(&self, capability: Capability) -> Result<(), AccessError> {
        let gate = self.inner.gate.as_ref().ok_or(AccessError::Open)?;
        gate.door.check(&self.inner.key.public(), &capability)?;
        gate.apply(Input::Hold(Box::new(capability))).await
    }
}

impl Builder {
    /// The mesh of this genesis. A closed one needs an [invite](Self::invite), a
    /// [membership](Self::membership), an [admin's key](Self::admin_key), or a data folder that
    /// remembers one.
    #[must_use]
    pub fn genesis(self, genesis: Genesis) -> Self {
        self.configure(|config| config.genesis = genesis)
    }

    /// Joins the closed mesh that this token lets into: an invite, or a membership that an admin
    /// signed for this node. A node that is a member already, by its data folder, doesn't need it
    /// any more, and isn't harmed by it.
    #[must_use]
    pub fn invite(mut self, token: &str) -> Self {
        match Ticket::parse(token) {
            Ok(Ticket::Invite(invite)) => self.given.invite = Some(*invite),
            Ok(Ticket::Membership(membership)) => self.given.membership = Some(membership),
            Err(error) => return self.change(|_| Err(SpawnError::Token(error))),
        }
        self
    }

    /// Enters a closed mesh with a membership that an admin signed for this node's key.
    #[must_use]
    pub fn membership(mut self, membership: Membership) -> Self {
        self.given.membership = Some(membership);
        self
    }

    /// Makes the node one that admits: it holds a key of the genesis, is an admin by its own word,
    /// and renews the members that are connected to it.
    #[must_use]
    pub fn admin_key(mut self, key: SecretKey) -> Self {
        self.given.admin = Some(key);
        self
    }
}

/// What guards a node while it starts.
pub(super) struct Guarded {
    pub(super) keeper: access::Keeper,
    pub(super) door: Door,
    pub(super) memory: access::Memory,
    pub(super) told: mpsc::Receiver<access::AccessEvent>,
}
