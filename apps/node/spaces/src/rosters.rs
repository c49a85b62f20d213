//! The guests who use a space through its members' nodes.
//!
//! The map `aether guests` has, under a node's id, the highest role of each of its guests. A row
//! counts only if that node wrote it.

use std::collections::BTreeMap;

use aether_crdt::{Map, Role, Space};
use aether_mesh::PeerId;
use aether_task::spawn_blocking;

/// Maximum number of guests in a roster, and maximum bytes of a guest's name.
pub const MAX_GUESTS: usize = 1000;
pub const MAX_GUEST: usize = 255;

pub type Roster = BTreeMap<String, Role>;

pub fn rosters(space: &Space) -> Map<String, BTreeMap<String, String>> {
    space.map("aether guests")
}

/// Returns the guests that a node has named.
pub async fn read(space: &Space, node: PeerId) -> Roster {
    let map = rosters(space);
    let read = move || {
        let key = node.to_string();
        map.author(&key).ok()?.filter(|author| author.node == node)?;
        map.get(&key).ok()?
    };
    let parse = |(guest, role): (String, String)| {
        let mut known = [Role::Reader, Role::Writer, Role::Owner].into_iter();
        let role = known.find(|known| known.to_string() == role)?;
        (guest.len() <= MAX_GUEST).then_some((guest, role))
    };
    let stated = spawn_blocking(read).await.ok().flatten().unwrap_or_default();
    stated.into_iter().filter_map(parse).take(MAX_GUESTS).collect()
}
