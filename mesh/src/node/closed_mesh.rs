//! The closed-mesh methods of the node and the builder.

use aether_core::{Genesis, SecretKey};
use libp2p::PeerId;
use tokio::sync::mpsc;

use super::{Builder, Node, SpawnError};
use crate::{
    access::{
        AccessStatus, Admission, Capability, Invite, Member, Membership, PeerAccess, Refusal,
        Request, Revocation, RevocationError, Role, Ticket, proto::Input, wall_now,
    },
    common::handle::{Closed, request},
    identity::public_key,
};

/// A node's handle to the access driver and the admission check.
pub(crate) struct AccessHandle {
    pub(crate) admission: Admission,
    pub(crate) requests: mpsc::Sender<Request>,
}

impl AccessHandle {
    async fn apply(&self, input: Input) -> Result<(), AccessError> {
        let barrier = request(&self.requests, |reply| Request { input, reply }).await?;
        let barrier = barrier.ok_or(AccessError::NotDurable)?;
        barrier.await.map_err(|_| AccessError::NotDurable)
    }
}

/// An error in an access control operation.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum AccessError {
    /// The mesh is open, so it has no access control.
    #[error("this node's mesh is open or private: only a closed mesh can admit or revoke members")]
    Open,
    /// The revocation is invalid.
    #[error(transparent)]
    Revocation(#[from] RevocationError),
    /// The capability is invalid.
    #[error(transparent)]
    Refused(#[from] Refusal),
    /// The change has taken effect but isn't saved, because the disk is full, busy or has failed.
    /// The node keeps retrying the write.
    #[error(
        "the change is in effect but not saved, and may be lost on restart: check the disk, then \
         try again"
    )]
    NotDurable,
    /// The node has stopped.
    #[error(transparent)]
    Closed(#[from] Closed),
}

impl Node {
    /// Returns this node's membership status, or `None` in an open mesh.
    pub fn access(&self) -> Option<AccessStatus> {
        Some(self.inner.access.as_ref()?.admission.status())
    }

    /// Returns this node's capability, or `None` in an open mesh.
    pub fn capability(&self) -> Option<Capability> {
        Some(self.inner.access.as_ref()?.admission.capability())
    }

    /// Returns the role and expiry in a connected peer's capability, in a closed mesh.
    pub fn access_of(&self, peer: &PeerId) -> Option<PeerAccess> {
        self.inner.access.as_ref()?.admission.peer(&public_key(peer)?)
    }

    /// Whether a connected peer, or this node, has at least the writer role. In an open mesh every
    /// node may write, and in a private one every member. Cheap enough to call on every request.
    pub fn may_write(&self, peer: &PeerId) -> bool {
        let Some(access) = &self.inner.access else { return !self.is_outsider(peer) };
        let role = public_key(peer).and_then(|key| access.admission.role(&key));
        role.is_some_and(|role| role >= Role::Writer)
    }

    /// Returns the last 4,096 members of a closed mesh that this node saw, however long ago.
    pub fn members_met(&self) -> Vec<Member> {
        self.inner.access.as_ref().map_or_else(Vec::new, |access| access.admission.members())
    }

    /// Returns the revocations that this node currently enforces.
    pub fn revocations(&self) -> Vec<Revocation> {
        self.inner.access.as_ref().map_or_else(Vec::new, |access| access.admission.revocations())
    }

    /// Returns the access that joining this mesh with `invite` would grant now. This lets an invite
    /// authenticate a caller outside the mesh, such as on an HTTP interface. Fails if the invite
    /// has expired or this node knows it to be revoked.
    ///
    /// The invite's key is used in place of a peer's key, and no member is added. Costs at most
    /// about ten signature operations of 60 µs each.
    pub fn access_by(&self, invite: &Invite) -> Result<PeerAccess, AccessError> {
        let access = self.inner.access.as_ref().ok_or(AccessError::Open)?;
        if invite.genesis() != &self.inner.config.genesis {
            return Err(Refusal::OtherMesh.into());
        }
        let key = invite.id();
        let membership = invite.join(key, wall_now())?;
        let pass = access.admission.check(&key, &membership.capability)?;
        Ok(PeerAccess { role: pass.role, expires: pass.expires })
    }

    /// Applies a revocation immediately and spreads it through the mesh. Offline nodes receive it
    /// when they reconnect. It is durable on this node when this returns.
    pub async fn revoke(&self, revocation: Revocation) -> Result<(), AccessError> {
        let access = self.inner.access.as_ref().ok_or(AccessError::Open)?;
        revocation.verify(&self.inner.config.genesis)?;
        if access.admission.is_expired(&revocation) {
            return Err(RevocationError::Over { at: revocation.at() }.into());
        }
        access.apply(Input::Revoke(revocation)).await
    }

    /// Adopts and stores a capability, such as a renewal signed by an offline admin. Existing
    /// connections stay open.
    pub async fn hold(&self, capability: Capability) -> Result<(), AccessError> {
        let access = self.inner.access.as_ref().ok_or(AccessError::Open)?;
        access.admission.check(&self.inner.key.public(), &capability)?;
        access.apply(Input::Hold(Box::new(capability))).await
    }
}

impl Builder {
    /// Joins the mesh of this genesis. A closed one needs an [invite](Self::invite), a
    /// [membership](Self::membership), an [admin key](Self::admin_key), or a data folder with a
    /// stored membership.
    #[must_use]
    pub fn genesis(self, genesis: Genesis) -> Self {
        self.configure(|config| {
            config.genesis = genesis;
            config.is_named = true;
        })
    }

    /// Joins a closed mesh with a token: an invite, or a membership that an admin signed for this
    /// node. The token is unnecessary but harmless if the data folder already holds a membership.
    #[must_use]
    pub fn invite(mut self, token: &str) -> Self {
        match Ticket::parse(token) {
            Ok(Ticket::Invite(invite)) => self.join.invite = Some(*invite),
            Ok(Ticket::Membership(membership)) => self.join.membership = Some(membership),
            Err(error) => return self.try_configure(|_| Err(SpawnError::Token(error))),
        }
        self
    }

    /// Joins a closed mesh with a membership that an admin signed for this node's key.
    #[must_use]
    pub fn membership(mut self, membership: Membership) -> Self {
        self.join.membership = Some(membership);
        self
    }

    /// Makes this an admin node. It holds one of the admin keys listed in the genesis, issues its
    /// own membership, and renews the memberships of connected peers.
    #[must_use]
    pub fn admin_key(mut self, key: SecretKey) -> Self {
        self.join.admin = Some(key);
        self
    }
}
