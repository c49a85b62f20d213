//! `aether kv`.

mod maps;

use std::{
    io::{self, IsTerminal as _, Read as _, Write as _},
    path::Path,
    time::Duration,
};

use aether_kv::MAX_REQUEST;
use aether_mesh::PeerId;
use aether_store::files;
use anyhow::Context as _;
use indicatif::HumanBytes;

use super::{
    Connected,
    voters::{self, Voters},
};
use crate::{
    api::{KvRestore, KvStore, KvTicket, NewKvStore},
    cli::{Common, Kv, NewStoreArgs, Output, Remote, StoreArgs},
    output,
};

pub(crate) async fn kv(common: &Common, command: Kv) -> anyhow::Result<()> {
    let node = Connected::new(common, command.remote())?;
    let client = &node.client;
    match command {
        Kv::Create(NewStoreArgs { name, members, .. }) => {
            let store = node.explain(client.create_store(&NewKvStore { name, members }).await)?;
            invite(common, &node, &store).await
        }
        Kv::Restore { file, new: NewStoreArgs { name, members, .. } } => {
            let restore =
                KvRestore { store: NewKvStore { name, members }, path: std::path::absolute(file)? };
            invite(common, &node, &node.explain(client.restore_store(&restore).await)?).await
        }
        Kv::Recover(StoreArgs { store, .. }) => {
            invite(common, &node, &node.explain(client.recover_store(&store).await)?).await
        }
        Kv::Join { ticket, replace, timeout, .. } => {
            show(common, &join(&node, ticket, replace, timeout).await?)
        }
        Kv::List(_) => list(common, &node).await,
        Kv::Status(place) => show(common, &node.explain(client.store(&place.store).await)?),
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
        Kv::Leave { force, place } => node.explain(client.leave_store(&place.store, force).await),
        Kv::Quota { bytes, place } => {
            node.explain(client.set_store_quota(&place.store, bytes).await)
        }
        Kv::Backup { file, place } => back_up(&node, &place.store, &file).await,
        Kv::Map(command) => maps::run(common, &node, command).await,
    }
}

impl Kv {
    const fn remote(&self) -> &Remote {
        match self {
            Self::Create(new) | Self::Restore { new, .. } => &new.remote,
            Self::Join { remote, .. } | Self::List(remote) => remote,
            Self::Status(place)
            | Self::Ticket(place)
            | Self::Recover(place)
            | Self::Get { place, .. }
            | Self::Put { place, .. }
            | Self::Delete { place, .. }
            | Self::Remove { place, .. }
            | Self::Leave { place, .. }
            | Self::Quota { place, .. }
            | Self::Backup { place, .. } => &place.remote,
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

async fn join(
    node: &Connected,
    ticket: String,
    replace: Option<PeerId>,
    timeout: Duration,
) -> anyhow::Result<KvStore> {
    let name = node.explain(node.client.join_store(&read_ticket(ticket)?).await)?.name;
    let status = async || node.explain(node.client.store(&name).await);
    let remove = async |peer| node.explain(node.client.remove_store_member(&name, peer).await);
    voters::settle((status, of), (replace, remove), timeout).await
}

async fn back_up(node: &Connected, store: &str, path: &Path) -> anyhow::Result<()> {
    let failed = || format!("can't write {}", path.display());
    let temporary = tempfile::NamedTempFile::new_in(files::parent(path)).with_context(failed)?;
    let mut file = tokio::fs::File::from_std(temporary.reopen()?);
    node.explain(node.client.back_up_store(store, &mut file).await)?.with_context(failed)?;
    file.sync_all().await.with_context(failed)?;
    temporary.persist(path).with_context(failed)?;
    files::sync_dir(files::parent(path)).with_context(failed)
}

fn of(store: &KvStore) -> Voters<'_> {
    Voters {
        command: "kv",
        members: &store.members,
        wanted: store.wanted_voters,
        error: store.error.as_deref(),
        fill: (store.size, store.quota),
    }
}

async fn list(common: &Common, node: &Connected) -> anyhow::Result<()> {
    let stores = node.explain(node.client.stores().await)?;
    if common.output == Output::Json {
        return Ok(output::json(&stores)?);
    }
    let mut table = output::table(&["NAME", "REVISION", "SIZE", "STATE"]);
    for store in &stores.stores {
        let (name, size) = (output::sanitize(&store.name), HumanBytes(store.size).to_string());
        table.add_row([name, store.revision.to_string(), size, of(store).condition()]);
    }
    Ok(output::line(&table.to_string())?)
}

fn show(common: &Common, store: &KvStore) -> anyhow::Result<()> {
    if common.output == Output::Json {
        return Ok(output::json(store)?);
    }
    let mut lines =
        vec![("store", output::sanitize(&store.name)), ("state", of(store).condition())];
    if store.error.is_none() {
        lines.push((
            "revision",
            format!("{}, with history from {}", store.revision, store.compacted.max(1)),
        ));
        lines.push(("size", format!("{} of {}", HumanBytes(store.size), HumanBytes(store.quota))));
    }
    lines.extend(store.doors.iter().map(|url| ("etcd", url.clone())));
    Ok(output::fields(lines.into_iter().chain(of(store).lines()))?)
}
