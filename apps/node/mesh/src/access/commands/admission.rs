//! Admission of new members: invites and memberships.

use std::collections::BTreeMap;

use aether_mesh::{
    Multiaddr, PeerId,
    access::{Invite, Membership, PublicKey, Role, Wall, wall_now},
    identity::{self, peer_id},
};
use aether_node_api::node::{Peer, PeerState};
use aether_node_frame::{
    terminal::{Common, Output, output},
    typed,
};
use serde::Serialize;

use super::{Node, key_of};
use crate::access::{
    admin::{Admin, AuditEntry},
    cli::{AdminFolder, GrantArgs},
};

/// The maximum number of addresses in an invite.
const MAX_SEEDS: usize = 8;

#[derive(Serialize)]
struct IssuedInvite {
    token: String,
    id: String,
    mesh: String,
    role: String,
    expires: u64,
    term_seconds: u64,
    seeds: Vec<String>,
}

pub(super) async fn invite(
    common: &Common,
    admin: &AdminFolder,
    granted: &GrantArgs,
    until: Wall,
    seeds: Vec<String>,
) -> anyhow::Result<()> {
    let admin = admin.open(common)?;
    let node = Node::local(common, &admin.genesis).await;
    ensure_not_revoked(&admin, node.as_ref())?;
    let seeds = if seeds.is_empty() { seeds_of(node.as_ref()) } else { seeds };
    let seeds = seeds.iter().map(|seed| typed::multiaddress(seed).map(|seed| seed.to_string()));
    let seeds = seeds.collect::<Result<Vec<_>, _>>().map_err(anyhow::Error::msg)?;
    if seeds.is_empty() {
        output::note(
            "the invite has no seed addresses: no node of this mesh is running here, and no \
             --seed was given",
        );
    }
    let issuer = admin.issuer()?;
    let key = identity::generate()?;
    let role = granted.role;
    let term = granted.term;
    let invite = Invite::new(&issuer, key, role, wall_now(), until, term, seeds)?;
    admin.log(&AuditEntry::Invite(invite.id(), role, invite.grant().expires));
    print_invite(common, &invite)
}

/// Fails if the admin key is revoked, since anything it signs would be invalid.
fn ensure_not_revoked(admin: &Admin, node: Option<&Node>) -> anyhow::Result<()> {
    anyhow::ensure!(
        revoked(admin, node, &admin.key.public()).is_none(),
        "this admin key was revoked, so anything it signs is invalid; select another admin key \
         with --admin"
    );
    Ok(())
}

/// Returns when a key was revoked, according to the admin's audit log or the running node.
fn revoked(admin: &Admin, node: Option<&Node>, key: &PublicKey) -> Option<Wall> {
    let recorded = admin.audit_log().into_iter().find_map(|signed| match signed {
        AuditEntry::Revocation(revocation) if revocation.key() == *key => Some(revocation.at()),
        _ => None,
    });
    recorded.or_else(|| node?.revoked(key).map(Wall::from_secs))
}

pub(super) fn narrow(
    common: &Common,
    granted: &GrantArgs,
    until: Wall,
    from: &str,
) -> anyhow::Result<()> {
    let from = Invite::parse(from)?;
    // Clamp the expiry and the membership's validity period to those of the parent invite.
    let until = until.min(from.grant().expires);
    let term = granted.term.min(from.grant().term);
    let key = identity::generate()?;
    print_invite(common, &from.attenuate(key, granted.role, wall_now(), until, term)?)
}

fn print_invite(common: &Common, invite: &Invite) -> anyhow::Result<()> {
    let token = invite.to_text();
    let grant = invite.grant();
    if common.output == Output::Json {
        return Ok(output::json(&IssuedInvite {
            token,
            id: peer_id(&invite.id()).to_string(),
            mesh: invite.genesis().mesh_id().to_string(),
            role: grant.role.to_string(),
            expires: grant.expires.as_secs(),
            term_seconds: grant.term.as_secs(),
            seeds: invite.addresses().to_vec(),
        })?);
    }
    output::line(&token)?;
    // The id of a derived invite is in no admin's audit log, so `revoke` would reject it as a typo.
    let name = match invite.origin() == invite.id() {
        true => peer_id(&invite.id()).to_string(),
        false => "INVITE (members that were already renewed are not revoked)".to_owned(),
    };
    output::note(&format!(
        "\nKeep this invite secret: anyone who has it can join {} as {} until {}.\n\
         join       AETHER_ACCESS__INVITE=... aether run\n\
         revoke     aether mesh revoke {name}\n\
         A new member must reach an admin node (`aether run --admin FOLDER`) before then, or its \
         membership expires with the invite.\n",
        output::sanitize(invite.genesis().name()),
        grant.role,
        grant.expires,
    ));
    Ok(())
}

/// Returns seed addresses of the local node and of members known to it, so that at least one is
/// likely to be reachable.
fn seeds_of(node: Option<&Node>) -> Vec<String> {
    let Some(node) = node else { return Vec::new() };
    let own = node.status.addresses.clone();
    let mut members: Vec<_> = node
        .peers
        .iter()
        .filter(|peer| matches!(peer.state, PeerState::Alive) && peer.peer != node.status.peer)
        .collect();
    // Prefer admin nodes, which grant full membership, then relays, then connected peers.
    let rank = |role: &str, peer: &Peer| !peer.roles.iter().any(|is| is == role);
    members.sort_by_key(|peer| (rank("admin", peer), rank("relay", peer), !peer.connected));
    let addresses = |peer: &&Peer| {
        let id = peer.peer;
        peer.addresses.iter().map(|address| with_peer(address, id)).collect::<Vec<_>>()
    };
    interleave(std::iter::once(own).chain(members.iter().map(addresses)))
}

fn with_peer(address: &Multiaddr, peer: PeerId) -> Multiaddr {
    let text = address.to_string();
    match text.contains("/p2p/") && !text.contains("/p2p-circuit") {
        true => address.clone(),
        false => format!("{text}/p2p/{peer}").parse().unwrap_or_else(|_| address.clone()),
    }
}

/// Interleaves the nodes' addresses round-robin. Each node's list starts at a different offset, to
/// mix transports in case a network allows only one.
fn interleave(nodes: impl Iterator<Item = Vec<Multiaddr>>) -> Vec<String> {
    let mut ranked = BTreeMap::new();
    for (n, addresses) in nodes.enumerate() {
        let count = addresses.len().max(1);
        for (at, address) in addresses.into_iter().enumerate() {
            ranked.insert(((at + count - n % count) % count, n), address.to_string());
        }
    }
    ranked.into_values().take(MAX_SEEDS).collect()
}

#[derive(Serialize)]
struct IssuedMembership {
    token: String,
    peer: String,
    mesh: String,
    role: String,
    expires: u64,
}

pub(super) async fn admit(
    common: &Common,
    admin: &AdminFolder,
    granted: &GrantArgs,
    peer: &str,
) -> anyhow::Result<()> {
    let admin = admin.open(common)?;
    let key = key_of(peer)?;
    let node = Node::local(common, &admin.genesis).await;
    ensure_not_revoked(&admin, node.as_ref())?;
    if let Some(at) = revoked(&admin, node.as_ref(), &key) {
        anyhow::bail!(
            "{} was permanently revoked at {at}: every node rejects it, even with a new \
             membership. To rejoin, it needs a new key: start it with an empty data folder and a \
             new invite (`aether mesh invite`)",
            peer_id(&key)
        );
    }
    warn_if_demoted(node.as_ref(), &key, granted.role);
    let now = wall_now();
    let capability = admin.issuer()?.admit(key, granted.role, now, granted.term, None)?;
    let expires = now + granted.term;
    admin.log(&AuditEntry::Member(key, granted.role, expires));
    let genesis = admin.genesis;
    let addresses = seeds_of(node.as_ref());
    let membership = Membership { genesis, capability, addresses };
    let token = membership.to_text();
    if common.output == Output::Json {
        return Ok(output::json(&IssuedMembership {
            token,
            peer: peer_id(&key).to_string(),
            mesh: membership.genesis.mesh_id().to_string(),
            role: granted.role.to_string(),
            expires: expires.as_secs(),
        })?);
    }
    output::line(&token)?;
    let seed = if membership.addresses.is_empty() { " --seed ADDR" } else { "" };
    output::note(&format!(
        "\nThis token admits only that node to {} as {} until {expires}. It is not secret.\n\
         join       aether run --invite TOKEN{seed}\n\
         renew      aether mesh accept TOKEN    (also changes the role)\n",
        output::sanitize(membership.genesis.name()),
        granted.role,
    ));
    Ok(())
}

/// Warns that granting a lower role doesn't invalidate the membership that a node already has.
fn warn_if_demoted(node: Option<&Node>, key: &PublicKey, role: Role) {
    let id = peer_id(key);
    let known = node.and_then(|node| node.roll.members.iter().find(|member| member.peer == id));
    let before = known.and_then(|member| member.role.parse::<Role>().ok());
    if let Some(before) = before.filter(|before| *before > role) {
        output::note(&format!(
            "{id} currently has the role {before}. It keeps that role until it accepts this \
             membership, and regains it if restored from a backup. To remove the role reliably, \
             revoke the node and invite it with a new key."
        ));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_invite_fits_many_nodes_and_both_transports() {
        let node = |n: usize| -> Vec<Multiaddr> {
            let parse = |text: String| text.parse().unwrap();
            let [udp, tcp] = ["udp/1/quic-v1", "tcp/1"].map(|by| format!("/ip4/192.0.2.{n}/{by}"));
            vec![parse(udp), parse(tcp)]
        };
        let seeds = interleave((1..=2).map(node));
        let expected = [
            "/ip4/192.0.2.1/udp/1/quic-v1",
            "/ip4/192.0.2.2/tcp/1",
            "/ip4/192.0.2.1/tcp/1",
            "/ip4/192.0.2.2/udp/1/quic-v1",
        ];
        assert_eq!(seeds, expected);
        let seeds = interleave((1..=20).map(node));
        let nodes = |by: &str| seeds.iter().filter(|seed| seed.contains(by)).count();
        assert_eq!((seeds.len(), nodes("udp"), nodes("tcp")), (MAX_SEEDS, 4, 4));
        assert_eq!(interleave([vec![], node(1)].into_iter()).len(), 2);
    }
}
