//! Letting the spaces that pages have created or joined follow their user to other devices.
//!
//! The map `aether apps` of a space has a row for each app and device that uses it. A device gives
//! the space to its app only if a device of the same person wrote such a row, and never to guests.

use aether_crdt::{Map, NodeKind, Space, WriteError};
use aether_mesh::PeerId;
use aether_task::spawn_blocking;
use serde::{Deserialize, Serialize};

use super::{
    AppHost,
    guests::{AppSpace, MAX_SPACES},
};

const MAP: &str = "aether apps";

#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct Hint {
    publisher: PeerId,
    /// Whether the user published the app, and so may publish it again from another device.
    is_own: bool,
}

fn hints(space: &Space) -> Map<String, Hint> {
    space.map(MAP)
}

/// The row with the name that a page has given a space since it was created.
const TITLE: &str = "title";

/// What stands between a title and the random digits that keep it from another space's name.
pub(super) const SEPARATOR: &str = " #";

/// Returns the name that a page gave a space.
pub(super) fn title(space: &Space) -> String {
    let first = space.name().rsplit_once(SEPARATOR).map_or(space.name(), |(title, _)| title);
    let renamed = space.map::<String, String>(MAP).get(&TITLE.to_owned());
    renamed.ok().flatten().unwrap_or_else(|| first.to_owned())
}

pub(super) async fn rename(space: &Space, title: String) -> Result<(), WriteError> {
    space.map::<String, String>(MAP).put(&TITLE.to_owned(), &title).await
}

fn key(app: &str, device: PeerId) -> String {
    format!("{app} {device}")
}

impl AppHost {
    /// Returns this node and its person's devices. A recovery removes the earlier ones, whose rows
    /// must still count.
    pub(super) fn own_devices(&self) -> Vec<PeerId> {
        let nodes = self.resources.spaces.people().me().into_iter().flat_map(|me| me.nodes);
        let devices = nodes.filter(|node| node.kind == NodeKind::Device).map(|node| node.peer);
        devices.chain([self.node.id()]).collect()
    }

    /// Notes in a space which of this node's apps have it for the node's own user.
    pub(super) async fn write_hints(&self, space: &Space) -> anyhow::Result<()> {
        let id = space.id().to_string();
        let apps: Vec<_> = self.registry.read(|apps| {
            let using = apps.served.iter().filter(|(_, app)| {
                app.spaces.get(&id).is_some_and(|space| space.creator.is_none())
            });
            using.map(|(name, app)| (key(name, self.node.id()), app.publisher)).collect()
        });
        for (key, publisher) in apps {
            let hint = Hint { publisher, is_own: self.own_devices().contains(&publisher) };
            let map = hints(space);
            let stored = spawn_blocking({
                let map = map.clone();
                let key = key.clone();
                move || map.get(&key).ok().flatten()
            });
            if stored.await?.as_ref() != Some(&hint) {
                map.write_as(map.batch().put(&key, &hint)?, None).await?;
            }
        }
        Ok(())
    }

    /// Gives an app the spaces that it has on the user's other devices, or had before.
    pub(super) async fn follow_hints(&self, name: &str) -> Option<()> {
        let mut spaces = self.resources.spaces.list().await.ok()?;
        let (publisher, room) = self.registry.read(|apps| {
            let app = apps.served.get(name).filter(|app| app.may_have_spaces())?;
            spaces.retain(|space| !app.spaces.contains_key(&space.id().to_string()));
            Some((app.publisher, MAX_SPACES.saturating_sub(app.spaces.len())))
        })?;
        let devices = self.own_devices();
        let app = name.to_owned();
        let found = spawn_blocking(move || {
            let is_own = devices.contains(&publisher);
            let is_same = |hint: Hint| hint.publisher == publisher || (hint.is_own && is_own);
            let is_hinted = |space: &&Space| {
                devices.iter().any(|device| read(space, &app, *device).is_some_and(is_same))
            };
            let ids = spaces.iter().filter(is_hinted).map(|space| space.id().to_string());
            ids.take(room).collect::<Vec<_>>()
        });
        let found = found.await.ok().filter(|found| !found.is_empty())?;
        let change = self.registry.change(|apps| {
            let spaces = &mut apps.get_mut(name)?.spaces;
            for id in found {
                spaces.entry(id).or_insert_with(|| AppSpace::of(None));
            }
            Ok(())
        });
        change.await.ok()
    }
}

/// Returns a device's row, if that device wrote it for its own user. Blocks.
fn read(space: &Space, app: &str, device: PeerId) -> Option<Hint> {
    let map = hints(space);
    let key = key(app, device);
    let hint = map.get(&key).ok()??;
    let author = map.author(&key).ok()??;
    (author.node == device && author.guest.is_none()).then_some(hint)
}
