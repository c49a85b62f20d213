//! Changes for which a group is closed and opened again: recovering it, accepting another member's
//! recovery, and discarding this node's copy.

use aether_consensus::{Objection, PinnedTicket, RecoveryError, RecoveryPlan, Survivor};
use aether_mesh::identity::peer_id;
use futures::future::{BoxFuture, FutureExt as _};

use super::Groups;
use crate::groups::{
    entry::{GroupEntry, State},
    error::GroupsError,
};

impl Groups {
    /// Recovers a group by a plan without objections, and returns the new ticket.
    pub(in crate::groups) async fn recover(
        &self,
        entry: &GroupEntry,
        plan: RecoveryPlan,
    ) -> Result<PinnedTicket, GroupsError> {
        if !plan.objections.is_empty() {
            let describe = |objection: &Objection| match objection {
                Objection::Ahead(key) => format!(
                    "{objection}: run `aether group recover {}` on {}",
                    entry.name(),
                    peer_id(key)
                ),
                Objection::NotJoined(key) => {
                    format!("{objection}: run `aether group join TICKET` on {}", peer_id(key))
                }
                _ => objection.to_string(),
            };
            let all: Vec<_> = plan.objections.iter().map(describe).collect();
            return Err(GroupsError::Objections(all.join("; ")));
        }
        let node = self.node().clone();
        let own = entry.clone();
        let recover = async move { Ok(own.member()?.recovery().recover(&node, &plan).await?) };
        self.while_closed(entry, recover.boxed()).await
    }

    /// [Joins](Self::join) by the operator's word, which also makes a member follow the ticket's
    /// recoveries. With `force`, a copy of another history is discarded.
    pub(in crate::groups) async fn accept(
        &self,
        text: &str,
        follows: bool,
        force: bool,
    ) -> Result<GroupEntry, GroupsError> {
        let ticket = PinnedTicket::decode(text)?;
        let node = self.node().clone();
        if force
            || ticket.has_new_recovery(&node).map_err(RecoveryError::from)?
            || ticket.is_given_up(&node).map_err(RecoveryError::from)?
        {
            let entry = self.entry_of(&ticket).await;
            let accept = async move {
                match force {
                    true => Ok(ticket.accept_discarding(&node).await?),
                    false => Ok(ticket.accept(&node).await?),
                }
            };
            match entry {
                Some(entry) => self.while_closed(&entry, accept.boxed()).await?,
                None => accept.await?,
            }
        }
        self.join(text, follows).await
    }

    /// Trusts a ticket's checkpoint, unless the node is a member already: a ticket from an app or
    /// from another node must not change a member's validators.
    pub(super) async fn accept_if_new(&self, ticket: &PinnedTicket) -> Result<(), GroupsError> {
        if ticket.checkpoint().height() > 0 && self.entry_of(ticket).await.is_none() {
            ticket.accept(self.node()).boxed().await?;
        }
        Ok(())
    }

    /// Discards this node's copy, and returns the one that it catches up with.
    pub(in crate::groups) async fn resync(
        &self,
        entry: &GroupEntry,
        force: bool,
    ) -> Result<Survivor, GroupsError> {
        let name = entry.name().to_owned();
        let Some(genesis) = entry.genesis().cloned() else {
            return Err(GroupsError::NotStarted {
                name,
                next: entry.next_step().unwrap_or_default(),
            });
        };
        if let Ok(member) = entry.member()
            && member
                .progress()
                .await
                .is_ok_and(|progress| progress.halt.is_none() && !progress.is_disputed)
        {
            if entry.has_last_copy().await {
                return Err(GroupsError::LastCopy { name, kind: entry.kind() });
            } else if !force {
                return Err(GroupsError::NotHalted { name });
            }
        }
        let node = self.node().clone();
        let resync = async move { Ok(aether_consensus::resync(&node, &genesis).await?) };
        self.while_closed(entry, resync.boxed()).await
    }

    /// Closes a group, and lists it as failed.
    pub(in crate::groups) async fn stop(&self, name: &str, why: String) {
        let Ok(entry) = self.get(name).await else { return };
        let failed = State::Failed { kind: entry.kind(), why };
        let mut states = self.states().await;
        if let Some(State::Open { member, .. }) = states.insert(entry.record.key(), failed) {
            member.shutdown().await;
        }
    }

    async fn entry_of(&self, ticket: &PinnedTicket) -> Option<GroupEntry> {
        self.get(&ticket.genesis()?.id().ok()?.to_string()).await.ok()
    }

    /// Closes a group, runs `change`, and opens the group again, also if the change fails or the
    /// request is cancelled.
    #[expect(
        clippy::disallowed_methods,
        reason = "`shutdown` waits for the lock that the task holds"
    )]
    async fn while_closed<T: Send + 'static>(
        &self,
        entry: &GroupEntry,
        change: BoxFuture<'static, Result<T, GroupsError>>,
    ) -> Result<T, GroupsError> {
        let mut states = self.states().await;
        let record = entry.record.clone();
        let groups = self.clone();
        let task = aether_task::spawn(async move {
            if let Some(State::Open { member, .. }) = states.remove(&record.key()) {
                member.shutdown().await;
            }
            let changed = change.await;
            if let Some(genesis) = &record.genesis {
                states.insert(record.key(), groups.open_group(genesis).await);
            }
            changed
        });
        task.await.expect("reopening a group doesn't panic")
    }
}
