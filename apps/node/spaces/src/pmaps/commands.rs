//! `aether pmap`.

use std::time::Duration;

use aether_mesh::PeerId;
use aether_node_api::pmaps::{self as types, NewPmap, PmapStatus};
use aether_node_frame::terminal::{
    Common, Connected, Output, input::read_value, output, read_ticket, scan::ScanPrinter,
    unchanged, until_stopped,
};
use anyhow::{Context as _, bail};
use comfy_table::{Cell, Color};
use serde_json::Value;

use super::cli::{Pmap, PmapArgs, PmapCallArgs};
use crate::spaces::commands::check_name_is_free;

/// The maximum number of entries per page.
const PAGE: usize = 1000;

pub(crate) async fn pmap(common: &Common, command: Pmap) -> anyhow::Result<()> {
    until_stopped(false, run(common, command)).await
}

async fn run(common: &Common, command: Pmap) -> anyhow::Result<()> {
    match command {
        Pmap::Create { name, partitions, replicas, remote } => {
            let node = Connected::new(common, &remote)?;
            check_name_is_free(&node, &name).await?;
            let new = NewPmap { name, partitions, replicas };
            let map = node.explain(node.client.create_pmap(&new).await)?;
            let name = output::sanitize(&map.name);
            output::note(&format!("no node stores it yet; run `aether pmap serve {name}`"));
            print_id(common, &map)
        }
        Pmap::Join { ticket, remote } => {
            print_id(common, &join(&Connected::new(common, &remote)?, &read_ticket(ticket)?).await?)
        }
        Pmap::List(remote) => {
            let node = Connected::new(common, &remote)?;
            list(common, &node.explain(node.client.pmaps().await)?)
        }
        Pmap::Ticket(PmapArgs { map, remote }) => {
            let node = Connected::new(common, &remote)?;
            let ticket = node.explain(node.client.pmap_ticket(&map).await)?;
            match common.output {
                Output::Json => Ok(output::json(&ticket)?),
                Output::Table => Ok(output::line(&ticket.ticket)?),
            }
        }
        Pmap::Status(PmapArgs { map, remote }) => {
            let node = Connected::new(common, &remote)?;
            status(common, &node.explain(node.client.pmap_status(&map).await)?)
        }
        Pmap::Members(PmapArgs { map, remote }) => {
            let node = Connected::new(common, &remote)?;
            members(common, &node.explain(node.client.pmap_members(&map).await)?)
        }
        Pmap::Serve(PmapArgs { map, remote }) => {
            serve(&Connected::new(common, &remote)?, &map).await
        }
        Pmap::Retire { sheet: PmapArgs { map, remote }, deadline } => {
            retire(&Connected::new(common, &remote)?, &map, deadline).await
        }
        Pmap::Expel { sheet: PmapArgs { map, remote }, peer } => {
            expel(&Connected::new(common, &remote)?, &map, &peer).await
        }
        Pmap::Get { used: args, key, all } => get(common, &args, &key, all).await,
        Pmap::Put { used: args, key, value, text } => {
            let value = read_value(value, text)?;
            check(&key)?;
            let node = Connected::new(common, &args.sheet.remote)?;
            let put = node.client.put_pmap(&args.sheet.map, &key, &value, args.call());
            node.explain(put.await)
        }
        Pmap::Remove { used: args, keys } => {
            keys.iter().try_for_each(|key| check(key))?;
            let node = Connected::new(common, &args.sheet.remote)?;
            let read = async |key: &str| {
                node.client.pmap_value(&args.sheet.map, key, false, args.call()).await
            };
            let missing = unchanged::Missing::among(&keys, read).await;
            for (done, key) in keys.iter().enumerate() {
                let removed = node.client.remove_pmap(&args.sheet.map, key, args.call());
                node.explain(removed.await)
                    .with_context(|| format!("removed only {done} of {} keys", keys.len()))?;
            }
            missing.note();
            Ok(())
        }
        Pmap::Scan { used: args, prefix, limit } => scan(common, &args, &prefix, limit).await,
    }
}

async fn join(node: &Connected, ticket: &str) -> anyhow::Result<types::Pmap> {
    let before = unchanged::look(node.client.pmaps()).await;
    let map = node.explain(node.client.join_pmap(ticket).await)?;
    let had_it = before.is_some_and(|all| all.maps.iter().any(|known| known.id == map.id));
    unchanged::note_if(had_it, "this node had already joined the map");
    Ok(map)
}

async fn serve(node: &Connected, map: &str) -> anyhow::Result<()> {
    let before = unchanged::look(node.client.pmap_status(map)).await;
    node.explain(node.client.serve_pmap(map).await)?;
    let served = before.is_some_and(|status| status.is_member && !status.is_leaving);
    unchanged::note_if(served, "this node already serves the map");
    Ok(())
}

async fn retire(node: &Connected, map: &str, deadline: Duration) -> anyhow::Result<()> {
    let before = unchanged::look(node.client.pmap_status(map)).await;
    node.explain(node.client.retire_pmap(map, deadline).await)?;
    let was_outside = before.is_some_and(|status| !status.is_member);
    unchanged::note_if(was_outside, "this node doesn't serve the map");
    Ok(())
}

async fn expel(node: &Connected, map: &str, peer: &PeerId) -> anyhow::Result<()> {
    let before = unchanged::look(node.client.pmap_members(map)).await;
    node.explain(node.client.expel_pmap(map, peer).await)?;
    let was_outside = before.is_some_and(|all| all.members.iter().all(|one| one.peer != *peer));
    unchanged::note_if(was_outside, &format!("{peer} is not a member: see `aether pmap members`"));
    Ok(())
}

/// Checks that a key can be used as a URL path segment.
fn check(key: &str) -> anyhow::Result<()> {
    if matches!(key, "" | "." | "..") {
        bail!("invalid key {key:?}: not allowed in a URL path");
    }
    Ok(())
}

/// Prints the id of a map that was just created or joined.
fn print_id(common: &Common, map: &types::Pmap) -> anyhow::Result<()> {
    match common.output {
        Output::Json => Ok(output::json(map)?),
        Output::Table => Ok(output::line(&map.id)?),
    }
}

fn list(common: &Common, maps: &types::Pmaps) -> anyhow::Result<()> {
    if common.output == Output::Json {
        return Ok(output::json(maps)?);
    }
    if maps.maps.is_empty() {
        output::note("no partitioned maps yet; `aether pmap create NAME` creates one");
        return Ok(());
    }
    let mut table = output::table(&["NAME", "ID"]);
    for map in &maps.maps {
        table.add_row([Cell::new(output::sanitize(&map.name)), Cell::new(&map.id)]);
    }
    Ok(output::line(&table.trim_fmt())?)
}

fn status(common: &Common, status: &PmapStatus) -> anyhow::Result<()> {
    if common.output == Output::Json {
        return Ok(output::json(status)?);
    }
    let node = match (status.is_member, status.is_leaving) {
        (true, false) => Cell::new("is a member"),
        (true, true) => Cell::new("is handing off its partitions").fg(Color::Yellow),
        (false, _) => Cell::new("is not a member: join with `aether pmap serve`"),
    };
    let fetched = Cell::new(format!("{}/{}", status.whole.len(), status.owned));
    let fetched = fetched.fg(match status.fetching.is_empty() {
        true => Color::Green,
        false => Color::Yellow,
    });
    let split = format!("{} partitions, {} owners each", status.partitions, status.replicas);
    let mut table = output::table(&["MAP", &output::sanitize(&status.name)]);
    for (name, value) in [
        ("id", Cell::new(&status.id)),
        ("split", Cell::new(split)),
        ("members", Cell::new(status.members)),
        ("this node", node),
        ("fetched", fetched),
        ("holds", Cell::new(ranges(&status.whole))),
        ("fetching", Cell::new(ranges(&status.fetching))),
        ("handing over", Cell::new(ranges(&status.parting))),
        ("handed over", Cell::new(status.parted)),
        ("view", Cell::new(&status.view)),
    ] {
        table.add_row([Cell::new(name), value]);
    }
    Ok(output::line(&table.trim_fmt())?)
}

/// Formats ascending numbers as ranges: `0-3, 7`.
fn ranges(numbers: &[u16]) -> String {
    let runs = numbers.chunk_by(|one, next| one.checked_add(1) == Some(*next));
    let runs: Vec<String> = runs
        .map(|run| match run {
            [first, .., last] => format!("{first}-{last}"),
            [only] => only.to_string(),
            [] => String::new(),
        })
        .collect();
    if runs.is_empty() { "-".to_owned() } else { runs.join(", ") }
}

fn members(common: &Common, members: &types::PmapMembers) -> anyhow::Result<()> {
    if common.output == Output::Json {
        return Ok(output::json(members)?);
    }
    if members.members.is_empty() {
        output::note("no node stores the map yet; run `aether pmap serve` to store it here");
        return Ok(());
    }
    let mut table = output::table(&["PEER ID", "OWNS", "STATUS"]);
    for member in &members.members {
        let state = match member.is_leaving {
            true => Cell::new("handing off").fg(Color::Yellow),
            false => Cell::new("serving"),
        };
        table.add_row([Cell::new(member.peer), Cell::new(member.owns), state]);
    }
    Ok(output::line(&table.trim_fmt())?)
}

async fn get(common: &Common, args: &PmapCallArgs, key: &str, all: bool) -> anyhow::Result<()> {
    check(key)?;
    let node = Connected::new(common, &args.sheet.remote)?;
    let found = node.client.pmap_value(&args.sheet.map, key, all, args.call()).await;
    match node.explain(found)? {
        Value::Array(values) if all && common.output == Output::Table => {
            values.iter().try_for_each(|value| Ok(output::line(&value.to_string())?))
        }
        value => Ok(output::json(&value)?),
    }
}

async fn scan(
    common: &Common,
    args: &PmapCallArgs,
    prefix: &str,
    limit: usize,
) -> anyhow::Result<()> {
    let node = Connected::new(common, &args.sheet.remote)?;
    let mut printer = ScanPrinter::new(common.output, limit);
    let mut from = None::<String>;
    while printer.left > 0 {
        let map = &args.sheet.map;
        let limit = if prefix.is_empty() { printer.left.min(PAGE) } else { PAGE };
        let page = node.client.pmap_page(map, from.as_deref(), limit, args.call());
        let mut page = node.explain(page.await)?;
        page.entries.retain(|entry| entry.key.starts_with(prefix));
        printer.add(&page.entries, page.unreadable)?;
        from = page.next;
        if from.is_none() {
            break;
        }
    }
    printer.finish(from.is_some())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn partitions_are_shown_by_ranges() {
        assert_eq!(ranges(&[]), "-");
        assert_eq!(ranges(&[5]), "5");
        assert_eq!(ranges(&[0, 1, 2, 5, 7, 8]), "0-2, 5, 7-8");
        assert_eq!(ranges(&[65534, 65535]), "65534-65535");
    }
}
