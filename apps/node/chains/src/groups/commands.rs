//! `aether group`.

pub(crate) mod file;
mod items;
pub(crate) mod members;

use std::time::Duration;

use aether_node_api::groups::{self as types, GroupAgreed, GroupMotion, GroupStatus};
use aether_node_frame::terminal::{
    Common, Connected, Output, TimedOut, output, read_ticket, until_stopped,
};
use comfy_table::{Cell, Color};

use super::cli::{ExpelArgs, Group, GroupArgs, JoinArgs, LeaveArgs};

/// The interval for polling whether a group has started.
const POLL: Duration = Duration::from_millis(100);

pub(crate) async fn group(common: &Common, command: Group) -> anyhow::Result<()> {
    let only_watches = matches!(command, Group::Watch { .. });
    until_stopped(only_watches, run(common, command)).await
}

pub(crate) async fn run(common: &Common, command: Group) -> anyhow::Result<()> {
    match command {
        Group::Create(new) => {
            let node = Connected::new(common, &new.remote)?;
            let group = node.explain(node.client.create_group(&new.group()).await)?;
            print_ticket(common, &node, &group).await
        }
        Group::Restore { file, founded: new } => {
            let node = Connected::new(common, &new.remote)?;
            let restored = node.client.restore_group(&new.group(), file::read(&file)?).await;
            print_ticket(common, &node, &node.explain(restored)?).await
        }
        Group::Join(args) => join(common, args).await,
        Group::List(remote) => {
            let node = Connected::new(common, &remote)?;
            list(common, &node.explain(node.client.groups().await)?)
        }
        Group::Ticket(target) => ticket(common, &target).await,
        Group::Members(GroupArgs { group, remote }) => {
            let node = Connected::new(common, &remote)?;
            members::show(common, &node.explain(node.client.group_members(&group).await)?)
        }
        Group::Elect { asked: args, peer, stake, replace } => {
            let motion = GroupMotion { elect: Some(peer), stake, expel: replace };
            members::vote(common, &args, &motion).await
        }
        Group::Expel(ExpelArgs { asked: args, peer }) => {
            let motion = GroupMotion { elect: None, stake: 1, expel: Some(peer) };
            members::vote(common, &args, &motion).await
        }
        Group::Status { target, wait } => status(common, &target, wait).await,
        Group::Leave(LeaveArgs { target: GroupArgs { group, remote }, force }) => {
            let node = Connected::new(common, &remote)?;
            node.explain(node.client.leave_group(&group, force).await)
        }
        Group::Prove { target, place, file } => file::prove(common, &target, place, &file).await,
        Group::Verify { file, ticket } => file::verify(common, &file, ticket).await,
        Group::Snapshot { asked: args, file, local } => {
            file::snapshot(common, &args, &file, local).await
        }
        command => items::run(common, command).await,
    }
}

/// Prints the ticket of a group that this node has founded.
pub(crate) async fn print_ticket(
    common: &Common,
    node: &Connected,
    group: &types::Group,
) -> anyhow::Result<()> {
    let ticket = node.explain(node.client.group_ticket(&group.id).await)?;
    print_next_step(group);
    if group.next.is_some() {
        output::note(&format!(
            "this ticket doesn't list the validators; once they have joined, `aether group ticket \
             {}` prints the one to keep, and to verify proofs with",
            output::sanitize(&group.name)
        ));
    }
    match common.output {
        Output::Json => Ok(output::json(&ticket)?),
        Output::Table => Ok(output::line(&ticket.ticket)?),
    }
}

async fn join(common: &Common, args: JoinArgs) -> anyhow::Result<()> {
    let JoinArgs { ticket, follow, remote } = args;
    let node = Connected::new(common, &remote)?;
    let ticket = read_ticket(ticket)?;
    let group = node.explain(node.client.join_group(&ticket, follow).await)?;
    match common.output {
        Output::Json => Ok(output::json(&group)?),
        Output::Table => {
            print_next_step(&group);
            Ok(output::line(&group.id)?)
        }
    }
}

async fn ticket(common: &Common, target: &GroupArgs) -> anyhow::Result<()> {
    let node = Connected::new(common, &target.remote)?;
    let ticket = node.explain(node.client.group_ticket(&target.group).await)?;
    match common.output {
        Output::Json => Ok(output::json(&ticket)?),
        Output::Table => Ok(output::line(&ticket.ticket)?),
    }
}

fn print_next_step(group: &types::Group) {
    match &group.next {
        Some(next) => output::note(&output::sanitize(next)),
        None => output::note("the group has started"),
    }
}

fn list(common: &Common, groups: &types::Groups) -> anyhow::Result<()> {
    if common.output == Output::Json {
        return Ok(output::json(groups)?);
    }
    if groups.groups.is_empty() {
        output::note("no groups yet; `aether group create NAME` creates one");
        return Ok(());
    }
    let mut table = output::table(&["NAME", "ID", "VALIDATORS", "STATUS"]);
    for group in &groups.groups {
        let name = Cell::new(output::sanitize(&group.name));
        table.add_row([
            name,
            Cell::new(&group.id),
            Cell::new(group.validators),
            status_cell(group),
        ]);
    }
    Ok(output::line(&table.trim_fmt())?)
}

fn status_cell(group: &types::Group) -> Cell {
    match &group.next {
        None => Cell::new("started").fg(Color::Green),
        Some(next) => Cell::new(output::sanitize(next)).fg(Color::Yellow),
    }
}

async fn status(common: &Common, target: &GroupArgs, wait: Option<Duration>) -> anyhow::Result<()> {
    let node = Connected::new(common, &target.remote)?;
    let ask = async || node.explain(node.client.group_status(&target.group).await);
    let status = match wait {
        None => ask().await?,
        Some(wait) => {
            let started = async {
                loop {
                    let status = ask().await?;
                    if status.agreed.is_some() {
                        return anyhow::Ok(status);
                    }
                    tokio::time::sleep(POLL).await;
                }
            };
            match tokio::time::timeout(wait, started).await {
                Ok(status) => status?,
                Err(_) => {
                    let next = ask().await?.group.next.unwrap_or_default();
                    return Err(TimedOut(format!(
                        "the group did not start within {wait:?}: {next}"
                    ))
                    .into());
                }
            }
        }
    };
    if common.output == Output::Json {
        return Ok(output::json(&status)?);
    }
    let GroupStatus { group, agreed } = status;
    let mut table = output::table(&["GROUP", &output::sanitize(&group.name)]);
    table.add_row([Cell::new("id"), Cell::new(&group.id)]);
    table.add_row([Cell::new("status"), status_cell(&group)]);
    if let Some(agreed) = agreed {
        for (name, value) in rows(&agreed, group.validators) {
            table.add_row([Cell::new(name), value]);
        }
    }
    Ok(output::line(&table.trim_fmt())?)
}

fn rows(agreed: &GroupAgreed, validators: usize) -> Vec<(&'static str, Cell)> {
    let node = match (agreed.is_validator, agreed.is_voting) {
        (true, true) => Cell::new("voting validator"),
        (true, false) => Cell::new("validator, not voting yet").fg(Color::Yellow),
        (false, _) => Cell::new("follower"),
    };
    let others = validators - usize::from(agreed.is_validator);
    let linked = format!(
        "{} of {others} other validators, {} followers",
        agreed.linked.len(),
        agreed.followers
    );
    let lines = |texts: Vec<String>| match texts.is_empty() {
        true => "-".to_owned(),
        false => texts.join("\n"),
    };
    let liars = agreed.liars.iter().map(|liar| {
        let types::GroupLiar { peer, epoch, view, height } = liar;
        format!("{peer} in view {view} of epoch {epoch}, evidence in block {height}")
    });
    let liars = Cell::new(lines(liars.collect()));
    let liars = if agreed.liars.is_empty() { liars } else { liars.fg(Color::Red) };
    let mut changes = agreed.version.to_string();
    if agreed.is_restoring {
        changes.push_str(", still restoring the initial state");
    }
    vec![
        ("this node", node),
        ("block", Cell::new(format!("{} ({})", agreed.height, agreed.block))),
        ("state", Cell::new(&agreed.root)),
        ("changes", Cell::new(changes)),
        ("epoch", Cell::new(agreed.epoch)),
        ("view", Cell::new(format!("{}, led by {}", agreed.view, agreed.leader))),
        ("linked to", Cell::new(linked)),
        ("waiting", Cell::new(format!("{} commands", agreed.waiting))),
        (
            "snapshot",
            Cell::new(match agreed.snapshot {
                0 => "-".to_owned(),
                height => format!("at block {height}"),
            }),
        ),
        ("misbehaved", liars),
    ]
}
