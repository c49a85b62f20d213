//! Finding nodes that couldn't join a group with the latest rules.

use aether_mesh::{Node, PeerId};

/// What all releases before strict ledgers call themselves.
const EARLIER_AGENT: &str = "aether/0.1.0";

/// What the release calls itself that has the rules of ledgers up to version 3.
const PREVIOUS_AGENT: &str = "aether/0.1.1";

/// Returns the known members of release 0.1.0.
pub(crate) async fn outdated_nodes(node: &Node) -> Vec<PeerId> {
    nodes_of(node, EARLIER_AGENT).await
}

/// Returns the known members of release 0.1.1.
pub(crate) async fn previous_nodes(node: &Node) -> Vec<PeerId> {
    nodes_of(node, PREVIOUS_AGENT).await
}

/// Returns the known members of a release. It is their own word, so it may only choose a default.
async fn nodes_of(node: &Node, release: &str) -> Vec<PeerId> {
    let members = node.members().await.unwrap_or_default();
    // A node that has just connected may not be in the roster yet.
    let mut connections = node.status().await.map(|status| status.connections).unwrap_or_default();
    // An outsider of such a release can't join at all.
    connections.retain(|connection| !node.is_outsider(&connection.peer));
    let members = members.into_iter().map(|member| (member.peer, member.agent));
    let all = members.chain(connections.into_iter().map(|link| (link.peer, link.agent)));
    all.filter(|(_, agent)| agent == release).map(|(peer, _)| peer).collect()
}
