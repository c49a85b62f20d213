//! What a repair loses: the replicas that the new store lacks, or has only a part of.
//!
//! With `-o json`, copies are listed in `incomplete` and `dropped`, each with its `kind`, `name`
//! and `advice`. The names come from `replicas.json`, which a node updates every second and when it
//! stops. The `extent` of an incomplete copy says what it loses, and `mended` lists the mended
//! files.
//!
//! If the engine had already moved writes after a damaged one into its tables, those rows can't go
//! back in time. They count as damaged rows.

use aether_consensus::{Membership, RepairedGroup, raft};
use aether_core::PublicKey;
use aether_crdt::Repaired;
use aether_node_api::replication::kind::Kind;
use aether_node_frame::{feature::Stored, replication::Subject, terminal::output};
use aether_store::{DamagedStore, Store};
use serde::Serialize;

/// A replica that was damaged.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub(super) struct Loss {
    /// `None` if the record that holds the replica's name is unreadable, or if another program
    /// created the replica.
    kind: Option<String>,
    /// The kind, as it is written in messages.
    #[serde(skip)]
    pub(super) noun: String,
    pub(super) name: Option<String>,
    /// What an incomplete replica lacks, as the rest of a sentence about it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) extent: Option<String>,
    pub(super) advice: String,
}

#[derive(Default, Serialize)]
pub(super) struct Losses {
    /// The replicas that were omitted entirely from the new store.
    pub(super) dropped: Vec<Loss>,
    /// The replicas that were kept, but lack writes, or may.
    pub(super) incomplete: Vec<Loss>,
    /// The part of the inventory that the new store has.
    #[serde(skip)]
    pub(super) kept: Vec<Stored>,
}

/// A store that was rebuilt from a damaged one.
pub(super) struct Rebuilt<'a> {
    pub(super) damaged: &'a DamagedStore,
    pub(super) new: &'a Store,
    pub(super) listed: &'a [Membership],
    pub(super) groups: &'a [RepairedGroup],
    pub(super) spaces: &'a [Repaired],
    /// Whether the list of groups has lost records.
    pub(super) is_list_cut: bool,
    /// The node's key.
    pub(super) me: PublicKey,
    pub(super) raft_kinds: &'a [&'static Kind],
    pub(super) raft: raft::Repaired,
}

impl Rebuilt<'_> {
    /// Compares the new store with the damaged one, and with what the node stored when it last ran.
    pub(super) fn losses(&self, inventory: &[Stored]) -> Losses {
        let kept_raft = self.raft_replicas(self.new);
        let recorded =
            self.damaged.store().map(|store| self.raft_replicas(store)).unwrap_or_default();
        let mut losses = Losses::default();
        for stored in inventory {
            let raft_kind = self.raft_kinds.iter().find(|kind| kind.id.as_str() == stored.kind);
            let dropped = if let Some(kind) = raft_kind {
                let loss = raft_loss(kind, &stored.name);
                (!kept_raft.contains(&loss)).then_some(loss)
            } else if let Some(id) = &stored.id {
                let is_kept = self.spaces.iter().any(|kept| kept.space.to_string() == *id);
                (!is_kept).then(|| loss(stored, JOIN_AGAIN))
            } else {
                let is_kept = self.listed.iter().any(|kept| kept.name() == stored.name);
                (!is_kept).then(|| loss(stored, JOIN_AGAIN))
            };
            match dropped {
                Some(loss) => losses.dropped.push(loss),
                None => losses.kept.push(stored.clone()),
            }
        }
        self.add_groups(inventory, &mut losses);
        for kept in &kept_raft {
            let groups = |all: &[Loss]| all.iter().filter(|other| *other == kept).count();
            let is_cut =
                self.raft != raft::Repaired::Whole || groups(&kept_raft) < groups(&recorded);
            let is_named = |named: &Loss| named.kind == kept.kind && named.name == kept.name;
            if is_cut && !losses.incomplete.iter().any(is_named) {
                let extent = Some(self.raft_extent(kept));
                let advice = catch_up(&self.raft_recovery(kept));
                losses.incomplete.push(Loss { extent, advice, ..kept.clone() });
            }
        }
        // The damaged store may know more: the inventory may be missing.
        let later = self.damaged.with_later_writes().map(|store| self.raft_replicas(store));
        let later = later.into_iter().flatten().filter(|loss| loss.name.is_some());
        for loss in recorded.into_iter().chain(later).filter(|loss| !kept_raft.contains(loss)) {
            if loss.name.is_none() || !losses.dropped.contains(&loss) {
                losses.dropped.push(loss);
            }
        }
        losses
    }

    /// Adds the groups that lack blocks, and those that have rows but are named nowhere.
    fn add_groups(&self, inventory: &[Stored], losses: &mut Losses) {
        let is_group = |stored: &&Stored| {
            stored.id.is_none()
                && self.raft_kinds.iter().all(|kind| kind.id.as_str() != stored.kind)
        };
        let named = |name: &str, advice: &str| {
            let stored = inventory.iter().filter(is_group).find(|stored| stored.name == name);
            let kind = stored.map_or("group", |stored| stored.kind.as_str());
            described(kind, name, advice)
        };
        for group in self.groups {
            let listed = self.listed.iter().find(|listed| listed.id() == *group.id.as_hash());
            let Some(name) = listed.map(Membership::name) else {
                if inventory.is_empty() && self.is_list_cut {
                    losses.dropped.push(named(&group.id.to_string(), JOIN_AGAIN));
                }
                continue;
            };
            if let Some((extent, advice)) = group_loss(group, name) {
                losses.incomplete.push(Loss { extent: Some(extent), ..named(name, &advice) });
            }
        }
    }

    /// Says how much of its log a Raft replica has lost.
    fn raft_extent(&self, replica: &Loss) -> String {
        let applied = |store: &Store| -> u64 {
            let groups = raft::salvage_applied(store).into_iter();
            let own = groups.filter(|(name, _)| self.raft_replica(Some(name.clone())) == *replica);
            own.map(|(_, applied)| applied).sum()
        };
        let kept = applied(self.new);
        match self.damaged.with_later_writes().map_or(0, applied).saturating_sub(kept) {
            0 => format!("keeps {kept} entries of its log, and loses any that came after them"),
            lost => {
                format!("keeps {kept} entries of its log, and loses at least {lost} later ones")
            }
        }
    }

    /// Returns the command that recovers a Raft replica.
    fn raft_recovery(&self, replica: &Loss) -> String {
        let mut kinds = self.raft_kinds.iter();
        let kind = kinds.find(|kind| Some(kind.id.as_str()) == replica.kind.as_deref());
        match (kind, &replica.name) {
            (Some(kind), Some(name)) => Subject { kind, name, me: self.me }.command("recover", ""),
            _ => "its recovery".to_owned(),
        }
    }

    /// Describes each Raft group of a store as if it were dropped. A sharded map has many groups.
    fn raft_replicas(&self, store: &Store) -> Vec<Loss> {
        raft::salvage_names(store).into_iter().map(|group| self.raft_replica(group)).collect()
    }

    fn raft_replica(&self, group: Option<String>) -> Loss {
        let mut kinds = self.raft_kinds.iter();
        match kinds.find_map(|kind| Some((kind, kind.namespace?.owner(group.as_ref()?)?))) {
            Some((kind, name)) => raft_loss(kind, name),
            None => Loss {
                kind: None,
                noun: "Raft group".to_owned(),
                name: group,
                extent: None,
                advice: "join it again, or restore a backup".to_owned(),
            },
        }
    }
}

const JOIN_AGAIN: &str = "join it again with its ticket";

/// Says what a group lacks, if anything, and what to do about it.
fn group_loss(group: &RepairedGroup, name: &str) -> Option<(String, String)> {
    let RepairedGroup { kept, reached, may_lack_more, pruned, .. } = *group;
    let name = output::quote(name);
    let Some(kept) = kept else {
        let advice =
            format!("start the node and run `aether group resync {name}`, or restore a backup");
        return Some(("loses its state, and lacks the blocks to rebuild it".to_owned(), advice));
    };
    let lost = match (kept < reached, may_lack_more) {
        (true, false) => format!("the final blocks {} to {reached}", kept + 1),
        (true, true) => format!("the final blocks {} to {reached}, and any later ones", kept + 1),
        (false, true) => "any later ones".to_owned(),
        (false, false) if pruned == 0 => return None,
        (false, false) => {
            let extent = format!("keeps its whole state, but loses the old blocks up to {pruned}");
            return Some((extent, "ask another member for proofs of them".to_owned()));
        }
    };
    let extent = format!("keeps its state as of block {kept}, and loses {lost}");
    let force = if kept < reached { " --force" } else { "" };
    Some((extent, catch_up(&format!("`aether group recover {name}{force}`"))))
}

fn catch_up(recovery: &str) -> String {
    format!(
        "start the node, which fetches them from other members; if it stays unavailable for lack \
         of members, restore a backup, or accept the loss with {recovery}"
    )
}

fn loss(stored: &Stored, advice: &str) -> Loss {
    described(&stored.kind, &stored.name, advice)
}

fn described(kind: &str, name: &str, advice: &str) -> Loss {
    Loss {
        kind: Some(kind.to_owned()),
        noun: kind.to_owned(),
        name: Some(name.to_owned()),
        extent: None,
        advice: advice.to_owned(),
    }
}

fn raft_loss(kind: &Kind, name: &str) -> Loss {
    Loss {
        kind: Some(kind.id.as_str().to_owned()),
        noun: kind.to_string(),
        name: Some(name.to_owned()),
        extent: None,
        advice: format!("join it again with `{0} join`, or run `{0} restore`", kind.command),
    }
}
