//! Expelling members of a private space, and the devices that people have lost.
//!
//! An expulsion voids, for good, all of the device's entries that its signer lacks. On a replica
//! that is new or was long offline, that may be the whole space. So unless a user forces it, a node
//! expels a device only right after it has caught up: with a keeper, or without any, with a member.
//!
//! Until it has caught up, a node only signs a *bar*, which keeps other admins from admitting the
//! device because of an older card. Admins sign removals in feeds without content, so that a full
//! keeper takes them. While a removed device is still an admin of a person's own space, that
//! person's devices refuse to write there.

use std::collections::BTreeSet;

use aether_core::PublicKey;
use aether_mesh::identity::peer_id;
use tokio::time::timeout;

use super::{
    calls::PATIENCE,
    error::Result,
    proto::{Card, Planner},
};
use crate::{
    log::proto::{access::Access, space::Role},
    replication::{
        Space, WriteFailed,
        proto::replica::{Amendment, Replica},
    },
};

impl Space {
    /// Catches up with the running members other than `lost`. Returns whether that suffices.
    pub(super) async fn sync_for_expulsion(&self, lost: BTreeSet<PublicKey>) -> Result<bool> {
        let people = self.node_people();
        let me = people.node_key();
        let online = people.online().await?;
        let mut synced = Vec::new();
        let mut tried = BTreeSet::new();
        // What arrives may name further members.
        loop {
            let (mut holders, peers, is_empty) = self
                .inspect(|replica| {
                    (
                        holders(replica.access()),
                        replica.peers().collect::<Vec<_>>(),
                        replica.access().is_empty(),
                    )
                })
                .await?;
            holders.retain(|(key, _)| *key != me && !lost.contains(key));
            let has_keeper = holders.iter().any(|(_, is_keeper)| *is_keeper);
            let running = holders.iter().filter(|(key, is_keeper)| {
                peers.contains(key) || (*is_keeper == has_keeper && online.contains(key))
            });
            let new: Vec<_> =
                running.map(|(key, _)| *key).filter(|key| tried.insert(*key)).collect();
            if new.is_empty() {
                let suffices =
                    |(key, is_keeper): &(_, bool)| *is_keeper == has_keeper && synced.contains(key);
                return Ok(!is_empty && (holders.is_empty() || holders.iter().any(suffices)));
            }
            synced.extend(self.catch_up(&new).await);
        }
    }

    /// Expels a member with its nodes, after fetching what the running members have of them.
    pub(super) async fn expel_member(
        &self,
        member: PublicKey,
    ) -> std::result::Result<(), WriteFailed> {
        let me = self.node().secret_key().public();
        let leaving = self.inspect(move |replica| {
            let rank = replica.own_role().filter(|rank| *rank >= Role::Admin)?;
            let plan = Planner::new(replica.access(), me, rank).expel(member);
            Some(plan.iter().map(Amendment::member).collect())
        });
        if let Ok(Some(leaving)) = leaving.await {
            // Access must end even if nobody answers.
            let _ = timeout(PATIENCE, self.sync_for_expulsion(leaving)).await;
        }
        self.amend(move |planner, _| planner.expel(member)).await
    }

    /// Expels the nodes that these cards call for, as far as this handle may. Returns `false` if
    /// some have to wait until this replica can catch up.
    pub(super) async fn expel_lost(&self, cards: Vec<Card>) -> Result<bool> {
        let me = self.node().secret_key().public();
        let mut lost: BTreeSet<_> = cards.iter().flat_map(Card::lost_devices).collect();
        let due = move |replica: &Replica<_>| match replica.role() {
            Some(rank) if rank >= Role::Admin => {
                Planner::new(replica.access(), me, rank).expulsions(&cards)
            }
            _ => BTreeSet::new(),
        };
        let listed = self.inspect(due.clone()).await?;
        if listed.is_empty() {
            return Ok(true);
        }
        lost.extend(&listed);
        let are_keepers = self
            .inspect(move |replica| listed.iter().all(|key| replica.access().is_keeper(key)))
            .await?;
        let is_safe = !are_keepers && self.sync_for_expulsion(lost).await?;
        let plan = move |_: Planner<'_>, replica: &Replica<_>| {
            let safe =
                due(replica).into_iter().filter(|key| is_safe || replica.access().is_keeper(key));
            safe.map(Amendment::Expel).collect()
        };
        self.amend(plan).await?;
        Ok(is_safe || are_keepers)
    }

    /// Expels a device with the entries that this replica has now. That also repeats an expulsion
    /// that a wrong clock holds back.
    pub(super) async fn expel_now(&self, device: PublicKey) -> Result<()> {
        let plan = move |_: Planner<'_>, replica: &Replica<_>| {
            let access = replica.access();
            let is_repeatable = access.is_expelled(device)
                && access.highest_grant(device).is_some()
                && access.pending(&device).is_empty();
            Vec::from_iter(
                (access.has_grant(&device) || is_repeatable).then_some(Amendment::Expel(device)),
            )
        };
        Ok(self.amend(plan).await?)
    }

    /// Describes the devices that these cards have removed, and that are still members.
    pub(super) async fn lingering(&self, cards: Vec<Card>) -> Result<Vec<String>> {
        let me = self.node().secret_key().public();
        let all = move |replica: &Replica<_>| {
            // An expelled node isn't sent the expulsions.
            let cards = cards.iter().filter(|card| !card.has_removed(&me));
            cards.flat_map(|card| lingering(replica.access(), card)).collect()
        };
        Ok(self.inspect(all).await?)
    }
}

/// Returns the members that are nodes, each with whether it is a keeper.
fn holders(access: &Access) -> Vec<(PublicKey, bool)> {
    let persons: BTreeSet<_> = access.delegations().filter_map(|(_, grant)| grant.person).collect();
    let nodes = access.members().map(|(key, _)| key).filter(|key| !persons.contains(key));
    nodes.map(|key| (key, access.is_keeper(&key))).collect()
}

fn lingering(access: &Access, card: &Card) -> Vec<String> {
    let describe = |key: PublicKey| {
        let remedy = match access.role_of(&key)? {
            Role::Admin if access.genesis().is_owner(&card.person()) => {
                "they have to remove it again, on a device that has this space"
            }
            Role::Admin | Role::Owner => "the space's owner has to expel it",
            _ => "an admin can expel it, and an admin's node does so once it has synced",
        };
        let device = format!("{} ({})", card.nodes()[&key].name, peer_id(&key));
        Some(format!("{} has removed {device}, which still reads: {remedy}", card.name()))
    };
    card.lost_devices().filter_map(describe).collect()
}
