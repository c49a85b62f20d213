//! The node's consensus groups: opens each of its [`Memberships`] as a registry or a ledger.

mod elections;
pub(crate) mod entry;
pub(super) mod error;
pub(crate) mod initial_state;
mod restore;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use aether_consensus::{
    Charter, FoundingError, Membership, Memberships, Options, Ticket, TicketTarget,
};
use aether_core::{Hash, PublicKey};
use aether_mesh::Node;
use tokio::sync::{Mutex, OwnedMutexGuard};

use self::{
    entry::{GroupEntry, Member},
    error::GroupsError,
    initial_state::InitialState,
};

/// The interval between rounds of background work.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// The node's groups. Cloning is cheap.
#[derive(Clone)]
pub(crate) struct Groups(Arc<Inner>);

struct Inner {
    node: Node,
    options: Options,
    memberships: Memberships,
    /// The groups that have started, by [key](Membership::key).
    members: Arc<Mutex<BTreeMap<Hash, Member>>>,
    /// Held while an archive is pinned but not yet listed, so that it isn't unpinned as unused.
    pinning: Mutex<()>,
}

impl Groups {
    /// Reopens all groups that the node belongs to.
    ///
    /// A group that fails to open is listed with its error, and does not affect the others.
    pub(crate) async fn open(node: &Node, options: Options) -> Result<Self, GroupsError> {
        let memberships = Memberships::open(node).await?;
        let (node, members, pinning) = (node.clone(), Arc::default(), Mutex::default());
        let groups = Self(Arc::new(Inner { node, options, memberships, members, pinning }));
        drop(groups.members().await);
        // A crash may have left pinned archives that the list does not reference.
        groups.unpin_unused().await;
        Ok(groups)
    }

    /// Runs the background work of all groups until shutdown: opening those that start, restoring
    /// initial state, and consenting to become a validator.
    pub(crate) async fn run(self, stopping: impl Future<Output = ()>) {
        let opening = async {
            let mut memberships = self.0.memberships.clone();
            while memberships.changed().await.is_ok() {
                drop(self.members().await);
            }
        };
        let restoring = async {
            loop {
                self.restore().await;
                tokio::time::sleep(POLL_INTERVAL).await;
            }
        };
        let consenting = async {
            loop {
                self.drive_elections().await;
                tokio::time::sleep(POLL_INTERVAL).await;
            }
        };
        tokio::select! {
            () = opening => {}
            () = restoring => {}
            () = consenting => {}
            () = stopping => {}
        }
    }

    /// Founds a group of `validators` validators, including this node. A group of one starts
    /// immediately. If `allowed` is not empty, only those keys can join as validators.
    pub(crate) async fn create(
        &self,
        name: &str,
        validators: u16,
        allowed: BTreeSet<PublicKey>,
        initial: InitialState<'_>,
    ) -> Result<GroupEntry, GroupsError> {
        let mut charter = Charter::new(name, validators);
        (charter.allowed, charter.application) = (allowed, initial.encode());
        let pinning = self.0.pinning.lock().await;
        if let InitialState::Restore(archive) = initial {
            charter.archive = Some(self.pin_archive(archive).await?);
        }
        let founded = self.0.memberships.found(&charter).await;
        drop(pinning);
        self.unpin_unused().await;
        Ok(self.entry(founded?).await)
    }

    /// Joins the group of a ticket. Unless `follows` is set, the node becomes a validator if a slot
    /// is free when the group starts, or once it is elected. Joining is idempotent.
    pub(crate) async fn join(
        &self,
        ticket: &str,
        follows: bool,
    ) -> Result<GroupEntry, GroupsError> {
        let ticket = Ticket::decode(ticket)?;
        initial_state::check(match &ticket.target {
            TicketTarget::Draft(draft) => &draft.application,
            TicketTarget::Genesis(genesis) => &genesis.application,
        })?;
        Ok(self.entry(self.0.memberships.join(&ticket, !follows).await?).await)
    }

    /// Leaves a group. Its data, most importantly the votes, stays in the store and is reused on
    /// rejoining. Requires `force` while others may rely on this node's vote: from when it signs
    /// the validator list until it is replaced.
    pub(crate) async fn leave(&self, which: &str, force: bool) -> Result<(), GroupsError> {
        let entry = self.get(which).await?;
        if !force && entry.is_needed().await {
            let name = entry.name().to_owned();
            return Err(match entry.member {
                Member::Ledger(_) => GroupsError::NeededInLedger { name },
                _ => GroupsError::Needed { name },
            });
        }
        match self.0.memberships.leave(&entry.record, force).await {
            Err(FoundingError::Signed(signed)) => return Err(signed.into()),
            left => left?,
        }
        drop(self.members().await);
        entry.member.shutdown().await;
        self.unpin_unused().await;
        Ok(())
    }

    /// Returns a ticket for the group.
    pub(crate) async fn ticket(&self, which: &str) -> Result<Ticket, GroupsError> {
        let ticket = self.get(which).await?.record.ticket(&self.0.node).await;
        Ok(ticket.map_err(FoundingError::from)?)
    }

    /// Returns all groups, sorted by name.
    pub(crate) async fn list(&self) -> Vec<GroupEntry> {
        let (records, members) = (self.0.memberships.list(), self.members().await);
        let mut all: Vec<_> = records.into_iter().map(|it| GroupEntry::new(it, &members)).collect();
        all.sort_by(|one, next| (one.name(), one.id()).cmp(&(next.name(), next.id())));
        all
    }

    /// Returns the group with this id, or with this name if it is unique.
    pub(crate) async fn get(&self, which: &str) -> Result<GroupEntry, GroupsError> {
        match self.0.memberships.find(which) {
            Ok(record) => Ok(self.entry(record).await),
            Err(FoundingError::Ambiguous) => Err(GroupsError::Ambiguous { name: which.to_owned() }),
            Err(_) => Err(GroupsError::Missing { name: which.to_owned() }),
        }
    }

    /// Shuts down all groups gracefully.
    pub(crate) async fn shutdown(&self) {
        for member in self.0.members.lock().await.values() {
            member.clone().shutdown().await;
        }
    }

    /// Returns the key that this node votes with.
    pub(crate) fn me(&self) -> PublicKey {
        self.0.node.secret_key().public()
    }

    async fn entry(&self, record: Arc<Membership>) -> GroupEntry {
        GroupEntry::new(record, &*self.members().await)
    }

    /// Opens the groups that have started, drops those that the node has left, and returns the
    /// locked map.
    #[expect(
        clippy::disallowed_methods,
        reason = "`shutdown` waits for the lock that the task holds"
    )]
    async fn members(&self) -> OwnedMutexGuard<BTreeMap<Hash, Member>> {
        let mut members = Arc::clone(&self.0.members).lock_owned().await;
        let records = self.0.memberships.list();
        members.retain(|key, _| records.iter().any(|record| record.key() == *key));
        for record in records {
            let key = record.key();
            let unopened = record.genesis.as_ref().filter(|_| !members.contains_key(&key));
            let Some(genesis) = unopened.cloned() else { continue };
            let (node, options) = (self.0.node.clone(), self.0.options);
            // In a task, because a cancelled request would leave the group half open.
            let opening = tokio::spawn(async move {
                let opened = Box::pin(initial_state::open(&node, &genesis, options)).await;
                let member = opened.unwrap_or_else(|why| {
                    tracing::error!(name = genesis.name, why, "failed to open group");
                    Member::Failed(why)
                });
                members.insert(key, member);
                members
            });
            members = opening.await.expect("opening a group doesn't panic");
        }
        members
    }
}
