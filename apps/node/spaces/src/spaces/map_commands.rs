//! `aether map`.

mod file;

use aether_node_api::{
    client::Events,
    spaces::{MapBatch, MapEvent, MapPage},
};
use aether_node_frame::terminal::{
    Common, Connected, NoNode, Output, input::read_value, output, scan::ScanPrinter, unchanged,
    until_stopped, watch_for,
};
use anyhow::bail;
use futures::StreamExt as _;
use serde_json::Value;

use super::{
    cli::{Map, MapArgs, MapWatchArgs, ScanArgs},
    commands::{note_unread, watch::with_notes},
};

/// The maximum number of entries per page.
const PAGE: usize = 1000;

pub(crate) async fn map(common: &Common, command: Map) -> anyhow::Result<()> {
    let only_watches = matches!(command, Map::Watch(_));
    until_stopped(only_watches, run(common, command)).await
}

async fn run(common: &Common, command: Map) -> anyhow::Result<()> {
    match command {
        Map::Get { place, key, all } => get(common, &place, &key, all).await,
        Map::Put { place, key, value, text } => {
            let value = read_value(value, text)?;
            file::check_size(&value).map_err(anyhow::Error::msg)?;
            let batch = MapBatch { put: [(key, value)].into(), remove: Vec::new() };
            write(common, &place, &batch).await
        }
        Map::Remove { place, keys } => {
            let node = Connected::new(common, &place.remote)?;
            let batch = MapBatch { remove: keys, ..MapBatch::default() };
            let read =
                async |key: &str| node.client.map_value(&place.space, &place.map, key, false).await;
            let missing = unchanged::Missing::among(&batch.remove, read).await;
            write(common, &place, &batch).await.inspect(|()| missing.note())
        }
        Map::Scan(args) => scan(common, &args).await,
        Map::Watch(watched) => watch(common, &watched).await,
        Map::Import(imported) => file::import(common, &imported).await,
        Map::Export(exported) => file::export(common, &exported).await,
    }
}

async fn get(common: &Common, place: &MapArgs, key: &str, all: bool) -> anyhow::Result<()> {
    if matches!(key, "" | "." | "..") {
        bail!("key {key:?} is not allowed in a URL path; read it with `aether map scan --prefix`");
    }
    let node = Connected::new(common, &place.remote)?;
    let found = node.client.map_value(&place.space, &place.map, key, all).await;
    match node.explain(found)? {
        Value::Array(values) if all && common.output == Output::Table => {
            values.iter().try_for_each(|value| Ok(output::line(&value.to_string())?))
        }
        value => Ok(output::json(&value)?),
    }
}

async fn write(common: &Common, place: &MapArgs, batch: &MapBatch) -> anyhow::Result<()> {
    let node = Connected::new(common, &place.remote)?;
    node.explain(node.client.write_map(&place.space, &place.map, batch).await)
}

/// Fetches the page of a map that follows the key `after`.
async fn page(
    node: &Connected,
    place: &MapArgs,
    prefix: &str,
    after: Option<&str>,
    limit: usize,
) -> anyhow::Result<MapPage> {
    if after.is_none() {
        note_unread(node, &place.space).await;
    }
    let page = node.client.map_page(&place.space, &place.map, prefix, after, limit);
    node.explain(page.await)
}

async fn scan(common: &Common, args: &ScanArgs) -> anyhow::Result<()> {
    let ScanArgs { place, prefix, limit } = args;
    let node = Connected::new(common, &place.remote)?;
    let mut printer = ScanPrinter::new(common.output, *limit);
    let mut after = None::<String>;
    while printer.left > 0 {
        let limit = printer.left.min(PAGE);
        let page = page(&node, place, prefix, after.as_deref(), limit).await?;
        printer.add(&page.entries, page.unreadable)?;
        after = page.next;
        if after.is_none() {
            break;
        }
    }
    printer.finish(after.is_some())
}

async fn watch(common: &Common, args: &MapWatchArgs) -> anyhow::Result<()> {
    let MapWatchArgs { place, after, count, timeout } = args;
    let node = Connected::new(common, &place.remote)?;
    let events = node.client.watch_map(&place.space, &place.map, *after).await;
    let events = node.explain(events)?;
    let work = Box::pin(with_notes(&node, &place.space, print(events, common.output, *count)));
    watch_for(*timeout, *count, "not all changes arrived", work).await
}

async fn print(
    mut events: Events<MapEvent>,
    form: Output,
    count: Option<u64>,
) -> anyhow::Result<()> {
    let mut left = count;
    while left != Some(0) {
        let Some(event) = events.next().await else {
            return Err(NoNode("the node has stopped".to_owned()).into());
        };
        let event = event?;
        match (&event, form) {
            (MapEvent::Failed { error }, _) => bail!("failed to read the map: {error}"),
            (event, Output::Json) => output::line(&serde_json::to_string(event)?)?,
            (MapEvent::Begun { position }, _) => {
                output::note(&format!("watching from position {position}"));
            }
            (MapEvent::Put { key, value, .. }, _) => {
                let key = output::sanitize(key);
                let value = output::sanitize(&value.to_string());
                output::line(&format!("{key} {value}"))?;
            }
            (MapEvent::Removed { key, .. }, _) => {
                output::line(&format!("{} removed", output::sanitize(key)))?;
            }
            (MapEvent::Unreadable { key, error, .. }, _) => {
                let key = output::sanitize(key);
                let error = output::sanitize(error);
                output::note(&format!("failed to read the value of {key}: {error}"));
            }
            (MapEvent::Rebuilt, _) => output::note("any key may have changed: scan the map again"),
        }
        if !matches!(event, MapEvent::Begun { .. } | MapEvent::Rebuilt) {
            left = left.map(|left| left - 1);
        }
    }
    Ok(())
}
