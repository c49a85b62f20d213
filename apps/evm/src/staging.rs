//! The founder's side of an import: the parts wait on its disk until the chain has them all.

use std::{error::Error, time::Duration};

use aether_consensus::{Group, OpenError};
use aether_store::{Batch, Durability, Keyspace, Store};
use alloy_primitives::{B256, Bytes, keccak256};

use crate::{
    import,
    machine::{Command, Machine},
};

/// The pause after a part was not confirmed.
const RETRY: Duration = Duration::from_secs(1);

/// The parts of one chain, each under its hash.
pub(crate) struct Staged {
    store: Store,
    keyspace: Keyspace,
    prefix: B256,
}

impl Staged {
    /// Opens the parts that begin with `first`. The chain has a name before it has an id.
    pub(crate) fn open(store: &Store, name: &str, first: B256) -> Result<Self, OpenError> {
        let prefix = keccak256([first.as_slice(), name.as_bytes()].concat());
        Ok(Self { store: store.clone(), keyspace: store.keyspace("evm-imports")?, prefix })
    }

    fn key(&self, part: B256) -> Vec<u8> {
        [self.prefix.0, part.0].concat()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.keyspace.prefix(self.prefix.as_slice()).next().is_none()
    }

    pub(crate) async fn add(&self, parts: &[Bytes]) -> Result<(), OpenError> {
        for some in parts.chunks(64) {
            let mut batch = Batch::new();
            for part in some {
                batch.put(&self.keyspace, self.key(keccak256(part)), part);
            }
            self.store.commit(batch, Durability::Synced).await?;
        }
        Ok(())
    }

    pub(crate) async fn remove(&self) -> Result<(), OpenError> {
        let mut batch = Batch::new();
        for row in self.keyspace.prefix(self.prefix.as_slice()) {
            batch.remove(&self.keyspace, row?.0.to_vec());
        }
        Ok(self.store.commit(batch, Durability::Buffered).await?)
    }

    /// Submits the parts that the chain lacks, and then removes all.
    pub(crate) async fn feed(self, group: Group<Machine>) {
        while !self.is_empty() {
            if let Err(error) = self.step(&group).await {
                if !group.progress().await.is_ok_and(|progress| progress.halt.is_none()) {
                    return;
                }
                tracing::warn!(%error, "failed to import a part of the genesis file: will retry");
                tokio::time::sleep(RETRY).await;
            }
        }
    }

    async fn step(&self, group: &Group<Machine>) -> Result<(), Box<dyn Error + Send + Sync>> {
        let wanted = group.query_local(|machine, rows| import::wanted(&machine.vm.config, rows));
        let Some(hash) = wanted.await? else {
            tracing::info!(group = %group.id(), "imported the genesis file");
            return Ok(self.remove().await?);
        };
        let part = self.keyspace.get(&self.key(hash))?;
        let part = part.ok_or("this node has lost the part: found the chain again")?;
        Ok(group.submit(&Command::Import(Bytes::copy_from_slice(&part))).await?.reply?)
    }
}
