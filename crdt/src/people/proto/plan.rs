//! The changes of access that people's cards call for in a private space.

use std::collections::BTreeSet;

use aether_core::PublicKey;

use super::{Card, MAX_NODES, MAX_NODES_EVER, NodeKind};
use crate::{
    log::proto::{
        access::{Access, Grant},
        space::Role,
    },
    replication::proto::replica::Amendment,
};

/// Plans changes that a node of some rank can sign.
///
/// An expulsion voids all of a device's entries that its signer lacks. So expulsions are planned
/// apart, for a replica that has caught up, while any replica may sign the rest. Bars come before
/// grants, so that whoever has a plan's grants can't be misled by an older card.
#[derive(Clone, Copy, Debug)]
pub struct Planner<'a> {
    access: &'a Access,
    signer: PublicKey,
    rank: Role,
}

impl<'a> Planner<'a> {
    /// Plans for the node `signer`, as an admin or an owner.
    pub const fn new(access: &'a Access, signer: PublicKey, rank: Role) -> Self {
        Self { access, signer, rank }
    }

    /// Returns the bars and grants that the members' cards call for. It never readmits a node.
    pub fn admissions(&self, cards: &[Card]) -> Vec<Amendment> {
        let bars = self.of_members(cards).flat_map(|(card, _)| self.bars(card));
        let grants =
            self.of_members(cards).flat_map(|(card, role)| self.grants(card, role, |_| false));
        bars.chain(grants).collect()
    }

    /// Returns the members that their people have removed, or whose people were expelled.
    pub fn expulsions(&self, cards: &[Card]) -> BTreeSet<PublicKey> {
        let lost = self.of_members(cards).flat_map(|(card, _)| card.lost_devices());
        let lost = lost.filter(|device| self.access.has_grant(device) && self.outranks(device));
        lost.chain(self.orphans(cards, None)).collect()
    }

    /// Like [`admissions`](Self::admissions), for an owner's own card. It readmits the nodes that
    /// only the owner's lost devices have expelled.
    pub fn reclaim(&self, card: &Card) -> Vec<Amendment> {
        let readmits =
            |node| self.access.removals_of(node).all(|by| card.has_removed(&by.feed.author));
        self.bars(card).chain(self.grants(card, Role::Owner, readmits)).collect()
    }

    /// Returns what admits a person whose device has redeemed an invite.
    pub fn invite(&self, card: &Card, role: Role, device: PublicKey) -> Vec<Amendment> {
        let member = card.person();
        let had = self.access.role_as_person(&member);
        let mut plan: Vec<_> = self.bars(card).collect();
        if had < Some(role) {
            plan.push(Amendment::Grant { member, role: Some(role), person: None });
        }
        let readmits = |node| (had.is_none() || node == device) && !self.access.is_barred(node);
        plan.extend(self.grants(card, role, readmits));
        plan
    }

    /// Returns what admits the person of a device that became a reader or writer before it had one.
    /// A device brings in only one person.
    pub fn adoption(&self, card: &Card, device: PublicKey) -> Vec<Amendment> {
        let person = card.person();
        let is_new = self.access.changes_of(person).next().is_none()
            && !self.access.genesis().is_owner(&person)
            && card.kind_of(&device) == Some(NodeKind::Device)
            && self.access.delegations().all(|(node, _)| node != device);
        match self.access.role_as_person(&device).filter(|role| is_new && *role < Role::Admin) {
            Some(role) => self.invite(card, role, device),
            None => Vec::new(),
        }
    }

    /// Returns what expels a member, with the nodes that were admitted only for it.
    pub fn expel(&self, member: PublicKey) -> Vec<Amendment> {
        let nodes = self.orphans(&[], Some(member)).into_iter().map(Amendment::Expel);
        [Amendment::Remove(member)].into_iter().chain(nodes).collect()
    }

    fn outranks(&self, member: &PublicKey) -> bool {
        *member != self.signer && self.access.role_of(member) < Some(self.rank)
    }

    fn is_unwanted(&self, node: PublicKey) -> bool {
        self.access.removals_of(node).next().is_some() || self.access.is_barred(node)
    }

    fn of_members<'c>(&self, cards: &'c [Card]) -> impl Iterator<Item = (&'c Card, Role)> {
        cards.iter().filter_map(|card| Some((card, self.access.role_as_person(&card.person())?)))
    }

    fn bars(&self, card: &Card) -> impl Iterator<Item = Amendment> {
        card.lost_devices().filter(|device| !self.access.is_barred(*device)).map(Amendment::Bar)
    }

    /// Returns the members that were admitted only for people who have since left or removed them.
    fn orphans(&self, cards: &[Card], leaving: Option<PublicKey>) -> BTreeSet<PublicKey> {
        let has_lapsed = |node: &PublicKey, grant: Grant| {
            grant.person.is_some_and(|person| {
                Some(person) == leaving
                    || self.access.is_expelled(person)
                    || cards.iter().any(|card| card.person() == person && card.has_removed(node))
            })
        };
        let members = self.access.members().map(|(key, _)| key).filter(|key| self.outranks(key));
        let is_orphan = |key: &PublicKey| {
            // A device may also have a grant from before it had a person.
            let was_device =
                self.access.grants(key).any(|of| of.role.is_some() && has_lapsed(key, of));
            self.access
                .grants(key)
                .all(|of| has_lapsed(key, of) || (was_device && of.person.is_none()))
        };
        members.filter(is_orphan).collect()
    }

    fn grants(
        &self,
        card: &Card,
        role: Role,
        readmits: impl Fn(PublicKey) -> bool,
    ) -> Vec<Amendment> {
        let person = Some(card.person());
        let highest = if self.rank == Role::Owner { Role::Admin } else { Role::Writer };
        let ever = self.access.delegations().filter(|(_, grant)| grant.person == person);
        let ever: BTreeSet<_> = ever.map(|(node, _)| node).collect();
        let present =
            ever.iter().filter(|key| self.access.has_grant(key) && !card.has_removed(key));
        // Links at the same time and recoveries can take a card past its limit.
        let room = (2 * MAX_NODES).saturating_sub(present.count());
        let mut room = room.min(MAX_NODES_EVER.saturating_sub(ever.len()));
        let mut plan = Vec::new();
        for (member, kind) in card.current() {
            let role = (kind == NodeKind::Device).then_some(role.min(highest));
            let grants = self.access.grants(&member).filter(|grant| grant.person == person);
            let has = grants.map(|grant| grant.role).max();
            let is_welcome =
                has.is_some() || (room > 0 && (!self.is_unwanted(member) || readmits(member)));
            if has < Some(role) && is_welcome && !self.access.genesis().is_owner(&member) {
                room -= usize::from(has.is_none());
                plan.push(Amendment::Grant { member, role, person });
            }
        }
        plan
    }
}
