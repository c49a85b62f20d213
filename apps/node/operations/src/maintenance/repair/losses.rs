//! The replicas that a repair drops: those that the node had, and the new store lacks.

use aether_consensus::{Memberships, raft};
use aether_core::PublicKey;
use aether_crdt::Repaired;
use aether_node_api::replication::kind::Kind;
use aether_node_frame::feature::Stored;
use aether_store::{CopyStats, DamagedStore, Store};
use serde::Serialize;

/// The prefix of the keyspaces and logs of groups and ledgers.
const GROUP_PREFIX: &str = "group";

/// A replica that was damaged.
#[derive(Debug, PartialEq, Serialize)]
pub(super) struct Loss {
    /// `None` if the record that holds the replica's name is unreadable, or if another program
    /// created the replica.
    kind: Option<String>,
    /// The kind, as it is written in messages.
    #[serde(skip)]
    pub(super) noun: String,
    pub(super) name: Option<String>,
    pub(super) advice: String,
}

#[derive(Default, Serialize)]
pub(super) struct Losses {
    /// The replicas that were omitted entirely from the new store.
    pub(super) dropped: Vec<Loss>,
    /// The replicas that were kept, but may lack their latest writes.
    pub(super) incomplete: Vec<Loss>,
    /// The part of the inventory that the new store has.
    #[serde(skip)]
    pub(super) kept: Vec<Stored>,
}

/// A store that was rebuilt from a damaged one.
pub(super) struct Rebuilt<'a> {
    pub(super) damaged: &'a DamagedStore,
    pub(super) new: &'a Store,
    pub(super) rows: &'a [CopyStats],
    pub(super) spaces: &'a [Repaired],
    /// The node's key.
    pub(super) me: PublicKey,
    pub(super) raft_kinds: &'a [&'a Kind],
}

impl Rebuilt<'_> {
    /// Compares the new store with the damaged one, and with what the node stored when it last ran.
    pub(super) fn losses(&self, inventory: &[Stored]) -> Losses {
        let kept_raft = self.raft_replicas(self.new);
        let kept_groups = Memberships::read(self.new, self.me).unwrap_or_default();
        let mut losses = Losses::default();
        for stored in inventory {
            let raft_kind = self.raft_kinds.iter().find(|kind| kind.id.as_str() == stored.kind);
            let dropped = if let Some(kind) = raft_kind {
                let loss = raft_loss(kind, &stored.name);
                if kept_raft.contains(&loss) {
                    let incomplete = Loss { advice: CATCH_UP.to_owned(), ..loss };
                    losses.incomplete.extend(self.has_cut_journal().then_some(incomplete));
                    None
                } else {
                    Some(loss)
                }
            } else if let Some(id) = &stored.id {
                let is_kept = self.spaces.iter().any(|kept| kept.space.to_string() == *id);
                (!is_kept).then(|| loss(stored, JOIN_AGAIN))
            } else if kept_groups.iter().any(|kept| kept.name() == stored.name) {
                let advice = format!("{CATCH_UP}; {FOUND_ANEW}");
                losses.incomplete.extend(self.has_cut_groups().then(|| loss(stored, &advice)));
                None
            } else {
                Some(loss(stored, JOIN_AGAIN))
            };
            match dropped {
                Some(loss) => losses.dropped.push(loss),
                None => losses.kept.push(stored.clone()),
            }
        }
        // The damaged store may know more: an earlier release kept no inventory.
        let recorded = self.damaged.store().map(|store| self.raft_replicas(store));
        for loss in recorded.into_iter().flatten().filter(|loss| !kept_raft.contains(loss)) {
            if loss.name.is_none() || !losses.dropped.contains(&loss) {
                losses.dropped.push(loss);
            }
        }
        losses
    }

    /// Whether rows of groups may be lost. Nothing tells whose they were.
    fn has_cut_groups(&self) -> bool {
        let is_cut = |stats: &CopyStats| stats.name.starts_with(GROUP_PREFIX) && stats.lost > 0;
        self.has_cut_journal() || self.rows.iter().any(is_cut)
    }

    /// Whether the end of a journal was discarded, by the repair or silently by the engine.
    fn has_cut_journal(&self) -> bool {
        self.damaged.journals() > 0 || self.damaged.store().is_none_or(|store| store.trimmed() > 0)
    }

    /// Describes each Raft group of a store as if it were dropped. A sharded map has many groups.
    fn raft_replicas(&self, store: &Store) -> Vec<Loss> {
        let describe = |group: Option<String>| {
            let mut kinds = self.raft_kinds.iter();
            match kinds.find_map(|kind| Some((kind, kind.namespace?.owner(group.as_ref()?)?))) {
                Some((kind, name)) => raft_loss(kind, name),
                None => Loss {
                    kind: None,
                    noun: "Raft group".to_owned(),
                    name: group,
                    advice: "join it again, or restore a backup".to_owned(),
                },
            }
        };
        raft::salvage_names(store).into_iter().map(describe).collect()
    }
}

const JOIN_AGAIN: &str = "join it again with its ticket";

const CATCH_UP: &str = "it fetches them from other members, if there are any";

const FOUND_ANEW: &str = "if it stalls instead, found a new one from what is left of its state";

fn loss(Stored { kind, name, .. }: &Stored, advice: &str) -> Loss {
    Loss {
        kind: Some(kind.clone()),
        noun: kind.clone(),
        name: Some(name.clone()),
        advice: advice.to_owned(),
    }
}

fn raft_loss(kind: &Kind, name: &str) -> Loss {
    Loss {
        kind: Some(kind.id.as_str().to_owned()),
        noun: kind.to_string(),
        name: Some(name.to_owned()),
        advice: format!("join it again with `{0} join`, or run `{0} restore`", kind.command),
    }
}
