//! Which of a node's users may do what in an app. A user is a guest's key, or `None` for the
//! node's own. The first guest with a name has that as its key, and others get a random ending.

use std::collections::BTreeMap;

use aether_core::Domain;
use aether_crdt::Role;
use aether_mesh::access::wall_now;
use aether_node_api::{
    apps::{AppGrant, AppResource},
    problem::Problem,
};
use aether_node_spaces::{
    rosters::MAX_GUEST,
    users::{guest_name, namesake},
};
use serde::{Deserialize, Serialize};

use super::{grants, invalid, random_id, registry::Record};

const TOKEN: Domain = Domain::new("aether 2026-12 app invite v1");
pub(super) const MAX_INVITES: usize = 1000;
/// The most spaces that an app's pages create or join.
pub(super) const MAX_SPACES: usize = 256;

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Invite {
    token: String,
    pub(super) write: bool,
    /// In seconds since 1970.
    expires: Option<u64>,
}

impl Invite {
    pub(super) fn is_valid(&self) -> bool {
        self.expires.is_none_or(|at| wall_now().as_secs() < at)
    }

    /// Browsers don't send a fragment, so no proxy logs the token.
    pub(super) fn link(&self, origin: &str) -> String {
        format!("{origin}/_aether/invite#{}", self.token)
    }
}

/// A space that a page has created or joined.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct AppSpace {
    pub(super) creator: Option<String>,
    /// The other users, and whether they write. The node's own has the empty name.
    members: BTreeMap<String, bool>,
    /// The ids of the invites that pages have made, by [`link_hash`].
    pub(super) links: BTreeMap<String, String>,
}

pub(super) fn link_hash(link: &str) -> String {
    TOKEN.hash(link.split_whitespace().collect::<String>().to_lowercase().as_bytes()).to_string()
}

impl AppSpace {
    pub(super) fn of(creator: Option<&str>) -> Self {
        Self {
            creator: creator.map(str::to_owned),
            members: BTreeMap::new(),
            links: BTreeMap::new(),
        }
    }

    pub(super) fn admit(&mut self, user: Option<&str>, write: bool) {
        self.members.insert(user.unwrap_or_default().to_owned(), write);
    }

    /// Returns whether a user writes, if they are let in at all.
    fn right_of(&self, user: Option<&str>) -> Option<bool> {
        let invited = self.members.get(user.unwrap_or_default()).copied();
        if self.creator.as_deref() == user { Some(true) } else { invited }
    }
}

impl Record {
    /// Returns the guest with a valid token. Hashes are compared, so that timing reveals nothing.
    pub(super) fn guest_with(&self, token: &str) -> Option<String> {
        let hash = TOKEN.hash(token.as_bytes());
        let mut valid = self.invites.iter().filter(|(_, invite)| invite.is_valid());
        valid
            .find(|(_, one)| TOKEN.hash(one.token.as_bytes()) == hash)
            .map(|(name, _)| name.clone())
    }

    /// Returns the key for a new guest. A guest whose invite has ended may still have spaces.
    pub(super) fn new_guest(&self, name: String) -> Result<String, Problem> {
        let has_rights = |space: &AppSpace| space.right_of(Some(&name)).is_some();
        if !self.invites.contains_key(&name) && !self.spaces.values().any(has_rights) {
            return Ok(name);
        }
        let random = u32::from_str_radix(&random_id()?[..8], 16).expect("an id is hexadecimal");
        Ok(namesake(&name, random))
    }

    /// Ends the invites of all guests with a name, or of the guest with this key. Returns whether
    /// there were any.
    pub(super) fn uninvite(&mut self, name: &str) -> bool {
        let before = self.invites.len();
        self.invites.retain(|guest, _| guest != name && guest_name(guest) != name);
        self.invites.len() < before
    }

    /// Invites a guest. One who has a valid invite keeps the token, on the new terms.
    pub(super) fn invite(
        &mut self,
        guest: String,
        write: bool,
        seconds: Option<u64>,
    ) -> Result<&Invite, Problem> {
        self.invites.retain(|_, invite| invite.is_valid());
        let token =
            self.invites.remove(&guest).map_or_else(random_id, |invite| Ok(invite.token))?;
        if self.invites.len() >= MAX_INVITES || !(1..=MAX_GUEST).contains(&guest.len()) {
            return Err(invalid(format!(
                "can't invite this guest: the limits are {MAX_INVITES} guests, and names of 1 to \
                 {MAX_GUEST} bytes"
            )));
        }
        let expires = seconds.map(|seconds| wall_now().as_secs().saturating_add(seconds));
        Ok(self.invites.entry(guest).or_insert(Invite { token, write, expires }))
    }

    /// Shuts a user out of a space. For one that all guests have, that ends the invite.
    pub(super) fn expel(&mut self, space: &str, user: Option<&str>) {
        let name = user.unwrap_or_default();
        if let Some(space) = self.spaces.get_mut(space) {
            space.members.remove(name);
        }
        if self.grants.iter().any(|grant| grant.id == space) {
            self.invites.remove(name);
        }
    }

    pub(super) fn may_have_spaces(&self) -> bool {
        grants::check(&self.grants, AppResource::Spaces, "", false).is_ok()
    }

    fn may_write(&self, user: Option<&str>) -> bool {
        user.is_none_or(|guest| self.invites.get(guest).is_some_and(|invite| invite.write))
    }

    /// Returns the app's grants as a user has them, and that user's spaces, named by their ids.
    pub(super) fn grants_of(&self, user: Option<&str>) -> Vec<AppGrant> {
        let may_write = self.may_write(user);
        let limit = |grant: AppGrant| AppGrant { write: grant.write && may_write, ..grant };
        let of_spaces = self.grants.iter().find(|grant| grant.kind == AppResource::Spaces);
        let own = self.spaces.iter().filter_map(|(id, space)| {
            let write = of_spaces?.write & space.right_of(user)?;
            let name = id.clone();
            Some(AppGrant {
                kind: AppResource::Space,
                name,
                id: id.clone(),
                write,
                _non_exhaustive: (),
            })
        });
        self.grants.iter().cloned().map(limit).chain(own).collect()
    }

    /// Whether a user may invite to a space and expel from it, as far as the node may.
    pub(super) fn is_managed_by(&self, space: &str, user: Option<&str>) -> bool {
        let is_granted = |kind, id| grants::check(&self.grants, kind, id, true).is_ok();
        let is_theirs = match self.spaces.get(space) {
            Some(own) => own.creator.as_deref() == user && is_granted(AppResource::Spaces, ""),
            None => user.is_none() && is_granted(AppResource::Space, space),
        };
        is_theirs && self.may_write(user) && is_granted(AppResource::Invites, "")
    }

    /// Returns the highest role that a user's grant of a space allows.
    pub(super) fn highest_role(&self, grant: &AppGrant, user: Option<&str>) -> Role {
        let creator = self.spaces.get(&grant.id).and_then(|own| own.creator.as_deref());
        match grant.write {
            false => Role::Reader,
            true if creator == user => Role::Owner,
            true => Role::Writer,
        }
    }

    /// Returns the users of a space, each with their highest role.
    pub(super) fn users_of(&self, space: &str) -> Vec<(Option<String>, Role)> {
        let guests = self.invites.iter().filter(|(_, invite)| invite.is_valid());
        let all = [None].into_iter().chain(guests.map(|(name, _)| Some(name.as_str())));
        let with_role = |user: Option<&str>| {
            let grants = self.grants_of(user).into_iter().filter(|grant| grant.id == space);
            let role = grants.map(|grant| self.highest_role(&grant, user)).max()?;
            Some((user.map(str::to_owned), role))
        };
        all.filter_map(with_role).collect()
    }
}
