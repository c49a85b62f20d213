//! What the operator is told about the cluster. Readiness, `aether doctor` and the log read this.

use aether_node_api::diagnosis::Finding;

use crate::findings::{critical, info, problem};

const ABOUT: &str = "cluster";

/// A label is a kind and a name, such as `store default`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Notice {
    /// Resources aren't open yet. They are an addition if the node serves the others meanwhile.
    Pending { labels: Vec<String>, why: String, is_addition: bool },
    /// The node had a copy when it last ran, and started without.
    Lost { label: String, command: &'static str, why: String },
    /// An operator has taken the node out of a resource that its settings list.
    Left { label: String, command: &'static str },
    /// Another node has another resource of this name. This node's is the second if it was founded
    /// here without any other member, and no other node has it.
    Twice { label: String, holder: String, is_second: bool },
    /// The settings no longer describe what was founded. They may describe another of its kind.
    Edited { label: String, difference: String, fits_another: bool },
    /// A member has other settings.
    Disagreement(String),
    /// A resource has fewer voters than it needs, or than the cluster's size suggests.
    FewVoters { says: String, advice: String },
    /// A resource has spread its only copy over several nodes.
    OneCopy { says: String, advice: String },
    /// The secret, or the one that the members' keys follow from, is a published sample.
    SampleSecret { is_current: bool },
    /// Spaces and sites would now be derived from another secret than when the node first ran.
    OtherFirstSecret { has_spaces: bool },
}

impl Notice {
    /// Returns why the node isn't ready, if that follows. It names no resource.
    pub const fn failure(&self) -> Option<&'static str> {
        match self {
            Self::Pending { is_addition: false, .. } => {
                Some("waiting for the cluster's members: see `aether doctor`")
            }
            Self::Lost { .. } => {
                Some("something that the settings list is lost: see `aether doctor`")
            }
            Self::Twice { is_second: true, .. } => {
                Some("this node has founded what the cluster already had: see `aether doctor`")
            }
            _ => None,
        }
    }

    pub fn finding(&self) -> Finding {
        let finding = match self {
            Self::Lost { .. } | Self::Twice { is_second: true, .. } => critical,
            Self::Left { .. }
            | Self::FewVoters { .. }
            | Self::Edited { fits_another: true, .. }
            | Self::OtherFirstSecret { has_spaces: false } => info,
            _ => problem,
        };
        finding(ABOUT, &self.says(), Some(&self.advice()))
    }

    pub(super) fn log(&self) {
        match self {
            Self::Pending { why, .. } => tracing::info!("waiting for the cluster: {why}"),
            Self::Left { .. } => tracing::info!("{}", self.says()),
            _ => tracing::warn!("{}; {}", self.says(), self.advice()),
        }
    }

    pub(super) fn says(&self) -> String {
        match self {
            Self::Pending { labels, why, .. } => {
                format!("not founded or joined yet: {}; {why}", labels.join(", "))
            }
            Self::Lost { label, why, .. } => {
                format!("this node has lost its copy of the {label}: {why}")
            }
            Self::Left { label, .. } => {
                format!("the settings list the {label}, but this node is no longer in it")
            }
            Self::Twice { label, holder, .. } => {
                format!("the {label} exists twice: node {holder} has another one than this node")
            }
            Self::Edited { label, difference, .. } => {
                format!("the {label} was founded with {difference}")
            }
            Self::Disagreement(says)
            | Self::FewVoters { says, .. }
            | Self::OneCopy { says, .. } => says.clone(),
            Self::SampleSecret { is_current: true } => {
                "cluster.secret is a published sample: anyone can act as a member".to_owned()
            }
            Self::SampleSecret { is_current: false } => {
                "cluster.first_secret is a published sample: anyone can derive the named members' \
                 keys"
                    .to_owned()
            }
            Self::OtherFirstSecret { .. } => {
                "the cluster's secret has changed: a node that starts with an empty folder would \
                 get other spaces and sites than this one"
                    .to_owned()
            }
        }
    }

    pub(super) fn advice(&self) -> String {
        let text = match self {
            Self::Pending { .. } => {
                "start all of cluster.members with the same mesh and [cluster] settings, and with \
                 seeds by which they find each other; remove a member that is gone for good from \
                 that list on all nodes"
            }
            Self::Lost { command, .. } => &format!(
                "start a node that has a copy, and this one joins by itself; if none is left, \
                 restore a backup, start an empty one with `{command} create`, or remove it from \
                 the settings"
            ),
            Self::Left { command, .. } => &format!("to return, run `{command} join TICKET`"),
            Self::Twice { is_second: true, .. } => {
                "stop this node, move its data folder away, and start it with the other node's \
                 address as --seed; what was written here meanwhile stays in that folder, and is \
                 served again once [cluster] no longer lists the name"
            }
            Self::Twice { .. } => {
                "run `aether doctor` on that node too; the node with the wrong one must leave it \
                 with --force, and join by the other's ticket"
            }
            Self::Edited { .. } => {
                "settings don't change what is founded: set them back, or list a new name"
            }
            Self::Disagreement(_) => "give all nodes the same [cluster] settings, and restart them",
            Self::FewVoters { advice, .. } | Self::OneCopy { advice, .. } => advice,
            Self::SampleSecret { is_current: true } => {
                "set it to the output of `openssl rand -hex 16`; a new cluster then starts on \
                 empty data folders, and one with data keeps the sample as cluster.first_secret"
            }
            Self::SampleSecret { is_current: false } => {
                "replace the named members, one by one, with nodes that have keys of their own \
                 from `aether key new`, and list their peer ids in cluster.members"
            }
            Self::OtherFirstSecret { .. } => {
                "on all nodes, set cluster.first_secret to the secret that the cluster began with"
            }
        };
        text.to_owned()
    }
}
