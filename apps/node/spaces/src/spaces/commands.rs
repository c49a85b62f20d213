//! `aether space`.

mod archive;
pub(crate) mod members;
mod size;
mod trash;
pub(crate) mod watch;

use std::{
    io::{self, BufRead as _, IsTerminal as _},
    time::Duration,
};

use aether_crdt::Ticket;
use aether_mesh::PeerId;
use aether_node_api::{client::ClientError, spaces as types};
use aether_node_frame::terminal::{
    Common, Connected, Output, Remote, is_stream, output, read_ticket, unchanged, until_stopped,
};
use anyhow::{Context as _, bail};
use comfy_table::{Cell, Color};

use super::{cli::Space, words::OwnerArgs};

/// How long no entry must arrive for a join to return, and how long the first one may take.
const QUIET: Duration = Duration::from_millis(750);
const FIRST_ENTRY_TIMEOUT: Duration = Duration::from_secs(3);

pub(crate) async fn space(common: &Common, command: Space) -> anyhow::Result<()> {
    let only_watches = matches!(command, Space::Watch(_));
    // A handler of Ctrl-C couldn't run while a pipe blocks, and has no file to delete.
    let may_block = matches!(&command, Space::Export { file, .. } if is_stream(file));
    let work = Box::pin(run(common, command));
    if may_block { work.await } else { until_stopped(only_watches, work).await }
}

async fn run(common: &Common, command: Space) -> anyhow::Result<()> {
    let connect = |remote| Connected::new(common, &remote);
    match command {
        Space::Create { name, access, remote } => {
            let node = connect(remote)?;
            check_name_is_free(&node, &name).await?;
            let created = match access {
                Some(access) => node.client.create_space_in(&name, access).await,
                None => node.client.create_space(&name).await,
            };
            print_id(common, &node.explain(created)?)
        }
        Space::Join { ticket, timeout, remote } => {
            let ticket = read_ticket(ticket)?;
            print_id(common, &join(&connect(remote)?, &ticket, timeout).await?)
        }
        Space::List(remote) => list(common, &remote).await,
        Space::Contents { space, remote } => contents(common, &remote, &space).await,
        Space::Show { space, remote } => show(common, &remote, &space).await,
        Space::Wait { space, nodes, timeout, remote } => {
            let node = connect(remote)?;
            node.explain(node.client.wait_for_space(&space, nodes.get(), timeout).await)
        }
        Space::Watch(args) => watch::watch(common, &args).await,
        Space::Members { space, remote } => members::members(common, &remote, &space).await,
        Space::Invite { space, role, expires, remote } => {
            members::invite(common, &remote, &space, role, expires).await
        }
        Space::Invites { space, remote } => members::invites(common, &remote, &space).await,
        Space::Uninvite { space, invite, remote } => {
            let node = connect(remote)?;
            node.explain(node.client.revoke_space_invite(&space, &invite).await)
        }
        Space::Grant { space, peer, role, owner, remote } => {
            set_member(&connect(remote)?, &space, &peer, Some(role), &owner).await
        }
        Space::Expel { space, peer, owner, remote } => {
            members::expel(&connect(remote)?, &space, &peer, &owner).await
        }
        Space::Trash(args) => trash::list(common, &args).await,
        Space::Restore(args) => trash::restore(common, args).await,
        Space::Copy { space, name, access, remote } => {
            let node = connect(remote)?;
            check_name_is_free(&node, &name).await?;
            print_id(common, &node.explain(node.client.copy_space(&space, &name, access).await)?)
        }
        Space::Export { space, file, force, encrypt, remote } => {
            archive::export(common, &remote, &space, &file, force, &encrypt).await
        }
        Space::Import { file, decrypt, remote } => {
            archive::import(common, &remote, &file, &decrypt).await
        }
        Space::Checkpoint { space, owner, remote } => {
            size::checkpoint(&connect(remote)?, &space, owner.read()?).await
        }
        Space::Compact { space, dry_run, owner, remote } => {
            size::compact(common, &remote, &space, dry_run, owner.read()?).await
        }
        Space::Close { space, remote } => close(&connect(remote)?, &space).await,
        Space::Open { space, remote } => {
            print_id(common, &reopen(&connect(remote)?, &space).await?)
        }
        Space::Delete { space, yes, remote } => delete(&connect(remote)?, &space, yes).await,
        Space::Ticket { space, remote } => ticket(common, &connect(remote)?, &space).await,
    }
}

/// Refuses a second space or partitioned map of one name, since commands refer to both by name.
pub(crate) async fn check_name_is_free(node: &Connected, name: &str) -> anyhow::Result<()> {
    let types::Spaces { spaces, closed } = node.explain(node.client.spaces().await)?;
    if spaces.iter().any(|space| space.name == name)
        || closed.iter().any(|space| space.name == name)
    {
        bail!("a space or partitioned map named {name:?} already exists: choose another name");
    }
    Ok(())
}

/// Joins a space and waits until entries stop arriving, since no peer can know that a space has
/// no more. Says what has arrived.
async fn join(node: &Connected, ticket: &str, timeout: Duration) -> anyhow::Result<types::Space> {
    let before = unchanged::look(node.client.spaces()).await;
    let mut space = node.explain(node.client.join_space(ticket).await)?;
    if before.is_some_and(|all| all.spaces.iter().any(|known| known.id == space.id)) {
        // An invite may still give it another role.
        output::note("this node already had the space");
    }
    let mut is_arriving = false;
    let mut waited = Duration::ZERO;
    while waited < timeout {
        tokio::time::sleep(QUIET).await;
        waited += QUIET;
        let later = node.explain(node.client.space(&space.id, false).await)?;
        is_arriving =
            later.status.entries > space.status.entries || expects_more(node, &later).await?;
        space = later;
        if !is_arriving && (space.status.entries > 0 || waited >= FIRST_ENTRY_TIMEOUT) {
            break;
        }
    }
    let id = &space.id;
    let types::SpaceStatus { entries, peers, .. } = space.status;
    output::note(&match peers {
        0 => format!(
            "no member has answered yet, so reads may miss data: see `aether space show {id}`"
        ),
        _ if is_arriving => format!("{entries} entries so far, and more are arriving"),
        _ => format!("{entries} entries so far; reads show what has arrived"),
    });
    let all = node.explain(node.client.spaces().await)?.spaces;
    if all.iter().filter(|other| other.name == space.name).count() > 1 {
        output::note("this node has another space of that name: refer to each by its id");
    }
    Ok(space)
}

/// Whether a peer has more to send. On a slow link, one large entry takes many seconds.
async fn expects_more(node: &Connected, space: &types::Space) -> anyhow::Result<bool> {
    let sync = node.explain(node.client.space_sync(&space.id).await)?;
    let is_busy = sync.peers.iter().any(|peer| peer.is_ahead || peer.awaits_reply);
    Ok(sync.warnings.is_empty() && is_busy)
}

/// Says so if a list may lack what the node can't read.
pub(crate) async fn note_unread(node: &Connected, space: &str) {
    let problems = node.client.space_standing(space).await.map(|standing| standing.problems);
    for problem in
        problems.iter().flatten().filter(|of| ["keeper", "locked", "no_role"].contains(&&*of.kind))
    {
        output::note(&output::sanitize(&problem.message));
    }
}

/// Prints the id of a space that was just created, joined or opened.
async fn close(node: &Connected, space: &str) -> anyhow::Result<()> {
    let before = node.client.space(space, false).await;
    node.explain(node.client.close_space(space).await)?;
    let was_closed = matches!(before, Err(ClientError::Refused(problem)) if problem.status == 409);
    unchanged::note_if(was_closed, "the space was already closed");
    Ok(())
}

async fn reopen(node: &Connected, space: &str) -> anyhow::Result<types::Space> {
    let before = unchanged::look(node.client.space(space, false)).await;
    let opened = node.explain(node.client.open_space(space).await)?;
    unchanged::note_if(before.is_some(), "the space was already open");
    Ok(opened)
}

fn print_id(common: &Common, space: &types::Space) -> anyhow::Result<()> {
    match common.output {
        Output::Json => Ok(output::json(space)?),
        Output::Table => Ok(output::line(&space.id)?),
    }
}

async fn list(common: &Common, remote: &Remote) -> anyhow::Result<()> {
    let node = Connected::new(common, remote)?;
    let spaces = node.explain(node.client.spaces().await)?;
    if common.output == Output::Json {
        return Ok(output::json(&spaces)?);
    }
    if spaces.spaces.is_empty() && spaces.closed.is_empty() {
        output::note("no spaces yet; `aether space create NAME` creates one");
        return Ok(());
    }
    let mut table = output::table(&["NAME", "ENTRIES", "FEEDS", "PEERS", "ID"]);
    for space in &spaces.spaces {
        let status = &space.status;
        table.add_row([
            Cell::new(output::sanitize(&space.name)),
            Cell::new(status.entries),
            Cell::new(status.feeds),
            Cell::new(status.peers),
            Cell::new(&space.id),
        ]);
    }
    for space in &spaces.closed {
        let closed = Cell::new("closed").fg(Color::Yellow);
        let name = Cell::new(output::sanitize(&space.name));
        table.add_row([name, closed, Cell::new("-"), Cell::new("-"), Cell::new(&space.id)]);
    }
    output::line(&table.trim_fmt())?;
    for space in &spaces.spaces {
        for warning in &space.status.warnings {
            output::note(&output::sanitize(&format!("{}: {warning}", space.name)));
        }
    }
    Ok(())
}

async fn contents(common: &Common, remote: &Remote, space: &str) -> anyhow::Result<()> {
    let node = Connected::new(common, remote)?;
    let contents = node.explain(node.client.space_contents(space).await)?;
    note_unread(&node, space).await;
    if common.output == Output::Json {
        return Ok(output::json(&contents)?);
    }
    if contents.maps.is_empty() && contents.documents.is_empty() {
        output::note("no maps or documents yet; see `aether map put` and `aether doc write`");
        return Ok(());
    }
    let mut table = output::table(&["KIND", "NAME"]);
    for (kind, names) in [("map", &contents.maps), ("document", &contents.documents)] {
        table.add_rows(names.iter().map(|name| [kind.to_owned(), output::sanitize(name)]));
    }
    if contents.is_truncated {
        output::note("only the first 10,000 names of each kind are shown");
    }
    Ok(output::line(&table.trim_fmt())?)
}

/// Grants a role, or with `None` expels.
async fn set_member(
    node: &Connected,
    space: &str,
    peer: &PeerId,
    grant: Option<types::SpaceGrant>,
    owner: &OwnerArgs,
) -> anyhow::Result<()> {
    let words = owner.read()?;
    let set = node.client.set_space_member(space, peer, grant, words.as_deref()).await;
    explain_owner(node, space, words.is_some(), set).await
}

/// Adds to a refusal that the recovery words would do, if they would.
async fn explain_owner<T>(
    node: &Connected,
    space: &str,
    has_words: bool,
    outcome: Result<T, ClientError>,
) -> anyhow::Result<T> {
    let needs_owner =
        |detail: &str| detail.contains("the admin role") || detail.contains("only an owner");
    if !has_words
        && matches!(&outcome, Err(ClientError::Refused(problem)) if needs_owner(&problem.detail))
        && let Ok(person) = node.client.person().await
        && person.spaces.iter().any(|of| of.is_owned && (of.name == space || of.id == space))
    {
        return node.explain(outcome).context("pass --as-owner, and give the recovery words");
    }
    node.explain(outcome)
}

async fn ticket(common: &Common, node: &Connected, space: &str) -> anyhow::Result<()> {
    let ticket = node.explain(node.client.space_ticket(space).await)?;
    if Ticket::decode(&ticket.ticket).is_ok_and(|read| read.needs_grant()) {
        output::note(&format!(
            "this ticket gives no role: to let somebody in, an admin runs `aether space invite \
             {space} writer`, or `aether space grant`"
        ));
    }
    match common.output {
        Output::Json => Ok(output::json(&ticket)?),
        Output::Table => Ok(output::line(&ticket.ticket)?),
    }
}

async fn delete(node: &Connected, space: &str, yes: bool) -> anyhow::Result<()> {
    if !yes {
        let effect = "This deletes the node's copy of the space. Data that no other node has is \
                      lost permanently.";
        confirm(space, effect)?;
    }
    node.explain(node.client.delete_space(space).await)
}

/// Prompts the user to confirm a deletion by typing the name again.
pub(crate) fn confirm(name: &str, effect: &str) -> anyhow::Result<()> {
    if !io::stdin().is_terminal() {
        bail!("can't confirm deleting {name:?} without a terminal; pass --yes");
    }
    output::note(&format!("{effect}\nType {name} again to delete it:"));
    let mut answer = String::new();
    io::stdin().lock().read_line(&mut answer).context("can't read the answer")?;
    if answer.trim() != name {
        bail!("input doesn't match {name:?}: nothing was deleted");
    }
    Ok(())
}

async fn show(common: &Common, remote: &Remote, space: &str) -> anyhow::Result<()> {
    let node = Connected::new(common, remote)?;
    let space = node.explain(node.client.space(space, true).await)?;
    if common.output == Output::Json {
        return size::print_json(&node, &space).await;
    }
    let status = &space.status;
    let disk = match status.has_failed {
        true => Cell::new("failed: writes are disabled until a restart").fg(Color::Red),
        false => Cell::new("ok").fg(Color::Green),
    };
    let mut table = output::table(&["SPACE", &output::sanitize(&space.name)]);
    for (name, value) in [
        ("id", Cell::new(&space.id)),
        ("entries", Cell::new(status.entries)),
        ("feeds", Cell::new(status.feeds)),
        ("forked", Cell::new(status.forked)),
        ("peers", Cell::new(status.peers)),
        ("role", Cell::new(status.role.as_deref().unwrap_or("none: ask an admin for one"))),
        ("compacting", Cell::new(if status.is_compacting { "yes" } else { "no" })),
        ("disk", disk),
        ("digest", Cell::new(&status.digest)),
        ("state", Cell::new(space.state.as_deref().unwrap_or("-"))),
    ] {
        table.add_row([Cell::new(name), value]);
    }
    table.add_rows(size::rows(&node, &space.id).await?);
    output::line(&table.trim_fmt())?;
    status.warnings.iter().for_each(|warning| output::note(&output::sanitize(warning)));
    let standing = node.explain(node.client.space_standing(&space.id).await)?;
    let notes = standing.problems.iter().filter(|problem| !problem.is_warning);
    notes.for_each(|note| output::note(&output::sanitize(&note.message)));
    Ok(())
}
