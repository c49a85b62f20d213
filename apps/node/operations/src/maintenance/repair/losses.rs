//! The replicas that a repair drops: those that the node had, and the new store lacks.

use aether_consensus::{Membership, Memberships, raft};
use aether_core::PublicKey;
use aether_crdt::Repaired;
use aether_node_api::replication::kind::Kind;
use aether_node_frame::{feature::Stored, replication::Subject, terminal::output};
use aether_store::{CopyStats, DamagedStore, Store};
use serde::Serialize;

/// The keyspaces of groups and ledgers, whose keys start with the group's id.
const GROUP_KEYSPACES: [&str; 2] = ["groups", "group-blocks"];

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
    pub(super) raft_kinds: &'a [&'static Kind],
    pub(super) raft: raft::Repaired,
}

impl Rebuilt<'_> {
    /// Compares the new store with the damaged one, and with what the node stored when it last ran.
    pub(super) fn losses(&self, inventory: &[Stored]) -> Losses {
        let kept_raft = self.raft_replicas(self.new);
        let kept_groups = Memberships::read(self.new, self.me).unwrap_or_default();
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
            } else if let Some(kept) = kept_groups.iter().find(|kept| kept.name() == stored.name) {
                let advice =
                    catch_up(&format!("`aether group recover {}`", output::quote(&stored.name)));
                losses.incomplete.extend(self.is_cut(kept).then(|| loss(stored, &advice)));
                None
            } else {
                Some(loss(stored, JOIN_AGAIN))
            };
            match dropped {
                Some(loss) => losses.dropped.push(loss),
                None => losses.kept.push(stored.clone()),
            }
        }
        for kept in &kept_raft {
            let groups = |all: &[Loss]| all.iter().filter(|other| *other == kept).count();
            let is_cut =
                self.raft != raft::Repaired::Whole || groups(&kept_raft) < groups(&recorded);
            let loss = Loss { advice: catch_up(&self.raft_recovery(kept)), ..kept.clone() };
            if is_cut && !losses.incomplete.contains(&loss) {
                losses.incomplete.push(loss);
            }
        }
        // The damaged store may know more: an earlier release kept no inventory.
        for loss in recorded.into_iter().filter(|loss| !kept_raft.contains(loss)) {
            if loss.name.is_none() || !losses.dropped.contains(&loss) {
                losses.dropped.push(loss);
            }
        }
        losses
    }

    /// Whether a group may have lost votes, blocks or rows.
    fn is_cut(&self, group: &Membership) -> bool {
        let id = group.id();
        let votes = format!("group-{:.32}", id.to_string());
        let is_own = |name: &str| {
            name == votes
                || (GROUP_KEYSPACES.contains(&name)
                    && !self.damaged.is_whole(self.new, name, id.as_bytes()))
        };
        self.damaged.journals() > 0
            || self.damaged.store().is_none()
            || self.rows.iter().any(|stats| stats.lost > 0 && is_own(&stats.name))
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

fn catch_up(recovery: &str) -> String {
    format!(
        "start the node, which takes them from its logs or from other members; if it stays \
         unavailable for lack of members, accept the loss with {recovery}"
    )
}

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
