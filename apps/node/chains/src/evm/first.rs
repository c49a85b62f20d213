//! The node's first chain, which keeps the path `/` whichever chains come later.

use std::{sync::Arc, time::Duration};

use aether_node_api::replication::ReplicationKind;
use aether_store::{Batch, Durability, Keyspace};
use tokio::sync::OnceCell;

use crate::groups::{GroupEntry, Groups};

const KEYSPACE: &str = "evm";
/// The key of the first chain's id.
const FIRST: &str = "first";
const POLL_INTERVAL: Duration = Duration::from_millis(500);

pub(super) async fn chains(groups: &Groups) -> Vec<GroupEntry> {
    let mut all = groups.list().await;
    all.retain(|entry| entry.kind().id == ReplicationKind::Chain);
    all
}

#[derive(Clone)]
pub(super) struct FirstChain {
    pub(super) groups: Groups,
    /// The names of the cluster's chains. They start in any order, but all nodes must choose alike.
    listed: Vec<String>,
    /// Opened once there is a chain.
    rows: Arc<OnceCell<Keyspace>>,
}

impl FirstChain {
    pub(super) fn new(groups: &Groups, listed: Vec<String>) -> Self {
        Self { groups: groups.clone(), listed, rows: Arc::default() }
    }

    /// Returns the chain that the node has noted. If that is gone, notes the oldest.
    pub(super) async fn get(&self) -> anyhow::Result<Option<GroupEntry>> {
        let mut all = chains(&self.groups).await;
        if all.is_empty() {
            return Ok(None);
        }
        let store = self.groups.node().store();
        let rows = self.rows.get_or_try_init(|| async { store.keyspace(KEYSPACE) }).await?;
        if let Some(id) = rows.get(FIRST.as_bytes())?
            && let Some(noted) = all.iter().find(|entry| id[..] == *entry.id().as_bytes())
        {
            return Ok(Some(noted.clone()));
        }
        all.retain(|entry| !self.listed.iter().skip(1).any(|name| name == entry.name()));
        let oldest = all.into_iter().min_by_key(|entry| entry.genesis().map(|first| first.time));
        if let Some(oldest) = &oldest {
            let mut batch = Batch::new();
            batch.put(rows, FIRST, oldest.id().as_bytes());
            // A full disk must not stop reads. The next request tries again.
            let _ = store.commit(batch, Durability::Synced).await;
        }
        Ok(oldest)
    }

    /// Notes the first chain when it starts, also if no client asks for it before the second.
    pub(super) async fn note(self, stop: impl Future<Output = ()>) {
        let noted = async {
            while matches!(self.get().await, Ok(None)) {
                tokio::time::sleep(POLL_INTERVAL).await;
            }
        };
        tokio::select! {
            () = noted => {}
            () = stop => {}
        }
    }

    /// Returns a chain's path at the listener.
    pub(super) async fn path_of(&self, entry: &GroupEntry) -> String {
        if self.get().await.ok().flatten().is_some_and(|first| first.id() == entry.id()) {
            return String::new();
        }
        let name = entry.name();
        let is_plain = name.chars().all(|c| c.is_ascii_alphanumeric() || "_-".contains(c));
        if is_plain { format!("/{name}") } else { format!("/{}", entry.id()) }
    }
}
