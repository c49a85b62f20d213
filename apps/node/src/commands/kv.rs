//! `aether kv`.

mod maps;

use std::io::{self, IsTerminal as _, Read as _, Write as _};

use aether_kv::MAX_REQUEST;
use anyhow::Context as _;
use indicatif::HumanBytes;

use super::{
    Connected, backup,
    voters::{self, WithHealth},
};
use crate::{
    api::{KvRestore, KvStore, KvTicket, NewKvStore, ReplicationKind},
    cli::{Common, Kv, KvMap, NewStoreArgs, Output, Remote},
    client::BackupSource,
    output,
};

const KIND: ReplicationKind = ReplicationKind::Store;

pub(crate) async fn kv(common: &Common, command: Kv) -> anyhow::Result<()> {
    match (command.remote(), &command) {
        (Some(remote), _) => run(common, &Connected::new(common, remote)?, command).await,
        (None, Kv::Verify { file }) => backup::verify(common, KIND, file),
        (None, Kv::Map(KvMap::Verify { file })) => backup::verify(common, maps::KIND, file),
        (None, _) => unreachable!("all other commands ask a node"),
    }
}

async fn run(common: &Common, node: &Connected, command: Kv) -> anyhow::Result<()> {
    let client = &node.client;
    match command {
        Kv::Create(new) => {
            let store = node.explain(client.create_store(&new.request()).await)?;
            invite(common, node, &store).await?;
            voters::warn_of_namesakes(node, (KIND, &store.name)).await;
            Ok(())
        }
        Kv::Restore { file, replace, new } => {
            let restore = KvRestore { store: new.request(), path: std::path::absolute(file)? };
            let store = node.explain(client.restore_store_over(&restore, replace).await)?;
            invite(common, node, &store).await?;
            voters::warn_of_namesakes(node, (KIND, &store.name)).await;
            Ok(())
        }
        Kv::Recover { force, place } => {
            node.explain(client.recover((KIND, &place.store), force).await)?;
            invite(common, node, &node.explain(client.store(&place.store).await)?).await?;
            voters::warn_of_namesakes(node, (KIND, &place.store)).await;
            Ok(())
        }
        Kv::Join { ticket, replace, timeout, .. } => {
            let name = node.explain(client.join_store(&read_ticket(ticket)?).await)?.name;
            voters::wait_until_joined(node, (KIND, &name), timeout).await?;
            if let Some(peer) = replace {
                let remove = async || node.explain(client.remove_store_member(&name, peer).await);
                voters::replace(node, (KIND, &name), (peer, timeout), remove).await?;
            }
            show(common, node, &name).await
        }
        Kv::List(_) => list(common, node).await,
        Kv::Status(place) => show(common, node, &place.store).await,
        Kv::Ticket(place) => {
            print_ticket(common, &node.explain(client.store_ticket(&place.store).await)?)
        }
        Kv::Get { key, place } => {
            print_value(&node.explain(client.store_value(&place.store, &key).await)?)
        }
        Kv::Put { key, value, place } => {
            let value = value.map_or_else(read_stdin, |value| Ok(value.into_bytes()))?;
            node.explain(client.put_in_store(&place.store, &key, value).await)
        }
        Kv::Delete { key, place } => {
            node.explain(client.delete_from_store(&place.store, &key).await)
        }
        Kv::Remove { peer, place } => {
            node.explain(client.remove_store_member(&place.store, peer).await)
        }
        Kv::MoveLeader { peer, place } => {
            node.explain(client.move_leader((KIND, &place.store), peer).await)
        }
        Kv::Leave { force, place } => node.explain(client.leave_store(&place.store, force).await),
        Kv::Quota { bytes, place } => {
            node.explain(client.set_store_quota(&place.store, bytes).await)
        }
        Kv::Backup { file, place } => {
            backup::save(common, node, (KIND, &place.store), &file, BackupSource::Local).await
        }
        Kv::Verify { file } => backup::verify(common, KIND, &file),
        Kv::Map(command) => Box::pin(maps::run(common, node, command)).await,
    }
}

impl NewStoreArgs {
    fn request(&self) -> NewKvStore {
        NewKvStore { name: self.name().to_owned(), members: self.members }
    }
}

impl Kv {
    /// Returns the node to ask, unless the command needs none.
    const fn remote(&self) -> Option<&Remote> {
        match self {
            Self::Verify { .. } => None,
            Self::Create(new) | Self::Restore { new, .. } => Some(&new.remote),
            Self::Join { remote, .. } | Self::List(remote) => Some(remote),
            Self::Status(place)
            | Self::Ticket(place)
            | Self::Recover { place, .. }
            | Self::Get { place, .. }
            | Self::Put { place, .. }
            | Self::Delete { place, .. }
            | Self::Remove { place, .. }
            | Self::MoveLeader { place, .. }
            | Self::Leave { place, .. }
            | Self::Quota { place, .. }
            | Self::Backup { place, .. } => Some(&place.remote),
            Self::Map(command) => command.remote(),
        }
    }
}

pub(super) fn print_value(value: &[u8]) -> anyhow::Result<()> {
    let mut out = io::stdout();
    match out.is_terminal() {
        true => String::from_utf8_lossy(value)
            .lines()
            .try_for_each(|it| output::line(&output::sanitize(it)))?,
        false => out.write_all(value).and_then(|()| out.flush())?,
    }
    Ok(())
}

pub(super) fn print_ticket(common: &Common, ticket: &KvTicket) -> anyhow::Result<()> {
    match common.output {
        Output::Json => Ok(output::json(ticket)?),
        Output::Table => Ok(output::line(&ticket.ticket)?),
    }
}

/// Returns a ticket from the command line, or from stdin for `-`.
pub(super) fn read_ticket(argument: String) -> anyhow::Result<String> {
    Ok(if argument == "-" { String::from_utf8(read_stdin()?)? } else { argument })
}

/// Reads stdin, but no more than it takes for the node to refuse it.
pub(super) fn read_stdin() -> anyhow::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    io::stdin().take(MAX_REQUEST as u64 + 1).read_to_end(&mut bytes).context("can't read stdin")?;
    Ok(bytes)
}

/// Prints a new store's ticket, and what to do next.
async fn invite(common: &Common, node: &Connected, store: &KvStore) -> anyhow::Result<()> {
    print_ticket(common, &node.explain(node.client.store_ticket(&store.name).await)?)?;
    if let others @ 1.. = store.wanted_voters.saturating_sub(1) {
        output::note(&format!(
            "the store works, with one copy: run `aether kv join TICKET` on {others} more nodes, \
             and keep the ticket secret"
        ));
    }
    if store.doors.is_empty() {
        let name = &store.name;
        output::note(&format!(
            "for etcd's clients, run the node with --etcd {name}=127.0.0.1:2379"
        ));
    }
    Ok(())
}

async fn list(common: &Common, node: &Connected) -> anyhow::Result<()> {
    if common.output == Output::Json {
        return Ok(output::json(&node.explain(node.client.stores().await)?)?);
    }
    let (stores, health) =
        node.explain(tokio::try_join!(node.client.stores(), node.client.replication()))?;
    let mut table = output::table(&["NAME", "REVISION", "SIZE", "STATE"]);
    for store in &stores.stores {
        let (name, size) = (output::sanitize(&store.name), HumanBytes(store.size).to_string());
        let state = voters::summary(&health, (KIND, &store.name));
        table.add_row([name, store.revision.to_string(), size, state]);
    }
    Ok(output::line(&table.to_string())?)
}

async fn show(common: &Common, node: &Connected, name: &str) -> anyhow::Result<()> {
    let (store, health) = tokio::join!(node.client.store(name), voters::health(node, (KIND, name)));
    let store = node.explain(store)?;
    let health = health?;
    if common.output == Output::Json {
        return Ok(output::json(&WithHealth { status: &store, replication: &health })?);
    }
    let mut lines = vec![("store", output::sanitize(&store.name))];
    lines.extend(voters::state_lines(&health));
    if store.error.is_none() {
        lines.push((
            "revision",
            format!("{}, with history from {}", store.revision, store.compacted.max(1)),
        ));
        lines.push(("size", format!("{} of {}", HumanBytes(store.size), HumanBytes(store.quota))));
    }
    lines.extend(store.doors.iter().map(|url| ("etcd", url.clone())));
    Ok(output::fields(lines.into_iter().chain(voters::member_lines(&health)))?)
}
