//! Writing again what the node has lost, unless the key has had a later write.
//!
//! Browsers return in any order, so a replay must count as of its [receipt](super::receipts)'s
//! time. The map `aether replays` has that time, and the time at which it was replayed. It also has
//! the removals of absent keys, which leave no other trace. Its keys are hashes of a map and a key.

use std::collections::BTreeMap;

use aether_core::Domain;
use aether_crdt::{LookupError, Map, Space, proto::time::Wall};
use aether_node_api::{apps::AppResource, problem::Problem};
use aether_node_spaces::spaces::routes::{open_problem, write_problem};
use axum::{
    Json,
    body::{Body, to_bytes},
    extract::Request,
    http::header,
    response::{IntoResponse as _, Response},
};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

use super::{
    receipts::{Receipt, now},
    visit::Visit,
    writes,
};
use crate::apps::{door::is_public_map, forbidden, grants, invalid};

const ROW: Domain = Domain::new("aether 2027-01 replay key v1");
const MAX_BODY: usize = 4 << 20;

/// What a replay came to.
#[derive(Debug, Serialize)]
#[serde(rename_all = "lowercase", tag = "outcome", content = "receipt")]
enum Outcome {
    Written(String),
    /// The key has had a later write.
    Replaced,
    /// A compaction may have hidden a later write.
    Unknown,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct MapReplay {
    map: String,
    receipts: BTreeMap<String, Receipt>,
    /// A key that has only a receipt is removed.
    put: BTreeMap<String, Box<RawValue>>,
}

#[derive(Serialize)]
struct Batch {
    put: BTreeMap<String, Box<RawValue>>,
    remove: Vec<String>,
}

fn records(space: &Space) -> Map<String, (u64, u64)> {
    space.map("aether replays")
}

fn row_of(map: &str, key: &str) -> String {
    ROW.hash(format!("{} {map}{key}", map.len()).as_bytes()).to_string()
}

/// Returns those of a map's keys that have no value.
pub(super) async fn absent(
    space: &Space,
    map: &str,
    mut keys: Vec<String>,
) -> Result<Vec<String>, Problem> {
    let map = space.map::<String, ()>(map);
    let read = move || {
        keys.retain(|key| matches!(map.get(key), Ok(None)));
        keys
    };
    aether_task::spawn_blocking(read).await.map_err(Problem::busy)
}

/// Records that the writes which keys have just had count as of these times.
pub(super) async fn record(
    space: &Space,
    map: &str,
    times: BTreeMap<String, u64>,
) -> Result<(), Problem> {
    if times.is_empty() {
        return Ok(());
    }
    // An entry's time may be ahead of the clock.
    let clock = Wall::from_millis(now());
    let ahead = space.recent_writes(map, times.keys().cloned().collect(), clock).await;
    let ahead = ahead.map_err(Problem::busy)?.times;
    let records = records(space);
    let mut batch = records.batch();
    for (key, time) in times {
        let written = ahead.get(&key).unwrap_or(&clock).as_millis();
        batch = batch.put(&row_of(map, &key), &(time, written)).map_err(write_problem)?;
    }
    records.write(batch).await.map_err(write_problem)
}

/// Returns the outcomes of those writes, given by key and time, that must not be replayed.
async fn refusals(
    space: &Space,
    map: &str,
    times: BTreeMap<String, u64>,
) -> Result<BTreeMap<String, Outcome>, LookupError> {
    let since = Wall::from_millis(times.values().copied().min().unwrap_or(u64::MAX));
    let recent = space.recent_writes(map, times.keys().cloned().collect(), since).await?;
    let records = records(space);
    let map = map.to_owned();
    let read = move || {
        let mut refused = BTreeMap::new();
        for (key, time) in times {
            let (counts_from, replayed) = records.get(&row_of(&map, &key))?.unwrap_or_default();
            let written = recent.times.get(&key).map(|at| at.as_millis());
            if recent.compacted >= Some(Wall::from_millis(time)) {
                refused.insert(key, Outcome::Unknown);
            } else if written.filter(|at| *at > replayed).unwrap_or(counts_from) >= time {
                refused.insert(key, Outcome::Replaced);
            }
        }
        Ok(refused)
    };
    aether_task::spawn_blocking(read).await.map_err(|_| LookupError::Left)?
}

/// Replays writes by the request that `write` makes for the keys that are due. Answers with the
/// outcome for each key.
pub(super) async fn replay(
    visit: &Visit,
    space: &Space,
    map: &str,
    receipts: BTreeMap<String, Receipt>,
    write: impl FnOnce(Vec<String>) -> Result<Request, Problem>,
) -> Result<Response, Problem> {
    let _turn = visit.origins.replaying.lock().await;
    grants::check(&visit.grants()?, AppResource::Space, &space.id().to_string(), true)?;
    // A time in the future would beat the later writes of others.
    let time = |(key, receipt): (String, Receipt)| (key, receipt.time.min(now()));
    let mut due: BTreeMap<_, _> = receipts.into_iter().map(time).collect();
    let mut outcomes = refusals(space, map, due.clone()).await.map_err(Problem::busy)?;
    due.retain(|key, _| !outcomes.contains_key(key));
    if !due.is_empty() {
        let request = write(due.keys().cloned().collect())?;
        let response = writes::call(visit, visit.who()?, request).await;
        if !response.status().is_success() {
            return Ok(response);
        }
        record(space, map, due.clone()).await?;
        let own = space.own_feeds().await.map_err(open_problem)?;
        for (key, time) in due {
            outcomes.insert(key, Outcome::Written(Receipt::new(time, &own).to_string()));
        }
    }
    Ok(Json(outcomes).into_response())
}

pub(super) async fn replay_map(
    visit: &Visit,
    space: &Space,
    request: Request,
) -> Result<Response, Problem> {
    let body = to_bytes(request.into_body(), MAX_BODY).await.map_err(invalid)?;
    let MapReplay { map, receipts, mut put } = serde_json::from_slice(&body).map_err(invalid)?;
    if visit.who()?.is_public() && !is_public_map(&map) {
        return Err(forbidden(format!("the map {map:?} is only for invited guests")));
    }
    let name = utf8_percent_encode(&map, NON_ALPHANUMERIC).to_string();
    let write = |mut keys: Vec<String>| {
        put.retain(|key, _| keys.binary_search(key).is_ok());
        keys.retain(|key| !put.contains_key(key));
        let body = serde_json::to_vec(&Batch { put, remove: keys }).map_err(invalid)?;
        let request = Request::post(format!("/v1/spaces/{}/maps/{name}", space.id()));
        request
            .header(header::CONTENT_TYPE, "application/json")
            .body(Body::from(body))
            .map_err(invalid)
    };
    replay(visit, space, &map, receipts, write).await
}
