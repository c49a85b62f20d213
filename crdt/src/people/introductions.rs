//! Telling a space's members whose device a node is, so that they can name its edits' author.
//!
//! The map `aether authors` has, under a node's key, its person's card with only that node on it.
//! Both have signed that, so a writer can delete a row but not forge one.

use aether_core::{PublicKey, wire::Reader};
use aether_mesh::{
    PeerId,
    identity::{self, peer_id},
};
use aether_task::spawn_blocking;

use super::{
    error::Result,
    members::PersonName,
    proto::{Card, NodeKind},
};
use crate::{
    log::proto::{
        entry::{Collection, Kind},
        map::{self, Action, Edit},
    },
    replication::{OpenError, Space},
};

/// More than a card with one node takes.
const MAX_CARD: usize = 1024;

fn introductions() -> Collection {
    Collection::new(Kind::Map, "aether authors")
}

impl Space {
    /// Durably tells the members the name and id of this device's person, unless they know it, or
    /// the node has no person.
    ///
    /// # Errors
    /// This node can't write to the space.
    pub async fn introduce(&self) -> Result<()> {
        let people = self.node_people();
        let Ok(known) = people.own() else { return Ok(()) };
        let me = people.node_key();
        let card = known.profile.card.excerpt(&[me]).encode();
        if self.introduction(me).await?.as_ref() != Some(&card) {
            let edit = Edit::new(introductions(), *me.as_bytes(), Action::Put(card));
            self.edit(vec![edit.expect("a card fits in a value")]).await?;
        }
        Ok(())
    }

    /// Returns the person whose device a node is or was. That is known of this node, of those that
    /// have [introduced](Self::introduce) themselves, and of all in a private space.
    ///
    /// # Errors
    /// The space was closed, or can't be read.
    pub async fn person_of(&self, node: &PeerId) -> Result<Option<PersonName>> {
        let Some(key) = identity::public_key(node) else { return Ok(None) };
        let owner_on = |card: &Card| {
            let is_device = card.nodes().get(&key)?.kind == NodeKind::Device;
            is_device
                .then(|| PersonName { id: peer_id(&card.person()), name: card.name().to_owned() })
        };
        if let Some(own) = self.node_people().own().ok().and_then(|own| owner_on(&own.profile.card))
        {
            return Ok(Some(own));
        }
        let stated = self.introduction(key).await?.filter(|card| card.len() <= MAX_CARD);
        if let Some(person) =
            stated.and_then(|card| owner_on(&Card::read(&mut Reader::new(&card))?))
        {
            return Ok(Some(person));
        }
        let persons = self.inspect(move |replica| {
            let grants = replica.access().delegations().filter(|(node, _)| *node == key);
            grants.filter_map(|(_, grant)| grant.person).collect()
        });
        Ok(self.cards(persons.await?).await?.iter().find_map(owner_on))
    }

    async fn introduction(&self, node: PublicKey) -> Result<Option<Vec<u8>>> {
        let space = self.clone();
        let read = move || {
            let alive = map::find(&introductions(), node.as_bytes(), space.storage())?;
            Ok::<_, OpenError>(alive.last(space.storage(), space.feeds())?)
        };
        Ok(spawn_blocking(read).await.map_err(|_| OpenError::Closed)??)
    }
}
