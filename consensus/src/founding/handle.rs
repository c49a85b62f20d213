//! The handle to a node's memberships.

use std::sync::{Arc, Weak};

use aether_core::{Hash, PublicKey};
use aether_light::Genesis;
use aether_mesh::{Closed, Node, Running};
use aether_store::Store;
use aether_task::Spawn as _;
use futures::future::BoxFuture;
use tokio::sync::{Mutex, watch};

use super::{
    charter::Charter,
    error::FoundingError,
    membership::{self, Membership},
    table::{Records, Table},
    ticket::{Ticket, TicketError, TicketTarget},
};
use crate::{env::random_nonce, participants::Participants};

/// A handle to the persistent list of a node's groups, including those still being founded. The
/// list holds at most 32 groups.
///
/// [`Group::found`](crate::Group::found) and [`Group::join`](crate::Group::join) are built on it.
/// Use it directly to list or leave groups, to show a founding's progress, or to choose the state
/// machine by the genesis and [open](crate::Group::open) the group yourself.
///
/// All handles of a node share one list, and keep the node running. Foundings continue in the
/// background until the node stops.
#[derive(Clone, Debug)]
pub struct Memberships {
    _node: Running,
    /// Owned by the task, so that a handle does not keep a stopped node's store open.
    table: Weak<Table>,
    records: watch::Receiver<Records>,
}

impl Memberships {
    /// Opens the node's list, and resumes its foundings.
    ///
    /// # Errors
    /// The list can't be read, or the node has stopped.
    pub async fn open(node: &Node) -> Result<Self, FoundingError> {
        Self::open_boxed(node).await
    }

    /// Boxed, so that the task that founds groups is compiled in this crate.
    fn open_boxed(node: &Node) -> BoxFuture<'_, Result<Self, FoundingError>> {
        Box::pin(async move {
            // Share one table per node, since two would overwrite each other's list. The metrics
            // registry serves as per-node storage, with one value per type.
            let slot = node.metrics().shared(|_| Mutex::new(Weak::<Table>::new()));
            let mut slot = slot.lock().await;
            let table = match slot.upgrade() {
                Some(table) => table,
                None => {
                    let table = Arc::new(Table::open(node)?);
                    *slot = Arc::downgrade(&table);
                    // The node's shutdown waits for this task.
                    node.runtime().spawn_task(table.clone().run());
                    table
                }
            };
            table.serve().await?;
            Ok(Self {
                _node: node.running(),
                table: slot.clone(),
                records: table.records.subscribe(),
            })
        })
    }

    /// Reads the list from the store of a node that isn't running. `me` is the node's key.
    ///
    /// # Errors
    /// The list can't be read.
    pub fn read(store: &Store, me: PublicKey) -> Result<Vec<Membership>, FoundingError> {
        Ok(membership::open(store, me)?.1)
    }

    /// Starts founding a new group, even if one of that name exists. A group of one validator
    /// starts immediately.
    ///
    /// # Errors
    /// The charter is out of bounds, or the list is full or can't be written.
    pub async fn found(&self, charter: &Charter) -> Result<Arc<Membership>, FoundingError> {
        let table = self.table()?;
        let draft = TicketTarget::Draft(charter.draft(&table.node, random_nonce())?);
        let record = Membership::new(draft, table.me(), true);
        let record = table.add(Membership { archive: charter.archive, ..record }).await?;
        table.serve().await?;
        Ok(record)
    }

    /// Joins the group of a ticket. With `wants_vote`, the node becomes a validator if a slot is
    /// free. Joining is idempotent: later calls don't change `wants_vote`.
    ///
    /// # Errors
    /// The ticket is invalid or for another named mesh, or the list is full or can't be written.
    pub async fn join(
        &self,
        ticket: &Ticket,
        wants_vote: bool,
    ) -> Result<Arc<Membership>, FoundingError> {
        let table = self.table()?;
        // Validate the ticket: it may have been built by hand, and storing an out-of-bounds field
        // would make the list unreadable.
        let id = ticket.target.id().ok_or(TicketError::Malformed)?;
        let mesh = match &ticket.target {
            TicketTarget::Draft(draft) => draft.mesh,
            TicketTarget::Genesis(genesis) => genesis.mesh,
        };
        if mesh != table.node.mesh() {
            return Err(FoundingError::Mesh);
        }
        let participants = Participants::new(&table.node, &id);
        participants.share().dial(ticket.seeds.clone()).await?;
        let record = Membership::new(ticket.target.clone(), table.me(), wants_vote);
        let record = table.add(record).await?;
        table.serve().await?;
        Ok(record)
    }

    /// Removes a group from the list, and withdraws from its founding if `membership` shows no
    /// genesis yet. This neither stops an open [`Group`](crate::Group) nor changes its validators.
    /// Its data, most importantly the votes, stays in the store and is reused on rejoining.
    ///
    /// # Errors
    /// This node has already signed the genesis and `force` is not set, or the list can't be
    /// written.
    pub async fn leave(&self, membership: &Membership, force: bool) -> Result<(), FoundingError> {
        let (table, key) = (self.table()?, membership.key());
        let log = table.log.lock().await;
        let Some(record) = table.get(&key) else { return Ok(()) };
        // Decide by the caller's `membership`, not the stored record: if the group has started
        // since the caller read it, a validator must not leave without knowing that.
        let ids = [key, record.id()];
        let mut founding = record.founding.filter(|_| membership.genesis.is_none());
        if let Some(founding) = &mut founding {
            let left = founding.leave(|hash| table.node.secret_key().sign(hash));
            left.or_else(|signed| if force { Ok(()) } else { Err(signed) })?;
        }
        table.persist(&log, key, None).await?;
        drop(log);
        if let Some(founding) = founding {
            table.announce_leave(&founding).await;
        }
        for id in ids {
            Participants::new(&table.node, &id).share().forget();
        }
        table.serve().await
    }

    /// Records that the [archive](Charter::archive) of the group with this key has been restored.
    ///
    /// # Errors
    /// The list can't be written.
    pub async fn clear_archive(&self, key: Hash) -> Result<(), FoundingError> {
        let table = self.table()?;
        let log = table.log.lock().await;
        let record = table.get(&key).map(|it| Arc::new(Membership { archive: None, ..it }));
        Ok(table.persist(&log, key, record).await?)
    }

    /// Returns all memberships.
    pub fn list(&self) -> Vec<Arc<Membership>> {
        self.records.borrow().values().cloned().collect()
    }

    /// Returns the membership with this group or draft id, or with this name.
    ///
    /// # Errors
    /// No membership matches, or the name is not unique.
    pub fn find(&self, which: &str) -> Result<Arc<Membership>, FoundingError> {
        let records = self.records.borrow();
        if let Ok(id) = which.parse::<Hash>()
            && let Some(record) = records.values().find(|it| it.key() == id || it.id() == id)
        {
            return Ok(record.clone());
        }
        let mut named = records.values().filter(|record| record.name() == which);
        match (named.next(), named.next()) {
            (Some(record), None) => Ok(record.clone()),
            (None, _) => Err(FoundingError::Missing),
            (Some(_), Some(_)) => Err(FoundingError::Ambiguous),
        }
    }

    /// Waits until the stored list has changed since the last call on this handle.
    ///
    /// # Errors
    /// The node has stopped.
    pub async fn changed(&mut self) -> Result<(), Closed> {
        self.records.changed().await.map_err(|_| Closed)
    }

    /// Waits until the group with this [key](Membership::key) has started, and returns its genesis.
    ///
    /// # Errors
    /// The founding was aborted, the node has withdrawn from it, or the node has stopped.
    pub async fn started(&self, key: Hash) -> Result<Genesis, FoundingError> {
        let is_over = |it: &Arc<Membership>| it.genesis.is_some() || it.is_aborted();
        let mut records = self.records.clone();
        let records = records.wait_for(|all| all.get(&key).is_none_or(is_over)).await;
        let records = records.map_err(|_| Closed)?;
        let record = records.get(&key).ok_or(FoundingError::Missing)?;
        record.genesis.clone().ok_or(FoundingError::Aborted)
    }

    fn table(&self) -> Result<Arc<Table>, Closed> {
        self.table.upgrade().ok_or(Closed)
    }
}
