//! The replicated resources that this node's operator has told it to leave.
//!
//! The other members may still count on the node, as they do if it has lost its data. These rows
//! tell the two cases apart, because they are lost with that data. A store that is older than
//! these rows may lack some.

use aether_mesh::Node;
use aether_node_api::replication::kind::Kind;
use aether_store::{Batch, Durability};

const KEYSPACE: &str = "departures";
/// The row that says that no departure is missing. All other keys have a space.
const COMPLETE: &str = "complete";
/// A store with neither of these keyspaces has never been a member of anything.
const OF_MEMBERS: [&str; 2] = ["raft", "groups"];

fn key(kind: &Kind, name: &str) -> String {
    format!("{} {name}", kind.id.as_str())
}

async fn put(node: &Node, key: &str) -> anyhow::Result<()> {
    let mut batch = Batch::new();
    batch.put(&node.store().keyspace(KEYSPACE)?, key, b"");
    Ok(node.store().commit(batch, Durability::Synced).await?)
}

fn has(node: &Node, key: &str) -> bool {
    let rows = node.store().keyspace(KEYSPACE);
    rows.is_ok_and(|rows| matches!(rows.get(key.as_bytes()), Ok(Some(_))))
}

/// Marks the list of a new store as complete. Call it before any feature with replicas opens.
pub async fn begin(node: &Node) {
    let is_new = !node.store().keyspaces().iter().any(|name| OF_MEMBERS.contains(&&name[..]));
    if is_new && let Err(error) = put(node, COMPLETE).await {
        tracing::warn!(%error, "failed to begin the list of what this node has left");
    }
}

/// Whether every departure has been noted since the store was created.
pub fn are_complete(node: &Node) -> bool {
    has(node, COMPLETE)
}

/// Notes that this node has left a resource. A failure is only logged, since leaving may be the
/// operator's way to free a full disk.
pub async fn note(node: &Node, kind: &Kind, name: &str) {
    if let Err(error) = put(node, &key(kind, name)).await {
        tracing::warn!(%error, "failed to note that this node has left the {kind} {name:?}");
    }
}

/// Whether this node has ever left a resource.
pub fn has_left(node: &Node, kind: &Kind, name: &str) -> bool {
    has(node, &key(kind, name))
}
