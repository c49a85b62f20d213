//! Rules 13 and 14: readmission of peers whose capability is no longer valid.

use aether_core::PublicKey;

use super::{Capability, Holder, Issuer, MAX_TERM, Member, Revocations, Role, Wall};

/// Period after expiry in which a membership can be renewed: 183 days. An admin node that was
/// offline for half a year may renew a member that was revoked meanwhile.
/// [`REVOCATION_LASTS`](super::REVOCATION_LASTS) covers that half year, plus this period, plus one
/// membership term.
pub const RENEWABLE: std::time::Duration = std::time::Duration::from_secs(MAX_TERM.as_secs() / 2);

impl Capability {
    /// Whether an admin node would renew this capability now, if expiry were its only defect.
    pub fn is_renewable(&self, now: Wall) -> bool {
        // Anyone who finds an old invite could backdate their link.
        let by_invite = self.grants().any(|grant| matches!(grant.to, Holder::Invite(_)));
        !by_invite && now <= self.last().expires + RENEWABLE
    }
}

impl Issuer {
    /// Signs a replacement for a capability that was refused only because it expired or its signer
    /// was revoked. `known` is the stored record of the peer.
    pub fn readmit(
        &self,
        peer: &PublicKey,
        presented: &Capability,
        now: Wall,
        revocations: &Revocations,
        known: Option<&Member>,
    ) -> Option<Capability> {
        let pass = presented.verify_signed(peer, self.genesis()).ok()?;
        let is_revoked = |key: &PublicKey| revocations.holds(key);
        if !presented.is_renewable(now)
            || is_revoked(peer)
            || pass.origin.as_ref().is_some_and(is_revoked)
        {
            return None;
        }
        let mut role = pass.role;
        let signers = presented.grants().map(|grant| grant.to.key()).filter(|key| key != peer);
        for signer in signers.chain([presented.admin()]) {
            let Some(revocation) = revocations.get(&signer) else { continue };
            // A stolen key can sign anything, so the presented capability proves nothing. Trust
            // only this node's record of the peer from before the revocation.
            let known = known.filter(|known| {
                known.first < revocation.at() && now <= known.pass.expires + RENEWABLE
            })?;
            role = role.min(known.pass.role).min(Role::Validator);
        }
        self.admit(*peer, role, now, pass.term, pass.origin).ok()
    }
}
