//! Transactions.
//!
//! Changes can't be rolled back. A transaction is therefore planned first: the comparisons choose
//! the branches, and every operation on that path is checked against the state before it.

use std::{cmp::Ordering, ops::Range};

use bytes::Bytes;

use super::{
    range::{self, live},
    rows::{Meta, RowIter, Rows, Version, Writer},
    validate::MAX_REQUEST,
};
use crate::{
    error::Error,
    rpc::{
        Compare, CompareResult, CompareTarget, DeleteRangeRequest, DeleteRangeResponse, PutRequest,
        PutResponse, RequestOp, ResponseHeader, ResponseOp, TxnRequest, TxnResponse,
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
    let mut found = live(rows, (&compare.key, &compare.range_end), 0).map(|(_, version)| version);
    test(&found.next().unwrap_or_default()) && found.all(|version| test(&version))
}

const fn branch(request: &TxnRequest, succeeded: bool) -> &Vec<RequestOp> {
    if succeeded { &request.success } else { &request.failure }
}

/// The maximum bytes in the response of a transaction that only reads.
const MAX_QUERY: u64 = 1 << 30;
/// The same for one that may write, whose response every member builds.
const MAX_UPDATE: u64 = 128 << 20;

/// The way through a transaction.
#[derive(Default)]
struct Plan {
    /// The outcome of each transaction on the way, outermost first.
    outcomes: Vec<bool>,
    /// The bytes that its puts add.
    written: u64,
    /// An upper bound on the bytes in its response, if it may write. That takes a pass over each
    /// range.
    read: Option<u64>,
}

impl Plan {
    fn new(rows: &impl Rows, request: &TxnRequest, may_write: bool) -> Result<Self, Error> {
        if rows.meta().is_restoring {
            return Err(Error::Incomplete);
        }
        let mut plan = Self { read: may_write.then_some(0), ..Self::default() };
        plan.extend(rows, request).map(|()| plan)
    }

    fn extend(&mut self, rows: &impl Rows, request: &TxnRequest) -> Result<(), Error> {
        let succeeded = request.compare.iter().all(|compare| holds(rows, compare));
        self.outcomes.push(succeeded);
        for op in branch(request, succeeded) {
            if let Some(range) = &op.request_range {
                rows.meta().check(range.revision)?;
                self.count(|| range::size_bound(rows, range))?;
            } else if let Some(put) = &op.request_put {
                self.check_put(rows, put)?;
            } else if let Some(delete) = op.request_delete_range.as_ref().filter(|it| it.prev_kv) {
                let found = live(rows, (&delete.key, &delete.range_end), 0);
                self.count(|| found.map(|(_, version)| version.size).sum())?;
            } else if let Some(nested) = &op.request_txn {
                self.extend(rows, nested)?;
            }
        }
        Ok(())
    }

    /// Adds a read of the state before, which may also return all that was put so far.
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

/// The target of a transaction: a [`Writer`], or a snapshot if no branch writes.
trait Target {
    fn rows(&self) -> &impl Rows;

    fn write(&mut self, op: &RequestOp) -> ResponseOp;
}

/// A snapshot, with its summary read once.
struct ReadOnly<'a, R>(&'a R, Meta);

impl<R: Rows> Rows for ReadOnly<'_, R> {
    fn get(&self, key: &[u8]) -> Option<Vec<u8>> {
        self.0.get(key)
    }

    fn range(&self, range: Range<&[u8]>) -> RowIter<'_> {
        self.0.range(range)
    }

    fn meta(&self) -> Meta {
        self.1
    }
}

impl<R: Rows> Target for ReadOnly<'_, R> {
    fn rows(&self) -> &impl Rows {
        self
    }

    fn write(&mut self, _: &RequestOp) -> ResponseOp {
        unreachable!("a transaction that writes goes through the log")
    }
}

impl Target for Writer<'_, '_> {
    fn rows(&self) -> &impl Rows {
        self
    }

    fn write(&mut self, op: &RequestOp) -> ResponseOp {
        let (put, delete) = (op.request_put.as_deref(), op.request_delete_range.as_deref());
        ResponseOp {
            response_put: put.map(|request| Box::new(self::put(self, request))),
            response_delete_range: delete.map(|request| Box::new(self::delete(self, request))),
            ..ResponseOp::default()
        }
    }
}

fn run(
    target: &mut impl Target,
    request: &TxnRequest,
    outcomes: &mut impl Iterator<Item = bool>,
    budget: &mut u64,
) -> Result<TxnResponse, Error> {
    let (succeeded, mut responses) = (outcomes.next().unwrap_or_default(), Vec::new());
    for op in branch(request, succeeded) {
        responses.push(if let Some(range) = &op.request_range {
            let response_range = Some(Box::new(range::read(target.rows(), range, budget)?));
            ResponseOp { response_range, ..ResponseOp::default() }
        } else if let Some(nested) = &op.request_txn {
            let response_txn = Some(Box::new(run(target, nested, outcomes, budget)?));
            ResponseOp { response_txn, ..ResponseOp::default() }
        } else {
            target.write(op)
        });
    }
    let header = ResponseHeader::at(target.rows().meta().revision);
    Ok(TxnResponse { header, succeeded, responses })
}

/// Runs a transaction that has no writes in any branch.
pub(crate) fn query(rows: &impl Rows, request: &TxnRequest) -> Result<TxnResponse, Error> {
    let mut rows = ReadOnly(rows, rows.meta());
    let (plan, mut budget) = (Plan::new(&rows, request, false)?, MAX_QUERY);
    run(&mut rows, request, &mut plan.outcomes.into_iter(), &mut budget)
}

pub(super) fn execute(
    writer: &mut Writer<'_, '_>,
    request: &TxnRequest,
) -> Result<TxnResponse, Error> {
    // The plan has bounded the response, and running must not fail.
    let (plan, mut budget) = (Plan::new(writer, request, true)?, u64::MAX);
    if plan.written > 0 {
        writer.meta.admit(plan.written)?;
    }
    run(writer, request, &mut plan.outcomes.into_iter(), &mut budget)
}

fn put(writer: &mut Writer<'_, '_>, request: &PutRequest) -> PutResponse {
    let previous = writer.version(&request.key);
    let live = previous.filter(Version::is_live);
    let is_needed = request.prev_kv || request.ignore_value;
    let old = live.filter(|_| is_needed).map(|it| writer.load(request.key.clone(), &it));
    let value =
        old.as_ref().filter(|_| request.ignore_value).map_or(&request.value, |it| &it.value);
    let lease = live.filter(|_| request.ignore_lease).map_or(request.lease, |it| it.lease);
    writer.put(request.key.clone(), value.clone(), lease, previous);
    let header = ResponseHeader::at(writer.meta.revision);
    PutResponse { header, prev_kv: old.filter(|_| request.prev_kv) }
}

fn delete(writer: &mut Writer<'_, '_>, request: &DeleteRangeRequest) -> DeleteRangeResponse {
    let found: Vec<_> = live(writer, (&request.key, &request.range_end), 0).collect();
    let mut response = DeleteRangeResponse::default();
    for (key, version) in found {
        response.deleted += 1;
        response.prev_kvs.extend(request.prev_kv.then(|| writer.load(key.clone(), &version)));
        writer.delete(key, version);
    }
    DeleteRangeResponse { header: ResponseHeader::at(writer.meta.revision), ..response }
}

/// Adds bytes to the end of a key's value, and keeps its lease.
pub(super) fn append(writer: &mut Writer<'_, '_>, request: &PutRequest) -> Result<(), Error> {
    let previous = writer.version(&request.key);
    let old = previous.filter(Version::is_live).map(|it| writer.load(Bytes::new(), &it));
    let old = old.unwrap_or_default();
    let value = [&old.value[..], &request.value].concat();
    if value.len() > MAX_REQUEST {
        return Err(Error::TooLarge);
    }
    writer.meta.admit((request.key.len() + value.len()) as u64)?;
    writer.put(request.key.clone(), value.into(), old.lease, previous);
    Ok(())
}
