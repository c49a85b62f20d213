//! The handle to a node's person, and to the people for whom it keeps spaces.

use std::{fmt, sync::Arc};

use aether_core::{PublicKey, SecretKey};
use aether_mesh::{
    PeerId,
    identity::{self, peer_id},
};
use aether_task::Spawn as _;

use super::{
    code::random_secret,
    error::{PeopleError, Result},
    folder::Known,
    proto::{Card, MAX_SPACES, NodeKind, Profile, is_name},
    words::Words,
};
use crate::{
    attachments,
    log::proto::{
        id::SpaceId,
        space::{Genesis, Mode, Role},
    },
    replication::{DriverHandle, OpenError, Request, Space},
};

/// Maximum number of people for whom a node keeps spaces.
const MAX_KEPT: usize = 256;

/// The person whose device a node is, and the people whose keeper it is.
///
/// A person's [private](Mode::Private) spaces appear on all of their devices and keepers. They are
/// owned by the person's [`Words`], which no device stores, so a stolen device can be removed.
///
/// **Guarantees.** A change is durable on this node when its call returns, and reaches the person's
/// other nodes when they connect. Cloning is cheap. See [`PeopleError`] for the errors.
#[derive(Clone)]
pub struct People {
    pub(super) driver: Arc<DriverHandle>,
}

/// A person, as far as this node knows.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Person {
    /// The id, which stands for the person among the members of a space.
    pub id: PeerId,
    /// The name that the person chose. It isn't unique.
    pub name: String,
    /// The devices and keepers, removed ones included.
    pub nodes: Vec<PersonNode>,
    /// The private spaces that follow the person.
    pub spaces: Vec<PersonSpace>,
}

/// A person's device or keeper.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct PersonNode {
    /// The node.
    pub peer: PeerId,
    /// The name that it gave itself.
    pub name: String,
    /// Whether it is a device or a keeper.
    pub kind: NodeKind,
    /// Whether the person has removed it.
    pub is_removed: bool,
}

/// One of a person's spaces.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct PersonSpace {
    /// The space's id.
    pub id: SpaceId,
    /// The space's name.
    pub name: String,
    /// Whether the person's words own the space.
    pub is_owned: bool,
}

impl Person {
    pub(super) fn of(profile: &Profile) -> Self {
        let card = &profile.card;
        let nodes = card.nodes().iter().map(|(key, node)| PersonNode {
            peer: peer_id(key),
            name: node.name.clone(),
            kind: node.kind,
            is_removed: node.is_removed(),
        });
        let spaces = profile.spaces().map(|genesis| PersonSpace {
            id: genesis.space_id(),
            name: genesis.name().to_owned(),
            is_owned: genesis.is_owner(&card.person()),
        });
        let name = card.name().to_owned();
        Self { id: peer_id(&card.person()), name, nodes: nodes.collect(), spaces: spaces.collect() }
    }
}

pub(super) fn check_name(name: &str) -> Result<()> {
    if is_name(name) { Ok(()) } else { Err(PeopleError::Name(name.to_owned())) }
}

impl People {
    pub(crate) const fn new(driver: Arc<DriverHandle>) -> Self {
        Self { driver }
    }

    /// Creates a person with this node as their first device. The words are returned only here.
    pub async fn create(&self, name: &str, device_name: &str) -> Result<Words> {
        check_name(name)?;
        let words = Words::generate()?;
        let card =
            self.with_this_device(Card::named(&words.key(), name), &words.key(), device_name)?;
        let mut profile = Profile::new(card);
        let me = self.node_key();
        for space in self.open_spaces().await?.values().filter(|of| of.genesis().is_private()) {
            // An admin's node then admits the person, and so their further devices.
            let role = space.visit(move |replica, _| replica.access().role_as_person(&me)).await;
            if matches!(role.flatten(), Some(Role::Reader | Role::Writer)) {
                profile.list(self.driver.node.secret_key(), space.genesis());
            }
        }
        self.adopt(profile, NodeKind::Device).await?;
        Ok(words)
    }

    /// Returns the person whose device this node is, or was.
    pub fn me(&self) -> Option<Person> {
        self.known_as(NodeKind::Device).first().map(|known| Person::of(&known.profile))
    }

    /// Returns the people whose keeper this node is, or was.
    pub fn kept(&self) -> Vec<Person> {
        self.known_as(NodeKind::Keeper).iter().map(|known| Person::of(&known.profile)).collect()
    }

    /// Sets the bytes of entries that this node holds for each space as a keeper, until it stops.
    /// The default is 1 GiB. Files count against the [quotas](crate::AttachmentConfig) for those.
    pub async fn set_keeper_quota(&self, bytes: u64) -> Result<()> {
        let sent = self.driver.requests.send(Request::KeeperQuota(bytes)).await;
        Ok(sent.map_err(|_| OpenError::Closed)?)
    }

    /// Stops being a person's keeper, and deletes the spaces that were kept only for them.
    pub async fn stop_keeping(&self, person: &PeerId) -> Result<()> {
        let mut kept = self.known_as(NodeKind::Keeper).into_iter();
        let known = kept.find(|known| peer_id(&known.profile.card.person()) == *person);
        let known = known.ok_or_else(|| PeopleError::NotFound(format!("person {person}")))?;
        self.delete_person(known.profile.card.person()).await?;
        self.release(&known, known.joined.iter().copied().collect()).await
    }

    /// Takes a space off the person's list for good. Keepers delete it, and neither new devices nor
    /// a recovery get it. Devices that have it keep their copies.
    pub async fn forget_space(&self, words: &Words, space: SpaceId) -> Result<()> {
        let key = self.check_words(words)?;
        let person = key.public();
        let forget = move |_: &Self, known: &mut Known| {
            if !known.profile.has(&space) {
                return Err(PeopleError::NotFound(format!("space {space}")));
            }
            known.profile.forget(&key, space);
            if known.profile.has(&space) {
                Err(PeopleError::TooMany("forgotten spaces"))
            } else {
                Ok(())
            }
        };
        self.update(person, forget).await?;
        self.exchange_with_all(person).await
    }

    /// Describes what needs attention about this node's people. Reads nothing.
    pub fn warnings(&self) -> Vec<String> {
        let state = self.state();
        let damaged = state.damaged.iter().map(|path| {
            format!("{} is damaged: link this node again, or delete the file", path.display())
        });
        let mut all: Vec<_> = damaged.collect();
        for card in state.people.values().map(|known| &known.profile.card) {
            let name = card.name();
            if card.has_removed(&self.node_key()) {
                all.push(format!(
                    "{name} has removed this node, so their spaces no longer reach it"
                ));
                continue;
            }
            // The first exchange may reach a new node before the answer to its link does.
            let refuses = |key: &PublicKey| state.refusing.get(&(card.person(), *key)) > Some(&1);
            all.extend(card.current().filter(|(key, _)| refuses(key)).map(|(key, _)| {
                let node = &card.nodes()[&key].name;
                format!("{node} no longer takes the spaces of {name}: link it again, or remove it")
            }));
        }
        all
    }

    /// Creates a private space that this device's person owns, or none if there is no person.
    pub(crate) async fn create_space(&self, name: &str) -> Result<Option<Space>> {
        let known = match self.own() {
            Err(PeopleError::NoPerson) => return Ok(None),
            known => known?,
        };
        if known.profile.spaces().len() >= MAX_SPACES {
            return Err(PeopleError::TooMany("spaces of this person"));
        }
        let founder = identity::generate().map_err(|_| PeopleError::Entropy)?;
        let owners = [founder.public(), known.profile.card.person()];
        let genesis = Genesis::new(Mode::Private, random_secret()?, name, owners);
        let genesis = genesis.map_err(OpenError::from)?;
        let people = self.clone();
        // In a task, so that a dropped future leaves no space without members.
        let founding = self.driver.runtime.spawn_task(async move {
            let space = people.open(genesis).await?;
            space.reclaim(&founder, &known.profile.card).await?;
            space.store_card(&known.profile.card).await?;
            people.list_space(space.genesis()).await?;
            Ok(Some(space))
        });
        founding.await.map_err(|_| OpenError::Closed)?
    }

    /// Adds a space that is open here to the list of this device's person.
    pub(super) async fn list_space(&self, genesis: &Genesis) -> Result<()> {
        let genesis = genesis.clone();
        let list = move |people: &Self, known: &mut Known| {
            known.profile.list(people.driver.node.secret_key(), &genesis);
            known.joined.extend(Some(genesis.space_id()).filter(|id| known.profile.has(id)));
            Ok(())
        };
        self.update(self.own()?.profile.card.person(), list).await.map(drop)
    }

    /// Opens a person's new spaces. A keeper also deletes the forgotten ones.
    pub(super) async fn follow_list(&self, known: &Known) -> Result<()> {
        let Known { profile, joined } = known;
        let mut new = Vec::new();
        for genesis in profile.spaces().filter(|genesis| !joined.contains(&genesis.space_id())) {
            if profile.is_vouched_for(&genesis.space_id()) {
                new.push(self.open(genesis.clone()).await?.id());
            }
        }
        let gone: Vec<_> = joined.iter().filter(|space| !profile.has(space)).copied().collect();
        if new.is_empty() && gone.is_empty() {
            return Ok(());
        }
        if profile.card.kind_of(&self.node_key()) == Some(NodeKind::Keeper) {
            self.release(known, gone.clone()).await?;
        }
        let note = move |_: &Self, known: &mut Known| {
            known.joined.extend(new);
            known.joined.retain(|space| !gone.contains(space));
            Ok(())
        };
        self.update(profile.card.person(), note).await.map(drop)
    }

    /// Deletes spaces that were kept for a person, unless this node has them for another reason.
    async fn release(&self, known: &Known, spaces: Vec<SpaceId>) -> Result<()> {
        let me = self.node_key();
        let open = self.open_spaces().await?;
        let mut others = self.current();
        others.retain(|other| other.profile.card.person() != known.profile.card.person());
        for space in spaces.iter().filter_map(|space| open.get(space)) {
            let is_own = space.visit(move |replica, _| {
                replica.store().keys(None).next().is_some()
                    || replica.access().grants(&me).any(|grant| grant.person.is_none())
            });
            if is_own.await == Some(false)
                && !others.iter().any(|other| other.profile.has(&space.id()))
            {
                attachments::Service::delete(Arc::clone(&self.driver), space.id()).await?;
            }
        }
        Ok(())
    }

    /// Returns the person key, if these are the words of this device's person.
    pub(super) fn check_words(&self, words: &Words) -> Result<SecretKey> {
        let card = &self.own()?.profile.card;
        let key = Some(words.key()).filter(|key| key.public() == card.person());
        key.ok_or_else(|| PeopleError::OtherWords(card.name().to_owned()))
    }

    pub(super) fn with_this_device(
        &self,
        mut card: Card,
        person: &SecretKey,
        name: &str,
    ) -> Result<Card> {
        check_name(name)?;
        let node = self.driver.node.secret_key();
        let consent = Card::consent(node, &card.person(), NodeKind::Device, name);
        card.add(person, node.public(), NodeKind::Device, name, consent);
        Ok(card)
    }

    /// Checks that this node can become a person's device or keeper.
    pub(super) fn check_free(&self, person: PublicKey, kind: NodeKind) -> Result<()> {
        let state = self.state();
        for card in state.people.values().map(|known| &known.profile.card) {
            let has = card.nodes().get(&self.node_key()).map(|node| node.kind);
            let is_taken = match card.person() == person {
                true => has != Some(kind),
                false => has == Some(kind) && kind == NodeKind::Device,
            };
            if is_taken {
                return Err(PeopleError::Taken(card.name().to_owned()));
            }
        }
        let has_room = state.people.len() < MAX_KEPT || state.people.contains_key(&person);
        if has_room { Ok(()) } else { Err(PeopleError::TooMany("people on this keeper")) }
    }

    /// Stores the profile of a person whose device or keeper this node has become.
    pub(super) async fn adopt(&self, profile: Profile, kind: NodeKind) -> Result<Arc<Known>> {
        let person = profile.card.person();
        let adopt = move |people: &Self, known: &mut Known| {
            people.check_free(person, kind)?;
            known.profile.merge(&profile);
            known.joined.retain(|space| !known.profile.has(space));
            match known.profile.card.kind_of(&people.node_key()) {
                Some(has) if has == kind => Ok(()),
                Some(_) => Err(PeopleError::Taken(known.profile.card.name().to_owned())),
                None => Err(PeopleError::Removed),
            }
        };
        self.update(person, adopt).await
    }
}

impl fmt::Debug for People {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("People").field("node", &self.driver.node.id()).finish()
    }
}
