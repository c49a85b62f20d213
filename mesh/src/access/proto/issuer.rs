//! Issuers of capabilities.

use std::time::Duration;

use aether_core::{Genesis, PublicKey, SecretKey};

use super::{Capability, ChainError, Grant, Holder, Pass, Role, Wall};

/// An authority that admits members: an admin key listed in the genesis, or a peer with the admin
/// role.
#[derive(Clone, Debug)]
pub struct Issuer {
    genesis: Genesis,
    key: SecretKey,
    own: Option<Capability>,
}

impl Issuer {
    /// Creates a root issuer from an admin key of the genesis.
    pub fn root(genesis: &Genesis, key: SecretKey) -> Result<Self, ChainError> {
        if !genesis.admins().contains(&key.public()) {
            return Err(ChainError::Admin);
        }
        Ok(Self { genesis: genesis.clone(), key, own: None })
    }

    /// Creates an issuer for a peer with the admin role. Grants from this issuer become invalid
    /// when the peer's own capability expires or is revoked.
    pub fn delegate(
        genesis: &Genesis,
        key: SecretKey,
        own: Capability,
    ) -> Result<Self, ChainError> {
        let pass = own.check_rules(genesis)?;
        if pass.peer != key.public() {
            return Err(ChainError::Key);
        }
        if pass.role != Role::Admin {
            return Err(ChainError::NotAdmin);
        }
        Ok(Self { genesis: genesis.clone(), key, own: Some(own) })
    }

    /// Returns a node's issuer, if any: its root key, or else its delegated admin role.
    pub(crate) fn for_node(
        root: Option<&Self>,
        genesis: &Genesis,
        key: &SecretKey,
        own: &(Capability, Pass),
    ) -> Option<Self> {
        let delegate = || Self::delegate(genesis, key.clone(), own.0.clone()).ok();
        let is_admin = own.1.role == Role::Admin;
        root.cloned().or_else(|| is_admin.then(delegate).flatten())
    }

    /// Returns the genesis of the issuer's mesh.
    pub const fn genesis(&self) -> &Genesis {
        &self.genesis
    }

    /// Whether the issuer is an admin key listed in the genesis.
    pub const fn is_root(&self) -> bool {
        self.own.is_none()
    }

    /// Returns the signing key.
    pub const fn key(&self) -> &SecretKey {
        &self.key
    }

    /// Signs a grant, capping its expiry and term at the issuer's own.
    pub fn grant(&self, mut grant: Grant) -> Result<Capability, ChainError> {
        let Some(own) = &self.own else {
            return Capability::first(self.genesis.mesh_id(), &self.key, grant);
        };
        grant.expires = grant.expires.min(own.last().expires);
        grant.term = grant.term.min(own.last().term);
        own.extend(&self.key, grant)
    }

    /// Signs a membership for `peer` that is valid for `term` from `now`.
    pub fn admit(
        &self,
        peer: PublicKey,
        role: Role,
        now: Wall,
        term: Duration,
        origin: Option<PublicKey>,
    ) -> Result<Capability, ChainError> {
        let expires = now + term;
        self.grant(Grant { to: Holder::Peer(peer), role, issued: now, expires, term, origin })
    }
}
