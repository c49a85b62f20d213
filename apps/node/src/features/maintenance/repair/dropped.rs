//! The replicas that a repair drops: those that the node had, and the new store lacks.

use aether_consensus::{Memberships, raft};
use aether_core::PublicKey;
use aether_store::{DamagedStore, Store};
use serde::Serialize;

use crate::{
    features::maintenance::inventory::Entry,
    replication::{Kind, ReplicationKind},
};

/// A replica that was omitted from the new store.
#[derive(Debug, PartialEq, Serialize)]
pub(super) struct Dropped {
    /// `None` if the record that holds the replica's name is unreadable, or if another program
    /// created the replica.
    pub(super) kind: Option<ReplicationKind>,
    pub(super) name: Option<String>,
    pub(super) advice: String,
}

/// Returns the dropped replicas. `inventory` lists those that the node had when it last ran.
pub(super) fn find(
    damaged: &DamagedStore,
    new: &Store,
    me: PublicKey,
    inventory: &[Entry],
    raft_kinds: &[&Kind],
) -> Vec<Dropped> {
    let kept_raft = raft_replicas(new, raft_kinds);
    // Without the engine, a group keeps its record and its votes, but loses its blocks and state.
    let kept_groups = damaged.store().and_then(|_| Memberships::read(new, me).ok());
    let mut all = Vec::new();
    for Entry { kind, name } in inventory {
        match raft_kinds.iter().find(|known| known.id == *kind) {
            Some(kind) => all.push(raft_replica(kind, name)),
            None if kept_groups.iter().flatten().any(|kept| kept.name() == name) => {}
            None => all.push(Dropped {
                kind: Some(*kind),
                name: Some(name.clone()),
                advice: "if `aether status` no longer lists it, join it again with its ticket"
                    .to_owned(),
            }),
        }
    }
    let recorded = damaged.store().map(|store| raft_replicas(store, raft_kinds));
    for replica in recorded.into_iter().flatten() {
        if replica.name.is_none() || !all.contains(&replica) {
            all.push(replica);
        }
    }
    all.retain(|replica| !kept_raft.contains(replica));
    all
}

/// Describes each Raft group of a store as if it were dropped. A sharded map has many groups.
fn raft_replicas(store: &Store, kinds: &[&Kind]) -> Vec<Dropped> {
    let describe = |group: Option<String>| {
        let owner =
            kinds.iter().find_map(|kind| Some((kind, kind.namespace?.owner(group.as_ref()?)?)));
        match owner {
            Some((kind, name)) => raft_replica(kind, name),
            None => {
                let advice = "join it again, or restore a backup".to_owned();
                Dropped { kind: None, name: group, advice }
            }
        }
    };
    raft::salvage_names(store).into_iter().map(describe).collect()
}

fn raft_replica(kind: &Kind, name: &str) -> Dropped {
    let advice = format!("join it again with `{0} join`, or run `{0} restore`", kind.command);
    Dropped { kind: Some(kind.id), name: Some(name.to_owned()), advice }
}
