//! Private meshes: one owner's machines, which know one secret.
//!
//! A mesh without an explicit name is private. An account's first node makes the secret, and all
//! nodes of that account on that machine read it. Another machine gets it by a line that
//! [`Node::invite`](crate::Node::invite) makes and [`Builder::join`](crate::Builder::join) takes.
//!
//! Every other node is an *outsider*. It learns a node's id, addresses and version, and may reach
//! members through their relays. It gets no topic, service, blob or stream, except what a ticket
//! shares with it.

mod choice;
mod error;
mod line;
mod record;
mod secret_file;

use libp2p::PeerId;

pub(crate) use self::{
    choice::{Choice, Chosen},
    line::{Line, Lines, Welcome},
};
pub use self::{
    error::{ForeignTicket, JoinError, SecretError},
    secret_file::account_secret_file,
};

/// Whom a private mesh admits besides the nodes that know its current secret.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct PrivateStatus {
    /// The peers that the data folder remembered when it was upgraded from a release without
    /// secrets. They are members by their keys.
    pub kept: Vec<PeerId>,
    /// Whether the secret was changed in the settings, and the previous one still admits.
    pub accepts_previous: bool,
    /// The peers that closing the mesh would cut off: the kept ones that haven't proved the secret
    /// since this node started, and the connected ones that have only the previous secret.
    pub lacking_secret: Vec<PeerId>,
}
