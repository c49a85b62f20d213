//! Setup of access control at startup, and its errors.

use aether_core::SecretKey;
use aether_store::Store;

use super::{
    admission::Admission,
    proto::{AccessControl, AdmissionPolicy, ChainError, Config, Issuer, Membership, Refusal},
    store::{AccessStore, MembershipFileError},
    wall_now,
};
use crate::common::clock::Clock;

/// The credentials that a node of a closed mesh starts with.
pub(crate) struct Credentials {
    pub(crate) membership: Membership,
    pub(crate) root: Option<Issuer>,
}

/// Sets up access control from the node's credentials and stored state.
pub(crate) fn open(
    credentials: Credentials,
    config: &Config,
    key: &SecretKey,
    store: &Store,
    data: Option<&std::path::Path>,
    clock: Clock,
) -> Result<(AccessControl, Admission, AccessStore), OpenError> {
    let Credentials { membership, root } = credentials;
    let now = wall_now();
    let storage = AccessStore::open(store, data, membership.clone())?;
    let revocations = storage.revocations(&membership.genesis, now);
    let members = storage.members();
    let genesis = membership.genesis;
    let clock = (clock.now(), now);
    let control = AccessControl::new(
        config.clone(),
        genesis.clone(),
        key.clone(),
        root.clone(),
        membership.capability,
        revocations.clone(),
        clock,
    )?;
    let (own, pass) = control.own();
    let admission = Admission::new(AdmissionPolicy {
        genesis,
        key: key.clone(),
        root,
        clock_skew: config.clock_skew,
        own: (own.clone(), *pass),
        revocations,
        members,
    });
    Ok((control, admission, storage))
}

/// An error setting up access control, which prevents the node from starting.
#[derive(Debug, thiserror::Error)]
pub(crate) enum OpenError {
    #[error(transparent)]
    Refused(#[from] Refusal),
    #[error(transparent)]
    Store(#[from] aether_store::KeyspaceError),
    #[error(transparent)]
    File(#[from] MembershipFileError),
}

/// An error joining a closed mesh.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum EnterError {
    /// The mesh is closed, and the node has no credentials for it.
    #[error(
        "mesh {mesh:?} is closed and this node is not a member; ask an admin for an invite, and \
         start the node with it"
    )]
    NoMember {
        /// The mesh's name.
        mesh: String,
    },
    /// The mesh is open, but a setting requires a closed one.
    #[error(
        "mesh {mesh:?} is open, but the `closed` preset or an admin key requires a closed mesh; \
         start with an invite, or use another preset and no admin key"
    )]
    Open {
        /// The mesh's name.
        mesh: String,
    },
    /// The invite or the data folder belongs to a different mesh than the configured one.
    #[error(
        "{what} belongs to the closed mesh {found:?}, not to {named:?}; omit the mesh name, or use \
         another data folder"
    )]
    OtherMesh {
        /// Which credential is for the wrong mesh: the invite or the data folder.
        what: &'static str,
        /// The mesh that the invite or data folder belongs to.
        found: String,
        /// The configured mesh.
        named: String,
    },
    /// The key is not an admin key of this mesh.
    #[error("the admin key is not listed in the mesh's genesis: {0}")]
    Admin(#[from] ChainError),
    /// The node's credentials are no longer valid.
    #[error(transparent)]
    Refused(#[from] Refusal),
    /// The membership file can't be read or written.
    #[error(transparent)]
    File(#[from] MembershipFileError),
}
