//! The errors of a private mesh.

use std::{io, path::PathBuf};

use crate::{access::TokenError, common::handle::Closed};

/// An error reading or changing a mesh's secret, or the data folder's record of its mesh.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum SecretError {
    /// A file can't be read or written.
    #[error("failed to read or write {}", path.display())]
    File {
        /// The file.
        path: PathBuf,
        /// The underlying error.
        source: io::Error,
    },
    /// The file of the secret has no usable secret.
    #[error(
        "invalid mesh secret in {}: expected a first line of 16 characters or more, in UTF-8; copy \
         the file from a member, or delete it to begin a new mesh",
        path.display()
    )]
    Secret {
        /// The file.
        path: PathBuf,
    },
    /// The secret that a member has sent isn't one that a file can hold.
    #[error("the mesh's secret is not one line of 16 characters or more: change it at the inviter")]
    Unfit,
    /// The data folder's record of its mesh is damaged, or of a later release.
    #[error(
        "unreadable record of the mesh in {}: try a newer release, or delete the file and start \
         the node with the settings of its mesh",
        path.display()
    )]
    Record {
        /// The file.
        path: PathBuf,
    },
    /// The secret comes from the settings, so only they can change it.
    #[error(
        "this mesh's secret comes from its settings, such as cluster.secret: change it there on \
         every node, and then run `aether mesh close` on each"
    )]
    Given,
    /// The mesh is open or closed.
    #[error("mesh {name:?} is not private, so it has no secret")]
    NotPrivate {
        /// The mesh's name.
        name: String,
    },
    /// The node has no address at which another machine could fetch the secret.
    #[error("this node listens nowhere, so no machine can join through it: use another member")]
    NoAddress,
    /// The node has stopped.
    #[error(transparent)]
    Closed(#[from] Closed),
}

/// An error joining a private mesh.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum JoinError {
    /// The text isn't a line.
    #[error(transparent)]
    Line(#[from] TokenError),
    /// The settings or the data folder rule the mesh out. The line is still unused.
    #[error("can't join mesh {name:?}: {why}")]
    Conflict {
        /// The mesh's name.
        name: String,
        /// What is in the way, and how to remove it.
        why: String,
    },
    /// The node that made the line doesn't answer.
    #[error(
        "failed to reach the inviting node at {addresses}: {why}; check that it runs, and that no \
         firewall is in the way"
    )]
    Unreachable {
        /// The addresses that were tried.
        addresses: String,
        /// The last failure.
        why: String,
    },
    /// The line is of no use any more.
    #[error(
        "the line was used already, is older than an hour, or its node has restarted: run `aether \
         mesh invite` again"
    )]
    Refused,
    /// The line's mesh has a secret that this machine's has replaced, perhaps after a theft.
    #[error(
        "the line's machine still has a secret that `aether mesh rekey` has replaced: run `aether \
         mesh invite` here instead, and paste the line there; to go back to the old secret, delete \
         {} and join by a new line",
        path.display()
    )]
    Replaced {
        /// The file of this machine's secret.
        path: PathBuf,
    },
    /// The secret can't be stored.
    #[error(transparent)]
    Secret(#[from] SecretError),
    /// The node that fetches the secret can't start.
    #[error("failed to set up the network")]
    Network(#[source] Box<dyn std::error::Error + Send + Sync>),
}

/// The error for a ticket of another private mesh, if only members can join what it names.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "the ticket is of another mesh, that of node {peer}, and works only there: run `aether mesh \
     invite` on that node, and the `aether join` line that it prints here"
)]
#[non_exhaustive]
pub struct ForeignTicket {
    /// The ticket's node that has answered as an outsider.
    pub peer: libp2p::PeerId,
}
