//! Reading ranges.

use std::cmp::Ordering;

use bytes::Bytes;

use super::{
    meter::Meter,
    rows::{OVERHEAD, Rows, Version},
};
use crate::{
    error::Error,
    rpc::{RangeRequest, RangeResponse, ResponseHeader, SortOrder, SortTarget},
};

/// Iterates over the keys in a range that exist at `revision`. Revision 0 means the latest.
pub(crate) fn live<'a>(
    rows: &'a impl Rows,
    key: &[u8],
    end: &[u8],
    revision: i64,
) -> Box<dyn Iterator<Item = (Bytes, Version)> + 'a> {
    Box::new(rows.versions(key, end).filter_map(move |(key, mut version)| {
        while revision > 0 && version.mod_revision > revision {
            version = rows.record(&version)?.previous?;
        }
        version.is_live().then_some((key, version))
    }))
}

fn passes_filters(request: &RangeRequest, version: &Version) -> bool {
    let within = |value: i64, min: i64, max: i64| value >= min && (max == 0 || value <= max);
    within(version.mod_revision, request.min_mod_revision, request.max_mod_revision)
        && within(version.create_revision, request.min_create_revision, request.max_create_revision)
}

/// How a descending sort orders keys that compare equal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Ties {
    /// As in etcd.
    Ascending,
    /// The order used in responses that are stored for retries. Those are replicated state, so
    /// their order must stay the same across releases.
    Descending,
}

/// A key found in a range. `value` is loaded only while sorting by value.
struct Found {
    key: Bytes,
    version: Version,
    value: Bytes,
}

/// The keys that a range returns, before their values are loaded.
pub(super) struct Selection {
    found: Vec<Found>,
    more: bool,
    count: i64,
}

fn compare(request: &RangeRequest, ties: Ties, one: &Found, other: &Found) -> Ordering {
    let by_key = one.key.cmp(&other.key);
    let by_target = match request.sort_target() {
        SortTarget::Key => by_key,
        SortTarget::Version => one.version.version.cmp(&other.version.version),
        SortTarget::Create => one.version.create_revision.cmp(&other.version.create_revision),
        SortTarget::Mod => one.version.mod_revision.cmp(&other.version.mod_revision),
        SortTarget::Value => one.value.cmp(&other.value),
    };
    match (request.sort_order(), ties) {
        (SortOrder::Descend, Ties::Ascending) => by_target.reverse().then(by_key),
        (SortOrder::Descend, Ties::Descending) => by_target.then(by_key).reverse(),
        _ => by_target.then(by_key),
    }
}

/// Selects the keys that a range read returns, and adds them to the meter. The caller must have
/// checked the revision. Every key is visited for the count, but at most twice `limit` keys are
/// held in memory.
pub(super) fn select(
    rows: &impl Rows,
    request: &RangeRequest,
    ties: Ties,
    meter: &mut Meter,
) -> Result<Selection, Error> {
    let limit = usize::try_from(request.limit).ok().filter(|limit| *limit > 0);
    let is_by_value = request.sort_target() == SortTarget::Value;
    let is_in_order =
        request.sort_target() == SortTarget::Key && request.sort_order() != SortOrder::Descend;
    // If true, a selected key can't be displaced by a later key, so it is metered right away.
    let is_final = is_in_order || (limit.is_none() && !is_by_value);
    let limit = limit.unwrap_or(usize::MAX);
    let size = |found: &Found, keys_only| size_of_one(&found.key, &found.version, keys_only);
    let keep_best = |found: &mut Vec<Found>| {
        found.sort_by(|one, other| compare(request, ties, one, other));
        found.truncate(limit);
    };
    let mut selection = Selection { found: Vec::new(), more: false, count: 0 };
    let mut sorting = meter.for_sorting();
    for (key, version) in live(rows, &request.key, &request.range_end, request.revision) {
        selection.count += 1;
        if request.count_only || !passes_filters(request, &version) {
            continue;
        }
        selection.more |= selection.found.len() >= limit;
        if selection.more && is_in_order {
            continue;
        }
        let mut found = Found { key, version, value: Bytes::new() };
        match is_final {
            true => meter.add(size(&found, request.keys_only))?,
            false => sorting.add(size(&found, !is_by_value))?,
        }
        if is_by_value {
            found.value = rows.load(Bytes::new(), &version).value;
        }
        selection.found.push(found);
        if selection.found.len() / 2 >= limit {
            keep_best(&mut selection.found);
            sorting = meter.for_sorting();
            selection.found.iter().try_for_each(|found| sorting.add(size(found, !is_by_value)))?;
        }
    }
    if !is_in_order {
        keep_best(&mut selection.found);
    }
    if !is_final {
        selection.found.iter_mut().for_each(|found| found.value = Bytes::new());
        drop(sorting);
        selection.found.iter().try_for_each(|found| meter.add(size(found, request.keys_only)))?;
    }
    Ok(selection)
}

impl Selection {
    pub(super) fn load(self, rows: &impl Rows, request: &RangeRequest) -> RangeResponse {
        let Self { found, more, count } = self;
        let load = |Found { key, version, .. }| match request.keys_only {
            true => version.with(key, Bytes::new()),
            false => rows.load(key, &version),
        };
        let header = ResponseHeader::at(rows.meta().revision);
        RangeResponse { header, kvs: found.into_iter().map(load).collect(), more, count }
    }
}

const fn size_of_one(key: &[u8], version: &Version, keys_only: bool) -> u64 {
    if keys_only { OVERHEAD + key.len() as u64 } else { version.size }
}

/// Returns an upper bound on the bytes that reading a range loads, without loading any.
pub(super) fn size_bound(rows: &impl Rows, request: &RangeRequest) -> u64 {
    if request.count_only {
        return 0;
    }
    let loads_all = request.sort_target() == SortTarget::Value;
    let found = live(rows, &request.key, &request.range_end, request.revision);
    let sizes =
        found.map(|(key, version)| size_of_one(&key, &version, request.keys_only && !loads_all));
    let (sum, max) = sizes.fold((0, 0), |(sum, max), size| (sum + size, size.max(max)));
    let limit = u64::try_from(request.limit).ok().filter(|limit| *limit > 0 && !loads_all);
    limit.map_or(sum, |limit| sum.min(limit.saturating_mul(max)))
}
