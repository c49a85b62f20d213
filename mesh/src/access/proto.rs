//! Access control for closed meshes.
//!
//! The genesis of a closed mesh lists its admin keys. Every connecting peer presents a
//! [`Capability`], a chain of signed grants from an admin key to the peer's own. It is presented
//! during connection setup, before any protocol starts, and states which peer may connect and in
//! which [`Role`]. Higher layers define any further rights of a role.
//!
//! Capability rules:
//!
//! 1. **Chain.** The first link is signed by an admin key listed in the genesis, and each later one
//!    by the key named in the previous link. The last link names a peer, and only that peer can use
//!    the chain.
//! 2. **Attenuation.** A link's role, expiry and renewal term don't exceed those of the previous
//!    link.
//! 3. **Delegation.** Only an invite's key, or a peer with the admin role, may extend a chain.
//! 4. **Bounds.** One to [`MAX_LINKS`] links; a link lasts [`MAX_TERM`] at most.
//! 5. **Clocks.** Times are compared with a tolerance of [`CLOCK_SKEW`] both ways.
//! 6. **Order of checks.** The mesh id is checked first, then the peer, rules 2 to 4, and the
//!    signatures. Times and revocations are checked last. So a forger learns only that the forgery
//!    was detected.
//!
//! Mesh rules, enforced by each node's [`AccessControl`]:
//!
//! 7. **Joining.** An [`Invite`] holds a fresh key, which an admin authorizes to sign links until
//!    the invite expires. The joining peer uses it to sign a link to its own key. The resulting
//!    capability expires with the invite, because the link's date can't be verified. A new member
//!    therefore requests a full membership immediately.
//! 8. **Membership.** A member whose capability came from an invite, or is halfway to expiry,
//!    requests renewal from the connected admins in turn. An admin node signs a new capability with
//!    the same role and the granted term. If the new capability expires later, the member adopts it
//!    and presents it to all neighbours, so no connection is closed.
//! 9. **Revocation.** An admin listed in the genesis can permanently revoke a peer's or an invite's
//!    key. A capability is invalid if any link is signed by that key, names it, or lists it as the
//!    invite that the holder joined with. Rejoining requires a new key.
//! 10. **Dissemination.** A new revocation is forwarded to all neighbours. Neighbours compare a
//!     hash of their sets on connecting and periodically, and send each other the missing ones. A
//!     revocation is dropped after [`REVOCATION_LASTS`], when everything it revoked has long
//!     expired. The revocation of an admin key is never dropped, because the key could sign again.
//! 11. **Disconnection.** A neighbour whose capability is revoked or expired is disconnected.
//! 12. **Bounds.** At most [`MAX_REVOCATIONS`] are stored, and only if signed by an admin. Replies
//!     to each peer are rate-limited as configured.
//!
//! Readmission rules, enforced by the exchange at the start of a connection:
//!
//! 13. **Lapse.** An admin node replaces an expired capability if an admin signed it for that same
//!     peer, it expired less than [`RENEWABLE`] ago, and neither the peer nor its original invite
//!     is revoked. A capability that came from an invite and was never renewed doesn't qualify,
//!     because the joining peer chose its date.
//! 14. **Revoked signer.** An admin node also replaces a capability whose only defect is a revoked
//!     signer, if the node knew the peer as a member before the revocation. The new role is at most
//!     the recorded one, and never admin. This lets a mesh survive the theft of an admin key. Since
//!     the thief can sign any date, the node uses the dates in its record and ignores the presented
//!     ones.
//!
//! Invariant: a neighbour's capability is checked again whenever it or the set of revocations
//! changes, and it doesn't expire before the next timeout.
//!
//! **Why not Biscuit.** Biscuit tokens (`biscuit-auth` 6.0) also verify strictly, but have four
//! drawbacks. Any holder may append Datalog, including regular expressions, which verifiers run
//! under a wall-clock limit, so two nodes may disagree on a token and a busy node rejects a valid
//! one. The library reads the clock itself, which protocols here don't. The sender may choose P-256
//! signatures. And it adds 37 packages, including a second `ed25519-dalek`, to express four fixed
//! fields.

mod capability;
mod control;
mod issuer;
mod members;
mod message;
mod policy;
mod readmission;
mod revocation;
pub(crate) mod token;
mod wall;

use std::{fmt, str::FromStr, time::Duration};

pub use self::{
    capability::{
        Capability, CapabilityError, ChainError, Grant, Holder, MAX_CAPABILITY, MAX_LINKS, Pass,
        Refusal,
    },
    control::{AccessControl, Config, Input, Output},
    issuer::Issuer,
    members::{MAX_MEMBERS, Member, Members},
    message::{MAX_STATEMENTS, Message},
    policy::AdmissionPolicy,
    readmission::RENEWABLE,
    revocation::{InsertOutcome, MAX_REVOCATIONS, Revocation, RevocationError, Revocations},
    token::{Invite, Membership, Ticket, TokenError, genesis_text, parse_genesis},
    wall::Wall,
};

/// Maximum tolerated skew between two nodes' clocks.
pub const CLOCK_SKEW: Duration = Duration::from_secs(5 * 60);

/// Maximum lifetime of a grant: 366 days.
pub const MAX_TERM: Duration = Duration::from_secs(366 * 24 * 3600);

/// Retention period of a revocation. It is twice a capability's maximum lifetime, because an admin
/// node that hasn't received it may still renew the revoked capability.
pub const REVOCATION_LASTS: Duration = Duration::from_secs(2 * 366 * 24 * 3600);

/// A member's role in the mesh, least privileged first.
///
/// The mesh itself only distinguishes admins from other members. A reader can connect, forward and
/// read. Receivers must reject a reader's writes themselves, based on the role that it connected
/// with.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, serde::Serialize, serde::Deserialize,
)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
pub enum Role {
    /// Connects and reads.
    Reader,
    /// Also writes.
    Writer,
    /// Can also vote in a group, if it is in the validator set of the group's epoch.
    Validator,
    /// Also admits others.
    Admin,
}

impl Role {
    /// All roles, least privileged first.
    pub const ALL: [Self; 4] = [Self::Reader, Self::Writer, Self::Validator, Self::Admin];

    /// Returns the role's name as used in configuration and text.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Reader => "reader",
            Self::Writer => "writer",
            Self::Validator => "validator",
            Self::Admin => "admin",
        }
    }

    const fn byte(self) -> u8 {
        match self {
            Self::Reader => 0,
            Self::Writer => 1,
            Self::Validator => 2,
            Self::Admin => 3,
        }
    }

    fn from_byte(byte: u8) -> Option<Self> {
        Self::ALL.into_iter().find(|role| role.byte() == byte)
    }
}

impl fmt::Display for Role {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.name())
    }
}

/// An error parsing a role name.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("invalid role {text:?}: the roles are reader, writer, validator and admin")]
pub struct ParseRoleError {
    text: String,
}

impl FromStr for Role {
    type Err = ParseRoleError;

    fn from_str(text: &str) -> Result<Self, ParseRoleError> {
        let role = Self::ALL.into_iter().find(|role| role.name() == text);
        role.ok_or_else(|| ParseRoleError { text: text.to_owned() })
    }
}

#[cfg(test)]
mod tests;
