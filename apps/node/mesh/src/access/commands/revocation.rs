//! Revocation of nodes, invites and admin keys. Revocation is permanent, so an id is first checked
//! against the known ids.

use aether_mesh::{
    PeerId,
    access::{Invite, PublicKey, Revocation, TokenError, Wall, wall_now},
    identity::peer_id,
};
use aether_node_frame::terminal::{Common, Connected, Output, Remote, output, unchanged};
use anyhow::Context as _;
use serde::Serialize;

use super::{Node, key_of};
use crate::access::{
    admin::{Admin, AuditEntry},
    cli::AdminFolder,
};

/// The minimum similarity for one id to count as a typo of another. Unrelated ids have a similarity
/// of about one third.
const MIN_SIMILARITY: f64 = 0.7;

/// Flags of `aether mesh revoke`.
#[derive(Clone, Copy, Debug)]
pub(super) struct RevokeFlags {
    /// Whether to print the revocation instead of sending it to a node.
    pub(super) print: bool,
    /// Whether to revoke an id even if it is unknown.
    pub(super) unknown: bool,
}

#[derive(Serialize)]
struct Revoked {
    revoked: String,
    /// A description of the revoked id, if it is known.
    what: Option<String>,
    revocation: String,
}

pub(super) async fn revoke(
    common: &Common,
    remote: &Remote,
    admin: &AdminFolder,
    what: &str,
    flags: RevokeFlags,
) -> anyhow::Result<()> {
    let mut parent = None;
    let (key, is_sure) = match Invite::parse(what) {
        Ok(invite) => {
            anyhow::ensure!(
                invite.genesis() == &admin.open(common)?.genesis,
                "this is not an invite to this admin's mesh; select another admin folder with \
                 --admin, or revoke an API token with `aether api revoke`"
            );
            parent = Some(invite.origin()).filter(|origin| *origin != invite.id());
            (invite.id(), true)
        }
        Err(TokenError::OtherKind { found: "a revocation", .. }) => {
            let revocation = Revocation::parse(what)?;
            return deliver(common, remote, &revocation, None, flags).await;
        }
        Err(TokenError::NoToken { .. }) => {
            let key = key_of(what)
                .context("expected a peer id, an invite or its id, or a printed revocation")?;
            (key, flags.unknown)
        }
        Err(error) => return Err(error.into()),
    };
    let admin = admin.open(common)?;
    let node = match flags.print {
        true => Node::local(common, &admin.genesis).await,
        false => Some(query_node(common, remote, &admin).await?),
    };
    ensure_admins_left(&admin, node.as_ref(), &key)?;
    let named = describe(&admin, node.as_ref(), &key);
    if named.is_none() && !is_sure {
        let near = closest(&admin, node.as_ref(), &key);
        match &node {
            Some(_) => anyhow::bail!("{}", unknown(&key, near)),
            None => output::note(&format!(
                "can't verify the id {}, because no node of the mesh is running here; {}",
                peer_id(&key),
                near.map_or_else(
                    || "compare it with `aether mesh members --all` on a running node".to_owned(),
                    |(id, what)| format!("a similar id is {id}, {what}")
                )
            )),
        }
    }
    let revocation = Revocation::sign(&admin.issuer()?, key, wall_now())?;
    admin.log(&AuditEntry::Revocation(revocation.clone()));
    deliver(common, remote, &revocation, named, flags).await?;
    if let Some(parent) = parent {
        warn_of_renewed(node.as_ref(), &parent);
    }
    if admin.genesis.admins().contains(&key) && common.output != Output::Json {
        output::note(
            "Everything signed with that key is now invalid. An admin node with another key \
             (`aether run --admin FOLDER`) readmits the members it has seen before; invite the \
             others again. If the machine was stolen too, also revoke its node.",
        );
    }
    Ok(())
}

/// Warns that revoking an invite derived from `parent` doesn't revoke members that have renewed
/// since they joined. A renewed membership refers only to the parent invite.
fn warn_of_renewed(node: Option<&Node>, parent: &PublicKey) {
    if node.is_some_and(|node| node.revoked(parent).is_some()) {
        return;
    }
    let parent = peer_id(parent);
    output::note(&format!(
        "Members that joined with this invite and were renewed are NOT revoked: they count as \
         members of its parent invite. Revoke them by id, or revoke all members of the parent \
         invite with `aether mesh revoke {parent}`."
    ));
    let members = node.into_iter().flat_map(|node| &node.roll.members);
    let members = members.filter(|member| member.invite == Some(parent));
    let members: Vec<String> = members.map(|member| member.peer.to_string()).collect();
    if !members.is_empty() {
        output::note(&format!("Members of the parent invite: {}", members.join(", ")));
    }
}

/// Queries the node that will receive the revocation, and checks that it is in the admin's mesh.
async fn query_node(common: &Common, remote: &Remote, admin: &Admin) -> anyhow::Result<Node> {
    let connected = connect(common, remote)?;
    let node = connected.explain(Node::fetch(&connected.client).await)?;
    anyhow::ensure!(
        node.status.mesh.id == admin.genesis.mesh_id().to_string(),
        "the running node belongs to mesh {}, but the admin key to mesh {}; select another node \
         with --data or --api, or another key with --admin",
        output::sanitize(&node.status.mesh.name),
        output::sanitize(admin.genesis.name())
    );
    Ok(node)
}

fn connect(common: &Common, remote: &Remote) -> anyhow::Result<Connected> {
    Connected::new(common, remote)
        .context("publishing a revocation needs a running node; use --print to submit it elsewhere")
}

/// Fails if `key` is the last admin key: without one, the mesh can have no members.
fn ensure_admins_left(admin: &Admin, node: Option<&Node>, key: &PublicKey) -> anyhow::Result<()> {
    let revoked = |other: &PublicKey| node.is_some_and(|node| node.revoked(other).is_some());
    let admins = admin.genesis.admins();
    let others = admins.iter().filter(|other| *other != key && !revoked(other)).count();
    anyhow::ensure!(
        !admins.contains(key) || others > 0,
        "can't revoke the last admin key: all memberships would become invalid"
    );
    Ok(())
}

fn unknown(key: &PublicKey, near: Option<(PeerId, String)>) -> String {
    let near = match near {
        Some((id, what)) => format!("A similar id is {id}, {what}."),
        None => "`aether mesh members --all` lists the known ids.".to_owned(),
    };
    format!(
        "nothing was revoked: {} is unknown to the running node and to the admin's record, so it \
         may be mistyped. {near} Pass --unknown to revoke it anyway",
        peer_id(key)
    )
}

/// Describes an id, if it is known to the node or appears in the admin's audit log.
fn describe(admin: &Admin, node: Option<&Node>, key: &PublicKey) -> Option<String> {
    let id = peer_id(key);
    known(admin, node).into_iter().find_map(|(known, what)| (known == id).then_some(what))
}

/// Returns the known id that is most similar to the id of `key`.
fn closest(admin: &Admin, node: Option<&Node>, key: &PublicKey) -> Option<(PeerId, String)> {
    let text = peer_id(key).to_string();
    let likeness = |id: &PeerId| strsim::normalized_damerau_levenshtein(&text, &id.to_string());
    let ranked = known(admin, node).into_iter().map(|(id, what)| (likeness(&id), id, what));
    let near = ranked.filter(|(likeness, ..)| *likeness >= MIN_SIMILARITY);
    near.max_by(|a, b| a.0.total_cmp(&b.0)).map(|(_, id, what)| (id, what))
}

/// Returns all known ids with descriptions. If an id has several, the most informative comes first.
fn known(admin: &Admin, node: Option<&Node>) -> Vec<(PeerId, String)> {
    let mut known = Vec::new();
    if let Some(Node { status, peers, roll }) = node {
        known.push((status.peer, "the local node".to_owned()));
        for peer in peers.iter().filter(|peer| peer.connected) {
            let role = peer.access.as_ref().map_or("member", |access| &access.role);
            let agent = output::sanitize(&peer.agent);
            known.push((peer.peer, format!("a {role}, {agent}, connected now")));
        }
        for member in &roll.members {
            let seen = Wall::from_secs(member.last_seen);
            known.push((member.peer, format!("a {}, last seen at {seen}", member.role)));
        }
        known.extend(peers.iter().map(|peer| (peer.peer, "a member".to_owned())));
        for invite in roll.members.iter().filter_map(|member| member.invite) {
            let came = roll.members.iter().filter(|member| member.invite == Some(invite));
            let came: Vec<String> = came.map(|member| member.peer.to_string()).collect();
            known.push((invite, format!("an invite, used by {}", came.join(", "))));
        }
    }
    let admins = admin.genesis.admins().iter();
    known.extend(admins.map(|key| (peer_id(key), "an admin key".to_owned())));
    known.extend(admin.audit_log().into_iter().rev().filter_map(|signed| match signed {
        AuditEntry::Invite(key, role, until) => {
            Some((peer_id(&key), format!("an invite for a {role}, until {until}")))
        }
        AuditEntry::Member(key, role, until) => {
            Some((peer_id(&key), format!("admitted as {role} until {until}")))
        }
        AuditEntry::Revocation(_) => None,
    }));
    known
}

/// Prints the revocation, or sends it to the running node.
async fn deliver(
    common: &Common,
    remote: &Remote,
    revocation: &Revocation,
    what: Option<String>,
    flags: RevokeFlags,
) -> anyhow::Result<()> {
    let text = revocation.to_text();
    if !flags.print {
        let node = connect(common, remote)?;
        let before = unchanged::look(node.client.roll()).await.unwrap_or_default();
        node.explain(node.client.revoke(&text).await)?;
        let id = peer_id(&revocation.key());
        unchanged::note_if(before.revoked.iter().any(|one| one.id == id), "it was already revoked");
    }
    let revoked = peer_id(&revocation.key()).to_string();
    if common.output == Output::Json {
        return Ok(output::json(&Revoked { revoked, what, revocation: text })?);
    }
    let named = what.map_or_else(String::new, |what| format!(" ({what})"));
    if flags.print {
        output::line(&text)?;
        output::note(&format!(
            "to revoke {revoked}{named}, submit this text to any running node: aether mesh revoke \
             TEXT"
        ));
        return Ok(());
    }
    output::note(&format!(
        "permanently revoked {revoked}{named}: nodes disconnect it as they receive the \
         revocation, and offline nodes receive it when they return"
    ));
    Ok(())
}
