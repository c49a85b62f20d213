//! Listing, inviting and expelling the members of a space.

use std::{collections::BTreeMap, time::Duration};

use aether_mesh::PeerId;
use aether_node_api::spaces::{SpaceInvite, SpaceParticipant, SpaceRole};
use aether_node_frame::terminal::{Common, Connected, Output, Remote, exit::Usage, output};
use serde_json::json;

use crate::spaces::{cli::Member, words::OwnerArgs};

/// Returns a private space's people and nodes. Other spaces have none.
async fn people(node: &Connected, space: &str) -> anyhow::Result<Vec<SpaceParticipant>> {
    let found = node.explain(node.client.space_people(space).await)?;
    Ok(if found.access == "private" { found.people } else { Vec::new() })
}

/// Returns the names of the nodes that belong to people, such as `Ada (phone)`.
pub(crate) async fn names(
    node: &Connected,
    space: &str,
) -> anyhow::Result<BTreeMap<PeerId, String>> {
    let named = people(node, space).await?.into_iter().filter_map(|one| {
        Some((one.peer, output::sanitize(&format!("{} ({})", one.person_name?, one.name?))))
    });
    Ok(named.collect())
}

pub(crate) fn table(people: &[SpaceParticipant]) -> String {
    let mut table = output::table(&["PERSON", "NODE", "ROLE", "ID"]);
    for one in people {
        let Some(role) = &one.role else { continue };
        let name = match (&one.name, &one.person_name) {
            (Some(name), _) => output::sanitize(name),
            (None, Some(_)) if one.person != Some(one.peer) => "unconfirmed".to_owned(),
            (None, _) => "-".to_owned(),
        };
        let person = output::sanitize(one.person_name.as_deref().unwrap_or("-"));
        table.add_row([person, name, role.clone(), one.peer.to_string()]);
    }
    table.trim_fmt()
}

pub(super) async fn members(common: &Common, remote: &Remote, space: &str) -> anyhow::Result<()> {
    let node = Connected::new(common, remote)?;
    let members = node.explain(node.client.space_members(space).await)?;
    let people = people(&node, space).await?;
    let guests = node.explain(node.client.space_guests(space).await)?;
    let invites = node.explain(node.client.space_invites(space).await)?;
    match (common.output, people.is_empty()) {
        (Output::Json, _) => {
            let mut all = json!({ "members": members.members });
            let lists =
                [("people", json!(people)), ("guests", json!(guests)), ("invites", json!(invites))];
            for (name, list) in lists.into_iter().filter(|(_, list)| *list != json!([])) {
                all[name] = list;
            }
            return Ok(output::json(&all)?);
        }
        (Output::Table, false) => output::line(&table(&people))?,
        (Output::Table, true) if members.members.is_empty() => {
            output::note("no roles granted yet; see `aether space grant`");
        }
        (Output::Table, true) => {
            let mut table = output::table(&["PEER ID", "ROLE"]);
            for member in &members.members {
                let role = match member.role {
                    SpaceRole::Reader => "reader",
                    SpaceRole::Writer => "writer",
                    SpaceRole::Admin => "admin",
                };
                table.add_row([&member.peer.to_string(), role]);
            }
            output::line(&table.trim_fmt())?;
        }
    }
    if !guests.is_empty() {
        let mut table = output::table(&["GUEST", "ROLE", "HOST"]);
        table.add_rows(
            guests.into_iter().map(|of| [output::sanitize(&of.name), of.role, of.node.to_string()]),
        );
        output::line(&format!("\n{}", table.trim_fmt()))?;
    }
    if !invites.is_empty() {
        let mut table = output::table(&["OPEN INVITE", "ROLE", "EXPIRES"]);
        table.add_rows(invites.into_iter().map(invite_row));
        output::line(&format!("\n{}", table.trim_fmt()))?;
    }
    Ok(())
}

fn invite_row(invite: SpaceInvite) -> [String; 3] {
    let end = "at a removal (the ticket's invite)".to_owned();
    [invite.id, invite.role, if invite.is_standing { end } else { invite.expires }]
}

/// Returns the id of the one person of this name among a space's members.
fn person_named(people: &[SpaceParticipant], name: &str) -> Result<PeerId, Usage> {
    let persons = people.iter().filter(|one| one.person == Some(one.peer) && one.role.is_some());
    let is_named = |one: &&SpaceParticipant| {
        one.person_name.as_ref().is_some_and(|own| own.to_lowercase() == name.to_lowercase())
    };
    match persons.filter(is_named).collect::<Vec<_>>()[..] {
        [only] => Ok(only.peer),
        [] => Err(Usage(format!(
            "{name:?} is neither a peer id nor the name of a person in this space: see \
             `aether space members`"
        ))),
        _ => Err(Usage(format!(
            "several people are named {name:?}: give the id that `aether space members` lists"
        ))),
    }
}

pub(super) async fn expel(
    node: &Connected,
    space: &str,
    member: &Member,
    owner: &OwnerArgs,
) -> anyhow::Result<()> {
    let peer = match member {
        Member::Id(peer) => *peer,
        Member::Name(name) => {
            person_named(&node.explain(node.client.space_people(space).await)?.people, name)?
        }
    };
    let open_invites =
        async || node.client.space_invites(space).await.map_or(0, |invites| invites.len());
    let invites = open_invites().await;
    super::set_member(node, space, &peer, None, owner).await?;
    if open_invites().await < invites {
        output::note(
            "this node's tickets and invites admit nobody new; `aether space invite` makes a link",
        );
    }
    // The member is expelled even if this fails.
    let people = people(node, space).await.unwrap_or_default();
    let person = people.iter().find(|one| one.peer == peer).and_then(|one| one.person);
    if let Some(one) = people.iter().find(|one| Some(one.peer) == person && one.role.is_some()) {
        output::note(&format!(
            "that was only one node of {}, who stays a member and can add others; to remove the \
             person, expel {}",
            output::sanitize(one.person_name.as_deref().unwrap_or_default()),
            one.peer
        ));
    }
    Ok(())
}

pub(super) async fn invite(
    common: &Common,
    remote: &Remote,
    space: &str,
    role: SpaceRole,
    lifetime: Duration,
) -> anyhow::Result<()> {
    let node = Connected::new(common, remote)?;
    let invite = node.explain(node.client.invite_to_space(space, role, lifetime).await)?;
    if common.output == Output::Json {
        return Ok(output::json(&invite)?);
    }
    output::line(invite.link.as_deref().unwrap_or_default())?;
    output::note(&format!(
        "`aether space join LINK` works once, until {}, while this node is running; its id is {}",
        invite.expires, invite.id
    ));
    Ok(())
}

pub(super) async fn invites(common: &Common, remote: &Remote, space: &str) -> anyhow::Result<()> {
    let node = Connected::new(common, remote)?;
    let invites = node.explain(node.client.space_invites(space).await)?;
    if common.output == Output::Json {
        return Ok(output::json(&invites)?);
    }
    if invites.is_empty() {
        output::note("this node has no open invites; `aether space invite` makes one");
        return Ok(());
    }
    let mut table = output::table(&["ID", "ROLE", "EXPIRES"]);
    table.add_rows(invites.into_iter().map(invite_row));
    Ok(output::line(&table.trim_fmt())?)
}
