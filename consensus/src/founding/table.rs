//! The state shared by the handles and the task: a node's memberships, mirrored on disk.

use std::{collections::BTreeMap, sync::Arc};

use aether_core::{Hash, PublicKey};
use aether_mesh::Node;
use aether_store::{Batch, CommitError, Durability, Log};
use tokio::sync::{Mutex, Notify, OnceCell, watch};
use tokio_util::sync::DropGuard;

use super::{
    error::FoundingError,
    membership::{self, Membership},
};

/// The maximum number of groups per node.
const MAX_GROUPS: usize = 32;

/// The memberships, by [key](Membership::key).
pub(super) type Records = BTreeMap<Hash, Arc<Membership>>;

#[derive(Debug)]
pub(super) struct Table {
    pub(super) node: Node,
    /// The stored list. The lock is held from reading a record until the updated record is
    /// published.
    pub(super) log: Mutex<Log>,
    pub(super) records: watch::Sender<Records>,
    /// Ends the task that [attends](Self::serve) to each record.
    pub(super) attended: Mutex<BTreeMap<Hash, DropGuard>>,
    /// Set once the node offers the founding service.
    pub(super) serving: OnceCell<()>,
    /// Signals that there is new founding state to send to peers.
    pub(super) changed: Notify,
}

impl Table {
    pub(super) fn open(node: &Node) -> Result<Self, FoundingError> {
        let (log, records) = membership::open(node.store(), node.secret_key().public())?;
        let records = records.into_iter().map(|record| (record.key(), Arc::new(record)));
        Ok(Self {
            node: node.beside(),
            log: Mutex::new(log),
            records: watch::Sender::new(records.collect()),
            attended: Mutex::default(),
            serving: OnceCell::new(),
            changed: Notify::new(),
        })
    }

    pub(super) fn me(&self) -> PublicKey {
        self.node.secret_key().public()
    }

    pub(super) fn get(&self, key: &Hash) -> Option<Membership> {
        self.records.borrow().get(key).map(|record| Membership::clone(record))
    }

    /// Adds a membership, or returns the one that the node already has in that group.
    pub(super) async fn add(
        &self,
        mut record: Membership,
    ) -> Result<Arc<Membership>, FoundingError> {
        let log = self.log.lock().await;
        let (key, records) = (record.key(), self.records.borrow().clone());
        if let Some(known) = records.values().find(|it| it.key() == key || it.id() == key) {
            return Ok(known.clone());
        }
        if records.len() >= MAX_GROUPS {
            return Err(FoundingError::Full { count: MAX_GROUPS });
        }
        record.advance(self.node.secret_key());
        let record = Arc::new(record);
        self.persist(&log, key, Some(record.clone())).await?;
        Ok(record)
    }

    /// Replaces or removes a record. The change becomes visible only once it is synced.
    pub(super) async fn persist(
        &self,
        log: &Log,
        key: Hash,
        record: Option<Arc<Membership>>,
    ) -> Result<(), CommitError> {
        let mut records = self.records.borrow().clone();
        match record {
            Some(record) => records.insert(key, record),
            None => records.remove(&key),
        };
        let mut batch = Batch::new();
        batch.rewrite(log, records.values().map(|record| record.encode()).collect());
        self.node.store().commit(batch, Durability::Synced).await?;
        self.records.send_replace(records);
        self.changed.notify_one();
        Ok(())
    }

    /// Sets a record's last error, without waking watchers.
    pub(super) fn set_error(&self, key: &Hash, error: Option<String>) {
        self.records.send_if_modified(|records| {
            if let Some(record) = records.get_mut(key) {
                Arc::make_mut(record).last_error = error;
            }
            false
        });
    }
}
