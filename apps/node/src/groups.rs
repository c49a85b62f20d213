//! The node's consensus groups: founding, opening, and resuming them after a restart.
//!
//! Founding state is exchanged over a service that the node offers once it takes part in a
//! founding. The protocol logic is in [`proto::founding`](crate::proto::founding) and, once the
//! group has started, in [`proto::election`](aether_consensus::proto::ballots).

mod begins;
mod elect;
mod error;
mod list;
mod proof;
mod restore;
mod taking;
mod talk;
mod ticket;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use aether_consensus::Options;
use aether_core::{Hash, PublicKey};
use aether_light::{Genesis, GroupId, Validators};
use aether_mesh::{Node, access::wall_now, identity};
use aether_store::{Batch, Durability, Log};
use tokio::sync::{Mutex, Notify};

pub(crate) use self::{
    begins::InitialState,
    error::GroupsError,
    proof::{ProofFile, Proved},
    taking::GroupEntry,
    ticket::{Ticket, TicketError, TicketTarget},
};
use self::{list::GroupRecord, taking::Member};
use crate::{
    api::Shutdown,
    proto::founding::{Draft, Founding},
};

/// The maximum number of groups per node.
const MAX_GROUPS: usize = 32;
/// The maximum number of other nodes whose address goes into a ticket.
const MAX_OTHER_SEEDS: usize = 3;
/// The interval between rounds of background work.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// The `expect` message for a lookup repeated under the same lock.
const LISTED: &str = "it was looked up under the same lock";

/// The node's groups. Cloning is cheap.
#[derive(Clone)]
pub(crate) struct Groups(Arc<Inner>);

struct Inner {
    node: Node,
    options: Options,
    log: Log,
    /// The groups, keyed by draft id, or by group id if this node was not in the founding.
    list: Mutex<GroupTable>,
    /// Signals that there is new founding state to send to peers.
    changed: Notify,
}

#[derive(Default)]
struct GroupTable {
    groups: BTreeMap<Hash, GroupEntry>,
    is_serving: bool,
}

impl Groups {
    /// Reopens all groups that the node belongs to.
    ///
    /// A group that fails to open is listed with its error, and does not affect the others.
    pub(crate) async fn open(node: &Node, options: Options) -> Result<Self, GroupsError> {
        let (log, record) = list::open(node)?;
        let list = Mutex::new(GroupTable::default());
        let (node, changed) = (node.clone(), Notify::new());
        let groups = Self(Arc::new(Inner { node, options, log, list, changed }));
        let mut list = groups.0.list.lock().await;
        for record in record {
            let key = record.key();
            list.groups.insert(key, GroupEntry::new(record));
            groups.try_start(&mut list, &key).await;
        }
        groups.serve(&mut list).await?;
        // A crash may have left pinned archives that the list does not reference.
        groups.unpin_unused(&list).await;
        drop(list);
        Ok(groups)
    }

    /// Runs the background work of all groups until shutdown: syncing foundings, restoring initial
    /// state, and consenting to become a validator.
    pub(crate) async fn run(self, mut stopping: Shutdown) {
        let syncing = async {
            loop {
                self.sync_foundings().await;
                // Poll periodically too, since peers may have updates.
                let _ = tokio::time::timeout(POLL_INTERVAL, self.0.changed.notified()).await;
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
            () = syncing => {}
            () = restoring => {}
            () = consenting => {}
            () = stopping.wait() => {}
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
        if name.is_empty() || name.len() > Genesis::MAX_NAME {
            return Err(GroupsError::Name { len: name.len() });
        }
        if !(1..=Validators::MAX).contains(&usize::from(validators)) {
            return Err(GroupsError::Validators { count: validators });
        }
        let drawn = identity::generate().map_err(|_| GroupsError::Entropy)?.public();
        let draft = Draft {
            mesh: self.0.node.mesh(),
            name: name.to_owned(),
            validators,
            founder: self.me(),
            allowed,
            nonce: *drawn.as_bytes().first_chunk().expect("a key has 32 bytes"),
            application: initial.encode(),
        };
        let able = draft.eligible();
        if !(usize::from(validators)..=Validators::MAX).contains(&able) {
            return Err(GroupsError::Allowed { count: validators, able });
        }
        let founding = Some(Founding::new(draft, self.me(), true));
        let mut list = self.0.list.lock().await;
        let archive = match initial {
            InitialState::Restore(archive) => Some(self.pin_archive(archive).await?),
            InitialState::Empty | InitialState::Ledger(_) => None,
        };
        let record = GroupRecord { wants_vote: true, founding, genesis: None, archive };
        let added = self.add(&mut list, record).await;
        self.unpin_unused(&list).await;
        added
    }

    /// Joins the group of a ticket. Unless `follows` is set, the node becomes a validator if a slot
    /// is free when the group starts, or once it is elected. Joining is idempotent.
    pub(crate) async fn join(
        &self,
        ticket: &str,
        follows: bool,
    ) -> Result<GroupEntry, GroupsError> {
        let Ticket { target, seeds } = Ticket::decode(ticket)?;
        let (mesh, application) = match &target {
            TicketTarget::Draft(draft) => (draft.mesh, &draft.application),
            TicketTarget::Genesis(genesis) => (genesis.mesh, &genesis.application),
        };
        if mesh != self.0.node.mesh() {
            return Err(GroupsError::Mesh);
        }
        begins::check(application)?;
        for seed in seeds {
            self.0.node.dial(seed).await?;
        }
        let wants_vote = !follows;
        let (founding, genesis) = match target {
            TicketTarget::Draft(draft) => (Some(Founding::new(draft, self.me(), wants_vote)), None),
            TicketTarget::Genesis(genesis) => (None, Some(genesis)),
        };
        let record = GroupRecord { wants_vote, founding, genesis, archive: None };
        self.add(&mut *self.0.list.lock().await, record).await
    }

    async fn add(
        &self,
        list: &mut GroupTable,
        mut record: GroupRecord,
    ) -> Result<GroupEntry, GroupsError> {
        let known = list.groups.iter().find(|(key, entry)| {
            **key == record.key() || (entry.genesis().is_some() && entry.id() == record.id())
        });
        if let Some((_, entry)) = known {
            return Ok(entry.clone());
        }
        if list.groups.len() >= MAX_GROUPS {
            return Err(GroupsError::Full { count: MAX_GROUPS });
        }
        self.advance_founding(&mut record);
        let key = record.key();
        self.persist(list, &key, Some(&record)).await?;
        list.groups.insert(key, GroupEntry::new(record));
        self.serve(list).await?;
        self.try_start(list, &key).await;
        self.0.changed.notify_one();
        Ok(list.groups.get(&key).expect(LISTED).clone())
    }

    /// Leaves a group. Its data, most importantly the votes, stays in the store and is reused on
    /// rejoining. Requires `force` while others may rely on this node's vote: from when it signs
    /// the validator list until it is replaced.
    pub(crate) async fn leave(&self, which: &str, force: bool) -> Result<(), GroupsError> {
        let mut list = self.0.list.lock().await;
        let key = find(&list, which)?;
        let mut entry = list.groups.get(&key).expect(LISTED).clone();
        let has_started = entry.genesis().is_some();
        if let Some(founding) = entry.record.founding.as_mut().filter(|_| !has_started) {
            let left = founding.leave(|hash| self.0.node.secret_key().sign(hash));
            left.or_else(|signed| if force { Ok(()) } else { Err(signed) })?;
        }
        if !force && entry.is_needed().await {
            let name = entry.name().to_owned();
            return Err(match entry.member {
                Member::Ledger(_) => GroupsError::NeededInLedger { name },
                _ => GroupsError::Needed { name },
            });
        }
        self.persist(&list, &key, None).await?;
        list.groups.remove(&key);
        self.unpin_unused(&list).await;
        drop(list);
        match (entry.member, &entry.record.founding) {
            (Member::Registry(group), _) => group.shutdown().await,
            (Member::Ledger(ledger), _) => ledger.group().clone().shutdown().await,
            (_, Some(founding)) if !has_started => self.announce_leave(founding).await,
            _ => {}
        }
        Ok(())
    }

    /// Returns a ticket for the group. It has this node's addresses and those of a few other nodes,
    /// so that it still leads into the mesh when this node is gone.
    pub(crate) async fn ticket(&self, which: &str) -> Result<Ticket, GroupsError> {
        let entry = self.get(which).await?;
        let topic = match (&entry.record.genesis, entry.record.founding) {
            (Some(genesis), _) => TicketTarget::Genesis(genesis.clone()),
            (None, Some(founding)) => TicketTarget::Draft(founding.draft().clone()),
            (None, None) => unreachable!("a group has a founding or a genesis"),
        };
        let mut seeds = self.0.node.addresses().await?;
        let others = self.0.node.members().await?.into_iter();
        let others =
            others.filter_map(|it| it.addresses.into_iter().next()?.with_p2p(it.peer).ok());
        seeds.extend(others.take(MAX_OTHER_SEEDS));
        Ok(Ticket::new(topic, seeds))
    }

    /// Returns all groups, sorted by name.
    pub(crate) async fn list(&self) -> Vec<GroupEntry> {
        let mut all: Vec<_> = self.0.list.lock().await.groups.values().cloned().collect();
        all.sort_by(|one, next| (one.name(), one.id()).cmp(&(next.name(), next.id())));
        all
    }

    /// Returns the group with this id, or with this name if it is unique.
    pub(crate) async fn get(&self, which: &str) -> Result<GroupEntry, GroupsError> {
        let list = self.0.list.lock().await;
        Ok(list.groups.get(&find(&list, which)?).expect(LISTED).clone())
    }

    /// Shuts down all groups gracefully.
    pub(crate) async fn shutdown(&self) {
        for entry in self.list().await {
            match entry.member {
                Member::Registry(group) => group.shutdown().await,
                Member::Ledger(ledger) => ledger.group().clone().shutdown().await,
                Member::Waiting | Member::Failed(_) => {}
            }
        }
    }

    /// Returns the key that this node votes with.
    pub(crate) fn me(&self) -> PublicKey {
        self.0.node.secret_key().public()
    }

    /// Signs any founding steps that are due. They must be persisted before they are sent.
    fn advance_founding(&self, record: &mut GroupRecord) -> bool {
        let Some(founding) = &mut record.founding else { return false };
        let key = self.0.node.secret_key();
        let has_advanced = founding.advance(wall_now().as_secs() * 1000, |hash| key.sign(hash));
        if record.genesis.is_none() {
            record.genesis = founding.sealed().cloned();
        }
        has_advanced
    }

    /// Opens a group if it is ready to start.
    async fn try_start(&self, list: &mut GroupTable, key: &Hash) {
        let Some(entry) = list.groups.get_mut(key) else { return };
        let Some(genesis) = &entry.record.genesis else { return };
        if !matches!(entry.member, Member::Waiting) {
            return;
        }
        entry.member = match begins::open(&self.0.node, genesis, self.0.options).await {
            Ok(member) => member,
            Err(why) => {
                tracing::error!(name = genesis.name, why, "a group can't be opened");
                Member::Failed(why)
            }
        };
    }

    /// Persists the group list with one record replaced or removed.
    async fn persist(
        &self,
        list: &GroupTable,
        key: &Hash,
        record: Option<&GroupRecord>,
    ) -> Result<(), GroupsError> {
        let others = list.groups.iter().filter(|(other, _)| *other != key);
        let all = others.map(|(_, entry)| &entry.record).chain(record);
        let mut batch = Batch::new();
        batch.rewrite(&self.0.log, all.map(GroupRecord::encode).collect());
        Ok(self.0.node.store().commit(batch, Durability::Synced).await?)
    }
}

fn find(list: &GroupTable, which: &str) -> Result<Hash, GroupsError> {
    let id: Option<Hash> = which.parse().ok();
    let by_id = list.groups.iter().find(|(key, it)| Some(**key) == id || Some(it.id()) == id);
    if let Some((key, _)) = by_id {
        return Ok(*key);
    }
    let mut named = list.groups.iter().filter(|(_, entry)| entry.name() == which);
    let name = which.to_owned();
    match (named.next(), named.next()) {
        (Some((key, _)), None) => Ok(*key),
        (None, _) => Err(GroupsError::Missing { name }),
        (Some(_), Some(_)) => Err(GroupsError::Ambiguous { name }),
    }
}

/// Returns the id of a genesis that is already validated.
fn id_of(genesis: &Genesis) -> GroupId {
    genesis.id().expect("it was read or made within its bounds")
}
