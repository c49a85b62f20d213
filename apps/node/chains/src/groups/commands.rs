//! `aether group`.

pub(crate) mod file;
mod items;
pub mod members;
mod recovery;
pub(crate) mod status;
pub(crate) mod trust;

use aether_consensus::PinnedTicket;
use aether_node_api::groups::{self as types, GroupMotion};
use aether_node_frame::terminal::{
    Common, Connected, Output, output, read_ticket, unchanged, until_stopped,
};

use super::cli::{ExpelArgs, Group, GroupArgs, JoinArgs, LeaveArgs};

/// The length above which a ticket doesn't fit into the shorter of the two requests.
const LONG_TICKET: usize = (16 << 10) - 32;

pub(crate) async fn group(common: &Common, command: Group) -> anyhow::Result<()> {
    let only_watches = matches!(command, Group::Watch { .. });
    until_stopped(only_watches, Box::pin(run(common, command))).await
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
        Group::List(remote) => status::list(common, &remote).await,
        Group::Ticket(target) => ticket(common, &target).await,
        Group::Members(GroupArgs { group, remote }) => {
            let node = Connected::new(common, &remote)?;
            let members = node.explain(node.client.group_members(&group).await)?;
            members::show(common, &members, Some(&status::health(&node, &group).await?))
        }
        Group::Elect { asked: args, peer, stake, replace } => {
            let motion = GroupMotion { elect: Some(peer), stake, expel: replace };
            members::vote(common, &args, &motion).await
        }
        Group::Expel(ExpelArgs { asked: args, peer }) => {
            let motion = GroupMotion { elect: None, stake: 1, expel: Some(peer) };
            members::vote(common, &args, &motion).await
        }
        Group::Status { target, wait } => status::show(common, &target, wait).await,
        Group::Leave(LeaveArgs { target: GroupArgs { group, remote }, force }) => {
            let node = Connected::new(common, &remote)?;
            node.explain(node.client.leave_group(&group, force).await)
        }
        Group::Recovery(command) => recovery::run(common, command).await,
        Group::Prove { target, place, file } => file::prove(common, &target, place, &file).await,
        Group::Verify { file, trust } => file::verify(common, &file, trust).await,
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
    let JoinArgs { ticket, follow, force, remote } = args;
    let node = Connected::new(common, &remote)?;
    let ticket = read_ticket(ticket)?;
    let recoveries = |text: &str| {
        PinnedTicket::decode(text).map_or(0, |ticket| ticket.checkpoint().recoveries().len())
    };
    let listed = recoveries(&ticket);
    let before = unchanged::look(node.client.groups()).await;
    let group = node.explain(match force || listed > 0 || ticket.len() > LONG_TICKET {
        true => {
            node.client.accept_group_ticket(&types::GroupTicket { ticket, follow }, force).await
        }
        false => node.client.join_group(&ticket, follow).await,
    })?;
    if !force
        && listed == 0
        && before.is_some_and(|all| all.groups.iter().any(|known| known.id == group.id))
    {
        output::note("this node had already joined");
    }
    if node.client.group_ticket(&group.id).await.is_ok_and(|own| recoveries(&own.ticket) > listed) {
        output::note(
            "this node stays with a recovery that the ticket lacks; --force gives that history up",
        );
    }
    match common.output {
        Output::Json => Ok(output::json(&group)?),
        Output::Table => {
            print_next_step(&group);
            let until = if group.has_begun { "" } else { ", until it starts" };
            output::note(&format!("the id of {}{until}:", output::sanitize(&group.name)));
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
