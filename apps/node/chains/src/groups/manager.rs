//! The node's consensus groups: opens each of its [`Memberships`] with its [`Application`].

mod recovery;
mod restore;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use aether_consensus::{
    Charter, FoundingError, Membership, Memberships, Options, PinnedTicket, TicketTarget,
};
use aether_core::{Hash, PublicKey};
use aether_light::Genesis;
use aether_mesh::Node;
use aether_node_api::errors::error_chain;
use aether_node_frame::{replication::departures, typed};
use aether_registry::Archive;
use futures::future::join_all;
use tokio::sync::{Mutex, OwnedMutexGuard};

use super::{
    Application, GROUP,
    entry::{GroupEntry, State},
    error::GroupsError,
};

/// The interval between rounds of background work.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// How long joining waits for a member to answer.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(3);

/// The node's groups. Cloning is cheap.
#[derive(Clone)]
pub struct Groups(Arc<Inner>);

struct Inner {
    node: Node,
    /// The data folder.
    options: Options,
    applications: Vec<Arc<dyn Application>>,
    memberships: Memberships,
    /// The groups that have started, by [key](Membership::key).
    states: Arc<Mutex<BTreeMap<Hash, State>>>,
    /// Held from pinning an archive until its group is recorded, so that the archive isn't unpinned
    /// as unused in between, and no other group takes the name.
    pinning: Mutex<()>,
    /// The names that the cluster is still founding.
    reserved: Mutex<BTreeSet<String>>,
}

impl Groups {
    /// Reopens all groups that the node belongs to.
    ///
    /// A group that fails to open is listed with its error, and does not affect the others.
    pub(super) async fn open(
        node: &Node,
        options: Options,
        applications: Vec<Arc<dyn Application>>,
    ) -> Result<Self, GroupsError> {
        let memberships = Memberships::open(node).await?;
        let groups = Self(Arc::new(Inner {
            node: node.clone(),
            options,
            applications,
            memberships,
            states: Arc::default(),
            pinning: Mutex::default(),
            reserved: Mutex::default(),
        }));
        drop(groups.states().await);
        // A crash may have left pinned archives that no group references.
        groups.unpin_unused().await;
        Ok(groups)
    }

    /// Runs the background work of all groups until shutdown: opening those that start, restoring
    /// initial state, and consenting to become a validator.
    pub(super) async fn run(self, stopping: impl Future<Output = ()>) {
        let opening = async {
            let mut memberships = self.0.memberships.clone();
            while memberships.changed().await.is_ok() {
                drop(self.states().await);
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

    /// Founds a group with `validators` validators, including this node. A group of one starts
    /// immediately. If `allowed` is not empty, only those keys can join as validators.
    /// `application` is stored in the genesis. `archive` is a registry's initial state, which is
    /// restored once the group has started.
    pub(super) async fn create(
        &self,
        name: &str,
        validators: u16,
        allowed: BTreeSet<PublicKey>,
        application: Vec<u8>,
        archive: Option<&Archive>,
    ) -> Result<GroupEntry, GroupsError> {
        let mut charter = Charter::new(name, validators);
        charter.allowed = allowed;
        charter.application = application;
        let pinning = self.0.pinning.lock().await;
        if let Some(known) = self.list().await.into_iter().find(|known| known.name() == name) {
            return Err(GroupsError::Exists { name: name.to_owned(), kind: known.kind() });
        }
        if self.0.reserved.lock().await.contains(name) {
            return Err(GroupsError::Reserved { name: name.to_owned() });
        }
        if let Some(archive) = archive {
            charter.archive = Some(self.pin_archive(archive).await?);
        }
        let founded = self.0.memberships.found(&charter).await;
        drop(pinning);
        self.unpin_unused().await;
        Ok(self.entry(founded?).await)
    }

    /// Joins the group of a ticket. Unless `follows` is set, the node becomes a validator if a slot
    /// is free when the group starts, or once it is elected. Joining is idempotent.
    pub async fn join(&self, ticket: &str, follows: bool) -> Result<GroupEntry, GroupsError> {
        let pinned = PinnedTicket::decode(ticket)?;
        let ticket = pinned.ticket();
        let bytes = match &ticket.target {
            TicketTarget::Draft(draft) => &draft.application,
            TicketTarget::Genesis(genesis) => &genesis.application,
        };
        let application = self.application(bytes).ok_or(GroupsError::UnknownApplication)?;
        application.validate(bytes).map_err(GroupsError::InvalidGenesis)?;
        let mut memberships = self.0.memberships.clone();
        // A founder that lost its disk would gather validators for a second group of that name.
        if let TicketTarget::Draft(draft) = &ticket.target
            && draft.founder == self.me()
            && !memberships.list().iter().any(|record| record.key() == draft.id())
        {
            return Err(GroupsError::OwnDraft { name: draft.name.clone() });
        }
        self.accept_if_new(&pinned).await?;
        let mut entry = self.entry(memberships.join(ticket, !follows).await?).await;
        let key = entry.record.key().to_string();
        let answered = async {
            while entry.is_unanswered() && memberships.changed().await.is_ok() {
                let Ok(current) = self.get(&key).await else { break };
                entry = current;
            }
        };
        // Without an answer the node goes on trying, and the entry says so.
        let _ = tokio::time::timeout(ANSWER_TIMEOUT, answered).await;
        Ok(entry)
    }

    /// Leaves a group. The group's data, most importantly this node's votes, stays in the store and
    /// is reused on rejoining. Requires `force` while other members may rely on this node's vote:
    /// from the time the node signs the validator list until it is replaced as a validator.
    pub(crate) async fn leave(&self, which: &str, force: bool) -> Result<(), GroupsError> {
        let entry = self.get(which).await?;
        if !force {
            entry.check_not_needed().await?;
        }
        match self.0.memberships.leave(&entry.record, force).await {
            Err(FoundingError::Signed(signed)) => return Err(signed.into()),
            left => left?,
        }
        departures::note(&self.0.node, &GROUP, entry.name()).await;
        drop(self.states().await);
        if let Ok(member) = entry.member() {
            member.shutdown().await;
        }
        self.unpin_unused().await;
        Ok(())
    }

    /// Returns a ticket for the group, with a checkpoint if the group is open.
    pub async fn ticket(&self, which: &str) -> Result<PinnedTicket, GroupsError> {
        let entry = self.get(which).await?;
        if let Ok(member) = entry.member()
            && let Ok(ticket) = member.recovery().pinned_ticket(&self.0.node).await
        {
            return Ok(ticket);
        }
        let ticket = entry.record.ticket(&self.0.node).await;
        Ok(ticket.map_err(FoundingError::from)?.into())
    }

    /// Returns all groups, sorted by name.
    pub async fn list(&self) -> Vec<GroupEntry> {
        let records = self.0.memberships.list();
        let states = self.states().await;
        let mut all: Vec<_> =
            records.into_iter().map(|record| GroupEntry::new(record, &states)).collect();
        all.sort_by(|one, next| (one.name(), one.id()).cmp(&(next.name(), next.id())));
        all
    }

    /// Returns the group with this id, or with this name if it is unique.
    pub async fn get(&self, which: &str) -> Result<GroupEntry, GroupsError> {
        let memberships = &self.0.memberships;
        let found = memberships.find(which).or_else(|error| match typed::respelled_id(which) {
            Some(id) => memberships.find(&id),
            None => Err(error),
        });
        match found {
            Ok(record) => Ok(self.entry(record).await),
            Err(FoundingError::Ambiguous) => Err(GroupsError::Ambiguous { name: which.to_owned() }),
            Err(_) => Err(GroupsError::Missing { name: which.to_owned() }),
        }
    }

    /// Shuts down all groups gracefully.
    pub(super) async fn shutdown(&self) {
        for state in self.0.states.lock().await.values() {
            if let State::Open { member, .. } = state {
                member.shutdown().await;
            }
        }
    }

    /// Sets whether a name is kept for the group that the cluster founds.
    pub(super) async fn set_reserved(&self, name: &str, is_reserved: bool) {
        let mut reserved = self.0.reserved.lock().await;
        reserved.remove(name);
        reserved.extend(is_reserved.then(|| name.to_owned()));
    }

    pub(crate) fn node(&self) -> &Node {
        &self.0.node
    }

    /// Returns the key that this node votes with.
    pub(super) fn me(&self) -> PublicKey {
        self.0.node.secret_key().public()
    }

    /// Returns the application that the `application` field of a genesis identifies.
    fn application(&self, bytes: &[u8]) -> Option<Arc<dyn Application>> {
        self.0.applications.iter().find(|application| application.recognizes(bytes)).cloned()
    }

    /// Advances the validator elections of all open groups.
    async fn drive_elections(&self) {
        let entries = self.list().await;
        let tasks = entries.iter().map(|entry| async move {
            let Ok(member) = entry.member() else { return };
            match member.consent(entry.record.wants_vote).await {
                Ok(Ok(())) => {}
                Ok(Err(refused)) => {
                    tracing::debug!(refused, "consent to become a validator was rejected")
                }
                Err(error) => {
                    tracing::debug!(
                        error = error_chain(&error),
                        "failed to consent to become a validator"
                    )
                }
            }
        });
        join_all(tasks).await;
    }

    async fn entry(&self, record: Arc<Membership>) -> GroupEntry {
        GroupEntry::new(record, &*self.states().await)
    }

    /// Opens the groups that have started, drops those that the node has left, and returns the lock
    /// guard of the map of group states.
    #[expect(
        clippy::disallowed_methods,
        reason = "`shutdown` waits for the lock that the task holds"
    )]
    async fn states(&self) -> OwnedMutexGuard<BTreeMap<Hash, State>> {
        let mut states = Arc::clone(&self.0.states).lock_owned().await;
        let records = self.0.memberships.list();
        states.retain(|key, _| records.iter().any(|record| record.key() == *key));
        for record in records {
            let key = record.key();
            let unopened = record.genesis.as_ref().filter(|_| !states.contains_key(&key));
            let Some(genesis) = unopened.cloned() else { continue };
            let groups = self.clone();
            // Open the group in its own task, because cancelling the request would otherwise leave
            // the group half open.
            let opening = aether_task::spawn(async move {
                let state = groups.open_group(&genesis).await;
                if let State::Failed { why, .. } = &state {
                    tracing::error!(name = genesis.name, why, "failed to open group");
                }
                states.insert(key, state);
                states
            });
            states = opening.await.expect("opening a group doesn't panic");
        }
        states
    }

    async fn open_group(&self, genesis: &Genesis) -> State {
        // Founding and joining both validate the genesis, so a genesis with an unknown application
        // must have been stored by another release.
        let Some(application) = self.application(&genesis.application) else {
            let why = "the group runs an unknown application: upgrade the node".to_owned();
            return State::Failed { kind: &GROUP, why };
        };
        let node = self.0.node.clone();
        let kind = application.kind();
        let member = match application.open(&node, genesis, self.0.options).await {
            Ok(member) => member,
            Err(why) => return State::Failed { kind, why },
        };
        State::Open { application, member, node }
    }
}
