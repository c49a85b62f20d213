//! Changing and listing the members of a space, with regard to the people among them.
//!
//! A private space has its members' cards in the map `aether people`, each under its person key.
//! Any writer can delete one, so whatever must last is in access operations.

use std::{collections::BTreeMap, sync::Arc};

use aether_core::{PublicKey, SecretKey, wire::Reader};
use aether_mesh::{
    PeerId,
    identity::{self, peer_id},
};
use aether_task::spawn_blocking;
use futures::future::BoxFuture;

use super::{
    error::PeopleError,
    handle::People,
    proto::{Card, Planner},
    words::Words,
};
use crate::{
    log::proto::{
        entry::{Collection, Kind},
        map::{self, Action, Edit},
        space::{Mode, Role},
    },
    replication::{
        ChangeAccessError, OpenError, Space, SpaceStore, WriteFailed,
        proto::replica::{Amendment, Replica},
    },
};

type Plan = dyn FnOnce(Planner<'_>, &Replica<SpaceStore>) -> Vec<Amendment> + Send;

/// The number of concurrent values of a card that are read.
const MAX_VERSIONS: usize = 16;

pub(crate) fn cards_map() -> Collection {
    Collection::new(Kind::Map, "aether people")
}

/// A person's id, with the name that they chose.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct PersonName {
    /// The person's id.
    pub id: PeerId,
    /// The name, which is empty if this node doesn't have the person's card. It isn't unique.
    pub name: String,
}

/// A person, a node or a keeper in a space. See [`Space::people`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Participant {
    /// The id of the node, or of the person.
    pub peer: PeerId,
    /// The role. A keeper has none, and neither has a person or device that was expelled.
    pub role: Option<Role>,
    /// Whether the node stores the space without reading it.
    pub is_keeper: bool,
    /// The person whose node this is, or who this is if the ids are equal.
    pub person: Option<PersonName>,
    /// The node's name, if the person's card confirms the node.
    pub name: Option<String>,
    /// The nodes and owners whose grants it holds.
    pub admitted_by: Vec<PeerId>,
}

impl Space {
    /// Grants a member a role, by writing an entry that all replicas evaluate identically. A
    /// [`Reader`](Role::Reader) may read a restricted space, a [`Writer`](Role::Writer) may write,
    /// and an [`Admin`](Role::Admin) admits and removes writers. The owner's node may grant all
    /// three roles, an admin's node only the first two. The grant is durable on this node when the
    /// call returns; other nodes admit the member once they receive the grant.
    ///
    /// # Errors
    /// This node may not grant the role, the member already has it, or the disk fails.
    pub async fn grant(&self, member: &PeerId, role: Role) -> Result<(), ChangeAccessError> {
        self.grant_as(member, Some(role)).await
    }

    /// Removes a member. Its writes stay if this node has them, or if a remaining writer had them
    /// before it heard of the removal. All others are revoked, and nodes that have some put them in
    /// the [trash](Self::trash). A removal wins over a concurrent grant; a later grant readmits the
    /// member.
    ///
    /// Other nodes accept the member's writes until they receive the removal. This node's open
    /// [invites](Self::invite) to the space end, and so does that of its tickets.
    ///
    /// In a private space, removing a person also removes their devices and keepers. The call first
    /// catches up with the other running members, for up to 20 seconds.
    ///
    /// # Errors
    /// The space is open, this node may not remove the member, there is no such member, or the disk
    /// fails.
    pub async fn remove(&self, member: &PeerId) -> Result<(), ChangeAccessError> {
        let member = identity::public_key(member).ok_or(ChangeAccessError::Key)?;
        if self.genesis().mode() == Mode::Open {
            return Err(ChangeAccessError::OpenSpace);
        }
        if self.genesis().is_private() {
            Box::pin(self.expel_member(member)).await?;
        } else {
            self.amend(move |_, _| vec![Amendment::Remove(member)]).await?;
        }
        self.drop_ended_invites().await;
        Ok(())
    }

    /// Makes a node a keeper of a private space. It is sent all entries and files, and no keys. A
    /// member has to be removed before it can become a keeper.
    ///
    /// # Errors
    /// The space isn't private, or as [`grant`](Self::grant).
    pub async fn grant_keeper(&self, node: &PeerId) -> Result<(), ChangeAccessError> {
        if !self.genesis().is_private() {
            return Err(ChangeAccessError::NotPrivate);
        }
        self.grant_as(node, None).await
    }

    async fn grant_as(&self, member: &PeerId, role: Option<Role>) -> Result<(), ChangeAccessError> {
        let member = identity::public_key(member).ok_or(ChangeAccessError::Key)?;
        let is_expelled_person = self.visit(move |replica, _| {
            let access = replica.access();
            access.is_expelled(member)
                && access.delegations().any(|(_, of)| of.person == Some(member))
        });
        if is_expelled_person.await == Some(true) {
            return Err(ChangeAccessError::Expelled);
        }
        self.amend(move |_, _| vec![Amendment::Grant { member, role, person: None }]).await?;
        if self.genesis().is_private() {
            // Only an owner's handle can make the person's devices admins. All else is retried.
            self.admit_nodes(self.cards(vec![member]).await.unwrap_or_default()).await?;
        }
        Ok(())
    }

    /// Returns a handle that acts as the person who owns this space. It can appoint and remove
    /// admins, and [compact](Self::compact). The person's key is in memory until it is dropped.
    ///
    /// # Errors
    /// The words aren't those of an owner.
    pub fn as_owner(&self, words: &Words) -> Result<Self, PeopleError> {
        let key = Some(words.key()).filter(|key| self.genesis().is_owner(&key.public()));
        let owner = || format!("the owner of space {:?}", self.name());
        Ok(self.with_owner(key.ok_or_else(|| PeopleError::OtherWords(owner()))?))
    }

    /// Returns the members and keepers, each person followed by their nodes. Expelled people and
    /// devices are listed too, so that the authors of earlier changes can be named.
    ///
    /// # Errors
    /// The node has stopped, or the space was closed or can't be read.
    pub async fn people(&self) -> Result<Vec<Participant>, OpenError> {
        let mut all = self.inspect(participants).await?;
        let is_person =
            |one: &&Participant| one.person.as_ref().is_some_and(|of| of.id == one.peer);
        let persons =
            all.iter().filter(is_person).filter_map(|one| identity::public_key(&one.peer));
        for card in self.cards(persons.collect()).await? {
            let id = peer_id(&card.person());
            for one in &mut all {
                let Some(person) = one.person.as_mut().filter(|of| of.id == id) else { continue };
                person.name = card.name().to_owned();
                let node = identity::public_key(&one.peer).and_then(|key| card.nodes().get(&key));
                one.name = node.map(|node| node.name.clone());
            }
        }
        all.sort_by_cached_key(|one| {
            let person = one.person.clone().map(|of| (of.name, of.id, of.id != one.peer));
            (person.is_none(), person, one.is_keeper, one.name.clone())
        });
        Ok(all)
    }

    /// Describes what this space's people wait for, such as a removed device that only an owner can
    /// expel. Reads nothing.
    pub fn people_warnings(&self) -> Vec<String> {
        self.node_people().state().warnings.get(&self.id()).cloned().unwrap_or_default()
    }

    pub(super) fn node_people(&self) -> People {
        People::new(Arc::clone(self.driver()))
    }

    pub(super) async fn inspect<T: Send + 'static>(
        &self,
        read: impl FnOnce(&Replica<SpaceStore>) -> T + Send + 'static,
    ) -> Result<T, OpenError> {
        match self.visit(|replica, _| read(replica)).await {
            _ if self.is_left() => Err(OpenError::Left { name: self.name().to_owned() }),
            found => found.ok_or(OpenError::Closed),
        }
    }

    /// Plans changes of access and signs them, with no other change in between.
    pub(super) async fn amend(
        &self,
        plan: impl FnOnce(Planner<'_>, &Replica<SpaceStore>) -> Vec<Amendment> + Send + 'static,
    ) -> Result<(), WriteFailed> {
        self.amend_boxed(Box::new(plan)).await
    }

    /// Boxed, so that the replica is compiled only in this crate.
    fn amend_boxed(&self, plan: Box<Plan>) -> BoxFuture<'_, Result<(), WriteFailed>> {
        let me = self.node().secret_key().public();
        let written = self.write(move |replica, now, token| {
            let rank = replica.own_role().unwrap_or(Role::Reader);
            let amendments = plan(Planner::new(replica.access(), me, rank), replica);
            replica.amend(now, token, &amendments);
        });
        Box::pin(async { written.await.map(drop) })
    }

    /// Admits the nodes on these cards, if this node is an admin.
    pub(super) async fn admit_nodes(&self, cards: Vec<Card>) -> Result<(), WriteFailed> {
        let plan = move |planner: Planner<'_>, replica: &Replica<_>| {
            if replica.role() >= Some(Role::Admin) {
                planner.admissions(&cards)
            } else {
                Vec::new()
            }
        };
        self.amend(plan).await
    }

    pub(super) async fn reclaim(&self, owner: &SecretKey, card: &Card) -> Result<(), WriteFailed> {
        let card = card.clone();
        self.with_owner(owner.clone()).amend(move |planner, _| planner.reclaim(&card)).await
    }

    /// Returns the stored values of a person's card. Blocks.
    pub(super) fn card_values(&self, person: &PublicKey) -> Result<Vec<Vec<u8>>, OpenError> {
        let values = map::get(&cards_map(), person.as_bytes(), self.storage(), self.feeds())?;
        Ok(values.into_iter().rev().take(MAX_VERSIONS).map(|element| element.value).collect())
    }

    async fn stored_card(&self, person: PublicKey) -> Result<Card, OpenError> {
        let space = self.clone();
        let read = move || {
            let mut card = Card::blank(person);
            let values = space.card_values(&person)?.into_iter();
            values
                .filter_map(|value| Card::read(&mut Reader::new(&value)))
                .for_each(|one| card.merge(&one));
            Ok(card)
        };
        spawn_blocking(read).await.map_err(|_| OpenError::Closed)?
    }

    /// Returns what the space and this node know of these people.
    pub(super) async fn cards(&self, persons: Vec<PublicKey>) -> Result<Vec<Card>, OpenError> {
        let mut cards = Vec::new();
        for person in persons {
            let mut card = self.stored_card(person).await?;
            card.merge(&self.held_card(person).await?);
            if let Ok(known) = self.node_people().known(&person) {
                card.merge(&known.profile.card);
            }
            cards.extend(Some(card).filter(|card| !card.nodes().is_empty()));
        }
        Ok(cards)
    }

    /// Merges a card into the space, if it is a member's and this node may write. Returns whether
    /// the space has it now.
    pub(super) async fn store_card(&self, card: &Card) -> Result<bool, PeopleError> {
        let person = card.person();
        let stored = self.stored_card(person).await?;
        let mut merged = stored.clone();
        merged.merge(card);
        if merged == stored {
            return Ok(true);
        }
        let may_store = self.inspect(move |replica| {
            replica.role() >= Some(Role::Writer)
                && !replica.has_lost_admin()
                && replica.access().role_as_person(&person).is_some()
        });
        if !self.genesis().is_private() || !may_store.await? {
            return Ok(false);
        }
        let edit = Edit::new(cards_map(), *person.as_bytes(), Action::Put(merged.encode()));
        self.edit(vec![edit.expect("a card fits in a value")]).await?;
        Ok(true)
    }
}

/// Lists the participants, without their names.
fn participants(replica: &Replica<SpaceStore>) -> Vec<Participant> {
    let access = replica.access();
    let members: BTreeMap<_, _> = replica.members().collect();
    let mut persons: BTreeMap<_, _> = members.keys().map(|key| (*key, None)).collect();
    let mut delegations: Vec<_> = access.delegations().collect();
    // A node that is one person's device and another's keeper is listed as the device.
    delegations.sort_by_key(|(_, grant)| grant.role);
    persons.extend(delegations.iter().map(|(node, grant)| (*node, grant.person)));
    persons.extend(delegations.iter().filter_map(|(_, of)| Some((of.person?, of.person))));
    let describe = |(key, person): (PublicKey, Option<PublicKey>)| {
        let is_keeper = access.is_keeper(&key);
        let owns = access.genesis().is_owner(&key).then_some(Role::Owner);
        Participant {
            peer: peer_id(&key),
            role: owns.or(members.get(&key).copied()).filter(|_| !is_keeper),
            is_keeper,
            person: person.map(|key| PersonName { id: peer_id(&key), name: String::new() }),
            name: None,
            admitted_by: access.grants(&key).map(|of| peer_id(&of.entry.feed.author)).collect(),
        }
    };
    persons.into_iter().map(describe).collect()
}
