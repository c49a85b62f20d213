//! `aether group list` and `aether group status`, and the health that other commands show too.

use std::time::Duration;

use aether_node_api::{
    groups::{self as types, GroupAgreed, GroupStatus},
    replication::{ReplicaHealth, ReplicationState},
};
use aether_node_frame::{
    replication::readers,
    terminal::{Common, Connected, Output, Remote, TimedOut, output},
};
use comfy_table::{Cell, Color};
use serde_json::json;

use crate::groups::cli::GroupArgs;

/// The interval for polling whether a group has started.
const POLL: Duration = Duration::from_millis(100);

pub(crate) async fn health(node: &Connected, group: &str) -> anyhow::Result<ReplicaHealth> {
    node.explain(node.client.group_health(group).await)
}

/// Returns a table's rows on the condition, the concerns, and what to do about each.
pub(crate) fn health_rows(health: &ReplicaHealth) -> Vec<[Cell; 2]> {
    let row = |(name, text)| [Cell::new(name), Cell::new(output::sanitize(text)).fg(color(health))];
    readers::rows(health).into_iter().map(row).collect()
}

const fn color(health: &ReplicaHealth) -> Color {
    match health.state {
        ReplicationState::Healthy => Color::Green,
        _ if health.condition.is_outage() => Color::Red,
        _ => Color::Yellow,
    }
}

pub(super) async fn list(common: &Common, remote: &Remote) -> anyhow::Result<()> {
    let node = Connected::new(common, remote)?;
    let groups = node.explain(node.client.groups().await)?;
    if common.output == Output::Json {
        return Ok(output::json(&groups)?);
    }
    if groups.groups.is_empty() {
        output::note("no groups yet; `aether group create NAME` creates one");
        return Ok(());
    }
    let mut table = output::table(&["NAME", "ID", "VALIDATORS", "STATUS"]);
    for group in &groups.groups {
        let health = health(&node, &group.id).await?;
        let status = if group.next.is_none() && health.state != ReplicationState::Healthy {
            Cell::new(format!("started, but {}", health.state)).fg(color(&health))
        } else {
            status_cell(group)
        };
        let name = Cell::new(output::sanitize(&group.name));
        table.add_row([name, Cell::new(&group.id), Cell::new(group.validators), status]);
    }
    Ok(output::line(&table.trim_fmt())?)
}

fn status_cell(group: &types::Group) -> Cell {
    match &group.next {
        None => Cell::new("started").fg(Color::Green),
        Some(next) => Cell::new(output::sanitize(next)).fg(Color::Yellow),
    }
}

pub(super) async fn show(
    common: &Common,
    target: &GroupArgs,
    wait: Option<Duration>,
) -> anyhow::Result<()> {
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
    let health = health(&node, &target.group).await?;
    if common.output == Output::Json {
        let mut object = json!(status);
        object["health"] = json!(health);
        return Ok(output::json(&object)?);
    }
    let GroupStatus { group, agreed } = status;
    let mut table = output::table(&["GROUP", &output::sanitize(&group.name)]);
    table.add_row([Cell::new("id"), Cell::new(&group.id)]);
    table.add_rows(health_rows(&health));
    let is_halted = health.condition.is_halt();
    if let Some(agreed) = agreed {
        for (name, value) in rows(&agreed, group.validators, is_halted) {
            table.add_row([Cell::new(name), value]);
        }
    }
    Ok(output::line(&table.trim_fmt())?)
}

fn rows(agreed: &GroupAgreed, validators: usize, is_halted: bool) -> Vec<(&'static str, Cell)> {
    let node = match (agreed.is_validator, agreed.is_voting) {
        (true, _) if is_halted => Cell::new("halted validator").fg(Color::Red),
        (false, _) if is_halted => Cell::new("halted follower").fg(Color::Red),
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
        match (view, height) {
            (0, _) => format!("{peer} in epoch {epoch}"),
            (_, 0) => format!("{peer} in view {view} of epoch {epoch}"),
            _ => format!("{peer} in view {view} of epoch {epoch}, evidence in block {height}"),
        }
    });
    let liars = Cell::new(lines(liars.collect()));
    let liars = if agreed.liars.is_empty() { liars } else { liars.fg(Color::Red) };
    let mut changes = if is_halted { "-".to_owned() } else { agreed.version.to_string() };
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
