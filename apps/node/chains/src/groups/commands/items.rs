//! Commands that read and write the names in a group's registry.

use aether_node_api::{
    client::Events,
    groups::{GroupChange, GroupEvent, GroupExpected, GroupSwap},
};
use aether_node_frame::terminal::{
    Common, Connected, NoNode, Output, input::read_value, output, watch_for,
};
use anyhow::bail;
use comfy_table::Cell;
use futures::StreamExt as _;

use crate::groups::cli::{CasCondition, Group, GroupArgs, GroupCallArgs};

/// The maximum number of entries per page.
const PAGE: usize = 1000;

pub(super) async fn run(common: &Common, command: Group) -> anyhow::Result<()> {
    match command {
        Group::Get { asked: args, name, local } => {
            let (node, group) = connect(common, &args, &name)?;
            let found = node.client.group_value(group, &name, args.call(local)).await;
            let found = node.explain(found)?;
            match common.output {
                Output::Json => Ok(output::json(&found)?),
                Output::Table => Ok(output::json(&found.value)?),
            }
        }
        Group::Put { asked: args, name, value, text } => {
            let value = read_value(value, text)?;
            let (node, group) = connect(common, &args, &name)?;
            let change = node.client.put_group(group, &name, &value, args.call(false)).await;
            print_change(common, &node.explain(change)?)
        }
        Group::Remove { asked: args, names } => {
            names.iter().try_for_each(|name| check(name))?;
            for name in &names {
                let (node, group) = connect(common, &args, name)?;
                let change = node.client.remove_group(group, name, args.call(false)).await;
                let change = node.explain(change)?;
                print_change(common, &change)?;
                if change.before.is_none() {
                    output::note(&format!("nothing changed for {name:?}: it had no value"));
                }
            }
            Ok(())
        }
        Group::Cas { asked: args, name, value, expecting } => {
            let expected = expected(expecting)?;
            let value = value.map(|value| read_value(value, false)).transpose()?;
            let (node, group) = connect(common, &args, &name)?;
            let swap = GroupSwap { expected, value };
            let change = node.client.swap_group(group, &name, &swap, args.call(false)).await;
            print_change(common, &node.explain(change)?)
        }
        Group::Add { asked: args, name, number } => {
            let (node, group) = connect(common, &args, &name)?;
            let change = node.client.add_group(group, &name, number, args.call(false)).await;
            let change = node.explain(change)?;
            match (common.output, &change.after) {
                (Output::Table, Some(after)) => Ok(output::line(&after.value.to_string())?),
                _ => Ok(output::json(&change)?),
            }
        }
        Group::Scan { asked: args, prefix, limit, local } => {
            scan(common, &args, &prefix, limit, local).await
        }
        Group::Watch { target, prefix, count, timeout } => {
            let GroupArgs { group, remote } = target;
            let node = Connected::new(common, &remote)?;
            let events = node.explain(node.client.watch_group(&group, &prefix).await)?;
            watch_for(
                timeout,
                count,
                "not all changes arrived",
                print(events, common.output, count),
            )
            .await
        }
        _ => unreachable!("the caller handles all other commands"),
    }
}

/// Validates `name`, and returns a client for the node and the group's id or name.
fn connect<'a>(
    common: &Common,
    args: &'a GroupCallArgs,
    name: &str,
) -> anyhow::Result<(Connected, &'a str)> {
    check(name)?;
    Ok((Connected::new(common, &args.target.remote)?, &args.target.group))
}

/// Checks that a name can be used as a URL path segment.
fn check(name: &str) -> anyhow::Result<()> {
    if matches!(name, "" | "." | "..") {
        bail!("invalid name {name:?}: not allowed in a URL path");
    }
    Ok(())
}

fn expected(expecting: CasCondition) -> anyhow::Result<GroupExpected> {
    let CasCondition { is, version, .. } = expecting;
    Ok(match (is, version) {
        (Some(value), _) => GroupExpected::Value(read_value(value, false)?),
        (None, Some(version)) => GroupExpected::Version(version),
        (None, None) => GroupExpected::Nothing,
    })
}

/// Prints the position at which a command was finalized. Fails if the command had no effect.
fn print_change(common: &Common, change: &GroupChange) -> anyhow::Result<()> {
    match common.output {
        Output::Json => output::json(change)?,
        Output::Table if change.is_done => {
            output::line(&format!("{}/{}", change.height, change.index))?;
        }
        Output::Table => {}
    }
    match &change.before {
        _ if change.is_done => Ok(()),
        None => bail!("nothing was changed: the name has no value"),
        Some(found) => {
            let value = output::sanitize(&found.value.to_string());
            bail!("nothing was changed: the current value is {value}, at version {}", found.version)
        }
    }
}

async fn scan(
    common: &Common,
    args: &GroupCallArgs,
    prefix: &str,
    limit: usize,
    local: bool,
) -> anyhow::Result<()> {
    let GroupArgs { group, remote } = &args.target;
    let node = Connected::new(common, remote)?;
    let mut table = output::table(&["NAME", "VALUE", "VERSION"]);
    let mut left = limit;
    let mut after = None::<String>;
    while left > 0 {
        let from = after.as_deref();
        let most = left.min(PAGE);
        let page = node.client.group_page(group, prefix, from, most, args.call(local)).await;
        let page = node.explain(page)?;
        left -= page.entries.len().min(left);
        for entry in &page.entries {
            if common.output == Output::Json {
                output::line(&serde_json::to_string(entry)?)?;
                continue;
            }
            let value = output::sanitize(&entry.value.to_string());
            let cells = [Cell::new(output::sanitize(&entry.name)), Cell::new(value)];
            table.add_row(cells.into_iter().chain([Cell::new(entry.version)]));
        }
        after = page.next;
        if after.is_none() {
            break;
        }
    }
    match common.output {
        Output::Table if left == limit => output::note("no names found"),
        Output::Table => output::line(&table.trim_fmt())?,
        Output::Json => {}
    }
    if after.is_some() {
        output::note(&format!("showing the first {limit} names; raise --limit to see more"));
    }
    Ok(())
}

async fn print(
    mut events: Events<GroupEvent>,
    form: Output,
    count: Option<u64>,
) -> anyhow::Result<()> {
    let mut left = count;
    while left != Some(0) {
        let Some(event) = events.next().await else {
            return Err(NoNode("the node has stopped, or left the group".to_owned()).into());
        };
        let event = event?;
        match (&event, form) {
            (event, Output::Json) => output::line(&serde_json::to_string(event)?)?,
            (GroupEvent::Begun { version, .. }, _) => {
                output::note(&format!("watching from version {version}"));
            }
            (GroupEvent::Put { name, value, .. }, _) => {
                let name = output::sanitize(name);
                let value = output::sanitize(&value.to_string());
                output::line(&format!("{name} {value}"))?;
            }
            (GroupEvent::Removed { name, .. }, _) => {
                output::line(&format!("{} removed", output::sanitize(name)))?;
            }
            (GroupEvent::Missed { count }, _) => {
                output::note(&format!("missed {count} changes: scan again to catch up"));
            }
        }
        if matches!(event, GroupEvent::Put { .. } | GroupEvent::Removed { .. }) {
            left = left.map(|left| left - 1);
        }
    }
    Ok(())
}
