//! This node's state for one group.

use std::{collections::BTreeMap, sync::Arc};

use aether_consensus::{
    Group, Membership, Status,
    proto::founding::{Founding, Stage},
};
use aether_core::{Hash, PublicKey};
use aether_ledger::{Mempool, tokens::Tokens};
use aether_light::Genesis;
use aether_mesh::identity;

use super::error::GroupsError;
use crate::features::groups::registry::Registry;

/// A group that this node belongs to: its stored record and its runtime state.
#[derive(Clone)]
pub(crate) struct GroupEntry {
    pub(super) record: Arc<Membership>,
    pub(super) member: Member,
}

#[derive(Clone)]
pub(super) enum Member {
    /// The group has not started.
    Waiting,
    Registry(Group<Registry>),
    Ledger(Mempool<Tokens>),
    /// The group failed to open.
    Failed(String),
}

impl Member {
    pub(super) async fn shutdown(self) {
        match self {
            Self::Registry(group) => group.shutdown().await,
            Self::Ledger(ledger) => ledger.group().clone().shutdown().await,
            Self::Waiting | Self::Failed(_) => {}
        }
    }
}

impl GroupEntry {
    pub(super) fn new(record: Arc<Membership>, members: &BTreeMap<Hash, Member>) -> Self {
        // The group may have started since the record was read.
        let member = members.get(&record.key()).filter(|_| record.genesis.is_some());
        Self { record, member: member.cloned().unwrap_or(Member::Waiting) }
    }

    /// Returns this node's view of the founding.
    pub(crate) fn founding(&self) -> Option<&Founding> {
        self.record.founding.as_ref()
    }

    /// Returns the genesis, once the group has started.
    pub(crate) fn genesis(&self) -> Option<&Genesis> {
        self.record.genesis.as_ref()
    }

    /// Returns the name chosen by the founder.
    pub(crate) fn name(&self) -> &str {
        self.record.name()
    }

    /// Returns the group id, or the draft id before the group has started.
    pub(crate) fn id(&self) -> Hash {
        self.record.id()
    }

    /// Returns the error if the group failed to open.
    pub(crate) fn failure(&self) -> Option<&str> {
        match &self.member {
            Member::Failed(why) => Some(why),
            _ => None,
        }
    }

    /// Returns the handle of a registry group.
    ///
    /// # Errors
    /// The group is a ledger, has not started, or failed to open.
    pub(crate) fn group(&self) -> Result<&Group<Registry>, GroupsError> {
        match &self.member {
            Member::Registry(group) => Ok(group),
            Member::Ledger(_) => Err(GroupsError::Ledger { name: self.name().to_owned() }),
            Member::Waiting | Member::Failed(_) => Err(self.not_open_error()),
        }
    }

    /// Returns the mempool of a ledger group.
    ///
    /// # Errors
    /// The group is not a ledger, has not started, or failed to open.
    pub(crate) fn ledger(&self) -> Result<&Mempool<Tokens>, GroupsError> {
        match &self.member {
            Member::Ledger(ledger) => Ok(ledger),
            Member::Registry(_) => Err(GroupsError::NoLedger { name: self.name().to_owned() }),
            Member::Waiting | Member::Failed(_) => Err(self.not_open_error()),
        }
    }

    /// Checks that the group is open, whichever state machine it runs.
    ///
    /// # Errors
    /// The group has not started, or failed to open.
    pub(crate) fn check_open(&self) -> Result<(), GroupsError> {
        match &self.member {
            Member::Registry(_) | Member::Ledger(_) => Ok(()),
            Member::Waiting | Member::Failed(_) => Err(self.not_open_error()),
        }
    }

    fn not_open_error(&self) -> GroupsError {
        let name = self.name().to_owned();
        match self.failure() {
            Some(why) => GroupsError::Failed { name, why: why.to_owned() },
            None => GroupsError::NotStarted { name, next: self.next_step().unwrap_or_default() },
        }
    }

    /// Returns the status of a group of either kind, or `None` if it is not open.
    pub(crate) async fn status(&self) -> Option<Status> {
        match &self.member {
            Member::Registry(group) => group.status().await.ok(),
            Member::Ledger(ledger) => ledger.group().status().await.ok(),
            Member::Waiting | Member::Failed(_) => None,
        }
    }

    /// Describes what must happen for the group to start; `None` if it has started.
    pub(crate) fn next_step(&self) -> Option<String> {
        let (founding, name) = (self.founding()?, self.name());
        let peers = |keys: &[PublicKey]| {
            let peers: Vec<_> = keys.iter().map(|key| identity::peer_id(key).to_string()).collect();
            peers.join(", ")
        };
        let mut next = match founding.stage() {
            Stage::Sealed => return None,
            Stage::Gathering { .. } if !founding.has_seen_founder() => {
                "no member has responded yet: the founder's node, or another member, must be \
                 running and connected"
                    .into()
            }
            Stage::Gathering { missing } => format!(
                "waiting for {missing} more validators to join: run `aether group ticket {name}` \
                 to print the ticket for them"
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

    /// Whether other validators rely on this node's vote.
    pub(super) async fn is_needed(&self) -> bool {
        let status = self.status().await;
        status.is_some_and(|status| status.place.is_some() && status.validators.len() > 1)
    }
}
