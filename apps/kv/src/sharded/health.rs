//! The health of a sharded map: the table compared with the state that its groups report.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, PoisonError},
};

use aether_consensus::{
    SubmitError,
    raft::{self, MemberState},
};
use aether_mesh::{
    PeerId,
    identity::{peer_id, public_key},
};
use futures::future::{select_ok, try_join_all};

use super::{
    handle::ShardedMap,
    replica::{Poll, Request},
    table::{Shard, Table},
};
use crate::error::Error;

/// A snapshot of a sharded map's health, as reported by its nodes.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Health {
    /// This node's copy of the table.
    pub table: Arc<Table>,
    /// The health of the directory, the group that stores the table and has all nodes as members.
    pub directory: raft::Health,
    /// The health of each shard's group, by shard number. `None` if the group doesn't exist yet.
    pub shards: Vec<Option<raft::Health>>,
}

impl Health {
    /// Returns the health of the directory and of every shard group that exists.
    pub fn groups(&self) -> impl Iterator<Item = &raft::Health> {
        [&self.directory].into_iter().chain(self.shards.iter().flatten())
    }

    /// Whether every key can be read and written, and the table can be updated.
    pub fn is_available(&self) -> bool {
        let is_covered = |shard: &Shard| shard.ticket.is_some() || shard.is_splitting;
        self.table.shards.iter().all(is_covered) && self.groups().all(raft::Health::is_available)
    }

    /// Returns how many more node failures every group can tolerate without losing its majority,
    /// whichever nodes fail.
    pub fn spare(&self) -> usize {
        self.groups().map(raft::Health::spare).min().unwrap_or(0)
    }

    /// Returns the state of a node in the directory, which says whether it is up and in the map.
    pub fn state_of(&self, node: &PeerId) -> MemberState {
        let selves = self.directory.members.iter().filter(|m| peer_id(&m.id.node) == *node);
        let states = selves.map(|member| member.state);
        states.max_by_key(|state| state.is_up()).unwrap_or(MemberState::Down)
    }

    /// Returns the number of shards assigned to a node that the node hasn't fetched yet.
    pub fn missing(&self, node: &PeerId) -> usize {
        let has = |group: &raft::Health| public_key(node).is_some_and(|key| group.has_joined(&key));
        let shards = self.table.shards.iter().zip(&self.shards);
        shards
            .filter(|(shard, group)| shard.wants(node) && !group.as_ref().is_some_and(has))
            .count()
    }

    /// Returns the shards that have no copy on any reachable node.
    pub fn without_copy(&self) -> Vec<usize> {
        let is_lost = |group: &raft::Health| group.copies.is_empty() && group.successor.is_none();
        let shards = self.shards.iter().enumerate();
        shards.filter(|(_, group)| group.as_ref().is_some_and(is_lost)).map(|(n, _)| n).collect()
    }

    /// Whether the table's nodes match the directory's members.
    fn is_table_current(&self) -> bool {
        let members = self.directory.members.iter().map(|member| peer_id(&member.id.node));
        self.table.epoch > 0 && members.collect::<BTreeSet<_>>() == self.table.nodes
    }

    /// Whether a node has finished joining: it has caught up with the table and with each of its
    /// shards, and no shard is being moved to a node that is up.
    pub fn has_joined(&self, node: &PeerId) -> bool {
        let is_at_rest = |shard: &Shard| {
            let is_absent = |node: &PeerId| !self.state_of(node).is_up();
            let splitters = shard.replicas.iter().filter(|_| shard.is_splitting);
            let mut needed = shard.joining.iter().chain(&shard.recovering).chain(splitters);
            // After a recovery, a shard's move can't finish while its other nodes are down.
            let is_led =
                |shard: &Shard| !shard.replicas.iter().chain(&shard.leaving).any(is_absent);
            shard.is_settled() || needed.any(is_absent) || !is_led(shard)
        };
        self.is_table_current()
            && self.table.next_move().is_none()
            && self.table.shards.iter().all(is_at_rest)
            && public_key(node).is_some_and(|key| self.directory.has_joined(&key))
            && self.missing(node) == 0
    }

    /// Whether no change is in progress and every reachable node has finished joining.
    pub fn is_settled(&self) -> bool {
        let is_done = |node| self.state_of(node) == MemberState::Down || self.has_joined(node);
        self.is_table_current() && self.table.is_settled() && self.table.nodes.iter().all(is_done)
    }

    /// Whether the map would stay available and lose no data if `node` stopped or lost its disk
    /// now. Always false while shards are moving or splitting.
    pub fn may_stop(&self, node: &PeerId) -> bool {
        let Some(key) = public_key(node) else { return true };
        self.is_table_current()
            && self.table.is_settled()
            && self.is_available()
            && self.groups().all(|group| group.may_stop(&key))
    }
}

impl ShardedMap {
    /// Queries every node for the state of its replicas. Needs no majority, and works after the map
    /// has stopped on this node. An unresponsive node delays the result by two seconds.
    ///
    /// # Errors
    /// The node has stopped, or was drained.
    pub async fn health(&self) -> Result<Health, Error> {
        let router = self.router();
        let table = router.directory.last_table()?;
        let founded: Vec<_> = table.shards.iter().map(Shard::parsed_ticket).collect();
        let directory = self.ticket().await.map_err(|_| SubmitError::Closed)?;
        let tickets: Vec<_> = founded.iter().flatten().cloned().chain([directory]).collect();
        let holders = table
            .shards
            .iter()
            .flat_map(|shard| shard.replicas.iter().chain(&shard.joining).chain(&shard.leaving));
        let peers = table.nodes.iter().chain(holders).filter_map(public_key).collect();
        let groups = raft::survey(&router.node, &tickets, &peers).await;
        let mut groups = groups.map_err(|_| SubmitError::Closed)?.into_iter();
        let shards = founded.iter().map(|ticket| ticket.as_ref().and_then(|_| groups.next()));
        let shards = shards.collect();
        Ok(Health { table, shards, directory: groups.next().unwrap_or_default() })
    }

    /// Returns the reasons for which shards have stopped on this node. Contacts no peers.
    pub fn shard_failures(&self) -> Vec<SubmitError> {
        let replicas = self.router().replicas.read().unwrap_or_else(PoisonError::into_inner);
        replicas.values().filter_map(|replica| replica.group.status().err()).collect()
    }

    /// Checks that this node is [ready](raft::RaftGroup::ready) in the directory, and in every
    /// shard that lists it as a replica.
    ///
    /// # Errors
    /// The node is not ready.
    pub async fn ready(&self) -> Result<(), Error> {
        let router = self.router();
        router.directory.group.ready().await?;
        let table = self.table()?;
        let mut checks = Vec::new();
        for (number, shard) in table.shards.iter().enumerate() {
            if shard.replicas.contains(&router.node.id()) {
                let replica = router.replica(number).ok_or(SubmitError::Expired)?;
                checks.push(async move { replica.group.ready().await });
            }
        }
        Ok(try_join_all(checks).await.map(drop)?)
    }

    /// Checks that the shards which this node lacks have a ready replica that it can reach. Shards
    /// on the same nodes fail together, so only one of them is asked.
    ///
    /// # Errors
    /// Some keys can't be used through this node.
    pub async fn check_remote_shards(&self) -> Result<(), Error> {
        let router = self.router();
        let mut by_holders = BTreeMap::new();
        for (number, shard) in self.table()?.shards.iter().enumerate() {
            if !shard.is_splitting && !shard.replicas.contains(&router.node.id()) {
                by_holders.insert(&(&shard.replicas | &shard.leaving) | &shard.joining, number);
            }
        }
        let request = Request::Poll(Poll { needs_ready: true, ..Poll::default() });
        let mut checks = Vec::new();
        for (holders, number) in by_holders {
            if holders.is_empty() {
                return Err(SubmitError::Expired.into());
            }
            let ask = |node: PeerId| Box::pin(router.attempt(node, number, &request));
            checks.push(select_ok(holders.into_iter().map(ask)));
        }
        try_join_all(checks).await?;
        Ok(())
    }
}
