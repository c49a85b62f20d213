//! The admission policy for new connections. See rules 13 and 14 of the [module](super).

use std::time::Duration;

use aether_core::{Genesis, PublicKey, SecretKey};

use super::{Capability, Issuer, Members, Pass, Refusal, Revocations, Wall};

/// The state against which a node checks connecting peers.
#[derive(Debug)]
pub struct AdmissionPolicy {
    /// The mesh.
    pub genesis: Genesis,
    /// The node's own key.
    pub key: SecretKey,
    /// The admin key, if this node holds one.
    pub root: Option<Issuer>,
    /// Tolerated clock skew.
    pub clock_skew: Duration,
    /// The node's own capability and its claims.
    pub own: (Capability, Pass),
    /// Known revocations.
    pub revocations: Revocations,
    /// Members seen so far.
    pub members: Members,
}

impl AdmissionPolicy {
    /// Checks whether the capability admits `peer`.
    pub fn check(
        &self,
        peer: &PublicKey,
        presented: &Capability,
        now: Wall,
    ) -> Result<Pass, Refusal> {
        presented.verify_within(self.clock_skew, peer, &self.genesis, now, &self.revocations)
    }

    /// Issues a replacement for a refused capability, if this node is an issuer and the rules allow
    /// it.
    pub fn readmit(
        &self,
        peer: &PublicKey,
        presented: &Capability,
        now: Wall,
    ) -> Option<Capability> {
        let issuer = Issuer::for_node(self.root.as_ref(), &self.genesis, &self.key, &self.own)?;
        let known = self.members.get(peer);
        let renewed = issuer.readmit(peer, presented, now, &self.revocations, known)?;
        // Check the replacement too, since this node's own authority may be expired or revoked.
        self.check(peer, &renewed, now).ok().map(|_| renewed)
    }
}
