//! The id of a user who used apps before they had a person.
//!
//! Their records name the node's id, so they keep it, on all their devices. Each device says so in
//! the map `aether apps` of its apps' spaces. Such a row counts only if that device wrote it, and
//! if the id is its own or that of another device of its person.

use aether_crdt::{Map, Space, WriteError};
use aether_mesh::{Node, PeerId};
use aether_node_frame::versioned::Layout;
use aether_store::Durability;
use aether_task::spawn_blocking;

/// Each key is a person's id, with an empty value.
const CREATED: Layout = Layout { keyspace: "created-people", version: 1 };

fn ids(space: &Space) -> Map<String, PeerId> {
    space.map("aether apps")
}

/// No app's name has a colon.
fn key(device: PeerId) -> String {
    format!("user: {device}")
}

/// Notes that a person began on this node. One who links it has another id already.
pub(crate) async fn note_created(node: &Node, person: PeerId) -> anyhow::Result<()> {
    let rows = node.store().keyspace(CREATED.keyspace)?;
    let mut batch = CREATED.batch(&rows);
    batch.put(&rows, person.to_bytes(), b"");
    Ok(node.store().commit(batch, Durability::Synced).await?)
}

/// Fails if a later release has changed how it notes the people who began on this node.
pub fn check_layout(node: &Node) -> anyhow::Result<()> {
    CREATED.open_existing(node.store()).map(drop)
}

pub fn has_created(node: &Node, person: PeerId) -> bool {
    let rows = CREATED.open_existing(node.store()).ok().flatten();
    rows.is_some_and(|rows| matches!(rows.get(&person.to_bytes()), Ok(Some(_))))
}

/// Returns the id that a device has stated for its user.
pub async fn stated(space: &Space, device: PeerId) -> Option<PeerId> {
    let map = ids(space);
    let read = move || {
        let author = map.author(&key(device)).ok()??;
        (author.node == device && author.guest.is_none()).then(|| map.get(&key(device)).ok())??
    };
    let id = spawn_blocking(read).await.ok()??;
    let person_of = async |node| Some(space.person_of(node).await.ok()??.id);
    (id == device || person_of(&id).await? == person_of(&device).await?).then_some(id)
}

/// States the id of this device's user, unless the space has it.
pub async fn state(space: &Space, device: PeerId, id: PeerId) -> Result<(), WriteError> {
    if stated(space, device).await == Some(id) {
        return Ok(());
    }
    let map = ids(space);
    map.write_as(map.batch().put(&key(device), &id)?, None).await
}
