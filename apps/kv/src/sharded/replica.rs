//! A node's copy of one shard, and the requests that it serves.

use std::{
    sync::atomic::{AtomicU64, Ordering::Relaxed},
    time::Duration,
};

use aether_consensus::{
    SubmitError, View,
    raft::{RaftGroup, Snapshot},
};
use aether_task::{JoinSet, Spawn as _};
use bytes::Bytes;
use prost::Message as _;
use tokio::runtime::Handle;

use super::table::{Shard, Table};
use crate::{
    error::Error,
    hub::{Filter, MAX_REVISION, read_history, revision_of},
    machine::{
        Command, Machine,
        meter::{Cost, Meter},
        range::live,
        rows::{Meta, Rows as _},
        shard::{HASH_PREFIX_LEN, SLOTS, first_key, slot_of},
        txn,
    },
    maintenance,
    rpc::{Event, KeyValue, TxnRequest, TxnResponse},
};

/// The maximum number of keys that a scan visits per page.
const MAX_PAGE_KEYS: usize = 4096;
/// The size at which a page of keys or events is full.
const MAX_PAGE_BYTES: usize = 1 << 20;
/// The maximum size of a transaction's response, which must fit in a service's reply.
const MAX_RESPONSE: usize = 3 << 20;

/// A request to a shard. Keys include their hash prefix. Every request is safe to retry.
#[derive(Clone, PartialEq, prost::Oneof)]
pub(super) enum Request {
    #[prost(message, tag = "2")]
    Write(Command),
    #[prost(message, tag = "3")]
    Read(Read),
    #[prost(message, tag = "4")]
    Scan(Scan),
    #[prost(message, tag = "5")]
    Poll(Poll),
}

impl Request {
    pub(super) const fn is_local(&self) -> bool {
        matches!(self, Self::Scan(Scan { is_local: true, .. }))
    }
}

#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct Read {
    #[prost(uint32)]
    pub(super) slot: u32,
    #[prost(message, required)]
    pub(super) txn: TxnRequest,
}

/// A request for a page of keys with a prefix.
#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct Scan {
    #[prost(bytes = "bytes")]
    pub(super) prefix: Bytes,
    /// The stored key to begin at.
    #[prost(bytes = "bytes")]
    pub(super) from: Bytes,
    /// Whether the prefix contains a hash tag, so that all matching keys are in the same hash slot
    /// as `from`.
    #[prost(bool)]
    pub(super) is_tagged: bool,
    /// Whether any replica may answer from its possibly stale local state, without contacting a
    /// majority.
    #[prost(bool)]
    pub(super) is_local: bool,
}

/// A long poll for a page of events on keys with a prefix.
#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct Poll {
    #[prost(bytes = "bytes")]
    pub(super) prefix: Bytes,
    /// The last revision that the watch has seen, or `None` to only get the current revision.
    #[prost(int64, optional)]
    pub(super) after: Option<i64>,
    /// How long to wait for a newer revision.
    #[prost(uint64)]
    pub(super) timeout_millis: u64,
    /// Whether to fail unless the replica is [ready](RaftGroup::ready).
    #[prost(bool)]
    pub(super) needs_ready: bool,
}

/// The response to any [`Request`]. Only the fields for that kind of request are set.
#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct Response {
    #[prost(message, required)]
    pub(super) txn: TxnResponse,
    #[prost(message, repeated)]
    pub(super) kvs: Vec<KeyValue>,
    /// The stored key at which the next page starts, or `None` if the scan is complete.
    #[prost(bytes = "bytes", optional)]
    pub(super) next: Option<Bytes>,
    #[prost(message, repeated)]
    pub(super) events: Vec<Event>,
    /// The last revision that `events` covers.
    #[prost(int64)]
    pub(super) revision: i64,
    /// A watch may deliver `events` only after it has read the parent shard up to this revision.
    #[prost(int64)]
    pub(super) inherited: i64,
}

#[derive(Debug)]
pub(super) struct Replica {
    pub(super) group: RaftGroup<Machine>,
    /// The latest epoch of the shard table that is known to list `group` as this shard's Raft
    /// group.
    confirmed: AtomicU64,
    runtime: Handle,
    _compaction: JoinSet<()>,
}

impl Replica {
    pub(super) fn new(group: RaftGroup<Machine>, history: Duration, runtime: &Handle) -> Self {
        let mut compaction = JoinSet::new();
        compaction.spawn_on(maintenance::compact(group.clone(), history), runtime);
        Self { group, confirmed: 0.into(), runtime: runtime.clone(), _compaction: compaction }
    }

    /// Whether the shard table lists a different Raft group for this shard. If so, this replica
    /// belongs to a map or shard that has been replaced, and the node's agent will delete it.
    pub(super) fn is_superseded(&self, table: &Table, number: usize) -> bool {
        if self.confirmed.load(Relaxed) == table.epoch {
            return false;
        }
        let ticket = table.shards.get(number).and_then(Shard::parsed_ticket);
        let is_superseded = ticket.is_some_and(|ticket| ticket.id() != self.group.id());
        if !is_superseded {
            self.confirmed.store(table.epoch, Relaxed);
        }
        is_superseded
    }

    pub(super) fn is_sole_member(&self) -> bool {
        self.group.status().is_ok_and(|status| status.membership.members().eq([&status.me]))
    }

    /// Returns the [`Meta`] row of the local state.
    pub(super) fn meta(&self) -> Result<Meta, Error> {
        Ok(self.group.query_local(|_, view| view.meta())?)
    }

    /// Serves a request. Linearizable, except for local scans.
    pub(super) async fn serve(&self, request: &Request) -> Result<Response, Error> {
        let (txn, if_large) = match request {
            Request::Write(command) => {
                (self.group.submit(command).await?.reply?.response, Error::Unrecorded)
            }
            Request::Read(Read { slot, txn }) => {
                let read = |_: &_, view: &View<'_>| {
                    // The limit is generous because the metered size counts each key's bytes twice.
                    let mut meter = Meter::new(Cost::PROTOBUF, 3 * MAX_RESPONSE as u64);
                    view.meta().check_owner(*slot).and_then(|()| txn::query(view, txn, &mut meter))
                };
                (self.group.query(read).await??, Error::LargeResponse)
            }
            Request::Scan(request) => {
                let snapshot = match request.is_local {
                    true => self.group.last_snapshot()?,
                    false => self.group.snapshot().await?,
                };
                let request = request.clone();
                return self.read_blocking(snapshot, move |view| scan(view, &request)).await;
            }
            Request::Poll(request) => return self.poll(request.clone()).await,
        };
        let is_small = txn.encoded_len() <= MAX_RESPONSE;
        is_small.then(|| Response { txn, ..Response::default() }).ok_or(if_large)
    }

    async fn poll(&self, request: Poll) -> Result<Response, Error> {
        let mut snapshot = if request.needs_ready {
            self.group.ready().await?;
            self.group.local_snapshot()?
        } else {
            self.group.snapshot().await?
        };
        let revision = snapshot.read(|view| view.meta().revision)?;
        let Some(after) = request.after else {
            return Ok(Response { revision, ..Response::default() });
        };
        if after > revision {
            return Err(Error::FutureRevision);
        }
        if after == revision {
            let index = snapshot.index();
            drop(snapshot);
            let written = self.group.wait_for(|status| status.applied > index);
            let _ =
                tokio::time::timeout(Duration::from_millis(request.timeout_millis), written).await;
            snapshot = self.group.local_snapshot()?;
        }
        self.read_blocking(snapshot, move |view| events(view, after, &request.prefix)).await
    }

    /// Runs a slow read of a snapshot on the blocking thread pool.
    pub(super) async fn read_blocking<T: Send + 'static>(
        &self,
        snapshot: Snapshot,
        read: impl FnOnce(&View<'_>) -> Result<T, Error> + Send + 'static,
    ) -> Result<T, Error> {
        let read = self.runtime.spawn_blocking_task(move || snapshot.read(read)).await;
        read.map_err(|_| SubmitError::Closed)??
    }
}

fn has_prefix(stored: &[u8], prefix: &[u8]) -> bool {
    stored[HASH_PREFIX_LEN..].starts_with(prefix)
}

fn scan(view: &View<'_>, request: &Scan) -> Result<Response, Error> {
    let meta = view.meta();
    let slot = slot_of(&request.from);
    meta.check_owner(slot)?;
    let end =
        meta.slots.filter(|_| !request.is_tagged).map_or(u64::from(slot) + 1, |slots| slots.end);
    let is_last = request.is_tagged || end == SLOTS;
    let mut page = Response::default();
    let mut len = 0;
    let mut meter = Meter::new(Cost::PROTOBUF, u64::MAX);
    page.next = (!is_last).then(|| first_key(end).into());
    for (count, (key, version)) in live(view, &request.from, &first_key(end), 0).enumerate() {
        if count >= MAX_PAGE_KEYS || len >= MAX_PAGE_BYTES {
            page.next = Some(end_before_tag(&mut page.kvs, key, slot));
            break;
        }
        if has_prefix(&key, &request.prefix) {
            meter.add(version.size)?;
            let kv = view.load(key, &version);
            len += kv.encoded_len();
            page.kvs.push(kv);
        } else if request.is_tagged {
            break;
        }
    }
    Ok(page)
}

/// Trims a full page so that it doesn't end partway through the keys of a hash tag. The next page
/// then reads those keys at a single revision. Returns the key at which the next page starts. The
/// keys of the page's first hash tag are never trimmed.
fn end_before_tag(kvs: &mut Vec<KeyValue>, next: Bytes, first_slot: u32) -> Bytes {
    let slot = slot_of(&next);
    if slot == first_slot {
        return next;
    }
    kvs.truncate(kvs.partition_point(|kv| slot_of(&kv.key) < slot));
    first_key(slot.into()).into()
}

fn events(view: &View<'_>, after: i64, prefix: &[u8]) -> Result<Response, Error> {
    let Meta { revision, inherited, .. } = view.meta();
    let all = Filter { range_end: Bytes::from_static(&[0]), ..Filter::default() };
    let mut meter = Meter::new(Cost::PROTOBUF, MAX_REVISION);
    let (found, revision) = read_history(view, after + 1..=revision, Some(&all), &mut meter)?;
    let mut page = Response { revision, inherited, ..Response::default() };
    let mut len = 0;
    for event in found.iter().filter(|event| event.kv.iter().all(|kv| has_prefix(&kv.key, prefix)))
    {
        let last = page.events.last().map_or(0, revision_of);
        if len >= MAX_PAGE_BYTES && revision_of(event) > last {
            page.revision = last;
            break;
        }
        len += event.encoded_len();
        page.events.push(Event::clone(event));
    }
    Ok(page)
}
