//! This node's state for one group.

use std::{any::Any, collections::BTreeMap, sync::Arc};

use aether_consensus::{
    Group, Health, Membership, Progress, Status,
    proto::founding::{Founding, Stage},
};
use aether_core::{Hash, PublicKey};
use aether_light::Genesis;
use aether_mesh::{Node, identity};
use aether_node_api::replication::kind::Kind;
use aether_registry::Registry;

use super::{Application, GROUP, Member, error::GroupsError};

/// A group that this node belongs to: its stored record and its runtime state.
#[derive(Clone)]
pub struct GroupEntry {
    pub(super) record: Arc<Membership>,
    state: State,
}

#[derive(Clone)]
pub(super) enum State {
    /// The group has not started.
    Waiting,
    Open {
        application: Arc<dyn Application>,
        member: Arc<dyn Member>,
        node: Node,
    },
    /// The group failed to open.
    Failed {
        kind: &'static Kind,
        why: String,
    },
}

impl GroupEntry {
    pub(super) fn new(record: Arc<Membership>, states: &BTreeMap<Hash, State>) -> Self {
        // The group may have started since the record was read.
        let state = states.get(&record.key()).filter(|_| record.genesis.is_some());
        Self { record, state: state.cloned().unwrap_or(State::Waiting) }
    }

    /// Returns this node's view of the group's setup, in which the initial validators join and sign
    /// the genesis.
    pub(super) fn founding(&self) -> Option<&Founding> {
        self.record.founding.as_ref()
    }

    /// Returns the genesis, once the group has started.
    pub fn genesis(&self) -> Option<&Genesis> {
        self.record.genesis.as_ref()
    }

    /// Returns the name chosen by the founder.
    pub fn name(&self) -> &str {
        self.record.name()
    }

    /// Returns the group id or, before the group has started, the id of its draft genesis.
    pub fn id(&self) -> Hash {
        self.record.id()
    }

    /// Returns the node that the group is open on.
    const fn node(&self) -> Option<&Node> {
        match &self.state {
            State::Open { node, .. } => Some(node),
            State::Waiting | State::Failed { .. } => None,
        }
    }

    /// Returns the error if the group failed to open.
    pub(super) fn failure(&self) -> Option<&str> {
        match &self.state {
            State::Failed { why, .. } => Some(why),
            _ => None,
        }
    }

    /// Returns the kind of the group's application, or [`GROUP`] before the group has started.
    pub fn kind(&self) -> &'static Kind {
        match &self.state {
            State::Waiting => &GROUP,
            State::Open { application, .. } => application.kind(),
            State::Failed { kind, .. } => kind,
        }
    }

    /// Returns this node's member, whichever application the group runs.
    ///
    /// # Errors
    /// The group has not started, or failed to open.
    pub fn member(&self) -> Result<&dyn Member, GroupsError> {
        match &self.state {
            State::Open { member, .. } => Ok(&**member),
            State::Waiting | State::Failed { .. } => Err(self.not_open_error()),
        }
    }

    /// Returns this node's member as an `M`, or `None` if the group runs another application.
    ///
    /// # Errors
    /// The group has not started, or failed to open.
    pub(crate) fn downcast<M: Member>(&self) -> Result<Option<&M>, GroupsError> {
        let member: &dyn Any = self.member()?;
        Ok(member.downcast_ref())
    }

    /// Returns the handle of a registry group.
    ///
    /// # Errors
    /// The group runs another application, has not started, or failed to open.
    pub(super) fn registry(&self) -> Result<&Group<Registry>, GroupsError> {
        self.downcast()?.ok_or_else(|| GroupsError::NotRegistry {
            name: self.name().to_owned(),
            kind: self.kind(),
        })
    }

    fn not_open_error(&self) -> GroupsError {
        let name = self.name().to_owned();
        match self.failure() {
            Some(why) => GroupsError::Failed { name, why: why.to_owned() },
            None => GroupsError::NotStarted { name, next: self.next_step().unwrap_or_default() },
        }
    }

    /// Returns the group's status, or `None` if it is not open. A validator from which nothing
    /// arrives doesn't count as linked, although its connection may be open.
    pub(super) async fn status(&self) -> Option<Status> {
        let mut status = self.member().ok()?.status().await.ok()?;
        status.unlink_silent(self.node()?);
        Some(status)
    }

    /// Returns the group's health, or `None` if it is not open.
    pub(super) async fn health(&self) -> Option<Health> {
        self.member().ok()?.health(self.node()?).await.ok()
    }

    /// Returns whether the group makes progress; the default if it is not open.
    pub(super) async fn progress(&self) -> Progress {
        let Ok(member) = self.member() else { return Progress::default() };
        member.progress().await.unwrap_or_default()
    }

    /// Whether this node has joined a founding, and has not heard from any member yet.
    pub(super) fn is_unanswered(&self) -> bool {
        self.founding().is_some_and(|founding| {
            matches!(founding.stage(), Stage::Gathering { .. }) && !founding.has_seen_founder()
        })
    }

    /// Whether the founding takes its next step as soon as messages arrive: it doesn't wait for
    /// more validators to join.
    pub(super) fn is_starting(&self) -> bool {
        matches!(self.state, State::Waiting)
            && self.founding().is_some_and(|founding| match founding.stage() {
                Stage::Gathering { missing } => missing == 0 || !founding.has_seen_founder(),
                Stage::Signing { .. } | Stage::Sealed => true,
                Stage::Aborted { .. } => false,
            })
    }

    /// Describes what must happen for the group to start; `None` if it has started.
    pub(super) fn next_step(&self) -> Option<String> {
        let founding = self.founding()?;
        let name = self.name();
        let peers = |keys: &[PublicKey]| {
            let peers: Vec<_> = keys.iter().map(|key| identity::peer_id(key).to_string()).collect();
            peers.join(", ")
        };
        let mut next = match founding.stage() {
            Stage::Sealed => return None,
            Stage::Gathering { .. } if self.is_unanswered() => {
                "no member has responded yet: the founder's node, or another member, must be \
                 running and connected"
                    .into()
            }
            Stage::Gathering { missing } => format!(
                "waiting for {missing} more {} to join: run `aether group ticket {name}` to print \
                 the ticket for them",
                if missing == 1 { "validator" } else { "validators" }
            ),
            Stage::Signing { missing } => format!(
                "waiting for these validators to sign the validator list: {}; they must be running \
                 and connected",
                peers(&missing)
            ),
            Stage::Aborted { left } => format!(
                "{} left before all validators had signed, so the group will never start: run \
                 `aether group leave {name}`, then create a new group with `aether group create`",
                peers(&[left])
            ),
        };
        if let Some(last_error) = &self.record.last_error {
            next += &format!(" ({last_error})");
        }
        Some(next)
    }

    pub(super) async fn has_last_copy(&self) -> bool {
        self.health().await.is_some_and(|health| health.history.is_last_copy)
    }

    /// Checks that no other member relies on this node's vote, or on its old blocks.
    pub(super) async fn check_not_needed(&self) -> Result<(), GroupsError> {
        let State::Open { application, member, .. } = &self.state else { return Ok(()) };
        let name = self.name().to_owned();
        let kind = application.kind();
        let has_last_copy = self.has_last_copy().await;
        match member.status().await {
            Ok(status) if status.place.is_some() && status.validators.len() > 1 => {
                let removal_commands = application.removal_commands();
                Err(GroupsError::Needed { name, kind, removal_commands, has_last_copy })
            }
            _ if has_last_copy => Err(GroupsError::LastCopy { name, kind }),
            _ => Ok(()),
        }
    }
}
