//! Closed meshes: admission, renewal and revocation of members.
//!
//! In a closed mesh every connection starts with an exchange of [capabilities](Capability). It runs
//! on every transport, including relays, after the peer is authenticated and before any protocol
//! starts. No protocol is available to a peer whose capability is missing, expired, revoked,
//! forged, or issued for another mesh or peer.
//!
//! An admin creates the mesh's genesis and [`Invite`]s with a key that can stay offline. A node
//! that holds an admin key or has the admin role renews the memberships of its connected peers. The
//! rules are in `access/proto.rs`.
//!
//! | item | controls |
//! |---|---|
//! | capability | which peer may connect, and for how long |
//! | role | admins may admit others; higher layers enforce the other roles, by `Node::may_write` |
//!
//! The mesh doesn't prevent a peer with the reader role from publishing. Every connected peer
//! forwards gossip, so subscribers must check the author's role themselves.

#[doc(hidden)]
pub mod proto;

#[cfg(feature = "net")]
mod admission;
#[cfg(feature = "net")]
mod exchange;
#[cfg(feature = "net")]
mod setup;
#[cfg(feature = "net")]
mod status;
#[cfg(feature = "net")]
mod store;
#[cfg(feature = "net")]
mod task;

#[cfg(feature = "net")]
pub(crate) use self::{
    admission::Admission,
    exchange::exchange,
    proto::AccessControl,
    setup::{Credentials, OpenError, open},
    store::AccessStore,
    task::{AccessDriver, AccessEvent, Request},
};
#[cfg(feature = "net")]
pub use self::{
    setup::EnterError,
    status::{AccessStatus, PeerAccess, wall_now},
    store::{MembershipFileError, membership_file, remembered},
};

pub use aether_core::{Genesis, GenesisError, MeshId, PublicKey, SecretKey};

#[doc(inline)]
pub use self::proto::{
    CLOCK_SKEW, Capability, CapabilityError, ChainError, Config, Grant, Holder, Invite, Issuer,
    MAX_TERM, Member, Membership, ParseRoleError, Pass, RENEWABLE, Refusal, Revocation,
    RevocationError, Revocations, Role, Ticket, TokenError, Wall, genesis_text, parse_genesis,
};
