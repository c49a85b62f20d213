//! `aether person` and `aether keeper`.

use aether_node_api::people::{self as types, PersonNode, SpaceReport};
use aether_node_frame::{
    terminal::{
        Common, Connected, Output, Remote,
        output::{self, sanitize},
        read_ticket,
    },
    typed,
};
use anyhow::{bail, ensure};

use super::cli::{JoinArgs, Keeper, NodeArgs, Person};
use crate::spaces::{
    commands::{confirm, members},
    words::WordsArgs,
};

pub(crate) async fn person(common: &Common, command: Person) -> anyhow::Result<()> {
    match command {
        Person::Create { person, node } => create(common, &person, &node).await,
        Person::Show(remote) => {
            let node = Connected::new(common, &remote)?;
            show(common, &node, &node.explain(node.client.person().await)?).await
        }
        Person::Link { keeper, words, remote } => link(common, &remote, &words, keeper).await,
        Person::Join(JoinArgs { code, node: NodeArgs { name, remote } }) => {
            let node = Connected::new(common, &remote)?;
            let joined = node.client.join_person(&read_ticket(code)?, name.as_deref()).await;
            show(common, &node, &node.explain(joined)?).await
        }
        Person::Remove { node: name, force, words, remote } => {
            remove(common, &Connected::new(common, &remote)?, &name, &words, force).await
        }
        Person::Recover { address, words, node: NodeArgs { name, remote } } => {
            let node = Connected::new(common, &remote)?;
            let done = node.client.recover_person(&words.read()?, name.as_deref(), &address).await;
            print_reports(common, "recovered", &node.explain(done)?)?;
            let others = node.explain(node.client.person().await)?.nodes.into_iter();
            for other in others.filter(|of| !(of.is_keeper || of.is_removed || of.is_this_node)) {
                let PersonNode { name, peer, .. } = other;
                output::note(&format!("if {name} is lost, run `aether person remove {peer}`"));
            }
            Ok(())
        }
        Person::Forget { space, words, remote } => {
            let node = Connected::new(common, &remote)?;
            let spaces = node.explain(node.client.person().await)?.spaces;
            let id = find("space", &space, spaces.iter().map(|one| (&one.id, &one.name)))?;
            node.explain(node.client.forget_person_space(&words.read()?, id).await)?;
            output::note("keepers delete the space; `aether space delete` does so on a device");
            Ok(())
        }
    }
}

pub(crate) async fn keeper(common: &Common, command: Keeper) -> anyhow::Result<()> {
    match command {
        Keeper::Add(JoinArgs { code, node: NodeArgs { name, remote } }) => {
            let node = Connected::new(common, &remote)?;
            let kept = node.client.keep_person(&read_ticket(code)?, name.as_deref()).await;
            let person = node.explain(kept)?;
            if common.output == Output::Json {
                return Ok(output::json(&person)?);
            }
            output::line(&format!("keeping the spaces of {}", sanitize(&person.name)))?;
            note_addresses(&person);
            Ok(())
        }
        Keeper::List(remote) => {
            let node = Connected::new(common, &remote)?;
            print_kept(common, &node.explain(node.client.kept_people().await)?)
        }
        Keeper::Remove { person, yes, remote } => {
            let node = Connected::new(common, &remote)?;
            let all = node.explain(node.client.kept_people().await)?;
            let id = find("person", &person, all.iter().map(|one| (&one.id, &one.name)))?;
            if !yes {
                confirm(
                    &person,
                    "This deletes the person's spaces here, maybe their last copies.",
                )?;
            }
            node.explain(node.client.stop_keeping(id).await)
        }
    }
}

/// Returns the id that a user means by an id or a name.
fn find<'a, I: ToString>(
    kind: &str,
    given: &str,
    all: impl Iterator<Item = (&'a I, &'a String)> + Clone,
) -> anyhow::Result<&'a I> {
    let wanted = typed::peer(given).map_or_else(|_| typed::hex_id(given), |peer| peer.to_string());
    if let Some((id, _)) = all.clone().find(|(id, _)| id.to_string() == wanted) {
        return Ok(id);
    }
    match all.clone().filter(|(_, name)| *name == given).collect::<Vec<_>>()[..] {
        [(id, _)] => Ok(id),
        [] => {
            bail!("no {kind} {given:?} among {:?}", all.map(|(_, name)| name).collect::<Vec<_>>())
        }
        _ => bail!("more than one {kind} is named {given:?}: give its id"),
    }
}

async fn create(common: &Common, name: &str, args: &NodeArgs) -> anyhow::Result<()> {
    let node = Connected::new(common, &args.remote)?;
    let created = node.explain(node.client.create_person(name, args.name.as_deref()).await)?;
    if common.output == Output::Json {
        return Ok(output::json(&created)?);
    }
    output::line(&created.words)?;
    output::note(
        "Write these recovery words down, and keep them apart from your devices. They are shown \
         only now.\nYou need them to link or remove a device, and whoever has them owns your \
         spaces.",
    );
    note_unowned(&node, &created.person).await
}

async fn link(
    common: &Common,
    remote: &Remote,
    words: &WordsArgs,
    keeper: bool,
) -> anyhow::Result<()> {
    let node = Connected::new(common, remote)?;
    // Don't ask for words on a node that has no person.
    node.explain(node.client.person().await)?;
    let link = node.explain(node.client.link_code(&words.read()?, keeper).await)?;
    if common.output == Output::Json {
        return Ok(output::json(&link)?);
    }
    output::line(&link.code)?;
    let command = if keeper { "keeper add" } else { "person join" };
    output::note(&format!(
        "run `aether {command} CODE` on the new node within {} minutes, while this one is running",
        link.expires_in_seconds / 60
    ));
    Ok(())
}

async fn remove(
    common: &Common,
    node: &Connected,
    name: &str,
    words: &WordsArgs,
    force: bool,
) -> anyhow::Result<()> {
    let person = node.explain(node.client.person().await)?;
    let peer = find("device or keeper", name, person.nodes.iter().map(|of| (&of.peer, &of.name)))?;
    let reports =
        node.explain(node.client.remove_person_node(&words.read()?, peer, force).await)?;
    if person.nodes.iter().any(|of| of.peer == *peer && of.is_removed) {
        output::note("it was already removed from the person; its spaces were checked again");
    }
    print_reports(common, "removed", &reports)?;
    for space in node.explain(node.client.spaces().await)?.spaces {
        let members = node.explain(node.client.space_members(&space.id).await)?.members;
        if members.iter().any(|of| of.peer == *peer) && !reports.iter().any(|of| of.id == space.id)
        {
            output::note(&format!(
                "{} doesn't follow the person: an admin has to run `aether space expel {} {peer}`",
                sanitize(&space.name),
                space.id
            ));
        }
    }
    let is_owned = |id| person.spaces.iter().any(|space| space.id == id && space.is_owned);
    let is_done = reports.into_iter().all(|of| of.problem.is_none() || !is_owned(of.id));
    ensure!(is_done || force, "the removal is not finished: mend the above, and repeat it");
    Ok(())
}

fn print_reports(common: &Common, done: &str, reports: &[SpaceReport]) -> anyhow::Result<()> {
    if common.output == Output::Json {
        return Ok(output::json(&reports)?);
    }
    if reports.is_empty() {
        return Ok(output::line(&format!("{done}; the person has no spaces"))?);
    }
    for SpaceReport { name, problem, admitted, .. } in reports {
        output::line(&sanitize(&format!("{name}: {}", problem.as_deref().unwrap_or(done))))?;
        if !admitted.is_empty() {
            output::note("Removed devices let these in. If you didn't, `aether space expel` them:");
            output::note(&members::table(admitted));
        }
    }
    Ok(())
}

async fn show(common: &Common, node: &Connected, person: &types::Person) -> anyhow::Result<()> {
    if common.output == Output::Json {
        return Ok(output::json(person)?);
    }
    let mut table = output::table(&["KIND", "NAME", "STATE", "ID"]);
    table.add_row(["person", &sanitize(&person.name), "", &person.id.to_string()]);
    for one in &person.nodes {
        let kind = if one.is_keeper { "keeper" } else { "device" };
        let state = match one {
            PersonNode { is_removed: true, .. } => "removed",
            PersonNode { is_this_node: true, .. } => "this node",
            PersonNode { is_online: true, .. } => "online",
            _ => "offline",
        };
        table.add_row([kind, &sanitize(&one.name), state, &one.peer.to_string()]);
    }
    for space in &person.spaces {
        let state = if space.is_owned { "owned" } else { "joined" };
        table.add_row(["space", &sanitize(&space.name), state, &space.id]);
    }
    output::line(&table.trim_fmt())?;
    for space in &person.spaces {
        let standing = node.client.space_standing(&space.id).await;
        for problem in standing.iter().flat_map(|standing| &standing.problems) {
            output::note(&sanitize(&format!("{}: {}", space.name, problem.message)));
        }
    }
    note_addresses(person);
    note_unowned(node, person).await
}

fn note_addresses(person: &types::Person) {
    for keeper in person.nodes.iter().filter(|node| node.is_keeper && !node.is_removed) {
        if !keeper.addresses.is_empty() {
            output::note(&format!("write an address of {} down with the words:", keeper.name));
            keeper
                .addresses
                .iter()
                .for_each(|address| output::note(&sanitize(&format!("  {address}"))));
        }
    }
}

/// Names the spaces that this node owns, and that the words therefore don't bring back.
async fn note_unowned(node: &Connected, person: &types::Person) -> anyhow::Result<()> {
    let spaces = node.explain(node.client.spaces().await)?.spaces;
    let own = spaces.iter().filter(|space| space.status.role.as_deref() == Some("owner"));
    let names: Vec<_> = own.map(|space| sanitize(&space.name)).collect();
    if !names.is_empty() {
        output::note(&format!(
            "this device, not {}, owns {}; to make such a space recoverable, run `aether space \
             copy SPACE NEW --access private` and invite its members again",
            sanitize(&person.name),
            names.join(", ")
        ));
    }
    Ok(())
}

fn print_kept(common: &Common, people: &[types::Person]) -> anyhow::Result<()> {
    if common.output == Output::Json {
        return Ok(output::json(&people)?);
    }
    if people.is_empty() {
        output::note("this node keeps nobody's spaces; see `aether keeper add`");
        return Ok(());
    }
    let mut table = output::table(&["PERSON", "SPACES", "STATE", "ID"]);
    for person in people {
        let is_removed = person.nodes.iter().any(|node| node.is_this_node && node.is_removed);
        let state = if is_removed { "has removed this keeper" } else { "kept" };
        let spaces = person.spaces.len().to_string();
        table.add_row([&sanitize(&person.name), &spaces, state, &person.id.to_string()]);
    }
    Ok(output::line(&table.trim_fmt())?)
}
