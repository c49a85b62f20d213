//! Scans of keys with their values, for stores and sharded maps: routes and command.

use aether_kv::{
    Error, Store,
    rpc::{KeyValue, RangeRequest},
};
use aether_mesh::memory::Reservation;
use aether_node_api::{
    client::ClientError,
    problem::Problem,
    spaces::{MapEntry, MapPage},
};
use aether_node_frame::terminal::{
    Common, Connected, list_limit, output::json_value, scan::ScanPrinter,
};
use axum::{
    Json,
    extract::{Path, Query, State},
};
use bytes::Bytes;
use clap::Args;
use futures::{
    Stream, StreamExt as _, TryStreamExt as _,
    stream::{self, BoxStream},
};
use serde::Deserialize;

use super::{Api, routes::read_problem};

/// The number of keys, and their size with the values, at which a page ends.
const PAGE: usize = 1000;
const PAGE_BYTES: usize = 1 << 20;

/// The number of a store's keys that are read at a time. Each value may have 1.5 MiB.
const BATCH: i64 = 32;

#[derive(Debug, Deserialize, utoipa::IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub(super) struct ScanQuery {
    /// Only keys with this prefix.
    #[serde(default)]
    prefix: String,
    /// The previous page's `next`.
    after: Option<String>,
}

/// Returns a page of up to 1,000 keys or about 1 MiB, in ascending order. A value is a string, or
/// `{"base64": …}` if it isn't UTF-8. Each value is read linearizably, but not all at one revision.
#[utoipa::path(get, path = "/v1/stores/{store}/items", params(("store" = String, Path), ScanQuery),
    responses(
        (status = 200, body = MapPage),
        (status = 504, description = "Too few voters are up.", body = Problem),
    ))]
pub(super) async fn store_page(
    State(api): State<Api>,
    Path(name): Path<String>,
    Query(ScanQuery { prefix, after }): Query<ScanQuery>,
) -> Result<Json<MapPage>, Problem> {
    page(scan_store(api.stores.get(&name)?, &prefix, after.as_deref())).await
}

fn scan_store(
    store: Store,
    prefix: &str,
    after: Option<&str>,
) -> BoxStream<'static, Result<KeyValue, Error>> {
    let mut first = RangeRequest { limit: BATCH, ..RangeRequest::prefix(prefix) };
    if let Some(key) = after {
        first.key = first.key.max(successor(key.as_bytes()));
    }
    let batches = stream::try_unfold((store, Some(first)), |(store, request)| async move {
        let Some(request) = request else { return Ok::<_, Error>(None) };
        let found = store.range(request.clone()).await?;
        let last = found.kvs.last().filter(|_| found.more);
        let next = last.map(|last| RangeRequest { key: successor(&last.key), ..request });
        Ok(Some((stream::iter(found.kvs).map(Ok), (store, next))))
    });
    batches.try_flatten().boxed()
}

fn successor(key: &[u8]) -> Bytes {
    [key, &[0]].concat().into()
}

/// Returns a page like that of a store, but ordered by the hash of each key's tag. Unless the
/// prefix contains a complete `{tag}`, the whole map is scanned.
#[utoipa::path(get, path = "/v1/shardmaps/{map}/items", params(("map" = String, Path), ScanQuery),
    responses(
        (status = 200, body = MapPage),
        (status = 504, description = "A shard didn't respond in time.", body = Problem),
    ))]
pub(super) async fn shardmap_page(
    State(api): State<Api>,
    Path(name): Path<String>,
    Query(ScanQuery { prefix, after }): Query<ScanQuery>,
) -> Result<Json<MapPage>, Problem> {
    page(api.maps.get(&name)?.scan(prefix.as_bytes(), after.as_deref().map(str::as_bytes))).await
}

async fn page(
    found: impl Stream<Item = Result<KeyValue, Error>>,
) -> Result<Json<MapPage>, Problem> {
    let mut found = std::pin::pin!(found);
    let mut page = MapPage { entries: Vec::new(), next: None, unreadable: 0 };
    let mut memory = Reservation::default();
    while let Some(KeyValue { key, value, .. }) = found.try_next().await.map_err(read_problem)? {
        let Ok(key) = String::from_utf8(key.to_vec()) else {
            page.unreadable += 1;
            continue;
        };
        memory.grow(key.len() + value.len())?;
        page.entries.push(MapEntry { key: key.clone(), value: json_value(&value) });
        if page.entries.len() == PAGE || memory.bytes() >= PAGE_BYTES {
            page.next = Some(key);
            break;
        }
    }
    Ok(Json(page))
}

/// The keys that a scan prints.
#[derive(Debug, Args)]
pub struct ScanArgs {
    /// Only keys that start with this
    #[arg(long, default_value = "", value_name = "TEXT", hide_default_value = true)]
    pub(super) prefix: String,
    /// Maximum number of keys
    #[arg(long, default_value_t = 1000, value_name = "KEYS")]
    #[arg(value_parser = list_limit::<usize>)]
    pub(super) limit: usize,
}

/// Prints up to `limit` entries of the pages that `page` returns for each `after`.
pub(super) async fn print(
    common: &Common,
    node: &Connected,
    limit: usize,
    page: impl AsyncFn(Option<&str>) -> Result<MapPage, ClientError>,
) -> anyhow::Result<()> {
    let mut printer = ScanPrinter::new(common.output, limit);
    let mut after = None;
    while printer.left > 0 {
        let page = node.explain(page(after.as_deref()).await)?;
        printer.add(&page.entries, page.unreadable)?;
        after = page.next;
        if after.is_none() {
            break;
        }
    }
    printer.finish(after.is_some())
}
