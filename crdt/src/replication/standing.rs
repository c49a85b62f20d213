//! This node's standing in a space: its role, and what needs attention.

use std::fmt;

use aether_mesh::PeerId;
use tokio::sync::watch;

use super::{OpenError, Request, Space};
use crate::log::proto::space::Role;

/// This node's role in a space, and the space's problems.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Standing {
    /// The role. `None` if this node has none and reading requires one. A keeper counts as a
    /// reader here, and has the problem [`Keeper`](ProblemKind::Keeper).
    pub role: Option<Role>,
    /// The problems, usually none. Each goes away with its cause.
    pub problems: Vec<Problem>,
}

/// Something about a space that its user should know.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Problem {
    /// The kind.
    pub kind: ProblemKind,
    /// The other node, if one is concerned.
    pub peer: Option<PeerId>,
    /// What is wrong, and what to do.
    pub message: String,
}

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

/// The kind of a [`Problem`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
pub enum ProblemKind {
    /// This node was removed from the space, and refuses writes.
    Expelled,
    /// This node has a lower role than it once had.
    Demoted,
    /// Reading requires a role, and no grant has reached this node.
    NoRole,
    /// A peer says, without proof, that this node has no role.
    Denied,
    /// A peer keeps rejecting this node's writes.
    Refused,
    /// This replica and a peer's stay different.
    Different,
    /// A wrong clock delays entries.
    Clock,
    /// Another node writes with this node's key.
    DuplicateKey,
    /// A limit is near, or reached.
    Limit,
    /// A document was opened with one template, and its name also exists with another.
    OtherTemplate,
    /// This node is a keeper of a private space, so its reads find nothing.
    Keeper,
    /// Keys of a private space are missing, so reads may miss data.
    Locked,
    /// A merge hides an edit of a document that was read.
    HiddenField,
}

impl ProblemKind {
    /// Returns the kind's permanent name, such as `no_role`.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Expelled => "expelled",
            Self::Demoted => "demoted",
            Self::NoRole => "no_role",
            Self::Denied => "denied",
            Self::Refused => "refused",
            Self::Different => "different",
            Self::Clock => "clock",
            Self::DuplicateKey => "duplicate_key",
            Self::Limit => "limit",
            Self::OtherTemplate => "other_template",
            Self::HiddenField => "hidden_field",
            Self::Keeper => "keeper",
            Self::Locked => "locked",
        }
    }

    /// Whether someone should act. The other kinds also occur in a space that works as intended.
    pub const fn is_warning(self) -> bool {
        !matches!(self, Self::Demoted | Self::NoRole | Self::Keeper)
    }
}

/// The changes of a [`Standing`]. A slow reader gets only the latest.
#[derive(Debug)]
pub struct StandingWatch(watch::Receiver<Standing>);

impl StandingWatch {
    /// Returns the current standing at first, and then waits for each change. Returns `None` once
    /// the space is closed or the node has stopped. Cancel safe.
    pub async fn next(&mut self) -> Option<Standing> {
        self.0.changed().await.ok()?;
        Some(self.0.borrow_and_update().clone())
    }
}

impl Space {
    /// Returns this node's role and the space's problems. Contacts no peer.
    ///
    /// # Errors
    /// The node has stopped, or the space was closed or deleted.
    pub async fn standing(&self) -> Result<Standing, OpenError> {
        Ok(self.watch_standing().await?.0.borrow().clone())
    }

    /// Watches this node's role and the space's problems, for example to wait for a grant.
    ///
    /// # Errors
    /// The node has stopped, or the space was closed or deleted.
    pub async fn watch_standing(&self) -> Result<StandingWatch, OpenError> {
        let watch = self.request(|space, reply| Request::Standing { space, reply }).await;
        let watch = watch.ok_or(OpenError::Closed)?.filter(|_| !self.is_left());
        let mut watch = watch.ok_or_else(|| OpenError::Left { name: self.name().to_owned() })?;
        watch.mark_changed();
        Ok(StandingWatch(watch))
    }
}
