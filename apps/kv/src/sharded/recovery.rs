//! Recovery after the directory or some shards have permanently lost their majority.
//!
//! The directory group is recovered on the node that runs the recovery. For each lost shard, the
//! table then records the node with the best copy, and that node's agent recreates the shard's
//! group.

use std::{collections::BTreeSet, sync::Arc};

use aether_consensus::raft::{OpenError, Opening};
use aether_core::PublicKey;
use aether_mesh::{PeerId, identity::peer_id};

use super::{handle::ShardedMap, health::Health, table::Table};
use crate::error::Error;

/// A plan for recovering a map, returned by [`Health::recovery`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Recovery {
    /// Whether the directory group has lost its majority. The map then gets a new ticket, and all
    /// other nodes must rejoin with that ticket.
    pub needs_new_ticket: bool,
    /// The shards that are recovered from a surviving copy, each with the node that has the copy.
    pub recovered: Vec<(usize, PeerId)>,
    /// The shards without a copy on any reachable node. They are recreated empty.
    pub emptied: Vec<usize>,
    /// The nodes that have a running copy of any recovered shard.
    survivors: BTreeSet<PeerId>,
    /// The table that this plan is based on.
    table: Arc<Table>,
}

/// An error recovering a map.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum RecoverError {
    /// The directory can't be recovered. The map is closed, and must be opened again.
    #[error(transparent)]
    Open(#[from] OpenError),
    /// The table can't be changed. The map is closed; open it, and recover it again.
    #[error(transparent)]
    Table(#[from] Error),
}

impl Recovery {
    /// Whether every group has a majority, so that there is nothing to recover.
    pub fn is_empty(&self) -> bool {
        !self.needs_new_ticket && self.recovered.is_empty() && self.emptied.is_empty()
    }

    /// Applies the plan to the table, skipping shards whose group was recreated in the meantime.
    fn enter(&self, table: &mut Table, me: PeerId) {
        let is_unchanged =
            |table: &Table, n: usize| table.shards[n].ticket == self.table.shards[n].ticket;
        for (number, from) in &self.recovered {
            if is_unchanged(table, *number) {
                table.recover(*number, *from, &self.survivors);
            }
        }
        for number in &self.emptied {
            if is_unchanged(table, *number) {
                table.start_empty(*number, me);
            }
        }
    }
}

impl Health {
    /// Plans a recovery on this node, assuming that all unreachable nodes are permanently lost.
    pub fn recovery(&self, me: &PublicKey) -> Recovery {
        let needs_new_ticket = !self.directory.has_majority();
        let table = Arc::clone(&self.table);
        let mut recovery = Recovery { needs_new_ticket, table, ..Recovery::default() };
        for (number, (shard, group)) in self.table.shards.iter().zip(&self.shards).enumerate() {
            let Some(group) = group.as_ref().filter(|group| !group.has_majority()) else {
                continue;
            };
            let mut holders = group.copies.keys().chain(&group.successor).map(peer_id);
            let is_under_way = holders.any(|node| Some(node) == shard.recovering);
            if is_under_way {
                continue;
            }
            match group.best_copy(me) {
                Some(node) => recovery.recovered.push((number, peer_id(&node))),
                None => recovery.emptied.push(number),
            }
            let running = group.members.iter().filter(|member| member.state.is_up());
            recovery.survivors.extend(running.map(|member| peer_id(&member.id.node)));
        }
        recovery
    }
}

impl ShardedMap {
    /// Carries out a [`Recovery`], and returns the handle to use from then on. Returns as soon as
    /// the plan is recorded in the table. Each shard becomes available once the node that has its
    /// copy has joined. If the call is interrupted, make a new recovery plan and call this again.
    ///
    /// **Acknowledged writes that had not reached the surviving copies are lost.** The revisions of
    /// the recovered shards jump ahead and their history is compacted, so watches must start over.
    ///
    /// # Errors
    /// Storage fails, or the directory has lost its majority meanwhile.
    pub async fn recover(self, recovery: &Recovery) -> Result<Self, RecoverError> {
        let node = self.router().node.clone();
        let options = self.router().options;
        let map = if recovery.needs_new_ticket {
            let name = self.router().directory.group.name().to_owned();
            self.shutdown().await;
            let group = Self::open_directory(&node, Opening::Recover(&name), options).await?;
            Self::start(&node, group, options).await?
        } else {
            self
        };
        let enter = |table: &mut Table| {
            recovery.enter(table, node.id());
            Ok(())
        };
        if let Err(error) = map.router().directory.update(enter).await {
            map.shutdown().await;
            return Err(error.into());
        }
        Ok(map)
    }
}
