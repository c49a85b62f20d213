//! The replicated resources that this node's operator has told it to leave.
//!
//! The other members may still count on the node, as they do if it has lost its data. These rows
//! tell the two cases apart, because they are lost with that data.

use aether_mesh::Node;
use aether_node_api::replication::kind::Kind;
use aether_store::{Batch, Durability};

const KEYSPACE: &str = "departures";

fn key(kind: &Kind, name: &str) -> String {
    format!("{} {name}", kind.id.as_str())
}

/// Notes that this node has left a resource. A failure is only logged, since leaving may be the
/// operator's way to free a full disk.
pub async fn note(node: &Node, kind: &Kind, name: &str) {
    let noted = async {
        let mut batch = Batch::new();
        batch.put(&node.store().keyspace(KEYSPACE)?, key(kind, name), b"");
        anyhow::Ok(node.store().commit(batch, Durability::Synced).await?)
    };
    if let Err(error) = noted.await {
        tracing::warn!(%error, "failed to note that this node has left the {kind} {name:?}");
    }
}

/// Whether this node has ever left a resource.
pub fn has_left(node: &Node, kind: &Kind, name: &str) -> bool {
    let rows = node.store().keyspace(KEYSPACE);
    rows.is_ok_and(|rows| matches!(rows.get(key(kind, name).as_bytes()), Ok(Some(_))))
}
