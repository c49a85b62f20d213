//! Finding nodes that couldn't join a group with the latest rules.

use aether_mesh::{Node, PeerId};

/// What all releases before the latest rules of chains and ledgers call themselves.
const EARLIER_AGENT: &str = "aether/0.1.0";

/// Returns the known nodes that run an earlier release. It is their own word, so it may only choose
/// a default.
pub(crate) async fn outdated_nodes(node: &Node) -> Vec<PeerId> {
    let members = node.members().await.unwrap_or_default();
    // A node that has just connected may not be in the roster yet.
    let connections = node.status().await.map(|status| status.connections).unwrap_or_default();
    let members = members.into_iter().map(|member| (member.peer, member.agent));
    let all = members.chain(connections.into_iter().map(|link| (link.peer, link.agent)));
    all.filter(|(_, agent)| agent == EARLIER_AGENT).map(|(peer, _)| peer).collect()
}
