//! The kinds of replicated resources, which features describe, and references to single resources.

use std::fmt;

use aether_consensus::raft::Namespace;

use super::ReplicationKind;

/// A kind of resource that is replicated by consensus, and how commands and routes address it.
#[derive(Debug)]
pub(crate) struct Kind {
    pub(crate) id: ReplicationKind,
    /// The words with which its commands begin.
    pub(crate) command: &'static str,
    /// The first segment of its routes after `/v1`.
    pub(crate) path: &'static str,
    pub(crate) selector: Selector,
    pub(crate) membership: Membership,
    /// The names of its Raft groups, unless another engine replicates it.
    pub(crate) namespace: Option<Namespace>,
}

/// How a command selects one resource of a kind.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Selector {
    /// By an argument.
    Argument,
    /// By a flag, which has a default.
    Flag { flag: &'static str, default: &'static str },
    /// Not at all, because a node has at most one.
    Single,
}

/// The commands with which the members of a kind change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Membership {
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
    pub(crate) kind: &'static Kind,
    pub(crate) name: &'a str,
}

impl<'a> Cluster<'a> {
    /// Returns the path of one of its routes, under `/v1`.
    pub(crate) fn path(self, rest: &[&'a str]) -> Vec<&'a str> {
        let name = (self.kind.selector != Selector::Single).then_some(self.name);
        [self.kind.path].into_iter().chain(name).chain(rest.iter().copied()).collect()
    }
}
