//! The kinds of replicated resources, each defined by a feature, and references to individual
//! resources.

use std::fmt;

use aether_consensus::raft::Namespace;

use super::ReplicationKind;

/// A kind of resource that is replicated by consensus, and how commands and routes address it.
#[derive(Debug)]
#[doc(hidden)]
pub struct Kind {
    pub id: ReplicationKind,
    /// The prefix of this kind's CLI commands.
    pub command: &'static str,
    /// The first path segment of this kind's routes, after `/v1`.
    pub path: &'static str,
    pub selector: Selector,
    pub membership: Membership,
    /// The namespace of this kind's Raft groups; `None` if it isn't replicated by Raft.
    pub namespace: Option<Namespace>,
}

/// How a command selects one resource of a kind.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[doc(hidden)]
pub enum Selector {
    /// By an argument.
    Argument,
    /// The resource is selected by a flag, which has a default.
    Flag { flag: &'static str, default: &'static str },
    /// No selection is needed, because a node has at most one such resource.
    Single,
}

/// Which CLI commands change the members of this kind of resource.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Membership {
    /// `join --replace` and `leave --force`.
    Voters,
    /// `drain` and `forget`.
    Shards,
}

impl fmt::Display for Kind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.id.fmt(f)
    }
}

/// A reference to a replicated resource, such as a [store](Self::store).
#[derive(Clone, Copy, Debug)]
pub struct Cluster<'a> {
    #[doc(hidden)]
    pub kind: &'static Kind,
    #[doc(hidden)]
    pub name: &'a str,
}

impl<'a> Cluster<'a> {
    /// Returns the path of one of the resource's routes, under `/v1`.
    #[doc(hidden)]
    pub fn path(self, rest: &[&'a str]) -> Vec<&'a str> {
        let name = (self.kind.selector != Selector::Single).then_some(self.name);
        [self.kind.path].into_iter().chain(name).chain(rest.iter().copied()).collect()
    }
}
