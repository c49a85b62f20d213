//! The node's own user, who [keeps their id](user_ids) when they create a person.
//!
//! A user's id is their person's id. If the node had an app before the person was created on it,
//! the user keeps that node's id instead. Their other devices take it once they share an app's
//! space with that node. A node that joins an existing person takes that person's id.

use aether_crdt::Space;
use aether_mesh::PeerId;
use aether_node_api::spaces::SpaceUser;
use aether_node_spaces::{user_ids, users::own_user};

use super::AppHost;

impl AppHost {
    /// Returns the id that a user with a person has in place of the person's.
    fn kept_id(&self) -> Option<PeerId> {
        let person = self.resources.spaces.people().me()?.id;
        let first = self.registry.read(|apps| apps.first_id)?;
        (first != self.node.id() || user_ids::has_created(&self.node, person)).then_some(first)
    }

    pub(super) fn own_user(&self) -> SpaceUser {
        let person = self.resources.spaces.people().me();
        own_user(self.node.id(), person.map(|me| (self.kept_id().unwrap_or(me.id), me.name)))
    }

    /// Notes the id of a user without a person, or the one that their other devices have stated.
    pub(super) async fn learn_own_id(&self, spaces: &[Space]) -> Option<()> {
        let found = match self.resources.spaces.people().me() {
            None => self.node.id(),
            Some(_) if self.kept_id().is_some() => return None,
            Some(_) => self.find_stated_id(spaces).await?,
        };
        self.registry.read(|apps| apps.first_id != Some(found)).then_some(())?;
        let change = self.registry.change(|apps| Ok(apps.first_id.replace(found)));
        change.await.ok().map(drop)
    }

    async fn find_stated_id(&self, spaces: &[Space]) -> Option<PeerId> {
        for device in self.own_devices().into_iter().filter(|device| *device != self.node.id()) {
            for space in spaces {
                if let Some(id) = user_ids::stated(space, device).await {
                    return Some(id);
                }
            }
        }
        None
    }

    /// Tells the members of an app's space which id the user keeps.
    pub(super) async fn state_own_id(&self, space: &Space) -> anyhow::Result<()> {
        let id = space.id().to_string();
        let is_used = self.registry.read(|apps| {
            let mut all = apps.served.values();
            all.any(|app| app.spaces.contains_key(&id) || app.grants.iter().any(|one| one.id == id))
        });
        if let Some(kept) = self.kept_id().filter(|_| is_used) {
            user_ids::state(space, self.node.id(), kept).await?;
        }
        Ok(())
    }
}
