//! `aether kv map`.

use std::{fmt, fs::File, time::Duration};

use aether_kv::sharded::Backup;
use aether_mesh::PeerId;
use aether_node_api::{
    kv::maps::{MAP, NewShardmap, Shardmap},
    raft::client::BackupSource,
    replication::{
        Replication, ReplicationState,
        kind::{Cluster, Kind},
    },
};
use aether_node_frame::terminal::{
    Common, Connected, Output,
    output::{self, print_value},
    unchanged,
};
use serde::Serialize;

use super::cli::{KvMap, KvMapArgs};
use crate::{
    kv::{commands::value_or_stdin, scan},
    raft::{
        backup::{self, Contents},
        commands::{self, WithHealth},
    },
};

pub(crate) async fn run(common: &Common, node: &Connected, command: KvMap) -> anyhow::Result<()> {
    let client = &node.client;
    match command {
        KvMap::Create { place: KvMapArgs { map, .. }, shards, replicas, split_size } => {
            let new = NewShardmap { name: map, shards, replicas, split_size };
            node.explain(client.create_shardmap(&new).await)?;
            commands::invite(common, node, Cluster::shardmap(&new.name), None).await
        }
        KvMap::Restore { place: KvMapArgs { map, .. }, file, replace } => {
            let path = backup::path_for_node(&file)?;
            node.explain(client.restore_shardmap(&map, &path, replace).await)?;
            commands::invite(common, node, Cluster::shardmap(&map), None).await
        }
        KvMap::Recover { place, force, wait } => {
            recover(common, node, &place.map, force, wait.timeout).await
        }
        KvMap::Backup { place, file, partial } => {
            let fallback = if partial { BackupSource::Partial } else { BackupSource::Local };
            backup::save::<MapBackup>(common, node, &place.map, &file, fallback).await
        }
        KvMap::Verify { file } => backup::verify::<MapBackup>(common, &file),
        KvMap::Join { ticket, wait, .. } => {
            let name = commands::join(node, &MAP, ticket, None, wait.timeout).await?;
            show(common, node, &name).await
        }
        KvMap::List(_) => list(common, node).await,
        KvMap::Status(place) => show(common, node, &place.map).await,
        KvMap::Ticket(place) => {
            commands::print_ticket(common, node, Cluster::shardmap(&place.map)).await
        }
        KvMap::Get { place, key } => print_value(
            common.output,
            &node.explain(client.shardmap_value(&place.map, &key).await)?,
        ),
        KvMap::Put { place, key, value } => {
            let value = value_or_stdin(value)?;
            node.explain(client.put_in_shardmap(&place.map, &key, value).await)
        }
        KvMap::Delete { place, key } => {
            let read = async |key: &str| client.shardmap_value(&place.map, key).await;
            let missing = unchanged::Missing::among(std::slice::from_ref(&key), read).await;
            node.explain(client.delete_from_shardmap(&place.map, &key).await)
                .inspect(|()| missing.note())
        }
        KvMap::Keys { place, prefix } => keys(common, node, &place.map, &prefix).await,
        KvMap::Scan { place, keys } => {
            let page = async |after: Option<&str>| {
                client.shardmap_page(&place.map, &keys.prefix, after).await
            };
            scan::print(common, node, keys.limit, page).await
        }
        KvMap::Drain { place, peer, wait } => drain(node, &place.map, peer, wait.timeout).await,
        KvMap::Leave { place, wait } => {
            drain(node, &place.map, node.explain(client.status().await)?.peer, wait.timeout).await
        }
        KvMap::Replicas { place, replicas } => {
            let before = unchanged::look(client.shardmap(&place.map)).await.map(|map| map.replicas);
            commands::set_voters(node, Cluster::shardmap(&place.map), before, replicas).await
        }
        KvMap::Split { place, shard, wait } => split(node, &place.map, shard, wait.timeout).await,
        KvMap::Forget(place) => node.explain(client.forget_shardmap(&place.map).await),
    }
}

async fn split(node: &Connected, map: &str, shard: usize, timeout: Duration) -> anyhow::Result<()> {
    node.explain(node.client.split_shard(map, shard).await)?;
    let is_done = async |_: Option<&Replication>| {
        let Shardmap { shards, error, .. } = node.explain(node.client.shardmap(map).await)?;
        Ok(error.is_none() && shards.iter().all(|new| new.splitting_from != Some(shard)))
    };
    commands::wait(node, Cluster::shardmap(map), timeout, is_done).await
}

async fn recover(
    common: &Common,
    node: &Connected,
    name: &str,
    force: bool,
    timeout: Duration,
) -> anyhow::Result<()> {
    let done = node.explain(node.client.recover_shardmap(name, force).await)?;
    commands::print_ticket(common, node, Cluster::shardmap(name)).await?;
    output::note(&format!("{} shards recovered from a surviving copy", done.recovered.len()));
    if !done.emptied.is_empty() {
        output::note(&format!("shards {:?} had no surviving copy and are now empty", done.emptied));
    }
    // Shards on other nodes are available again only after those nodes have rejoined with the new
    // ticket.
    if done.has_new_ticket {
        output::note("the ticket has changed: run `aether kv map join TICKET` on all other nodes");
        commands::warn_of_name_conflicts(node, Cluster::shardmap(name)).await;
        return Ok(());
    }
    let works = async |health: Option<&Replication>| {
        use ReplicationState::{Stopped, Unavailable};
        Ok(health.is_some_and(|health| !matches!(health.state, Stopped | Unavailable)))
    };
    commands::wait(node, Cluster::shardmap(name), timeout, works).await
}

async fn drain(node: &Connected, map: &str, peer: PeerId, timeout: Duration) -> anyhow::Result<()> {
    node.explain(node.client.drain_shardmap(map, peer).await)?;
    let is_gone = async |health: Option<&Replication>| {
        let is_running = |health: &Replication| health.state != ReplicationState::Stopped;
        let lacks = |health: &Replication| health.members.iter().all(|m| m.peer != peer);
        Ok(health.is_none_or(|health| is_running(health) && lacks(health)))
    };
    commands::wait(node, Cluster::shardmap(map), timeout, is_gone).await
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

async fn list(common: &Common, node: &Connected) -> anyhow::Result<()> {
    if common.output == Output::Json {
        return Ok(output::json(&node.explain(node.client.shardmaps().await)?)?);
    }
    let (maps, health) =
        node.explain(tokio::try_join!(node.client.shardmaps(), node.client.replication()))?;
    let mut table = output::table(&["NAME", "NODES", "SHARDS", "STATE"]);
    for map in &maps.maps {
        let [nodes, shards] = [map.nodes.len(), map.shards.len()].map(|count| count.to_string());
        let state = commands::summary(&health, Cluster::shardmap(&map.name));
        table.add_row([output::sanitize(&map.name), nodes, shards, state]);
    }
    Ok(output::line(&table.to_string())?)
}

async fn show(common: &Common, node: &Connected, name: &str) -> anyhow::Result<()> {
    let (map, health) =
        tokio::join!(node.client.shardmap(name), commands::health(node, Cluster::shardmap(name)));
    let map = node.explain(map)?;
    let health = health?;
    if common.output == Output::Json {
        return Ok(output::json(&WithHealth { status: &map, replication: &health })?);
    }
    output::line(&output::sanitize(&format!("{}: {}", map.name, health.summary)))?;
    if let Some(advice) = &health.advice {
        output::line(&output::sanitize(&format!("advice: {advice}")))?;
    }
    if map.epoch == 0 {
        return Ok(());
    }
    let mut nodes = output::table(&["NODE", "PEER", "HOST", "SHARDS", ""]);
    for (number, node) in map.nodes.iter().enumerate() {
        let member = health.members.iter().find(|member| member.peer == node.peer);
        let host = member.and_then(|member| member.host.as_deref()).unwrap_or("-");
        let mut notes = member.map(|m| commands::member_notes(m, "shards")).unwrap_or_default();
        notes.extend(node.is_draining.then(|| "draining".to_owned()));
        let peer = node.peer.to_string();
        let shards = node.shards.to_string();
        nodes.add_row([number.to_string(), peer, output::sanitize(host), shards, notes.join(", ")]);
    }
    let numbers = |peers: &[PeerId]| {
        let found = map.nodes.iter().enumerate().filter(|(_, node)| peers.contains(&node.peer));
        found.map(|(number, _)| number.to_string()).collect::<Vec<_>>().join(" ")
    };
    let mut shards = output::table(&["SHARD", "KEYS", "ON NODES", "JOINING", "LEAVING", ""]);
    for (number, shard) in map.shards.iter().enumerate() {
        let share = format!("{:.2} %", 100.0 * (shard.end - shard.start) as f64 / 2_f64.powi(32));
        let [on, joining, leaving] =
            [&shard.replicas, &shard.joining, &shard.leaving].map(|nodes| numbers(nodes));
        let note = shard
            .splitting_from
            .map(|parent| format!("splitting from {parent}"))
            .unwrap_or_default();
        shards.add_row([number.to_string(), share, on, joining, leaving, note]);
    }
    Ok(output::line(&format!("\n{nodes}\n\n{shards}"))?)
}

/// The summary of a backup.
#[derive(Debug, Serialize)]
pub(crate) struct MapBackup {
    shards: u32,
    keys: u64,
}

impl Contents for MapBackup {
    const KIND: &'static Kind = &MAP;

    fn read(file: File) -> anyhow::Result<Self> {
        let backup = Backup::check(file)?;
        Ok(Self { shards: backup.layout.shards, keys: backup.keys })
    }
}

impl fmt::Display for MapBackup {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} keys of {} shards", self.keys, self.shards)
    }
}
