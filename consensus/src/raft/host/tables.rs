//! Work on whole tables in the background: serving, fetching and deleting them.

use std::{collections::BTreeSet, io, time::Duration};

use aether_core::PublicKey;
use tokio::sync::oneshot;

use super::Host;
use crate::{
    env::random_number,
    raft::{
        inquiry::Finding,
        published::Snapshot,
        replica::{Replica, ReplicaRun},
        storage::{Head, Slot, Table},
        ticket::Secret,
        transfer,
    },
};

/// The result of a background task.
#[derive(Debug)]
pub(super) enum Done {
    Fetched {
        slot: Slot,
        run: ReplicaRun,
        table: Table,
        result: io::Result<(u64, Head)>,
    },
    Purged,
    /// The other nodes of the mesh.
    Listed(BTreeSet<PublicKey>),
    Asked {
        peer: PublicKey,
        findings: Vec<((Slot, ReplicaRun), Finding)>,
    },
}

impl Host {
    pub(super) fn serve_snapshot(&self, group: &Secret, reply: oneshot::Sender<Snapshot>) {
        let replica = self.slots.get(group).and_then(|slot| self.replicas.get(slot));
        let snapshot = |it: &Replica| Snapshot::new(&self.io.storage, &it.published.borrow()).ok();
        if let Some(snapshot) = replica.and_then(snapshot) {
            let _ = reply.send(snapshot);
        }
    }

    pub(super) fn fetch(&mut self, slot: Slot, source: PublicKey) {
        let Some(replica) = self.replicas.get(&slot) else { return };
        let (run, group, table) = (replica.run, replica.group.secret, random_number());
        if self.fetching.insert(run) {
            let (node, storage) = (self.node.clone(), self.io.storage.clone());
            self.tasks.spawn(async move {
                let result =
                    Box::pin(transfer::fetch(&node, &storage, (source, group), table)).await;
                if result.is_err() {
                    tokio::time::sleep(Duration::from_secs(1)).await;
                }
                Done::Fetched { slot, run, table, result }
            });
        }
    }

    pub(super) fn on_done(&mut self, done: Done) {
        match done {
            Done::Fetched { slot, run, table, result } => self.on_fetched(slot, run, table, result),
            Done::Purged => {}
            Done::Listed(nodes) => self.on_listed(nodes),
            Done::Asked { peer, findings } => self.on_findings(peer, findings),
        }
    }

    fn on_fetched(
        &mut self,
        slot: Slot,
        run: ReplicaRun,
        table: Table,
        result: io::Result<(u64, Head)>,
    ) {
        let now = self.clock.now();
        self.fetching.remove(&run);
        match (self.replica(slot, run), result) {
            (Some(replica), Ok((term, head))) => replica.on_snapshot(now, term, head),
            (_, result) => {
                tracing::debug!(error = ?result.err(), "failed to fetch a snapshot");
                self.io.discard(table);
            }
        }
    }

    /// Deletes a table in the background. After an error, it is deleted at the next start.
    pub(super) fn purge(&mut self, table: Table) {
        let storage = self.io.storage.clone();
        self.tasks.spawn(async move {
            let mut cursor = Some(Vec::new());
            while let Some(after) = cursor {
                let storage = storage.clone();
                let purged = aether_task::spawn_blocking(move || storage.purge(table, &after));
                cursor = purged.await.ok().and_then(Result::ok).flatten();
            }
            Done::Purged
        });
    }
}
