//! Who makes a request, and the names of those who made edits.

use std::{collections::BTreeMap, convert::Infallible};

use aether_crdt::{Author, Space};
use aether_mesh::PeerId;
use aether_node_api::spaces::SpaceUser;
use axum::{extract::FromRequestParts, http::request::Parts};

use crate::user_ids;

/// How many of the last letters of its id name a node that has no person.
const SHORT_ID: usize = 6;

/// Who makes a request. An app's origin adds this as an extension, which no client can.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Caller {
    /// A client of the API.
    #[default]
    Client,
    /// A page of the node's own user.
    Page,
    /// A page of the guest with this key.
    Guest(String),
}

impl Caller {
    pub fn guest(&self) -> Option<&str> {
        if let Self::Guest(name) = self { Some(name) } else { None }
    }

    /// Lets the members name the node's user, who is about to write from a page.
    pub(crate) async fn introduce(&self, space: &Space) {
        if *self == Self::Page {
            // Whatever keeps this from being written also fails the write that follows.
            let _ = space.introduce().await;
        }
    }
}

impl<S: Sync> FromRequestParts<S> for Caller {
    type Rejection = Infallible;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, Infallible> {
        Ok(parts.extensions.get().cloned().unwrap_or_default())
    }
}

/// Describes a node's own user, given their person's id and name.
pub fn own_user(node: PeerId, person: Option<(PeerId, String)>) -> SpaceUser {
    let (id, name) = person.unwrap_or_else(|| {
        let id = node.to_string();
        (node, format!("node {}", &id[id.len().saturating_sub(SHORT_ID)..]))
    });
    SpaceUser { id: id.to_string(), name, node, is_guest: false }
}

/// Describes a guest, given the key by which its node knows it.
pub fn guest_user(node: PeerId, guest: &str) -> SpaceUser {
    let name = guest_name(guest).to_owned();
    SpaceUser { id: format!("{node}/{guest}"), name, node, is_guest: true }
}

/// Returns the key of a further guest with this name.
pub fn namesake(name: &str, random: u32) -> String {
    format!("{name} #{random:08x}")
}

/// Returns the name in a guest's key.
pub fn guest_name(guest: &str) -> &str {
    let is_random = |end: &str| end.len() == 8 && end.bytes().all(|byte| byte.is_ascii_hexdigit());
    guest.rsplit_once(" #").filter(|(_, end)| is_random(end)).map_or(guest, |(name, _)| name)
}

/// Returns the key in the id of one of a node's guests.
pub fn guest_in(id: &str, node: PeerId) -> Option<&str> {
    id.strip_prefix(&format!("{node}/"))
}

/// Names the users of a space, and looks each node up once.
pub struct Users {
    space: Space,
    known: BTreeMap<PeerId, SpaceUser>,
}

impl Users {
    pub fn of(space: &Space) -> Self {
        Self { space: space.clone(), known: BTreeMap::new() }
    }

    pub async fn get(&mut self, node: PeerId, guest: Option<&str>) -> SpaceUser {
        if let Some(guest) = guest {
            return guest_user(node, guest);
        }
        if let Some(known) = self.known.get(&node) {
            return known.clone();
        }
        let person = self.space.person_of(&node).await.ok().flatten();
        let kept = if person.is_some() { user_ids::stated(&self.space, node).await } else { None };
        let user = own_user(node, person.map(|person| (kept.unwrap_or(person.id), person.name)));
        self.known.entry(node).or_insert(user).clone()
    }

    pub(crate) async fn author(&mut self, author: &Author) -> SpaceUser {
        self.get(author.node, author.guest.as_deref()).await
    }

    /// Forgets the nodes without a person, who may have introduced one since.
    pub(crate) fn forget_unnamed(&mut self) {
        self.known.retain(|node, user| user.id != node.to_string());
    }
}
