//! The one way in which pages write to maps and files. It holds guests to "only the author edits",
//! and the visitors of a public door also to their quotas and rates.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Mutex, PoisonError},
};

use aether_crdt::Space;
use aether_node_api::{problem::Problem, spaces::MapBatch};
use aether_node_spaces::spaces::routes::open_problem;
use aether_task::spawn_blocking;
use axum::{
    body::to_bytes,
    extract::Request,
    http::{Method, StatusCode},
    response::{IntoResponse as _, Response},
};
use percent_encoding::percent_decode_str;
use serde_json::Value;

use super::{
    call_as,
    guard::text,
    visit::{Visit, Who},
};
use crate::apps::{
    AppHost,
    authorship::{Collection, FILES},
    forbidden, invalid, random_id,
    visitors::Reservation,
};

/// What a key counts against a quota, besides its own bytes and its value's.
const KEY_COST: u64 = 256;
const MAX_BODY: usize = 4 << 20;

/// The keys that checked writes are changing, each with its space's id.
#[derive(Default)]
pub(super) struct Claims(Mutex<BTreeSet<(String, Collection, String)>>);

/// Keeps other checked writes from some keys, until it is dropped.
struct Claim<'a> {
    claims: &'a Claims,
    keys: BTreeSet<(String, Collection, String)>,
}

impl Claims {
    fn take(&self, write: &Write) -> Result<Claim<'_>, Problem> {
        let id = write.space.id().to_string();
        let place = |key: &String| (id.clone(), write.collection.clone(), key.clone());
        let keys: BTreeSet<_> = write.sizes.keys().map(place).collect();
        let mut taken = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if !taken.is_disjoint(&keys) {
            return Err(Problem::busy("another write to this key is under way: try again"));
        }
        taken.extend(keys.iter().cloned());
        Ok(Claim { claims: self, keys })
    }
}

impl Drop for Claim<'_> {
    fn drop(&mut self) {
        let mut taken = self.claims.0.lock().unwrap_or_else(PoisonError::into_inner);
        taken.retain(|key| !self.keys.contains(key));
    }
}

/// What a request changes.
struct Write {
    space: Space,
    collection: Collection,
    /// The bytes of each key's new value, or `None` for a removal.
    sizes: BTreeMap<String, Option<u64>>,
}

/// The part of a write's keys that its guest has written.
struct Owned {
    keys: Vec<String>,
    cost: i64,
    /// A key that somebody else has written.
    foreign: Option<String>,
}

fn cost(key: &str, size: u64) -> i64 {
    (size.min(1 << 48) + key.len() as u64 + KEY_COST).cast_signed()
}

impl Write {
    async fn owned_by(&self, host: &AppHost, guest: &str) -> Result<Owned, Problem> {
        let space = self.space.clone();
        let collection = self.collection.clone();
        let keys: Vec<_> = self.sizes.keys().cloned().collect();
        let node = host.node.id();
        let guest = guest.to_owned();
        let read = move || {
            let mut owned = Owned { keys: Vec::new(), cost: 0, foreign: None };
            for key in keys {
                match collection.look_up(&space, &key)? {
                    Some(stored) if stored.is_by(node, &guest) => {
                        owned.cost += cost(&key, stored.size);
                        owned.keys.push(key);
                    }
                    Some(_) => owned.foreign = Some(key),
                    None => {}
                }
            }
            Ok(owned)
        };
        spawn_blocking(read).await.map_err(Problem::busy)?
    }
}

/// Returns the space's id, the collection and the key in the path of a write.
fn place_of(request: &Request) -> Result<Option<(String, Collection, Option<String>)>, Problem> {
    let path = request.uri().path().strip_prefix("/v1/spaces/");
    let Some(path) = path.filter(|_| request.method() != Method::GET) else { return Ok(None) };
    let decode =
        |part: &str| percent_decode_str(part).decode_utf8().map(String::from).map_err(invalid);
    let (space, collection, key) = match path.split('/').collect::<Vec<_>>()[..] {
        [space, "maps", map] => (space, Collection::Map(decode(map)?), None),
        [space, "maps", map, key] => (space, Collection::Map(decode(map)?), Some(key)),
        [space, "attachments", name] => (space, Collection::Files, Some(name)),
        _ => return Ok(None),
    };
    Ok(Some((decode(space)?, collection, key.map(decode).transpose()?)))
}

/// Returns the sizes of a request's new values, and the request again.
async fn read_sizes(
    collection: &Collection,
    key: Option<String>,
    request: Request,
) -> Result<(BTreeMap<String, Option<u64>>, Request), Problem> {
    if let Some(key) = key.clone().filter(|_| request.method() == Method::DELETE) {
        return Ok(([(key, None)].into(), request));
    }
    if *collection == Collection::Files {
        let size = text(request.headers(), "content-length").and_then(|size| size.parse().ok());
        let missing = || Problem::new(StatusCode::LENGTH_REQUIRED, "a file needs a Content-Length");
        return Ok(([(key.unwrap_or_default(), Some(size.ok_or_else(missing)?))].into(), request));
    }
    let (head, body) = request.into_parts();
    let body = to_bytes(body, MAX_BODY).await.map_err(invalid)?;
    let size = |(key, value): (String, Value)| (key, Some(value.to_string().len() as u64));
    let sizes = match key {
        Some(key) => [size((key, serde_json::from_slice(&body).map_err(invalid)?))].into(),
        None => {
            let MapBatch { put, remove } = serde_json::from_slice(&body).map_err(invalid)?;
            remove.into_iter().map(|key| (key, None)).chain(put.into_iter().map(size)).collect()
        }
    };
    Ok((sizes, Request::from_parts(head, body.into())))
}

/// Calls a route that the caller's grants allow.
pub(super) async fn call(visit: &Visit, who: Who, request: Request) -> Response {
    let is_charged = matches!(who, Who::SignedUp(_)) && matches!(place_of(&request), Ok(Some(_)));
    let visit = visit.clone();
    let called = Box::pin(async move { try_call(&visit, who, request).await.into_response() });
    if !is_charged {
        return called.await;
    }
    #[expect(clippy::disallowed_methods, reason = "it settles the charge if the page has gone")]
    let task = aether_task::spawn(called);
    task.await.map_err(Problem::busy).into_response()
}

async fn try_call(visit: &Visit, who: Who, request: Request) -> Result<Response, Problem> {
    let place = place_of(&request)?;
    let map = place.as_ref().map(|(_, collection, _)| match collection {
        Collection::Map(name) => name.as_str(),
        Collection::Files => FILES,
    });
    let is_protected =
        visit.admit_any(|app, _| map.is_some_and(|map| app.author_only.contains(map)))?;
    let api = &visit.origins.api;
    let caller = who.caller();
    let guest = caller.guest().filter(|_| is_protected || who.is_public());
    let (Some(guest), Some((space, collection, key))) = (guest, place) else {
        return Ok(call_as(caller, api, request).await);
    };
    let space = visit.origins.host.resources.spaces.get(&space).await.map_err(open_problem)?;
    let (sizes, request) = read_sizes(&collection, key, request).await?;
    let write = Write { space, collection, sizes };
    if let Some(limits) = visit.limits(&who) {
        limits.write(write.sizes.len())?;
    }
    let _claim = visit.origins.claims.take(&write)?;
    let before = write.owned_by(&visit.origins.host, guest).await?;
    if let Some(key) = before.foreign {
        let detail = format!("somebody else wrote {key:?}, and only its author may change it");
        return Err(Problem::conflict(detail));
    }
    let written = call_as(caller.clone(), api, request);
    match who {
        Who::Invited(_) => Ok(written.await),
        Who::SignedUp(key) => within_quota(visit, &key, &write, before.cost, written).await,
        Who::Anonymous => Err(forbidden("sign up before you write")),
    }
}

/// Charges a visitor the most that a write can add, and afterwards what it did add. So a crash
/// never leaves more than was charged.
async fn within_quota(
    visit: &Visit,
    visitor: &str,
    write: &Write,
    before: i64,
    written: impl Future<Output = Response>,
) -> Result<Response, Problem> {
    let host = &visit.origins.host;
    let (instance, quota) = visit.admit_any(|app, _| {
        (app.instance.clone(), app.door.as_ref().map_or(0, |door| door.quota))
    })?;
    let new = write.sizes.iter().filter_map(|(key, size)| Some(cost(key, (*size)?)));
    let reservation = Reservation {
        id: random_id()?,
        instance,
        visitor: visitor.to_owned(),
        space: write.space.id().to_string(),
        collection: write.collection.clone(),
        keys: write.sizes.keys().cloned().collect(),
        before,
        added: (new.sum::<i64>() - before).max(0),
    };
    host.visitors.reserve(&reservation, quota).await?;
    let response = written.await;
    let after = write.owned_by(host, visitor).await;
    let settled = host.visitors.settle(&reservation, after.as_ref().ok().map(|own| own.cost)).await;
    let after = after?;
    match settled {
        // The visitor was removed meanwhile, and an erasure may have come too early for this write.
        Err(refusal) if refusal.status == StatusCode::FORBIDDEN => {
            write.collection.remove(&write.space, &after.keys).await.and(Err(refusal))
        }
        settled => settled.map(|()| response),
    }
}

/// Settles the writes that the node's last stop has cut short. Call it before pages can write.
pub(in crate::apps) async fn settle_interrupted(host: &AppHost) -> Result<(), Problem> {
    for reservation in host.visitors.unsettled()? {
        let cost = async {
            let write = Write {
                space: host.resources.spaces.get(&reservation.space).await.ok()?,
                collection: reservation.collection.clone(),
                sizes: reservation.keys.iter().map(|key| (key.clone(), None)).collect(),
            };
            Some(write.owned_by(host, &reservation.visitor).await.ok()?.cost)
        };
        match host.visitors.settle(&reservation, cost.await).await {
            Err(refusal) if refusal.status == StatusCode::FORBIDDEN => {}
            settled => settled?,
        }
    }
    Ok(())
}
