//! Transactions.
//!
//! Changes can't be rolled back, so a transaction is planned first: the comparisons select the
//! branches, and every selected operation is checked against the state before the transaction.
//!
//! A transaction's changes depend only on the state and on fixed limits. A member without enough
//! memory for the response omits the response, but makes the same changes.

use std::{cmp::Ordering, collections::BTreeMap, ops::Range};

use aether_consensus::{KeyValues, ReadRows};
use bytes::Bytes;

use super::{
    meter::Meter,
    range::{self, Selection, Ties, live},
    rows::{Meta, Rows, Version, Writer},
};
use crate::{
    error::Error,
    limits::MAX_REQUEST,
    rpc::{
        Compare, CompareResult, CompareTarget, DeleteRangeRequest, DeleteRangeResponse, PutRequest,
        PutResponse, RangeRequest, RangeResponse, RequestOp, ResponseHeader, ResponseOp,
        TxnRequest, TxnResponse,
    },
};

fn holds(rows: &impl Rows, compare: &Compare) -> bool {
    let test = |version: &Version| {
        let order = match compare.target() {
            CompareTarget::Version => version.version.cmp(&compare.version),
            CompareTarget::Create => version.create_revision.cmp(&compare.create_revision),
            CompareTarget::Mod => version.mod_revision.cmp(&compare.mod_revision),
            CompareTarget::Lease => version.lease.cmp(&compare.lease),
            CompareTarget::Value if !version.is_live() => return false,
            CompareTarget::Value => rows.load(Bytes::new(), version).value.cmp(&compare.value),
        };
        match compare.result() {
            CompareResult::Equal => order == Ordering::Equal,
            CompareResult::Greater => order == Ordering::Greater,
            CompareResult::Less => order == Ordering::Less,
            CompareResult::NotEqual => order != Ordering::Equal,
        }
    };
    let mut found = live(rows, &compare.key, &compare.range_end, 0).map(|(_, version)| version);
    // A range without keys is compared as if it were a single missing key.
    test(&found.next().unwrap_or_default()) && found.all(|version| test(&version))
}

const fn branch(request: &TxnRequest, succeeded: bool) -> &Vec<RequestOp> {
    if succeeded { &request.success } else { &request.failure }
}

/// The maximum response size of a read-only transaction, in bytes.
pub(crate) const MAX_QUERY: u64 = 1 << 30;

/// The maximum response size of a transaction that may write, in bytes. All members must use the
/// same value, because it decides whether a logged command is applied.
pub(crate) const MAX_UPDATE: u64 = 128 << 20;

/// The fixed memory overhead of a changed key until it is written to disk.
const CHANGE_OVERHEAD: u64 = 512;

/// How many times a changed key or value is copied before it is written to disk.
const CHANGE_COPIES: u64 = 4;

/// The branches and operations that a transaction will run.
#[derive(Default)]
struct Plan<'a> {
    /// Whether the comparisons held, for each transaction that will run, outermost first.
    outcomes: Vec<bool>,
    /// The operations that will run, with nested transactions flattened.
    ops: Vec<&'a RequestOp>,
    /// The bytes that the puts will write.
    written: u64,
    /// An upper bound on the response size. Only computed for a transaction that may write, because
    /// it takes a pass over each range.
    read: Option<u64>,
}

impl<'a> Plan<'a> {
    fn new(rows: &impl Rows, request: &'a TxnRequest, may_write: bool) -> Result<Self, Error> {
        if rows.meta().is_restoring {
            return Err(Error::Incomplete);
        }
        let mut plan = Self { read: may_write.then_some(0), ..Self::default() };
        plan.extend(rows, request).map(|()| plan)
    }

    fn extend(&mut self, rows: &impl Rows, request: &'a TxnRequest) -> Result<(), Error> {
        let succeeded = request.compare.iter().all(|compare| holds(rows, compare));
        self.outcomes.push(succeeded);
        for op in branch(request, succeeded) {
            self.ops.extend(op.request_txn.is_none().then_some(op));
            if let Some(range) = &op.request_range {
                rows.meta().check(range.revision)?;
                self.count(|| range::size_bound(rows, range))?;
            } else if let Some(put) = &op.request_put {
                self.check_put(rows, put)?;
            } else if let Some(delete) =
                op.request_delete_range.as_ref().filter(|delete| delete.prev_kv)
            {
                let found = live(rows, &delete.key, &delete.range_end, 0);
                self.count(|| found.map(|(_, version)| version.size).sum())?;
            } else if let Some(nested) = &op.request_txn {
                self.extend(rows, nested)?;
            }
        }
        Ok(())
    }

    /// Adds a read to the upper bound on the response size. The read may return `bytes` from the
    /// old state, plus everything that the transaction has put so far.
    fn count(&mut self, bytes: impl FnOnce() -> u64) -> Result<(), Error> {
        self.read = self.read.map(|read| read + bytes() + self.written);
        if self.read > Some(MAX_UPDATE) { Err(Error::LargeResponse) } else { Ok(()) }
    }

    fn check_put(&mut self, rows: &impl Rows, put: &PutRequest) -> Result<(), Error> {
        let needs_key = put.ignore_value || put.ignore_lease;
        let old = (needs_key || put.prev_kv).then(|| rows.version(&put.key)).flatten();
        let old_size = old.filter(Version::is_live).map(|version| version.size);
        if needs_key && old_size.is_none() {
            return Err(Error::KeyNotFound);
        }
        if put.lease != 0 && rows.lease(put.lease).is_none() {
            return Err(Error::LeaseNotFound);
        }
        let size_if = |is_used: bool| old_size.filter(|_| is_used).unwrap_or(0);
        self.read = self.read.map(|read| read + size_if(put.prev_kv));
        self.written += (put.key.len() + put.value.len()) as u64 + size_if(put.ignore_value);
        if self.read > Some(MAX_UPDATE) { Err(Error::LargeResponse) } else { Ok(()) }
    }
}

/// What a transaction runs against: an [`Update`], or a [`Query`] if no branch writes.
trait Target {
    fn revision(&self) -> i64;

    fn read(&mut self, request: &RangeRequest) -> RangeResponse;

    fn write(&mut self, op: &RequestOp) -> ResponseOp;
}

/// A snapshot with its [`Meta`] row cached.
struct ReadOnly<'a, R> {
    rows: &'a R,
    meta: Meta,
}

impl<R: Rows> ReadRows for ReadOnly<'_, R> {
    fn get(&self, key: &[u8]) -> Option<Vec<u8>> {
        self.rows.get(key)
    }

    fn range(&self, range: Range<&[u8]>) -> KeyValues<'_> {
        self.rows.range(range)
    }

    fn scan(&self, prefix: &[u8]) -> BTreeMap<Vec<u8>, Vec<u8>> {
        self.rows.scan(prefix)
    }
}

impl<R: Rows> Rows for ReadOnly<'_, R> {
    fn meta(&self) -> Meta {
        self.meta
    }
}

/// A snapshot, and the keys selected for each planned range read.
struct Query<'a, R> {
    rows: ReadOnly<'a, R>,
    selections: std::vec::IntoIter<Selection>,
}

impl<R: Rows> Target for Query<'_, R> {
    fn revision(&self) -> i64 {
        self.rows.meta().revision
    }

    fn read(&mut self, request: &RangeRequest) -> RangeResponse {
        self.selections
            .next()
            .expect("every planned range read has a selection")
            .load(&self.rows, request)
    }

    fn write(&mut self, _: &RequestOp) -> ResponseOp {
        unreachable!("a read-only transaction has no write operations")
    }
}

/// The state during a command. If the meter returns an error, the writes still happen but the
/// response is incomplete.
struct Update<'w, 's, 'a> {
    writer: &'w mut Writer<'s, 'a>,
    meter: &'w mut Meter,
    ties: Ties,
}

impl Target for Update<'_, '_, '_> {
    fn revision(&self) -> i64 {
        self.writer.meta.revision
    }

    fn read(&mut self, request: &RangeRequest) -> RangeResponse {
        let selected = range::select(self.writer, request, self.ties, self.meter);
        let selection = selected.map_err(|error| self.meter.fail(error));
        selection.map(|selection| selection.load(self.writer, request)).unwrap_or_default()
    }

    fn write(&mut self, op: &RequestOp) -> ResponseOp {
        let put = op.request_put.as_deref();
        let delete = op.request_delete_range.as_deref();
        ResponseOp {
            response_put: put.map(|request| Box::new(self.put(request))),
            response_delete_range: delete.map(|request| Box::new(self.delete(request))),
            ..ResponseOp::default()
        }
    }
}

impl Update<'_, '_, '_> {
    fn put(&mut self, request: &PutRequest) -> PutResponse {
        let Self { writer, meter, .. } = self;
        let previous = writer.version(&request.key);
        let live = previous.filter(Version::is_live);
        let is_returned = request.prev_kv && live.is_some_and(|old| meter.add(old.size).is_ok());
        let old = live.filter(|_| is_returned || request.ignore_value);
        let old = old.map(|version| writer.load(request.key.clone(), &version));
        let value =
            old.as_ref().filter(|_| request.ignore_value).map_or(&request.value, |old| &old.value);
        let lease = live.filter(|_| request.ignore_lease).map_or(request.lease, |old| old.lease);
        writer.put(request.key.clone(), value.clone(), lease, previous);
        let header = ResponseHeader::at(writer.meta.revision);
        PutResponse { header, prev_kv: old.filter(|_| is_returned) }
    }

    fn delete(&mut self, request: &DeleteRangeRequest) -> DeleteRangeResponse {
        let Self { writer, meter, .. } = self;
        let found: Vec<_> = live(&**writer, &request.key, &request.range_end, 0).collect();
        let mut response = DeleteRangeResponse::default();
        for (key, version) in found {
            response.deleted += 1;
            if request.prev_kv && meter.add(version.size).is_ok() {
                response.prev_kvs.push(writer.load(key.clone(), &version));
            }
            writer.delete(key, version);
        }
        DeleteRangeResponse { header: ResponseHeader::at(writer.meta.revision), ..response }
    }
}

fn run(
    target: &mut impl Target,
    request: &TxnRequest,
    outcomes: &mut impl Iterator<Item = bool>,
) -> TxnResponse {
    let succeeded = outcomes.next().unwrap_or_default();
    let mut responses = Vec::new();
    for op in branch(request, succeeded) {
        responses.push(if let Some(range) = &op.request_range {
            let response_range = Some(Box::new(target.read(range)));
            ResponseOp { response_range, ..ResponseOp::default() }
        } else if let Some(nested) = &op.request_txn {
            let response_txn = Some(Box::new(run(target, nested, outcomes)));
            ResponseOp { response_txn, ..ResponseOp::default() }
        } else {
            target.write(op)
        });
    }
    TxnResponse { header: ResponseHeader::at(target.revision()), succeeded, responses }
}

/// Runs a read-only transaction. Values are loaded only once the whole response is known to fit.
pub(crate) fn query(
    rows: &impl Rows,
    request: &TxnRequest,
    meter: &mut Meter,
) -> Result<TxnResponse, Error> {
    let rows = ReadOnly { rows, meta: rows.meta() };
    let plan = Plan::new(&rows, request, false)?;
    let ranges = plan.ops.iter().filter_map(|op| op.request_range.as_deref());
    let selections = ranges.map(|range| range::select(&rows, range, Ties::Ascending, meter));
    let selections = selections.collect::<Result<Vec<_>, _>>()?.into_iter();
    Ok(run(&mut Query { rows, selections }, request, &mut plan.outcomes.into_iter()))
}

/// Meters the memory that a transaction would need for its response and changes in the current
/// state, so that it can be rejected before it is submitted. Other errors are ignored here, and
/// reported when the command is applied.
pub(crate) fn estimate(
    rows: &impl Rows,
    request: &TxnRequest,
    meter: &mut Meter,
) -> Result<(), Error> {
    let rows = ReadOnly { rows, meta: rows.meta() };
    let Ok(plan) = Plan::new(&rows, request, false) else { return Ok(()) };
    meter.reserve(CHANGE_COPIES * plan.written.saturating_sub(MAX_REQUEST as u64))?;
    for op in plan.ops {
        if let Some(range) = &op.request_range {
            range::select(&rows, range, Ties::Ascending, meter)?;
        } else if let Some(put) = op.request_put.as_ref().filter(|put| put.prev_kv) {
            rows.version(&put.key).map_or(Ok(()), |version| meter.add(version.size))?;
        } else if let Some(delete) = &op.request_delete_range {
            for (key, version) in live(&rows, &delete.key, &delete.range_end, 0) {
                meter.reserve(CHANGE_OVERHEAD + CHANGE_COPIES * key.len() as u64)?;
                if delete.prev_kv {
                    meter.add(version.size)?;
                }
            }
        }
    }
    Ok(())
}

/// Applies a transaction from the log. The response is incomplete if [`Meter::is_short`] is true
/// afterwards.
pub(super) fn execute(
    writer: &mut Writer<'_, '_>,
    request: &TxnRequest,
    ties: Ties,
    meter: &mut Meter,
) -> Result<TxnResponse, Error> {
    let plan = Plan::new(writer, request, true)?;
    if plan.written > 0 {
        writer.meta.admit(plan.written)?;
    }
    Ok(run(&mut Update { writer, meter, ties }, request, &mut plan.outcomes.into_iter()))
}

/// Appends to a key's value, keeping its lease.
pub(super) fn append(writer: &mut Writer<'_, '_>, request: &PutRequest) -> Result<(), Error> {
    let previous = writer.version(&request.key);
    let old = previous.filter(Version::is_live).map(|version| writer.load(Bytes::new(), &version));
    let old = old.unwrap_or_default();
    let value = [&old.value[..], &request.value].concat();
    if value.len() > MAX_REQUEST {
        return Err(Error::TooLarge);
    }
    writer.meta.admit((request.key.len() + value.len()) as u64)?;
    writer.put(request.key.clone(), value.into(), old.lease, previous);
    Ok(())
}
