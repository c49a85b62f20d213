//! A node's copy of one shard, and the requests that it serves.

use std::{
    sync::atomic::{AtomicU64, Ordering::Relaxed},
    time::Duration,
};

use aether_consensus::{
    SubmitError, View,
    raft::{RaftGroup, Snapshot},
};
use bytes::Bytes;
use prost::Message as _;
use tokio::{runtime::Handle, task::JoinSet};

use super::table::{Shard, Table};
use crate::{
    error::Error,
    machine::{
        Command, Machine,
        meter::{Cost, Meter},
        range::live,
        rows::{Meta, Rows as _},
        shard::{POINT_LEN, POINTS, first_key, point_in},
        txn,
    },
    maintenance,
    rpc::{Event, KeyValue, TxnRequest, TxnResponse},
    watch::{Filter, MAX_REVISION, read_history, revision_of},
};

/// The keys visited, and the bytes found, at which a page of keys or events is full.
const FULL_PAGE: (usize, usize) = (4096, 1 << 20);
/// The maximum size of a transaction's response, which must fit in a service's reply.
const MAX_RESPONSE: usize = 3 << 20;

/// A request to a shard, with keys as it stores them. Each may be repeated.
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
    pub(super) point: u32,
    #[prost(message, required)]
    pub(super) txn: TxnRequest,
}

/// A request for some keys with a prefix.
#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct Scan {
    #[prost(bytes = "bytes")]
    pub(super) prefix: Bytes,
    /// The stored key to begin at.
    #[prost(bytes = "bytes")]
    pub(super) from: Bytes,
    /// Whether all keys with the prefix are at the point of `from`.
    #[prost(bool)]
    pub(super) is_tagged: bool,
    /// Whether any copy will do, however old, so that no majority is needed.
    #[prost(bool)]
    pub(super) is_local: bool,
}

/// A request for some events of the keys with a prefix.
#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct Poll {
    #[prost(bytes = "bytes")]
    pub(super) prefix: Bytes,
    /// The revision that the watch has seen, or none to ask for the current.
    #[prost(int64, optional)]
    pub(super) after: Option<i64>,
    /// The milliseconds to wait for a later one.
    #[prost(uint64)]
    pub(super) patience: u64,
}

/// A response, with the fields that its request calls for.
#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct Response {
    #[prost(message, required)]
    pub(super) txn: TxnResponse,
    #[prost(message, repeated)]
    pub(super) kvs: Vec<KeyValue>,
    /// The stored key at which a scan goes on, unless it is complete.
    #[prost(bytes = "bytes", optional)]
    pub(super) next: Option<Bytes>,
    #[prost(message, repeated)]
    pub(super) events: Vec<Event>,
    /// The revision through which the events are complete.
    #[prost(int64)]
    pub(super) revision: i64,
    /// The revision of the shard's parent that precedes them.
    #[prost(int64)]
    pub(super) inherited: i64,
}

#[derive(Debug)]
pub(super) struct Replica {
    pub(super) group: RaftGroup<Machine>,
    /// An epoch at which the table has named this group as the shard's.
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

    /// Whether the table names another group as the shard's: this copy is then of a map or a shard
    /// that was superseded, and the agent is about to delete it.
    pub(super) fn is_rival(&self, table: &Table, number: usize) -> bool {
        if self.confirmed.load(Relaxed) == table.epoch {
            return false;
        }
        let ticket = table.shards.get(number).and_then(Shard::parsed_ticket);
        let is_rival = ticket.is_some_and(|ticket| ticket.id() != self.group.id());
        if !is_rival {
            self.confirmed.store(table.epoch, Relaxed);
        }
        is_rival
    }

    pub(super) fn is_sole_member(&self) -> bool {
        self.group.status().is_ok_and(|status| status.membership.members().eq([&status.me]))
    }

    /// Returns the local state's summary.
    pub(super) fn meta(&self) -> Result<Meta, Error> {
        Ok(self.group.query_local(|_, view| view.meta())?)
    }

    /// Serves a request: linearizably, unless it is local.
    pub(super) async fn serve(&self, request: &Request) -> Result<Response, Error> {
        let (txn, if_large) = match request {
            Request::Write(command) => {
                (self.group.submit(command).await?.reply?.response, Error::Unrecorded)
            }
            Request::Read(Read { point, txn }) => {
                let read = |_: &_, view: &View<'_>| {
                    // A key's size counts its bytes twice.
                    let mut meter = Meter::new(Cost::PROTOBUF, 3 * MAX_RESPONSE as u64);
                    view.meta().check_owner(*point).and_then(|()| txn::query(view, txn, &mut meter))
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
        let mut snapshot = self.group.snapshot().await?;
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
            let _ = tokio::time::timeout(Duration::from_millis(request.patience), written).await;
            snapshot = self.group.local_snapshot()?;
        }
        self.read_blocking(snapshot, move |view| events(view, after, &request.prefix)).await
    }

    /// Reads a snapshot on a thread that may block for long.
    pub(super) async fn read_blocking<T: Send + 'static>(
        &self,
        snapshot: Snapshot,
        read: impl FnOnce(&View<'_>) -> Result<T, Error> + Send + 'static,
    ) -> Result<T, Error> {
        let read = self.runtime.spawn_blocking(move || snapshot.read(read)).await;
        read.map_err(|_| SubmitError::Closed)??
    }
}

fn has_prefix(stored: &[u8], prefix: &[u8]) -> bool {
    stored[POINT_LEN..].starts_with(prefix)
}

fn scan(view: &View<'_>, request: &Scan) -> Result<Response, Error> {
    let (meta, point) = (view.meta(), point_in(&request.from));
    meta.check_owner(point)?;
    let end = meta.points.filter(|_| !request.is_tagged).map_or(u64::from(point) + 1, |it| it.end);
    let is_last = request.is_tagged || end == POINTS;
    let (mut page, mut len) = (Response::default(), 0);
    let mut meter = Meter::new(Cost::PROTOBUF, u64::MAX);
    page.next = (!is_last).then(|| first_key(end).into());
    for (count, (key, version)) in live(view, (&request.from, &first_key(end)), 0).enumerate() {
        if count >= FULL_PAGE.0 || len >= FULL_PAGE.1 {
            page.next = Some(end_before_tag(&mut page.kvs, key, point));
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

/// Takes the keys of the tag at which a page is full off the page, so that the next one reads that
/// tag at one revision. Returns the key at which that begins. The page's first tag stays.
fn end_before_tag(kvs: &mut Vec<KeyValue>, next: Bytes, first_point: u32) -> Bytes {
    let point = point_in(&next);
    if point == first_point {
        return next;
    }
    kvs.truncate(kvs.partition_point(|kv| point_in(&kv.key) < point));
    first_key(point.into()).into()
}

fn events(view: &View<'_>, after: i64, prefix: &[u8]) -> Result<Response, Error> {
    let Meta { revision, inherited, .. } = view.meta();
    let all = Filter { range_end: Bytes::from_static(&[0]), ..Filter::default() };
    let mut meter = Meter::new(Cost::PROTOBUF, MAX_REVISION);
    let (found, revision) = read_history(view, after + 1..=revision, Some(&all), &mut meter)?;
    let (mut page, mut len) = (Response { revision, inherited, ..Response::default() }, 0);
    for event in found.iter().filter(|it| it.kv.iter().all(|kv| has_prefix(&kv.key, prefix))) {
        let last = page.events.last().map_or(0, revision_of);
        if len >= FULL_PAGE.1 && revision_of(event) > last {
            page.revision = last;
            break;
        }
        len += event.encoded_len();
        page.events.push(Event::clone(event));
    }
    Ok(page)
}
