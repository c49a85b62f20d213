//! Stateless validation of requests, before they are submitted.

use std::collections::BTreeMap;

use prost::Message as _;

use crate::{
    error::Error,
    limits::{MAX_KEY, MAX_OPS, MAX_REQUEST},
    rpc::{
        CompareResult, CompareTarget, DeleteRangeRequest, PutRequest, RangeRequest, RequestOp,
        SortOrder, SortTarget, TxnRequest, covers,
    },
};

/// The maximum nesting depth of transactions. It is below the recursion limit of protobuf decoders.
const MAX_DEPTH: usize = 32;

pub(crate) const fn check_key(key: &[u8]) -> Result<(), Error> {
    match key.len() {
        0 => Err(Error::EmptyKey),
        1..=MAX_KEY => Ok(()),
        _ => Err(Error::LongKey),
    }
}

/// Checks the length of a request id.
pub(crate) const fn check_id(id: &[u8]) -> Result<(), Error> {
    match id.len() {
        1..=256 => Ok(()),
        _ => Err(Error::Invalid("invalid request id: must be 1 to 256 bytes long")),
    }
}

/// Checks a transaction, and returns whether any branch of it writes.
pub(crate) fn validate(request: &TxnRequest) -> Result<bool, Error> {
    if request.encoded_len() > MAX_REQUEST {
        return Err(Error::TooLarge);
    }
    let writes = check_txn(request, MAX_OPS, MAX_DEPTH)?;
    Ok(!writes.puts.is_empty() || !writes.deletes.is_empty())
}

/// How much of the state a transaction may read.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Extent {
    /// No value is returned or copied.
    Nothing,
    /// Only single keys are read.
    Keys,
    /// Ranges are scanned, which may be slow.
    Ranges,
}

pub(crate) fn extent(request: &TxnRequest) -> Extent {
    let of = |range_end: &[u8], reads_value: bool| match (range_end, reads_value) {
        ([], false) => Extent::Nothing,
        ([], true) => Extent::Keys,
        _ => Extent::Ranges,
    };
    let of_op = |op: &RequestOp| {
        let range = op.request_range.as_ref().map(|range| of(&range.range_end, true));
        let put = op.request_put.as_ref().map(|put| of(&[], put.prev_kv || put.ignore_value));
        let delete = op.request_delete_range.as_ref();
        let delete = delete.map(|delete| of(&delete.range_end, delete.prev_kv));
        range.or(put).or(delete).or_else(|| op.request_txn.as_deref().map(extent))
    };
    let compared = request.compare.iter().map(|compare| of(&compare.range_end, false));
    let ops = request.success.iter().chain(&request.failure).filter_map(of_op);
    compared.chain(ops).max().unwrap_or(Extent::Nothing)
}

/// The keys that a branch or an operation may change.
#[derive(Default)]
struct Writes<'a> {
    /// The keys that are put, each with a flag for whether a put requires the key to exist.
    puts: BTreeMap<&'a [u8], bool>,
    deletes: Vec<&'a DeleteRangeRequest>,
}

impl Writes<'_> {
    /// Whether `self` deletes a key that `other` puts. As in etcd, a deletion without an upper
    /// bound is ignored, unless the put requires the key to exist.
    fn deletes_any_put_of(&self, other: &Self) -> bool {
        other.puts.iter().any(|(key, needs_key)| {
            let counts = |delete: &&&DeleteRangeRequest| *needs_key || delete.range_end[..] != [0];
            let mut deletes = self.deletes.iter().filter(counts);
            deletes.any(|delete| covers(&delete.key, &delete.range_end, key))
        })
    }

    fn extend(&mut self, other: Self) {
        for (key, needs_key) in other.puts {
            *self.puts.entry(key).or_default() |= needs_key;
        }
        self.deletes.extend(other.deletes);
    }
}

fn check_txn(request: &TxnRequest, max_ops: usize, depth: usize) -> Result<Writes<'_>, Error> {
    let ops = request.compare.len().max(request.success.len()).max(request.failure.len());
    let left = max_ops.checked_sub(ops).filter(|_| depth > 0).ok_or(Error::TooManyOps)?;
    for compare in &request.compare {
        check_key(&compare.key)?;
        if !CompareResult::is_valid(compare.result) || !CompareTarget::is_valid(compare.target) {
            return Err(Error::Invalid("invalid comparison: unknown operator or target"));
        }
    }
    // Only one branch runs, so the two branches may write the same keys.
    let mut writes = check_branch(&request.success, left, depth)?;
    writes.extend(check_branch(&request.failure, left, depth)?);
    Ok(writes)
}

fn check_branch(ops: &[RequestOp], max_ops: usize, depth: usize) -> Result<Writes<'_>, Error> {
    let mut all = Writes::default();
    for op in ops {
        let mut one = Writes::default();
        match (&op.request_range, &op.request_put, &op.request_delete_range, &op.request_txn) {
            (Some(range), None, None, None) => check_range(range)?,
            (None, Some(put), None, None) => {
                one.puts.insert(check_put(put)?, put.ignore_value || put.ignore_lease);
            }
            (None, None, Some(delete), None) => {
                check_key(&delete.key)?;
                one.deletes.push(delete);
            }
            (None, None, None, Some(txn)) => one = check_txn(txn, max_ops, depth - 1)?,
            _ => {
                return Err(Error::Invalid(
                    "invalid operation: set exactly one of range, put, delete and txn",
                ));
            }
        }
        let is_put_twice = one.puts.keys().any(|key| all.puts.contains_key(key));
        if is_put_twice || all.deletes_any_put_of(&one) || one.deletes_any_put_of(&all) {
            return Err(Error::DuplicateKey);
        }
        all.extend(one);
    }
    Ok(all)
}

fn check_range(range: &RangeRequest) -> Result<(), Error> {
    if !SortOrder::is_valid(range.sort_order) || !SortTarget::is_valid(range.sort_target) {
        return Err(Error::Invalid("invalid sort option"));
    }
    check_key(&range.key)
}

fn check_put(put: &PutRequest) -> Result<&[u8], Error> {
    if put.ignore_value && !put.value.is_empty() {
        return Err(Error::Invalid("value is provided"));
    }
    if put.ignore_lease && put.lease != 0 {
        return Err(Error::Invalid("lease is provided"));
    }
    check_key(&put.key).map(|()| &put.key[..])
}
