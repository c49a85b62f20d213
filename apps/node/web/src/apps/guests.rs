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

use super::{forbidden, grants, invalid, random_id, registry::Record};

const TOKEN: Domain = Domain::new("aether 2026-12 app invite v1");
pub(super) const MAX_INVITES: usize = 1000;
const MAX_GROUP_LINKS: usize = 32;
/// The most spaces that an app's pages create or join.
pub(super) const MAX_SPACES: usize = 256;

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Invite {
    token: String,
    pub(super) write: bool,
    /// In seconds since 1970.
    expires: Option<u64>,
    /// The hash of the group link by which the guest came.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) group: Option<String>,
}

/// A link that makes several guests, each on the terms of its invite.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct GroupLink {
    pub(super) invite: Invite,
    uses_left: u32,
}

/// Hashes are compared in place of tokens, so that timing reveals nothing.
pub(super) fn token_hash(token: &str) -> String {
    TOKEN.hash(token.as_bytes()).to_string()
}

/// Returns a key with a name and a random ending.
pub(super) fn random_key(name: &str) -> Result<String, Problem> {
    let random = u32::from_str_radix(&random_id()?[..8], 16).expect("an id is hexadecimal");
    Ok(namesake(name, random))
}

/// Browsers don't send a fragment, so no proxy logs the token.
pub(super) fn link_with(origin: &str, token: &str) -> String {
    format!("{origin}/_aether/invite#{token}")
}

impl Invite {
    /// An earlier invite that is still valid passes its token on.
    fn new(earlier: Option<Self>, write: bool, seconds: Option<u64>) -> Result<Self, Problem> {
        let earlier = earlier.filter(Self::is_valid);
        let group = earlier.as_ref().and_then(|earlier| earlier.group.clone());
        let token = earlier.map_or_else(random_id, |earlier| Ok(earlier.token))?;
        let expires = seconds.map(|seconds| wall_now().as_secs().saturating_add(seconds));
        Ok(Self { token, write, expires, group })
    }

    pub(super) fn is_valid(&self) -> bool {
        self.expires.is_none_or(|at| wall_now().as_secs() < at)
    }

    pub(super) fn link(&self, origin: &str) -> String {
        link_with(origin, &self.token)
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
    token_hash(&link.split_whitespace().collect::<String>().to_lowercase())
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

    pub(super) fn expel(&mut self, user: Option<&str>) {
        self.members.remove(user.unwrap_or_default());
    }

    /// Returns whether a user writes, if they are let in at all.
    fn right_of(&self, user: Option<&str>) -> Option<bool> {
        let invited = self.members.get(user.unwrap_or_default()).copied();
        if self.creator.as_deref() == user { Some(true) } else { invited }
    }
}

impl Record {
    pub(super) fn index_tokens(&mut self) {
        let row = |(guest, invite): (&String, &Invite)| (token_hash(&invite.token), guest.clone());
        self.by_token = self.invites.iter().map(row).collect();
    }

    /// Returns the guest with a valid token.
    pub(super) fn guest_with(&self, token: &str) -> Option<String> {
        let guest = self.by_token.get(&token_hash(token))?;
        self.invites.get(guest)?.is_valid().then(|| guest.clone())
    }

    pub(super) fn valid_group_links(&self) -> impl Iterator<Item = (&String, &GroupLink)> {
        self.group_links.iter().filter(|(_, link)| link.invite.is_valid())
    }

    /// Returns the name of the valid group link with a token.
    pub(super) fn group_with(&self, token: &str) -> Option<String> {
        let hash = token_hash(token);
        let found =
            self.valid_group_links().find(|(_, link)| token_hash(&link.invite.token) == hash);
        found.map(|(name, _)| name.clone())
    }

    /// Makes a group link. One with that name keeps its token, on the new terms.
    pub(super) fn invite_group(
        &mut self,
        name: String,
        uses: u32,
        write: bool,
        seconds: Option<u64>,
    ) -> Result<&Invite, Problem> {
        self.group_links.retain(|_, link| link.invite.is_valid());
        let earlier = self.group_links.remove(&name).map(|link| link.invite);
        let is_valid = (1..=MAX_INVITES).contains(&(uses as usize)) && name.len() <= MAX_GUEST;
        if self.group_links.len() >= MAX_GROUP_LINKS || !is_valid {
            return Err(invalid(format!(
                "can't make a group link with {uses} uses: the limits are {MAX_GROUP_LINKS} \
                 links, 1 to {MAX_INVITES} uses, and names of {MAX_GUEST} bytes"
            )));
        }
        let link = GroupLink { invite: Invite::new(earlier, write, seconds)?, uses_left: uses };
        Ok(&self.group_links.entry(name).or_insert(link).invite)
    }

    /// Makes a guest by a group link's `token`, unless one has the token `own`.
    pub(super) fn join_group(&mut self, token: &str, name: &str, own: &str) -> Result<(), Problem> {
        if self.guest_with(own).is_some() {
            return Ok(());
        }
        let ended = || forbidden("the link has expired or is used up: ask for a new one");
        let group = self.group_with(token).ok_or_else(ended)?;
        let mut link = self.group_links.remove(&group).ok_or_else(ended)?;
        let invite =
            Invite { token: own.to_owned(), group: Some(token_hash(token)), ..link.invite };
        self.add_guest(self.new_guest(random_key(name)?)?, invite)?;
        link.uses_left -= 1;
        if link.uses_left > 0 {
            self.group_links.insert(group, link);
        }
        Ok(())
    }

    /// Returns the key for a new guest. A guest whose invite has ended may still have spaces.
    pub(super) fn new_guest(&self, name: String) -> Result<String, Problem> {
        let has_rights = |space: &AppSpace| space.right_of(Some(&name)).is_some();
        if !self.invites.contains_key(&name) && !self.spaces.values().any(has_rights) {
            return Ok(name);
        }
        random_key(&name)
    }

    /// Ends the invites of all guests with a name, or of the one with this key. Returns their keys.
    pub(super) fn uninvite(&mut self, name: &str) -> Vec<String> {
        let is_meant = |guest: &&String| *guest == name || guest_name(guest) == name;
        let ended: Vec<_> = self.invites.keys().filter(is_meant).cloned().collect();
        self.invites.retain(|guest, _| !ended.contains(guest));
        ended
    }

    /// Invites a guest. One who has a valid invite keeps the token, on the new terms.
    pub(super) fn invite(
        &mut self,
        guest: String,
        write: bool,
        seconds: Option<u64>,
    ) -> Result<&Invite, Problem> {
        let invite = Invite::new(self.invites.remove(&guest), write, seconds)?;
        self.add_guest(guest, invite)
    }

    fn add_guest(&mut self, guest: String, invite: Invite) -> Result<&Invite, Problem> {
        self.invites.retain(|_, invite| invite.is_valid());
        if self.invites.len() >= MAX_INVITES || !(1..=MAX_GUEST).contains(&guest.len()) {
            return Err(invalid(format!(
                "can't invite this guest: the limits are {MAX_INVITES} guests, and names of 1 to \
                 {MAX_GUEST} bytes"
            )));
        }
        Ok(self.invites.entry(guest).or_insert(invite))
    }

    /// Shuts a user out of a space. For one that all guests have, that ends the invite.
    pub(super) fn expel(&mut self, space: &str, user: Option<&str>) {
        if let Some(space) = self.spaces.get_mut(space) {
            space.expel(user);
        }
        if self.grants.iter().any(|grant| grant.id == space) {
            self.invites.remove(user.unwrap_or_default());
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
            Some(AppGrant { kind: AppResource::Space, name, id: id.clone(), write })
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
