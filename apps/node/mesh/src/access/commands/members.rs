//! Listing of a closed mesh's members.

use aether_mesh::{PeerId, access::Wall};
use aether_node_api::access::Revoked;
use aether_node_frame::terminal::{Common, Connected, Output, Remote, output};
use serde::Serialize;

use super::Node;

#[derive(Serialize)]
struct MemberRow {
    peer: String,
    role: String,
    expires: u64,
    agent: String,
    connected: bool,
    last_seen: Option<u64>,
}

/// The JSON output with `--all`.
#[derive(Serialize)]
struct All<'a> {
    members: Vec<MemberRow>,
    revoked: &'a [Revoked],
}

pub(super) async fn members(common: &Common, remote: &Remote, all: bool) -> anyhow::Result<()> {
    let connected = Connected::new(common, remote)?;
    let node = connected.explain(Node::fetch(&connected.client).await)?;
    if node.status.access.is_none() {
        anyhow::bail!(
            "the mesh {} is open or private, and has no member list; see `aether peers`",
            output::sanitize(&node.status.mesh.name)
        );
    }
    let mut rows = connected_rows(&node);
    if all {
        rows.extend(offline_rows(&node));
    }
    let revoked = &node.roll.revoked;
    if common.output == Output::Json {
        let printed = match all {
            true => output::json(&All { members: rows, revoked }),
            false => output::json(&rows),
        };
        return Ok(printed?);
    }
    let mut table = output::table(&["PEER", "ROLE", "UNTIL", "SEEN", "AGENT"]);
    for row in rows {
        let until = Wall::from_secs(row.expires).to_string();
        let seen = match (row.connected, row.last_seen) {
            (true, _) => "connected".to_owned(),
            (false, Some(at)) => Wall::from_secs(at).to_string(),
            (false, None) => "-".to_owned(),
        };
        let role = output::sanitize(&row.role);
        let agent = output::sanitize(&row.agent);
        table.add_row([row.peer, role, until, seen, agent]);
    }
    for one in revoked.iter().filter(|_| all) {
        let at = Wall::from_secs(one.at).to_string();
        table.add_row([one.id.to_string(), "revoked".to_owned(), at, String::new(), String::new()]);
    }
    Ok(output::line(&table.trim_fmt())?)
}

/// Returns rows for the node itself and its connected members.
fn connected_rows(node: &Node) -> Vec<MemberRow> {
    let row = |peer: &PeerId, role: &str, expires, agent: &str| MemberRow {
        peer: peer.to_string(),
        role: role.to_owned(),
        expires,
        agent: agent.to_owned(),
        connected: true,
        last_seen: None,
    };
    let status = &node.status;
    let own = status.access.iter();
    let own = own.map(|own| row(&status.peer, &own.role, own.expires, &status.agent));
    let peers = node.peers.iter().filter_map(|peer| {
        let access = peer.access.as_ref()?;
        Some(row(&peer.peer, &access.role, access.expires, &peer.agent))
    });
    own.chain(peers).collect()
}

/// Returns rows for previously seen members that are neither connected nor revoked.
fn offline_rows(node: &Node) -> impl Iterator<Item = MemberRow> {
    let is_here = |id: &PeerId| node.peers.iter().any(|p| p.peer == *id && p.access.is_some());
    let is_revoked = |id: &PeerId| node.roll.revoked.iter().any(|revoked| revoked.id == *id);
    let away = node.roll.members.iter().filter(move |member| {
        let by_revoked = member.invite.as_ref().is_some_and(is_revoked);
        !is_here(&member.peer) && !is_revoked(&member.peer) && !by_revoked
    });
    away.map(|member| MemberRow {
        peer: member.peer.to_string(),
        role: member.role.clone(),
        expires: member.expires,
        agent: String::new(),
        connected: false,
        last_seen: Some(member.last_seen),
    })
}
