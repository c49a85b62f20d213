//! `aether kv`.

use std::{fmt, fs::File};

use aether_kv::{Backup, MAX_REQUEST};
use aether_node_api::{
    kv::{KvRestore, KvStore, NewKvStore, STORE},
    raft::client::BackupSource,
    replication::kind::{Cluster, Kind},
};
use aether_node_frame::terminal::{
    Common, Connected, Output, Remote,
    output::{self, print_value},
    read_stdin, unchanged,
};
use indicatif::HumanBytes;
use serde::Serialize;

use super::{
    cli::{Kv, NewStoreArgs},
    maps::{self, cli::KvMap, commands::MapBackup},
    scan,
};
use crate::raft::{
    backup::{self, Contents},
    commands,
};

pub(crate) async fn kv(common: &Common, command: Kv) -> anyhow::Result<()> {
    match (command.remote(), &command) {
        (Some(remote), _) => run(common, &Connected::new(common, remote)?, command).await,
        (None, Kv::Verify { file }) => backup::verify::<StoreBackup>(common, file),
        (None, Kv::Map(KvMap::Verify { file })) => backup::verify::<MapBackup>(common, file),
        (None, _) => unreachable!("all other commands ask a node"),
    }
}

async fn run(common: &Common, node: &Connected, command: Kv) -> anyhow::Result<()> {
    let client = &node.client;
    match command {
        Kv::Create(new) => {
            invite(common, node, &node.explain(client.create_store(&new.request()).await)?).await
        }
        Kv::Restore { file, replace, new } => {
            let restore = KvRestore { store: new.request(), path: backup::path_for_node(&file)? };
            let store = node.explain(client.restore_store_over(&restore, replace).await)?;
            invite(common, node, &store).await
        }
        Kv::Recover { force, place } => {
            let store =
                node.explain(client.recover_as(Cluster::store(&place.store), force).await)?;
            invite(common, node, &store).await
        }
        Kv::Join { ticket, replace, timeout, .. } => {
            let name = commands::join(node, &STORE, ticket, replace, timeout).await?;
            show(common, node, &name).await
        }
        Kv::List(_) => list(common, node).await,
        Kv::Status(place) => show(common, node, &place.store).await,
        Kv::Ticket(place) => {
            commands::print_ticket(common, node, Cluster::store(&place.store)).await
        }
        Kv::Get { key, place } => {
            print_value(common.output, &node.explain(client.store_value(&place.store, &key).await)?)
        }
        Kv::Put { key, value, place } => {
            node.explain(client.put_in_store(&place.store, &key, value_or_stdin(value)?).await)
        }
        Kv::Delete { key, place } => {
            let read = async |key: &str| client.store_value(&place.store, key).await;
            let missing = unchanged::Missing::among(std::slice::from_ref(&key), read).await;
            node.explain(client.delete_from_store(&place.store, &key).await)
                .inspect(|()| missing.note())
        }
        Kv::Scan { keys, place } => {
            let page = async |after: Option<&str>| {
                client.store_page(&place.store, &keys.prefix, after).await
            };
            scan::print(common, node, keys.limit, page).await
        }
        Kv::Remove { peer, place } => {
            node.explain(client.remove_store_member(&place.store, peer).await)
        }
        Kv::Voters { members, place } => {
            let before = unchanged::look(client.store(&place.store)).await;
            let before = before.map(|store| store.wanted_voters);
            commands::set_voters(node, Cluster::store(&place.store), before, members).await
        }
        Kv::MoveLeader { peer, place } => {
            commands::move_leader(node, Cluster::store(&place.store), peer).await
        }
        Kv::ConfirmTime(_) => commands::confirm_time(node).await,
        Kv::Leave { force, place } => node.explain(client.leave_store(&place.store, force).await),
        Kv::Quota { bytes, place } => set_quota(node, &place.store, bytes).await,
        Kv::Backup { file, place } => {
            backup::save::<StoreBackup>(common, node, &place.store, &file, BackupSource::Local)
                .await
        }
        Kv::Verify { file } => backup::verify::<StoreBackup>(common, &file),
        Kv::Map(command) => Box::pin(maps::commands::run(common, node, command)).await,
    }
}

async fn set_quota(node: &Connected, store: &str, bytes: u64) -> anyhow::Result<()> {
    let before = unchanged::look(node.client.store(store)).await;
    node.explain(node.client.set_store_quota(store, bytes).await)?;
    if let Some(old) = before {
        commands::note_quota(old.size, old.quota, bytes);
    }
    Ok(())
}

impl NewStoreArgs {
    fn request(&self) -> NewKvStore {
        NewKvStore { name: self.name().to_owned(), members: self.members }
    }
}

impl Kv {
    /// Returns the node to connect to, or `None` if the command works offline.
    const fn remote(&self) -> Option<&Remote> {
        match self {
            Self::Verify { .. } => None,
            Self::Create(new) | Self::Restore { new, .. } => Some(&new.remote),
            Self::Join { remote, .. } | Self::List(remote) | Self::ConfirmTime(remote) => {
                Some(remote)
            }
            Self::Status(place)
            | Self::Ticket(place)
            | Self::Recover { place, .. }
            | Self::Get { place, .. }
            | Self::Put { place, .. }
            | Self::Delete { place, .. }
            | Self::Scan { place, .. }
            | Self::Remove { place, .. }
            | Self::Voters { place, .. }
            | Self::MoveLeader { place, .. }
            | Self::Leave { place, .. }
            | Self::Quota { place, .. }
            | Self::Backup { place, .. } => Some(&place.remote),
            Self::Map(command) => command.remote(),
        }
    }
}

async fn list(common: &Common, node: &Connected) -> anyhow::Result<()> {
    if common.output == Output::Json {
        return Ok(output::json(&node.explain(node.client.stores().await)?)?);
    }
    let (stores, health) =
        node.explain(tokio::try_join!(node.client.stores(), node.client.replication()))?;
    let mut table = output::table(&["NAME", "REVISION", "SIZE", "STATE"]);
    for store in &stores.stores {
        let name = output::sanitize(&store.name);
        let size = HumanBytes(store.size).to_string();
        let state = commands::summary(&health, Cluster::store(&store.name));
        table.add_row([name, store.revision.to_string(), size, state]);
    }
    Ok(output::line(&table.to_string())?)
}

/// Returns a value from the command line, or else from stdin.
pub(super) fn value_or_stdin(value: Option<String>) -> anyhow::Result<Vec<u8>> {
    value.map_or_else(|| read_stdin(MAX_REQUEST), |value| Ok(value.into_bytes()))
}

/// Prints a new store's ticket, and what to do next.
async fn invite(common: &Common, node: &Connected, store: &KvStore) -> anyhow::Result<()> {
    let name = &store.name;
    commands::invite(common, node, Cluster::store(name), Some(store.wanted_voters)).await?;
    if store.doors.is_empty() {
        output::note(&format!("for etcd clients, run the node with --etcd {name}=127.0.0.1:2379"));
    }
    Ok(())
}

async fn show(common: &Common, node: &Connected, name: &str) -> anyhow::Result<()> {
    commands::show(common, node, Cluster::store(name), node.client.store(name), details).await
}

fn details(store: &KvStore) -> Vec<(&str, String)> {
    let mut lines = Vec::new();
    if store.error.is_none() {
        let oldest = store.compacted.max(1);
        lines.push(("revision", format!("{}, with history from {oldest}", store.revision)));
        lines.push(commands::size_line(store.size, store.quota));
    }
    lines.extend(store.doors.iter().map(|url| ("etcd", url.clone())));
    lines
}

/// The summary of a backup.
#[derive(Debug, Serialize)]
struct StoreBackup {
    revision: i64,
    keys: u64,
    leases: u64,
}

impl Contents for StoreBackup {
    const KIND: &'static Kind = &STORE;

    fn read(file: File) -> anyhow::Result<Self> {
        let Backup { revision, keys, leases, .. } = Backup::check(file)?;
        Ok(Self { revision, keys, leases })
    }
}

impl fmt::Display for StoreBackup {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { revision, keys, leases } = self;
        write!(f, "{keys} keys and {leases} leases at revision {revision}")
    }
}
