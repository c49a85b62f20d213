//! `aether kv map`.

use std::time::Duration;

use aether_mesh::PeerId;

use super::{Connected, print_ticket, print_value, read_stdin, read_ticket};
use crate::{
    api::{NewShardmap, Shardmap, ShardmapShard},
    cli::{Common, KvMap, KvMapArgs, Output},
    output,
};

/// The interval at which a command that waits looks again, and that at which it says what for.
const WAITING: (Duration, u32) = (Duration::from_millis(100), 50);

pub(super) async fn run(common: &Common, node: &Connected, command: KvMap) -> anyhow::Result<()> {
    let client = &node.client;
    match command {
        KvMap::Create { place: KvMapArgs { map, .. }, shards, replicas, split_size } => {
            let new = NewShardmap { name: map, shards, replicas, split_size };
            node.explain(client.create_shardmap(&new).await)?;
            print_ticket(common, &node.explain(client.shardmap_ticket(&new.name).await)?)?;
            output::note(
                "the map works, with one copy: run `aether kv map join TICKET` on more nodes, and \
                 keep the ticket secret",
            );
            Ok(())
        }
        KvMap::Join { ticket, .. } => {
            let name = node.explain(client.join_shardmap(&read_ticket(ticket)?).await)?.name;
            let is_in = |map: &Shardmap| map.is_settled && map.nodes.iter().any(|it| it.is_self);
            wait(node, &name, is_in).await?;
            show(common, &node.explain(client.shardmap(&name).await)?)
        }
        KvMap::List(_) => list(common, node).await,
        KvMap::Status(place) => show(common, &node.explain(client.shardmap(&place.map).await)?),
        KvMap::Ticket(place) => {
            print_ticket(common, &node.explain(client.shardmap_ticket(&place.map).await)?)
        }
        KvMap::Get { place, key } => {
            print_value(&node.explain(client.shardmap_value(&place.map, &key).await)?)
        }
        KvMap::Put { place, key, value } => {
            let value = value.map_or_else(read_stdin, |value| Ok(value.into_bytes()))?;
            node.explain(client.put_in_shardmap(&place.map, &key, value).await)
        }
        KvMap::Delete { place, key } => {
            node.explain(client.delete_from_shardmap(&place.map, &key).await)
        }
        KvMap::Keys { place, prefix } => keys(common, node, &place.map, &prefix).await,
        KvMap::Drain { place, peer } => {
            node.explain(client.drain_shardmap(&place.map, peer).await)?;
            wait(node, &place.map, |map| map.nodes.iter().all(|it| it.peer != peer)).await
        }
        KvMap::Split { place, shard } => {
            node.explain(client.split_shard(&place.map, shard).await)?;
            let is_done =
                |it: &Shardmap| it.shards.iter().all(|it| it.splitting_from != Some(shard));
            wait(node, &place.map, is_done).await
        }
        KvMap::Forget(place) => node.explain(client.forget_shardmap(&place.map).await),
    }
}

/// Waits until a condition holds, or the node has left the map.
async fn wait(
    node: &Connected,
    name: &str,
    holds: impl Fn(&Shardmap) -> bool,
) -> anyhow::Result<()> {
    let mut said = String::new();
    for round in 1_u32.. {
        let maps = node.explain(node.client.shardmaps().await)?.maps;
        let Some(map) = maps.iter().find(|map| map.name == name) else { break };
        anyhow::ensure!(map.error.is_none(), "the map has {}", condition(map));
        if holds(map) {
            break;
        }
        if round % WAITING.1 == 0 && condition(map) != said {
            said = condition(map);
            output::note(&said);
        }
        tokio::time::sleep(WAITING.0).await;
    }
    Ok(())
}

async fn keys(common: &Common, node: &Connected, map: &str, prefix: &str) -> anyhow::Result<()> {
    let mut after = None;
    loop {
        let mut page =
            node.explain(node.client.shardmap_keys(map, prefix, after.as_deref()).await)?;
        for key in &page.keys {
            match common.output {
                Output::Json => output::json(key)?,
                Output::Table => output::line(&output::sanitize(key))?,
            }
        }
        if !page.more {
            return Ok(());
        }
        after = page.keys.pop();
    }
}

/// Returns a line on how a map is doing.
fn condition(map: &Shardmap) -> String {
    let count = |is: fn(&&ShardmapShard) -> bool| map.shards.iter().filter(is).count();
    let moving = count(|it| !it.joining.is_empty() || !it.leaving.is_empty());
    let splitting = count(|it| it.splitting_from.is_some());
    let state = match &map.error {
        Some(error) => return format!("stopped on this node: {}", output::sanitize(error)),
        None if map.epoch == 0 => {
            return "joining, which needs one of the nodes that the ticket names".to_owned();
        }
        None if !map.is_settled => format!("{moving} shards are moving, {splitting} splitting"),
        None if map.nodes.len() < map.replicas.into() => {
            format!(
                "settled, with {} of {} copies: more should join",
                map.nodes.len(),
                map.replicas
            )
        }
        None => "settled".to_owned(),
    };
    match map.nodes.iter().find(|node| !node.is_up && !node.is_draining) {
        Some(node) => format!("{state}; {} is down: drain it if that is for good", node.peer),
        None => state,
    }
}

async fn list(common: &Common, node: &Connected) -> anyhow::Result<()> {
    let maps = node.explain(node.client.shardmaps().await)?;
    if common.output == Output::Json {
        return Ok(output::json(&maps)?);
    }
    let mut table = output::table(&["NAME", "NODES", "SHARDS", "STATE"]);
    for map in &maps.maps {
        let [nodes, shards] = [map.nodes.len(), map.shards.len()].map(|it| it.to_string());
        table.add_row([output::sanitize(&map.name), nodes, shards, condition(map)]);
    }
    Ok(output::line(&table.to_string())?)
}

fn show(common: &Common, map: &Shardmap) -> anyhow::Result<()> {
    if common.output == Output::Json {
        return Ok(output::json(map)?);
    }
    let mut nodes = output::table(&["NODE", "PEER", "SHARDS", ""]);
    for (number, node) in map.nodes.iter().enumerate() {
        let notes =
            [(node.is_self, "this node"), (node.is_draining, "draining"), (!node.is_up, "down")];
        let notes: Vec<&str> = notes.iter().filter(|(holds, _)| *holds).map(|it| it.1).collect();
        let (peer, shards) = (node.peer.to_string(), node.shards.to_string());
        nodes.add_row([number.to_string(), peer, shards, notes.join(", ")]);
    }
    let numbers = |peers: &[PeerId]| {
        let found = map.nodes.iter().enumerate().filter(|(_, node)| peers.contains(&node.peer));
        found.map(|(number, _)| number.to_string()).collect::<Vec<_>>().join(" ")
    };
    let mut shards = output::table(&["SHARD", "KEYS", "ON NODES", "FETCHED BY", "LEFT BY", ""]);
    for (number, shard) in map.shards.iter().enumerate() {
        let share = format!("{:.2} %", 100.0 * (shard.end - shard.start) as f64 / 2_f64.powi(32));
        let [on, joining, leaving] =
            [&shard.replicas, &shard.joining, &shard.leaving].map(|it| numbers(it));
        let note =
            shard.splitting_from.map(|it| format!("splitting from {it}")).unwrap_or_default();
        shards.add_row([number.to_string(), share, on, joining, leaving, note]);
    }
    let name = output::sanitize(&map.name);
    Ok(output::line(&format!("{name}: {}\n\n{nodes}\n\n{shards}", condition(map)))?)
}
